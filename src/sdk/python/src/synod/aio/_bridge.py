"""How the asyncio API waits for the thread of the clients. `synod.blocking._bridge` is its counterpart."""

import asyncio
import contextlib
import functools
import inspect
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import IO, Any, Protocol

from synod._core.convert import Data, takes
from synod._core.exceptions import is_interrupt
from synod._core.job import Job, Mode
from synod._core.link import Link
from synod._core.runtime import Mailbox
from synod._core.schema import Request
from synod._core.scope import Scope
from synod._errors import Code, SynodError
from synod._stop import Stop

type Function[A, T] = Callable[[A], Awaitable[T]]
"""A function of the program. It runs as a task, which is canceled when the function must end."""

_TASKS: set[asyncio.Task[None]] = set()


class AsyncFile(Protocol):
    """A file whose `read` is a coroutine."""

    async def read(self, size: int, /) -> bytes:
        """Returns the next bytes, or none at the end."""


Content = Data | IO[bytes] | AsyncFile | Iterable[bytes] | AsyncIterable[bytes]
"""The content of an object: bytes, text, a binary file, or its parts."""


@functools.lru_cache(maxsize=8)
def _mailbox(loop: asyncio.AbstractEventLoop) -> Mailbox:
    return Mailbox(loop)


def on_caller(function: Callable[[], object]) -> Callable[[], None]:
    """Returns a function that any thread can call to run `function` on the current event loop."""
    mailbox = _mailbox(asyncio.get_running_loop())

    def post() -> None:
        with contextlib.suppress(RuntimeError):  # The program has closed its loop.
            mailbox.post(function)

    return post


def check_scope() -> None:
    """Does nothing: a canceled task learns of it at its next `await`."""


def on_cancellation(callback: Callable[[], object]) -> AbstractContextManager[None]:
    """Does nothing, like `check_scope`."""
    return contextlib.nullcontext()


async def run[T](
    link: Link,
    coroutine: Coroutine[Any, Any, T],
    request: Request[Any] | None = None,
    *,
    write: bool = False,
    waits: bool = False,
    mode: Mode = Mode.CALL,
    undo: Callable[[T], object] | None = None,
) -> T:
    """Runs a coroutine on the thread of the clients. If the caller is canceled, `undo` gets a result that was lost."""
    done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def finish() -> None:
        if not done.done():
            done.set_result(None)

    job = Job(link, coroutine, request, write, mode, on_caller(finish))
    try:
        job.start()
        await done
    except BaseException:
        job.abandon(undo)
        raise
    return job.result()


def spawn[A](function: Callable[[A], Coroutine[Any, Any, None]], argument: A) -> None:
    """Runs a function concurrently."""
    task = asyncio.create_task(function(argument))
    _TASKS.add(task)
    task.add_done_callback(_TASKS.discard)


async def wait(stop: Stop, seconds: float | None) -> None:
    """Waits until a flag is set, or the time is over."""
    flag: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def wake() -> None:
        if not flag.done():
            flag.set_result(None)

    with stop._calling(on_caller(wake)):
        await asyncio.wait([flag], timeout=seconds)


def checked[A, T](function: Function[A, T]) -> Function[A, T]:
    """Raises INVALID unless `call` can call a function."""
    if not takes(function, 1):
        raise SynodError(Code.INVALID, f"invalid function {function!r}: use an `async def` with one argument")
    return function


async def call[A, T](function: Function[A, T], argument: A, scope: Scope) -> None:
    """Runs a function of the program, and gives its outcome to the scope. Always waits for its end.

    The function is canceled with the scope or the caller. Only an interruption of the caller is raised.
    """

    async def body() -> None:
        try:
            scope.start()
            result = function(argument)
            scope.end(await result if inspect.isawaitable(result) else result)
        except asyncio.CancelledError as error:
            # At its end, `asyncio.run` cancels this task and the caller in any order.
            canceled.__cause__ = error
        except BaseException as error:
            if is_interrupt(error):
                scope.cancel()
                raise
            # A SystemExit that leaves its task would end the event loop.
            scope.end(error=error)

    canceled = SynodError(Code.CANCELLED, "the function was canceled")
    task, interruption = asyncio.create_task(body()), None
    with scope.canceled._calling(on_caller(task.cancel)):
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError as error:
                interruption = error
                scope.cancel()
    scope.end(error=canceled)
    interrupt = None if task.cancelled() else task.exception()
    if interruption is not None:
        raise interruption from interrupt or (None if scope.error is canceled else scope.error)
    if interrupt is not None:
        raise interrupt


class Opening[C: AbstractAsyncContextManager[Any, None]](Coroutine[Any, Any, C]):
    """A resource that is being opened. Await it, or use it in `async with`."""

    def __init__(self, coroutine: Coroutine[Any, Any, C]) -> None:
        self._coroutine = coroutine

    def send(self, value: Any, /) -> Any:
        """Resumes the coroutine."""
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        """Raises an exception in the coroutine."""
        return self._coroutine.throw(*error)

    def close(self) -> None:
        """Closes the coroutine."""
        self._coroutine.close()

    def __await__(self) -> Generator[Any, None, C]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> C:
        self._resource = await self._coroutine
        return self._resource

    async def __aexit__(self, *error: Any) -> None:
        await self._resource.__aexit__(*error)


def opening[**P, C: AbstractAsyncContextManager[Any, None]](
    function: Callable[P, Coroutine[Any, Any, C]],
) -> Callable[P, Opening[C]]:
    """Lets the program write `async with function()` instead of `async with await function()`."""

    @functools.wraps(function)
    def wrapper(*args: P.args, **kwargs: P.kwargs) -> Opening[C]:
        return Opening(function(*args, **kwargs))

    return wrapper


async def parts(content: Any, size: int) -> AsyncIterator[Any]:
    """Yields the parts of a file or an iterable, or else the content itself."""
    if inspect.iscoroutinefunction(getattr(content, "read", None)):
        while part := await content.read(size):
            yield part
    elif isinstance(content, AsyncIterable):
        async for part in content:
            yield part
    elif hasattr(content, "read"):
        while part := await asyncio.to_thread(content.read, size):
            yield part
    elif isinstance(content, Iterable) and not isinstance(content, Data):
        for part in content:
            yield part
    else:
        yield content
