"""The worker for queues and for consumers of streams."""

import contextlib
import math
from collections.abc import Callable
from typing import Generic, TypeVar

from synod._core.claims import Claim, Origin
from synod._core.convert import Duration, seconds
from synod._core.inbox import Inbox
from synod._core.job import Mode, finished
from synod._core.runtime import log
from synod._errors import Code, DecodeError, SynodError
from synod._stop import Stop
from synod.aio._base import checked_stop
from synod.aio._bridge import Function, call, checked, run, spawn, wait
from synod.aio._messages import Receipt

M = TypeVar("M", bound=Receipt)

_MESSAGES_MAX = 1000
_DAY = 86_400
_SUPERVISOR = -1


def _count(name: str, number: int, low: int) -> int:
    if isinstance(number, bool) or not isinstance(number, int) or not low <= number <= _MESSAGES_MAX:
        raise SynodError(Code.INVALID, f"invalid {name} {number!r}: use an integer from {low} to {_MESSAGES_MAX}")
    return number


def _time(name: str, duration: Duration) -> float:
    if seconds(name, duration) > _DAY:
        raise SynodError(Code.INVALID, f"invalid {name} {duration!r}: use 0 to 24 hours")
    return seconds(name, duration)


class Worker(Generic[M]):
    """Runs a function for each message. Each of its slots takes a message, runs the function, and settles it."""

    def __init__(
        self,
        origin: Origin,
        convert: Callable[[Claim], M],
        function: Function[M, object],
        concurrency: int,
        prefetch: int,
        retry_delay: Duration,
        max_retry_delay: Duration,
        grace: Duration,
        stop: Stop | None,
    ) -> None:
        self._link, self._name, self._convert, self._function = origin.link, origin.name, convert, checked(function)
        self._concurrency = _count("concurrency", concurrency, 1)
        # The numbers of the slots that run, and the supervisor until it has started them.
        self._slots = {_SUPERVISOR}
        self._inbox = Inbox(origin, _count("prefetch", prefetch, 0), worker=True)
        self._delay, self._grace = _time("retry_delay", retry_delay), _time("grace", grace)
        self._max_delay = max(_time("max_retry_delay", max_retry_delay), self._delay)
        self._stop = checked_stop(stop)
        self._finishing, self._aborting, self._done = Stop(), Stop(), Stop()
        self._failure: BaseException | None = None

    async def run(self) -> None:
        """Works until it is stopped or canceled. Another cancellation ends the grace period."""
        link, inbox = self._link, self._inbox
        link.runtime.start()
        if self._stop.is_set():
            return
        try:
            with self._stop._calling(self._finishing.set), inbox.ended._calling(self._finishing.set):
                link.runtime.post(inbox.open)
                for number in range(self._concurrency):
                    spawn(self._slot, number)
                await wait(self._finishing, None)
        finally:
            try:
                self._finishing.set()
                link.runtime.post(inbox.close)
                self._leave(_SUPERVISOR)
                await wait(self._done, self._grace)
            finally:
                self._aborting.set()
                await wait(self._done, None)
                await run(link, finished(inbox.close), mode=Mode.RELEASE)
        if (failure := self._failure or inbox.error) is not None:
            raise SynodError(failure.code, failure.message) if isinstance(failure, SynodError) else failure
        if link.closed and not self._stop.is_set():
            raise SynodError(Code.CANCELLED, "the client is closed")

    def _leave(self, number: int) -> None:
        self._slots.discard(number)
        if not self._slots:
            self._done.set()

    async def _slot(self, number: int) -> None:
        link, inbox = self._link, self._inbox
        # A slot that joins after the end finds the worker finishing.
        self._slots.add(number)
        try:
            while not self._finishing.is_set():
                if (claim := await run(link, inbox.take(math.inf), undo=inbox.put_back)) is None:
                    break
                if self._finishing.is_set():
                    await run(link, inbox.give_back(claim), mode=Mode.RELEASE)
                elif not claim.lost:
                    await self._process(claim)
        except BaseException as error:
            self._failure = self._failure or error
        finally:
            self._finishing.set()
            self._leave(number)

    async def _process(self, claim: Claim) -> None:
        message, succeeded, delay = self._convert(claim), False, None
        try:
            message._decode()
            with self._aborting._calling(claim.canceled.set):
                await call(self._function, message, claim.canceled)
            # A function that was canceled can return without having done its work.
            succeeded = not claim.canceled.is_set()
        except Exception as error:
            if not claim.canceled.is_set():
                delay = min(self._delay * 2 ** min(max(message.deliveries - 1, 0), 64), self._max_delay)
                # The cause of a DecodeError can contain the value.
                cause, details = (error, None) if isinstance(error, DecodeError) else (type(error).__name__, error)
                log.warning("delivery %d from %s failed: %s", message.deliveries, self._name, cause, exc_info=details)
        finally:
            if not claim.lost:
                # The client logs a failure, and continues to retry.
                with contextlib.suppress(SynodError):
                    await message._finish(succeeded, delay)
