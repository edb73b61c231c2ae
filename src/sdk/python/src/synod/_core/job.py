"""Hands operations from the program to the thread of the clients."""

import asyncio
import enum
import weakref
from collections.abc import Callable, Coroutine
from typing import Any

from synod._core.link import Link
from synod._core.schema import Request
from synod._core.tracing import Span
from synod._errors import Code, NotFoundError, SynodError
from synod._stop import Stop


def when_collected(owner: object, link: Link, end: Callable[[], object]) -> None:
    """Calls `end` on the thread of the clients after the program has dropped `owner`."""
    finalizer: Any = weakref.finalize(owner, link.runtime.post, end)
    finalizer.atexit = False


async def finished(close: Callable[[], asyncio.Task[None]]) -> None:
    """Starts to close something, and waits. It continues if the caller is canceled."""
    await asyncio.wait([close()])


async def stoppable[T](link: Link, stop: Stop, operation: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Runs an operation, whose job ends with CANCELLED when `stop` is set."""
    task = asyncio.current_task()
    assert task is not None
    with stop._calling(lambda: link.runtime.post(task.cancel)):
        return await operation()


class Mode(enum.Enum):
    """What ends a job."""

    CALL = enum.auto()
    """The cancellation of its caller, and closing the client."""
    SETTLE = enum.auto()
    """Only closing the client."""
    OBSERVE = enum.auto()
    """Only the cancellation of its caller."""
    RELEASE = enum.auto()
    """Nothing."""


_NEED_CLIENT = (Mode.CALL, Mode.SETTLE)


class Job[T]:
    """A coroutine that runs on the thread of the clients."""

    def __init__(
        self,
        link: Link,
        coroutine: Coroutine[Any, Any, T],
        request: Request[Any] | None,
        write: bool,
        mode: Mode,
        notify: Callable[[], object],
    ) -> None:
        """Prepares a job that calls `notify` at its end. With `request`, it has a span."""
        self._link, self._coroutine, self._write, self._mode, self._notify = link, coroutine, write, mode, notify
        self._task: asyncio.Task[T] | None = None
        self._cancellation = "the client is closed"
        try:
            link.runtime.start()
        except SynodError:
            coroutine.close()
            raise
        self._span = None if link.tracer is None or request is None else Span(link.tracer, request)

    def start(self) -> None:
        """Starts the coroutine."""
        self._link.runtime.post(self._start)

    def _start(self) -> None:
        link, needs_client = self._link, self._mode in _NEED_CLIENT
        if needs_client and link.closed:
            self._coroutine.close()
            self._notify()
            return
        self._task = (link.calls if needs_client else link.runtime.tasks).spawn(self._coroutine)
        self._task.add_done_callback(lambda _: self._notify())

    def result(self) -> T:
        """Returns the result, after `notify` was called."""
        code = None
        try:
            if self._task is None or self._task.cancelled():
                raise SynodError(Code.CANCELLED, self._cancellation, self._write and self._task is not None)
            return self._task.result()
        except SynodError as error:
            code = error.code
            if getattr(error, "no_primitive", False):
                raise NoPrimitiveError(code, error.message, error.may_have_happened) from None
            raise SynodError(code, error.message, error.may_have_happened) from None
        finally:
            if self._span is not None:
                self._span.end(code)

    def interrupt(self) -> None:
        """Cancels the coroutine for a caller that still waits for the result."""
        self._cancellation = "the function was canceled"
        self._link.runtime.post(lambda: self._task is not None and self._task.cancel())

    def abandon(self, undo: Callable[[T], object] | None) -> None:
        """Cancels the coroutine. If it has a result that the program will never see, `undo` gets it."""

        def ended(task: asyncio.Task[T]) -> None:
            if not task.cancelled() and task.exception() is None and undo is not None:
                undo(task.result())

        def cancel() -> None:
            if self._task is None and self._mode is Mode.RELEASE:
                self._start()  # The interrupt came before `start`.
            elif self._task is None:
                self._coroutine.close()
            elif self._mode in (Mode.CALL, Mode.OBSERVE):
                self._task.cancel()
                self._task.add_done_callback(ended)

        self._link.runtime.post(cancel)
        if self._span is not None:
            self._span.end(Code.CANCELLED)


class NoPrimitiveError(NotFoundError):
    """NOT_FOUND about the primitive itself, which an operation must not report as a missing key."""
