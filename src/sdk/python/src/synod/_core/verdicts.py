"""The request with which a worker settles a message, for each way in which its function can end."""

import random
from dataclasses import dataclass
from typing import Any

from synod._answers import Later, Never
from synod._core import exceptions
from synod._core.claims import Claim
from synod._core.convert import millis
from synod._core.runtime import log
from synod._core.schema import Request
from synod._core.scope import Cause, Scope
from synod._errors import DecodeError

_JITTER = 1.25
_BLOCKED_DELAY_MS = 5000


@dataclass(frozen=True)
class Verdicts:
    """Chooses settlements, and logs failures. With `follows_backoff`, the backoff of a consumer replaces the delays."""

    delay: float
    max_delay: float
    follows_backoff: bool
    time_limit: float | None

    def retry_delay(self, counted: int, backoff: float | None) -> float:
        """Returns the seconds until the next delivery, after this many failures."""
        jitter = random.uniform(1, _JITTER)
        if self.follows_backoff and backoff is not None:
            return backoff * jitter
        delay = min(self.delay * 2.0 ** min(counted - 1, 64), self.max_delay)
        return delay / jitter if delay * _JITTER > self.max_delay else delay * jitter

    def finished(self, claim: Claim, scope: Scope) -> Request[Any]:
        """Returns the settlement for a function that has ended by itself."""
        origin, error = claim.origin, scope.error
        if error is None:
            # The function can set its own flag.
            return origin.rejection() if scope.canceled.is_set() else origin.acknowledgment()
        answer = next((cause for cause in exceptions.causes(error) if isinstance(cause, Later | Never)), None)
        if isinstance(answer, Later):
            return origin.rejection(excused=True, delay_ms=millis("delay", answer.delay))
        if answer is not None:
            request, sequel = origin.termination(exceptions.describe(error)), "no retry"
        elif origin.link.closed:
            # Closing a client fails its calls before it cancels the functions.
            return self.canceled(claim, Cause.STOPPED)
        else:
            request, sequel = self._failure(claim, exceptions.describe(error))
        cause = error if isinstance(error, DecodeError) else type(error).__name__
        exceptions.warn(error, "%s failed: %s (%s, %s)", claim, cause, claim.label, sequel)
        return request

    def canceled(self, claim: Claim, cause: Cause | None) -> Request[Any]:
        """Returns the settlement for a function that was canceled. It can return without having done its work."""
        if cause is Cause.TIME_LIMIT:
            return self._late(claim, "")
        if cause is Cause.STOPPED:
            log.info("%s was interrupted by a stop, and does not count (%s)", claim, claim.label)
        return claim.origin.rejection(excused=True)

    def blocked(self, claim: Claim) -> Request[Any]:
        """Returns the settlement for a delivery that has waited in vain for an earlier call for its job."""
        if self.time_limit is not None:
            return self._late(claim, ": an earlier call for this job still runs")
        log.warning("%s is postponed: an earlier call for this job still runs (%s)", claim, claim.label)
        return claim.origin.rejection(excused=True, delay_ms=_BLOCKED_DELAY_MS)

    def _late(self, claim: Claim, detail: str) -> Request[Any]:
        error = f"time limit of {self.time_limit:g}s exceeded{detail}"
        request, sequel = self._failure(claim, error)
        log.warning("%s failed: %s (%s, %s)", claim, error, claim.label, sequel)
        return request

    def _failure(self, claim: Claim, error: str) -> tuple[Request[Any], str]:
        delay_ms = millis("delay", self.retry_delay(claim.counted, claim.backoff))
        return claim.origin.rejection(delay_ms=delay_ms, error=error), f"retry delay {delay_ms / 1000:g}s"
