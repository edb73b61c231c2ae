"""How the asyncio API waits for the thread of the clients. `synod.blocking._bridge` is its counterpart."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterable, AsyncIterator, Callable, Coroutine, Generator, Iterable
from contextlib import AbstractAsyncContextManager
from typing import IO, Any, ParamSpec, TypeVar

from synod._core.convert import Data
from synod._core.job import Job
from synod._core.link import Link
from synod._core.runtime import Mailbox

P = ParamSpec("P")
T = TypeVar("T")
C = TypeVar("C", bound=AbstractAsyncContextManager[Any, None])

Content = Data | IO[bytes] | Iterable[bytes] | AsyncIterable[bytes]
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


async def run(
    link: Link | None,
    coroutine: Coroutine[Any, Any, T],
    *,
    write: bool = False,
    undo: Callable[[T], object] | None = None,
) -> T:
    """Runs a coroutine on the thread of the clients. If the caller is canceled, `undo` gets a result that was lost."""
    done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def finish() -> None:
        if not done.done():
            done.set_result(None)

    job = Job(link, coroutine, write, on_caller(finish))
    try:
        await done
    except BaseException:
        job.abandon(undo)
        raise
    return job.result()


class Opening(Coroutine[Any, Any, C]):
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


def opening(function: Callable[P, Coroutine[Any, Any, C]]) -> Callable[P, Opening[C]]:
    """Lets the program write `async with function()` instead of `async with await function()`."""

    @functools.wraps(function)
    def wrapper(*args: P.args, **kwargs: P.kwargs) -> Opening[C]:
        return Opening(function(*args, **kwargs))

    return wrapper


async def parts(content: Any, size: int) -> AsyncIterator[Any]:
    """Yields the parts of a file or an iterable, or else the content itself."""
    if isinstance(content, AsyncIterable):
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
