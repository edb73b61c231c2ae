"""The thread on which all clients of the process do their work, so that renewals continue while the program blocks."""

import asyncio
import os
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Generic, TypeVar

from synod._errors import Code, SynodError

T = TypeVar("T")

# Unlike the monotonic clock of Linux, this one also runs while the host is suspended.
_BOOTTIME: int | None = getattr(time, "CLOCK_BOOTTIME", None)


def now() -> float:
    """Returns the time of a monotonic clock, in seconds."""
    return time.monotonic() if _BOOTTIME is None else time.clock_gettime(_BOOTTIME)


class Mailbox:
    """Runs functions from any thread on an event loop, in order. A burst of them wakes the loop only once."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._functions: deque[Callable[[], object]] = deque()
        self._scheduled = False

    def post(self, function: Callable[[], object]) -> None:
        """Schedules a function. Takes no lock, so a finalizer can call it."""
        self._functions.append(function)
        if not self._scheduled:
            try:
                self._scheduled = True
                self.loop.call_soon_threadsafe(self._run)
            except BaseException:
                self._scheduled = False
                raise

    def _run(self) -> None:
        self._scheduled = False
        while self._functions:
            self.loop.call_soon(self._functions.popleft())


class _Runtime:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._mailbox: Mailbox | None = None
        self._forked = False
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=self._after_fork)

    def _after_fork(self) -> None:
        self._lock, self._forked = threading.Lock(), self._mailbox is not None

    def mailbox(self) -> Mailbox:
        if self._forked:
            raise SynodError(
                Code.NOT_SUPPORTED,
                "the process was forked after its first connection, and gRPC does not survive that: "
                'connect only after the fork, or start processes with the method "spawn"',
            )
        if self._mailbox is None:
            with self._lock:
                if self._mailbox is None:
                    loop = asyncio.new_event_loop()
                    threading.Thread(target=loop.run_forever, name="synod", daemon=True).start()
                    self._mailbox = Mailbox(loop)
        return self._mailbox


mailbox = _Runtime().mailbox
"""Returns the mailbox of the thread, which starts with the first call."""


class Tasks:
    """Tasks that can be ended together. Errors that no caller waits for are dropped."""

    def __init__(self) -> None:
        self._running: set[asyncio.Task[Any]] = set()

    def spawn(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task."""
        task = asyncio.create_task(coroutine)
        self._running.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._running.discard(task)
        if not task.cancelled():
            task.exception()

    async def wait(self, seconds: float) -> None:
        """Gives the tasks that run now time to finish."""
        if self._running:
            await asyncio.wait(self._running, timeout=seconds)

    async def end(self) -> None:
        """Cancels the tasks, and waits for them."""
        while self._running:
            for task in self._running:
                task.cancel()
            await asyncio.wait(self._running)


async def within(seconds: float | None, awaitable: Awaitable[T], late: Callable[[], SynodError]) -> T:
    """Waits for a result, or raises the error of `late`. `asyncio.wait_for` can swallow a cancellation."""
    future = asyncio.ensure_future(awaitable)
    try:
        await asyncio.wait([future], timeout=seconds)
        if future.done() and not future.cancelled():
            return future.result()
        raise late()
    finally:
        if not future.cancel() and not future.cancelled():
            future.exception()


class Shared(Generic[T]):
    """An operation that runs once for all callers that need it at the same time."""

    def __init__(self, tasks: Tasks, operation: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._tasks, self._operation = tasks, operation
        self._task: asyncio.Task[T] | None = None

    def start(self) -> asyncio.Task[T]:
        """Starts the operation, unless it runs."""
        if self._task is None or self._task.done():
            self._task = self._tasks.spawn(self._operation())
        return self._task

    async def result(self, seconds: float | None, late: Callable[[], SynodError]) -> T:
        """Starts the operation and waits for it. It continues if the caller gives up."""
        task = self.start()
        await asyncio.wait([task], timeout=seconds)
        if not task.done() or task.cancelled():
            raise late()
        return task.result()

    async def cancel(self) -> None:
        """Ends the operation."""
        if self._task is not None and self._task.cancel():
            await asyncio.wait([self._task])
