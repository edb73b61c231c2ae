"""The loop that runs a function whenever a candidate leads."""

import contextlib
import random
from typing import TYPE_CHECKING

from synod._core import exceptions
from synod._core.convert import Duration
from synod._core.runtime import log
from synod._core.scope import Cause, Limits, Scope
from synod._errors import Code, SynodError
from synod._stop import Stop
from synod.aio._base import checked_stop
from synod.aio._bridge import Function, call, check_scope, checked, on_cancellation, spawn, wait

if TYPE_CHECKING:
    from synod.aio._coordination import Election, Held

_LIKE_A_LOSS = frozenset({Code.UNAVAILABLE, Code.TIMEOUT, Code.NOT_LEADER, Code.SESSION_NOT_FOUND, Code.NOT_HELD})
# Keeps a leader whose function fails at once from campaigning without a break.
_PAUSE = 0.25
_PAUSE_MAX = 5
_WARNING_SECONDS = 5


class Leader:
    """Campaigns, runs the function for one term, resigns, and campaigns again."""

    def __init__(
        self, function: Function[Held, object], time_limit: Duration | None, cleanup_time: Duration | None
    ) -> None:
        self._function, self._abandons = checked(function), cleanup_time is not None
        self._limits = Limits.of(time_limit, _WARNING_SECONDS if cleanup_time is None else cleanup_time)
        self._stop = Stop()

    async def run(self, election: Election, candidate: str, timeout: Duration, stop: Stop | None) -> None:
        """Continues until the function ends by itself, or the loop is stopped."""
        stop = checked_stop(stop)
        with stop._calling(self._stop.set), on_cancellation(self._stop.set):
            while (leadership := await self._campaign(election, candidate, timeout)) is not None:
                try:
                    if await self._lead(leadership):
                        return
                finally:
                    # The client logs a failure, and continues to retry.
                    with contextlib.suppress(SynodError):
                        await leadership.release()
                await wait(self._stop, _PAUSE * random.uniform(1, 1.25))
        if not stop.is_set():
            check_scope()

    async def _campaign(self, election: Election, candidate: str, timeout: Duration) -> Held | None:
        pause = _PAUSE
        while not self._stop.is_set():
            try:
                return await election._campaign(candidate, None, timeout, self._stop)
            except SynodError as error:
                evicted, stopped = error.code is Code.NOT_HELD, self._stop.is_set() and error.code is Code.CANCELLED
                if error.code is Code.RESOURCE_EXHAUSTED:
                    log.warning('cannot enter election "%s", will retry: %s', election.name, error)
                    await wait(self._stop, (pause := min(pause * 2, _PAUSE_MAX)) * random.uniform(0.8, 1))
                elif not evicted and not stopped:
                    raise
        return None

    async def _lead(self, leadership: Held) -> bool:
        """Runs the function for one term. Returns whether it has ended by itself."""
        what, over = leadership._what, Stop()

        def overdue() -> None:
            action = "abandoned" if self._abandons else "waiting for"
            log.warning("%s the function with the %s: it still runs after its cancellation", action, what)
            over.set()

        async def apart(scope: Scope) -> None:
            await call(self._function, leadership, scope)

        if self._stop.is_set() or not leadership.held:
            return False
        log.info("acquired the %s", what)
        scope = Scope(leadership._link.runtime, self._limits, overdue)
        with (
            self._stop._calling(scope.cancel),
            leadership._owned.ended._calling(lambda: scope.cancel(Cause.LOST)),
            scope.ended._calling(over.set),
        ):
            if self._abandons:
                try:
                    spawn(apart, scope)
                    await wait(over, None)
                finally:
                    scope.cancel()
                    await wait(over, None)
            else:
                await call(self._function, leadership, scope)
        return self._has_finished(leadership, scope)

    def _has_finished(self, leadership: Held, scope: Scope) -> bool:
        what, error, by_itself = leadership._what, scope.error, scope.cause is Cause.FINISHED and leadership.held
        if scope.cause is Cause.TIME_LIMIT:
            log.warning("giving up the %s, and campaigning again: time limit of %gs exceeded", what, self._limits.time)
        if error is None:
            return by_itself
        codes = {cause.code for cause in exceptions.causes(error) if isinstance(cause, SynodError)}
        if not isinstance(error, Exception) or (by_itself and not codes & _LIKE_A_LOSS):
            exceptions.warn(error, "giving up the %s: the function has failed", what)
            raise error
        if by_itself:
            log.warning("giving up the %s, and campaigning again: %s", what, error)
        elif not codes & {Code.CANCELLED, Code.NOT_HELD}:
            exceptions.warn(error, "the function has failed after its cancellation, with the %s", what)
        return False
