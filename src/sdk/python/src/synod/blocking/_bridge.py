"""How the blocking API waits for the thread of the clients. `synod.aio._bridge` is its counterpart."""

import contextlib
import contextvars
import inspect
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import IO, Any

from synod._core.convert import Data, takes
from synod._core.exceptions import is_interrupt
from synod._core.job import Job, Mode
from synod._core.link import Link
from synod._core.schema import Request
from synod._core.scope import Scope
from synod._errors import Code, SynodError
from synod._stop import Stop

type Function[A, T] = Callable[[A, Stop], T]
"""A function of the program. Its second argument is set when it must end."""

Content = Data | IO[bytes] | Iterable[bytes]
"""The content of an object: bytes, text, a binary file, or its parts."""

# The flag of the program's function that runs on this thread.
_CANCELED: contextvars.ContextVar[Stop | None] = contextvars.ContextVar("synod.canceled", default=None)


def on_caller(function: Callable[[], object]) -> Callable[[], None]:
    """Returns a function that runs `function` on a new thread, where it can block and use the client."""
    return lambda: threading.Thread(target=function, name="synod-callback", daemon=True).start()


def check_scope() -> None:
    """Raises CANCELLED in a function that was canceled."""
    if (canceled := _CANCELED.get()) is not None and canceled.is_set():
        raise SynodError(Code.CANCELLED, "the function was canceled")


def on_cancellation(callback: Callable[[], object]) -> contextlib.AbstractContextManager[None]:
    """Calls a function that does not block if the surrounding function is canceled before the end of the block."""
    canceled = _CANCELED.get()
    return contextlib.nullcontext() if canceled is None else canceled._calling(callback)


def run[T](
    link: Link,
    coroutine: Coroutine[Any, Any, T],
    request: Request[Any] | None = None,
    *,
    write: bool = False,
    waits: bool = False,
    mode: Mode = Mode.CALL,
    undo: Callable[[T], object] | None = None,
) -> T:
    """Runs a coroutine on the thread of the clients. After an interrupt, `undo` gets a result that was lost.

    With `waits`, it ends at the cancellation of the surrounding function.
    """
    if waits:
        try:
            check_scope()
        except SynodError:
            coroutine.close()
            raise
    pending = threading.Lock()
    pending.acquire()
    job = Job(link, coroutine, request, write, mode, pending.release)
    try:
        job.start()
        with on_cancellation(job.interrupt) if waits else contextlib.nullcontext():
            pending.acquire()
        return job.result()
    except SynodError:
        raise
    except BaseException:
        job.abandon(undo)
        raise


def spawn[A](function: Callable[[A], None], argument: A) -> None:
    """Runs a function concurrently. The cancellation of the caller does not reach it."""
    context = contextvars.copy_context()
    context.run(_CANCELED.set, None)
    threading.Thread(target=context.run, args=(function, argument), name="synod-worker", daemon=True).start()


def wait(stop: Stop, seconds: float | None) -> None:
    """Waits until a flag is set, or the time is over."""
    stop.wait(seconds)


def checked[A, T](function: Function[A, T]) -> Function[A, T]:
    """Raises INVALID unless `call` can call a function."""
    if inspect.iscoroutinefunction(function) or not takes(function, 2):
        message = f"invalid function {function!r}: use a `def` with a second argument for its cancellation"
        raise SynodError(Code.INVALID, message)
    return function


def call[A, T](function: Function[A, T], argument: A, scope: Scope) -> None:
    """Runs a function of the program on this thread, and gives its outcome to the scope. Raises only an interrupt."""
    with on_cancellation(scope.cancel):
        outer = _CANCELED.set(scope.canceled)
        try:
            scope.start()
            result = function(argument, scope.canceled)
            if inspect.iscoroutine(result):
                result.close()
                raise SynodError(Code.INVALID, "the function has returned a coroutine: use the client of synod.aio")
            scope.end(result)
        except BaseException as error:
            scope.end(error=error)
            if is_interrupt(error):
                raise
        finally:
            _CANCELED.reset(outer)


def parts(content: Any, size: int) -> Iterator[Any]:
    """Yields the parts of a file or an iterable, or else the content itself."""
    if hasattr(content, "read"):
        while part := content.read(size):
            yield part
    elif isinstance(content, Iterable) and not isinstance(content, Data):
        yield from content
    else:
        yield content
