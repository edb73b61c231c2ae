"""The signal that ends a loop or cancels a function."""

import contextlib
import queue
import threading
from collections.abc import Callable, Iterator

from synod._core.convert import Duration, seconds


class Stop:
    """A flag that stops workers and leader loops. Any thread, task or signal handler can set it.

    In the blocking API, a function also gets one as its second argument, which is set when the function must end.
    """

    def __init__(self) -> None:
        self._set = False
        self._callbacks: dict[object, Callable[[], object]] = {}

    def set(self) -> None:
        """Sets the flag for good."""
        if not self._set:
            self._set = True
            for callback in self._callbacks.copy().values():
                callback()

    def is_set(self) -> bool:
        """Returns whether the flag is set."""
        return self._set

    def wait(self, timeout: Duration | None = None) -> bool:
        """Blocks the thread until the flag is set. Returns false after the timeout."""
        limit = None if timeout is None else min(seconds("timeout", timeout), threading.TIMEOUT_MAX)
        # Unlike a condition variable, this queue has no lock that a signal handler could wait for.
        wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        with self._calling(lambda: wakeups.put(None)), contextlib.suppress(queue.Empty):
            wakeups.get(timeout=limit)
        return self._set

    @contextlib.contextmanager
    def _calling(self, callback: Callable[[], object]) -> Iterator[None]:
        """Calls a function that does not block, at least once, if the flag is set before the end of the block."""
        key = object()
        try:
            self._callbacks[key] = callback
            if self._set:
                callback()
            yield
        finally:
            self._callbacks.pop(key, None)
