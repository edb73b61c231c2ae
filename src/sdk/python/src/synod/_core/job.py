"""Hands operations from the program to the thread of the clients."""

import asyncio
import contextlib
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from synod._core.link import Link
from synod._core.runtime import mailbox
from synod._errors import Code, SynodError

T = TypeVar("T")


def when_collected(owner: object, end: Callable[[], object]) -> None:
    """Calls `end` on the thread of the clients after the program has dropped `owner`."""

    def post() -> None:
        with contextlib.suppress(SynodError):
            mailbox().post(end)

    finalizer: Any = weakref.finalize(owner, post)
    finalizer.atexit = False


async def finished(close: Callable[[], asyncio.Task[None]]) -> None:
    """Starts to close something, and waits. It continues if the caller is canceled."""
    await asyncio.wait([close()])


class Job(Generic[T]):
    """A coroutine that runs on the thread of the clients."""

    def __init__(
        self, link: Link | None, coroutine: Coroutine[Any, Any, T], write: bool, notify: Callable[[], object]
    ) -> None:
        """Starts the coroutine, and calls `notify` after it. Closing `link` cancels it."""
        self._link, self._coroutine, self._write, self._notify = link, coroutine, write, notify
        self._task: asyncio.Task[T] | None = None
        try:
            mailbox().post(self._start)
        except SynodError:
            coroutine.close()
            raise

    def _start(self) -> None:
        if self._link is not None and self._link.closing is not None:
            self._coroutine.close()
            self._notify()
            return
        spawn = asyncio.create_task if self._link is None else self._link.calls.spawn
        self._task = spawn(self._coroutine)
        self._task.add_done_callback(lambda _: self._notify())

    def result(self) -> T:
        """Returns the result, after `notify` was called."""
        if self._task is None or self._task.cancelled():
            raise SynodError(Code.CANCELLED, "the client is closed", self._write and self._task is not None)
        try:
            return self._task.result()
        except SynodError as error:
            if getattr(error, "no_primitive", False):
                raise NoPrimitiveError(error.code, error.message, error.may_have_happened) from None
            raise SynodError(error.code, error.message, error.may_have_happened) from None

    def abandon(self, undo: Callable[[T], object] | None) -> None:
        """Cancels the coroutine. If it has a result that the program will never see, `undo` gets it."""

        def ended(task: asyncio.Task[T]) -> None:
            if not task.cancelled() and task.exception() is None and undo is not None:
                undo(task.result())

        def cancel() -> None:
            if self._task is not None:
                self._task.cancel()
                self._task.add_done_callback(ended)

        mailbox().post(cancel)


class NoPrimitiveError(SynodError):
    """NOT_FOUND about the primitive itself, which an operation must not report as a missing key."""
