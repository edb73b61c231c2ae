"""The worker for queues and for consumers of streams."""

import contextlib
import contextvars
import os
import socket
from collections.abc import Callable

from synod._core import tracing
from synod._core.claims import Claim, Origin
from synod._core.convert import Default, Duration, seconds
from synod._core.exceptions import cut
from synod._core.inbox import Inbox
from synod._core.job import Mode
from synod._core.scope import Cause, Limits
from synod._core.supervisor import Supervisor, Work
from synod._core.verdicts import Verdicts
from synod._errors import Code, SynodError
from synod._stop import Stop
from synod.aio._base import checked_stop
from synod.aio._bridge import Function, call, check_scope, checked, on_caller, on_cancellation, run, spawn, wait
from synod.aio._messages import Receipt

_MESSAGES_MAX = 1000
_DAY = 86_400
_NAME_BYTES_MAX = 128


def _count(name: str, number: int, low: int) -> int:
    if isinstance(number, bool) or not isinstance(number, int) or not low <= number <= _MESSAGES_MAX:
        raise SynodError(Code.INVALID, f"invalid {name} {number!r}: use an integer from {low} to {_MESSAGES_MAX}")
    return number


def _time(name: str, duration: Duration) -> float:
    if seconds(name, duration) > _DAY:
        raise SynodError(Code.INVALID, f"invalid {name} {duration!r}: use 0 to 24 hours")
    return seconds(name, duration)


def _name(name: str | None) -> str:
    if name is None:
        return cut(f"{socket.gethostname()}:{os.getpid()}", _NAME_BYTES_MAX)
    if not isinstance(name, str) or not name or cut(name, _NAME_BYTES_MAX) != name:
        raise SynodError(Code.INVALID, f"invalid name of the worker: use a text of 1 to {_NAME_BYTES_MAX} bytes")
    return name


class Worker[M: Receipt]:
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
        time_limit: Duration | None,
        cleanup_time: Duration | None,
        name: str | None,
    ) -> None:
        self._link, self._convert, self._function = origin.link, convert, checked(function)
        self._concurrency = _count("concurrency", concurrency, 1)
        # The slots that the worker waits for, and the worker itself until it stops.
        self._slots: set[object] = {self}
        self._inbox = Inbox(origin, _count("prefetch", prefetch, 0), worker=_name(name))
        delay, self._grace = _time("retry_delay", retry_delay), _time("grace", grace)
        limits = Limits.of(time_limit, cleanup_time)
        unset = isinstance(retry_delay, Default) and isinstance(max_retry_delay, Default)
        self._verdicts = Verdicts(delay, max(_time("max_retry_delay", max_retry_delay), delay), unset, limits.time)
        self._supervisor = Supervisor(origin, self._inbox, limits, self._verdicts, self._abandoned)
        self._stop = checked_stop(stop)
        self._finishing, self._done = Stop(), Stop()
        self._failure: BaseException | None = None
        context = contextvars.copy_context()
        self._add_slot = on_caller(lambda: context.copy().run(spawn, self._slot, object()))

    async def run(self) -> None:
        """Works until it is stopped or canceled. Another cancellation ends the grace period."""
        link, inbox, supervisor, finish = self._link, self._inbox, self._supervisor, self._finishing.set
        link.runtime.start()
        if self._stop.is_set():
            return
        try:
            with self._stop._calling(finish), inbox.ended._calling(finish), on_cancellation(finish):
                link.runtime.post(supervisor.open)
                for _ in range(self._concurrency):
                    spawn(self._slot, object())
                await wait(self._finishing, None)
        finally:
            try:
                finish()
                link.runtime.post(supervisor.stop)
                self._leave(self)
                await wait(self._done, self._grace)
            finally:
                link.runtime.post(supervisor.abort)
                await wait(self._done, None)
                await run(link, supervisor.end(), mode=Mode.RELEASE)
        if (failure := self._failure or inbox.error) is not None:
            raise SynodError(failure.code, failure.message) if isinstance(failure, SynodError) else failure
        if not self._stop.is_set():
            check_scope()
            if link.closed:
                raise SynodError(Code.CANCELLED, "the client is closed")

    def _leave(self, slot: object) -> None:
        self._slots.discard(slot)
        if not self._slots:
            self._done.set()

    def _abandoned(self, work: Work) -> None:
        self._leave(work.slot)
        if work.replaced and not self._finishing.is_set():
            self._add_slot()

    async def _slot(self, slot: object) -> None:
        link, supervisor = self._link, self._supervisor
        try:
            while True:
                # A slot that joins after the end finds the worker finishing.
                self._slots.add(slot)
                if self._finishing.is_set():
                    return
                if (work := await run(link, supervisor.take(slot), undo=supervisor.put_back)) is None:
                    return
                if self._finishing.is_set() or work.scope.cause is not None:
                    await run(link, supervisor.decline(work, self._finishing.is_set()), mode=Mode.RELEASE)
                else:
                    await self._process(work)
                if work.replaced:
                    return
        except BaseException as error:
            self._failure = self._failure or error
            self._finishing.set()
        finally:
            self._leave(slot)

    async def _process(self, work: Work) -> None:
        claim, scope, tracer = work.claim, work.scope, self._link.tracer
        try:
            message = self._convert(claim)
            message._decode()
            with contextlib.ExitStack() as span:
                if tracer is not None:
                    name, parent = claim.origin.request.primitive(), message.headers.get("traceparent", "")
                    span.enter_context(tracing.processing(tracer, name, parent, scope))
                await call(self._function, message, scope)
        except Exception as error:
            scope.end(error=error)
        finally:
            # The program's code makes the text of its exception, so that happens here.
            request = self._verdicts.finished(claim, scope) if scope.cause is Cause.FINISHED else None
            traced = None if claim.settled else request
            # The client logs a failure, and continues to retry.
            with contextlib.suppress(SynodError):
                await run(self._link, self._supervisor.finish(work, request), traced, mode=Mode.RELEASE)
