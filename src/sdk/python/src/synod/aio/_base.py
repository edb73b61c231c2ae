"""What all primitives share: their calls, options and watches."""

import copy
import math
from collections.abc import AsyncIterator, Callable
from typing import Any, ClassVar, Protocol, Self

from google.protobuf.message import Message

from synod._codecs import BYTES, Codec, Values
from synod._core import streams
from synod._core.connection import Connection
from synod._core.convert import Duration, dump, load, millis, seconds
from synod._core.inbox import Inbox
from synod._core.job import Mode, NoPrimitiveError, finished, when_collected
from synod._core.link import Link
from synod._core.runtime import now
from synod._core.schema import Request, build
from synod._core.settings import timeout_seconds
from synod._errors import Code, SynodError
from synod._options import CacheOptions
from synod._records import Event
from synod._stop import Stop
from synod._wire import command_pb2, reference_pb2, rpc
from synod.aio._bridge import check_scope, run


def deadline_after(timeout: Duration | None) -> float:
    """Returns the end of a wait."""
    return math.inf if timeout is None else now() + seconds("timeout", timeout)


def checked_stop(stop: Stop | None) -> Stop:
    """Returns the flag of the program, or one that is never set."""
    if stop is not None and not isinstance(stop, Stop):
        raise SynodError(Code.INVALID, f"invalid stop {stop!r}: use a synod.Stop")
    return stop or Stop()


class Feed[T]:
    """An iterator over what a server streams. It continues on another node after a failure.

    Close it, use it as a context manager, or drop it. A canceled wait for the next item loses nothing. If several
    tasks or threads iterate over it, each item goes to one of them.
    """

    _endless = False

    def __init__(
        self,
        connection: Connection,
        chunks: streams.Chunks[Any] | streams.Source[Any] | Inbox,
        request: Request[Any] | None = None,
        convert: Callable[[Any], T] | None = None,
    ) -> None:
        """`convert` runs on the program's thread. `request` gets the span of the first wait."""
        source: Any = chunks if isinstance(chunks, streams.Source | Inbox) else streams.Source(connection.link, chunks)
        self._connection, self._link, self._source = connection, source.link, source
        self._request, self._convert = request, convert
        self._closed = False
        when_collected(self, source.link, source.close)

    async def _start(self) -> Self:
        source, request, self._request = self._source, self._request, None
        await run(self._link, source.start(), request, undo=lambda _: source.close())
        return self

    def _take(self) -> T:
        item: T = self._source.items.popleft()
        return item

    async def next(self, timeout: Duration | None = None) -> T | None:
        """Returns the next item, or None at the end or after the timeout."""
        deadline = deadline_after(timeout)
        waits = self._endless and deadline > now()
        while not self._closed:
            if waits:
                check_scope()
            try:
                item = self._take()
            except IndexError:
                request, self._request = self._request, None
                if not await run(self._link, self._source.fill(deadline), request, waits=waits):
                    break
            else:
                return item if self._convert is None else self._convert(item)
        return None

    async def close(self) -> None:
        """Ends the stream. An iteration that waits on another task or thread ends, too."""
        self._closed = True
        if not self._link.runtime.inherited:
            await run(self._link, finished(self._source.close), mode=Mode.RELEASE)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        if (item := await self.next()) is None:
            raise StopAsyncIteration
        return item

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Listing[T](Feed[T]):
    """The entries of a primitive, in the order of their keys."""

    @property
    def cursor(self) -> str:
        """For a map or set, after the iteration has begun: a watch with `after=cursor` misses no later change."""
        if self._source.cursor is None:
            raise SynodError(Code.INVALID, "the listing has no cursor: iterate over a listing of a map or set first")
        return str(self._source.cursor)


class Subscription[T](Feed[T]):
    """A feed without an end. It resumes after failures for as long as it is open."""

    _endless = True

    @property
    def stale(self) -> bool:
        """Whether it has no working stream now, so that new items do not arrive."""
        return bool(self._link.runtime.inherited or self._source.position.is_stale())


class Watch[E: Event](Subscription[E], Feed[E]):
    """The changes of a primitive. Those of one key are in order. If it would miss changes, it raises COMPACTED."""

    @property
    def cursor(self) -> str:
        """The position after the events that the program has taken. It also advances without events."""
        source = self._source
        latest = source.cursor
        return (source.before if source.items else latest) or ""

    def _take(self) -> E:
        event = super()._take()
        self._source.before = event.cursor
        return event


class Fenced(Protocol):
    """A held lock, a leadership, or a `Fence`."""

    @property
    def name(self) -> str:
        """The name of the lock."""

    @property
    def fence(self) -> int:
        """The fencing token."""


class Primitive:
    """A handle. Creating one sends nothing: the first write creates the primitive."""

    _KIND: ClassVar[str]

    def __init__(
        self, connection: Connection, name: str, timeout: float | None = None, codec: Codec[Any] = BYTES
    ) -> None:
        self._connection, self._timeout = connection, timeout
        self._reference = build(reference_pb2.PrimitiveReference, name=name)
        self._values = Values(codec, name)
        self._fence: reference_pb2.Fence | None = None

    @property
    def _link(self) -> Link:
        return self._connection.link

    @property
    def name(self) -> str:
        """The name of the primitive."""
        return self._reference.name

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.name!r})"

    def fenced(self, holder: Fenced) -> Self:
        """Returns a handle whose writes raise NOT_HELD after a later holder has written to the same partition."""
        if not hasattr(holder, "name") or not hasattr(holder, "fence"):
            choices = "a held lock, a leadership, a synod.Fence, or `locks[name]` for one of several locks"
            raise SynodError(Code.INVALID, f"invalid holder of type {type(holder).__name__}: use {choices}")
        handle = copy.copy(self)
        handle._fence = build(reference_pb2.Fence, lock=holder.name, fence=holder.fence)
        return handle

    def existing(self) -> Self:
        """Returns a handle whose operations raise NOT_FOUND if the primitive does not exist."""
        handle = copy.copy(self)
        handle._reference = copy.copy(self._reference)
        handle._reference.existing = True
        return handle

    def with_timeout(self, timeout: Duration) -> Self:
        """Returns a handle whose operations retry for this time. Waiting for a lock or a message does not count."""
        handle = copy.copy(self)
        handle._timeout = timeout_seconds(timeout)
        return handle

    async def create(self) -> bool:
        """Creates the primitive, unless it exists. Returns whether it is new.

        With a `fenced` handle, all partitions of the primitive reject older tokens afterwards.
        """
        return (await self._write(rpc.Group.Configure(kind=self._kind))).created

    async def delete(self) -> bool:
        """Deletes the primitive with its data and options. Returns whether it existed."""
        return (await self._write(rpc.Group.Delete(kind=self._kind))).deleted

    @property
    def _kind(self) -> str:
        return f"KIND_{self._KIND.upper()}"

    def _to[R: Message](self, request: Request[R]) -> Request[R]:
        self._connection.locate(request.message.primitive).MergeFrom(self._reference)
        request.timeout = self._timeout
        return request

    def _guarded[R: Message](self, request: Request[R], if_version: int | None = None) -> Request[R]:
        reference = self._to(request).message.primitive
        if self._fence is not None:
            reference.if_fence.CopyFrom(self._fence)
        if if_version is not None:
            reference.MergeFrom(build(reference_pb2.PrimitiveReference, if_version=if_version))
        return request

    async def _read[R: Message](self, request: Request[R]) -> R:
        link = self._connection.link
        return await run(link, link.call(self._to(request)), request)

    async def _write[R: Message](self, request: Request[R], if_version: int | None = None) -> R:
        link = self._connection.link
        return await run(link, link.writer.write(self._guarded(request, if_version)), request, write=True)

    async def _unless_missing[R: Message](self, call: Callable[[Request[R]], Any], request: Request[R]) -> R | None:
        """Calls `_read` or `_write`, and returns None if the key does not exist."""
        try:
            response: R = await call(request)
        except SynodError as error:
            if error.code is not Code.NOT_FOUND or error.may_have_happened or isinstance(error, NoPrimitiveError):
                raise
            return None
        return response

    async def _conditional[R: Message](self, request: Request[R]) -> R:
        """Executes a write with `if_version`. Data that exists or is missing against the condition is a CONFLICT."""
        try:
            return await self._write(request)
        except SynodError as error:
            if error.code not in (Code.ALREADY_EXISTS, Code.NOT_FOUND) or isinstance(error, NoPrimitiveError):
                raise
            raise SynodError(Code.CONFLICT, error.message, error.may_have_happened) from None

    async def _remove[R: Message](self, request: Request[R], if_version: int | None) -> R | None:
        return await (self._unless_missing(self._write, request) if if_version is None else self._conditional(request))

    async def _pages[R: Message](self, request: Request[R], advance: Callable[[Any, R], object]) -> AsyncIterator[R]:
        """Yields pages. `advance` moves the request past a page, and returns whether there are more."""
        while True:
            page = await self._read(request)
            yield page
            if not advance(request.message, page):
                return

    async def _watch[E: Event](
        self,
        convert: Callable[[Any, str], E],
        after: str | None,
        key: str | None = None,
        prefix: str | None = None,
        existing: Callable[[Any], E] | None = None,
    ) -> Watch[E]:
        """With `existing`, the watch starts with an event for each entry."""
        cursor = None if after is None else {"positions": streams.parse_cursor(after)}
        request = self._to(rpc.Group.Watch(kind=self._kind, after=cursor, key=key, prefix=prefix))
        if existing is None:
            source = streams.watch(self._link, request, convert)
        elif after is None:
            entries = rpc.Group.List(kind=self._kind, prefix=prefix, start=key, end=None if key is None else key + "\0")
            source = streams.watch_listed(self._link, self._to(entries), existing, request, convert)
        else:
            raise SynodError(Code.INVALID, "a watch cannot have both `initial` and `after`: use one of them")
        return await Watch[E](self._connection, source, request, self._values.record)._start()


class Configurable[Options](Primitive):
    """A primitive with options."""

    _OPTIONS: type[Options]

    async def configure(self, options: Options) -> bool:
        """Replaces all options, and creates the primitive unless it exists. Returns whether it is new."""
        if not isinstance(options, self._OPTIONS):
            raise SynodError(Code.INVALID, f"invalid options for {self!r}: use {self._OPTIONS.__name__}")
        descriptor: Any = command_pb2.Options.DESCRIPTOR.fields_by_name[self._KIND].message_type
        if self._OPTIONS is CacheOptions:
            cache = options != CacheOptions()
            fields = {"eviction": dump(options, descriptor.fields[0].message_type)} if cache else {}
        else:
            fields = dump(options, descriptor)
        return (await self._write(rpc.Group.Configure(kind=self._kind, options={self._KIND: fields}))).created

    async def options(self) -> Options:
        """Returns the options. Raises NOT_FOUND if the primitive does not exist."""
        stored = getattr((await self._read(rpc.Group.GetOptions(kind=self._kind))).options, self._KIND)
        return load(self._OPTIONS, getattr(stored, "eviction", stored))


class Expiring[Options](Configurable[Options]):
    """A primitive whose data can expire as a whole."""

    _SERVICE: ClassVar[Any]

    async def expire(self, ttl: Duration | None) -> None:
        """Removes all data after this time: with 0 at once, and with None never. The options stay."""
        await self._write(self._SERVICE.Expire(ttl_ms=millis("ttl", ttl)))


def event_of[E: Event](
    record: type[E], details: Callable[[Any], dict[str, Any]] | None = None
) -> Callable[[Any, str], E]:
    """Returns the conversion of events whose `oneof` is their kind. `details` returns further fields."""

    def convert(event: Any, cursor: str) -> E:
        if not event.DESCRIPTOR.oneofs:
            return load(record, event, cursor=cursor)
        kind = event.WhichOneof("event")
        body = event if kind is None else getattr(event, kind)
        return load(record, body, event, kind=kind or "unknown", cursor=cursor, **(details(body) if details else {}))

    return convert


def nested[T](record: type[T], message: Any, name: str) -> T | None:
    """Returns a field of a message as a dataclass, or None if the message does not have it."""
    present = name in message.DESCRIPTOR.fields_by_name and message.HasField(name)
    return load(record, getattr(message, name)) if present else None


def after_last(field: str, items: str, key: Callable[[Any], object] = lambda item: item) -> Callable[[Any, Any], bool]:
    """Returns the `advance` of `_pages` for pages with `more`: it sets a field to the key of their last item."""

    def advance(request: Any, page: Any) -> bool:
        if page.more:
            setattr(request, field, key(getattr(page, items)[-1]))
        return bool(page.more)

    return advance
