"""How the blocking API waits for the thread of the clients. `synod.aio._bridge` is its counterpart."""

import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import IO, Any, TypeVar

from synod._core.convert import Data
from synod._core.job import Job
from synod._core.link import Link

T = TypeVar("T")

Content = Data | IO[bytes] | Iterable[bytes]
"""The content of an object: bytes, text, a binary file, or its parts."""


def on_caller(function: Callable[[], object]) -> Callable[[], None]:
    """Returns a function that runs `function` on a new thread, where it can block and use the client."""
    return lambda: threading.Thread(target=function, name="synod-callback", daemon=True).start()


def run(
    link: Link | None,
    coroutine: Coroutine[Any, Any, T],
    *,
    write: bool = False,
    undo: Callable[[T], object] | None = None,
) -> T:
    """Runs a coroutine on the thread of the clients. After an interrupt, `undo` gets a result that was lost."""
    pending = threading.Lock()
    pending.acquire()
    job = Job(link, coroutine, write, pending.release)
    try:
        pending.acquire()
    except BaseException:
        job.abandon(undo)
        raise
    return job.result()


def parts(content: Any, size: int) -> Iterator[Any]:
    """Yields the parts of a file or an iterable, or else the content itself."""
    if hasattr(content, "read"):
        while part := content.read(size):
            yield part
    elif isinstance(content, Iterable) and not isinstance(content, Data):
        yield from content
    else:
        yield content
