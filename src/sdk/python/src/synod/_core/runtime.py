"""The thread on which all clients of the process do their work, so that renewals continue while the program blocks."""

import asyncio
import concurrent.futures
import contextlib
import logging
import math
import os
import random
import selectors
import sys
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from synod._errors import Code, SynodError

THREAD = "synod"
log = logging.getLogger("synod")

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


class _Loop(asyncio.SelectorEventLoop):
    async def getaddrinfo(self, *args: Any, **options: Any) -> Any:
        """Returns the addresses in a random order, so that one that never responds does not block every connection."""
        addresses = await super().getaddrinfo(*args, **options)
        return random.sample(addresses, len(addresses))

    def run_in_executor(self, executor: object, function: Any, *args: Any) -> Any:  # type: ignore[override]
        """Runs a function on a new thread. An executor would refuse it after the end of the main thread."""
        future: concurrent.futures.Future[Any] = concurrent.futures.Future()

        def run() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(function(*args))
                except Exception as error:
                    future.set_exception(error)

        threading.Thread(target=run, name=f"{THREAD}-lookup", daemon=True).start()
        return asyncio.wrap_future(future, loop=self)


class Runtime:
    """The thread of one process, which starts when a client needs it.

    Attributes:
        inherited: This is a forked child, and the thread belongs to the parent.
        links: The open clients. A child must never finalize their tasks.
        tasks: Work that belongs to no open client.
    """

    def __init__(self) -> None:
        self.inherited = False
        self.links: set[object] = set()
        self.tasks = Tasks()
        self.mailbox: Mailbox | None = None
        self._lock = threading.RLock()
        self._resumed = threading.Event()

    def start(self) -> None:
        """Starts the thread, unless it runs."""
        if self.inherited:
            message = "this lock, watch or message belongs to the parent process: get another one after the fork"
            raise SynodError(Code.NOT_SUPPORTED, message)
        if self.mailbox is not None:
            return
        if (monkey := sys.modules.get("gevent.monkey")) is not None and monkey.is_module_patched("threading"):
            raise SynodError(
                Code.NOT_SUPPORTED,
                "gevent has replaced threads, and the client needs one to renew locks: "
                "use threads or processes, such as `gunicorn -k gthread` or `celery worker -P prefork`",
            )
        with self._lock:
            if self.mailbox is None:
                # A child would share the state of epoll or kqueue with its parent.
                self._selector = getattr(selectors, "PollSelector", selectors.SelectSelector)()
                loop = _Loop(self._selector)
                threading.Thread(target=loop.run_forever, name=THREAD, daemon=True).start()
                self.mailbox = Mailbox(loop)

    def post(self, function: Callable[[], object]) -> None:
        """Runs a function on the thread, if this process has it. Takes no lock, so a finalizer can call it."""
        if self.mailbox is not None and not self.inherited:
            self.mailbox.post(function)

    def pause(self) -> None:
        """Stops the thread between two steps, where it holds no lock of a library that a child could need."""
        self._lock.acquire()
        if self.mailbox is not None and threading.current_thread().name != THREAD:
            paused, resumed = threading.Event(), threading.Event()
            self._resumed = resumed

            def wait() -> None:
                paused.set()
                resumed.wait(1)

            self.post(wait)
            paused.wait(1)

    def resume(self) -> None:
        """Ends the pause."""
        self._resumed.set()
        self._lock.release()

    def disown(self) -> None:
        """Detaches a child from the connections of its parent, so that they end with the parent."""
        self.inherited = True
        if self.mailbox is not None:
            # The descriptors stay in use, because objects of the parent still refer to their numbers.
            with contextlib.suppress(OSError), open(os.devnull, "rb") as nothing:
                for key in list(self._selector.get_map().values()):
                    os.dup2(nothing.fileno(), key.fd, inheritable=False)


class Tasks:
    """Tasks that can be ended together. A `SynodError` that no caller waits for is dropped."""

    def __init__(self) -> None:
        self._running: set[asyncio.Task[Any]] = set()

    def spawn[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task."""
        task = asyncio.create_task(coroutine)
        self._running.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._running.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None and not isinstance(error, SynodError):
            log.error("a task of the client has failed", exc_info=error)

    async def wait(self, deadline: float) -> None:
        """Gives the tasks time to finish, and those that they start."""
        while self._running and now() < deadline:
            await asyncio.wait(self._running, timeout=deadline - now())

    async def end(self) -> None:
        """Cancels the tasks, and waits for them."""
        while self._running:
            for task in self._running:
                task.cancel()
            await asyncio.wait(self._running)


_RUNTIMES = [Runtime()]


def current() -> Runtime:
    """Returns the runtime of this process."""
    return _RUNTIMES[-1]


def _after_fork() -> None:
    current().disown()
    _RUNTIMES.append(Runtime())


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=lambda: current().pause(), after_in_parent=lambda: current().resume(), after_in_child=_after_fork
    )


def left(deadline: float) -> float | None:
    """Returns the seconds until a deadline, or None if it is infinite."""
    return None if deadline == math.inf else max(deadline - now(), 0)


async def within[T](seconds: float | None, awaitable: Awaitable[T], late: Callable[[], SynodError]) -> T:
    """Waits for a result, or raises the error of `late`."""
    future = asyncio.ensure_future(awaitable)
    try:
        await asyncio.wait([future], timeout=seconds)
        if future.done() and not future.cancelled():
            return future.result()
        raise late()
    finally:
        if not future.cancel() and not future.cancelled():
            future.exception()


class Shared[T]:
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
