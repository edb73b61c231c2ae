"""Streaming calls that continue on another node."""

import asyncio
import contextlib
import dataclasses
import functools
import math
import re
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Any

from google.protobuf.message import Message

from synod._core.failure import Failure
from synod._core.link import NEXT_NODE, Link, Retry
from synod._core.node import Node
from synod._core.runtime import Shared, left, log, now, within
from synod._core.schema import Request
from synod._core.transport import Call
from synod._errors import Code, SynodError
from synod._wire import group_pb2, keyspace_pb2, rpc, stream_pb2

# Yields items in chunks, each with the cursor after it if there is one. The first chunk acknowledges the call.
type Chunks[T] = AsyncGenerator[tuple[list[T], str | None]]


class Position:
    """Where a call without an end is among its attempts.

    Attributes:
        call: The current attempt.
        has_started: The server has acknowledged an attempt.
        is_last: No attempt follows the current one.
    """

    def __init__(self, prepare: Callable[[Node, float], Awaitable[None]] | None = None) -> None:
        """`prepare` runs before each attempt."""
        self.prepare = prepare
        self.call: Call | None = None
        self.has_started = self.is_last = self.is_live = False

    def is_stale(self) -> bool:
        """Returns whether no acknowledged attempt is open. Works on any thread."""
        call = self.call
        return not self.is_live or call is None or call.ended


class Source[T]:
    """Reads chunks when the program needs them. The program takes `items` on its own thread.

    Attributes:
        before: The cursor before the latest chunk with items.
        cursor: The cursor after all items.
    """

    def __init__(self, link: Link, chunks: Chunks[T], position: Position | None = None) -> None:
        self.link, self.position = link, position or Position()
        self.items: deque[T] = deque()
        self.before: str | None = None
        self.cursor: str | None = None
        self.ended = self._has_read = False
        self.error: SynodError | None = None
        self._chunks = chunks
        self._read = Shared(link.background, self._read_items)
        self._started = asyncio.Event()
        self._closing: asyncio.Task[None] | None = None

    async def _read_items(self) -> None:
        while not self.ended and not self.items:
            self.link.resources.add(self.close)
            try:
                chunk = await anext(self._chunks, None)
            except SynodError as error:
                self.error, chunk = error, None
            if chunk is None:
                self.close()
                return
            items, cursor = chunk
            if items:
                self.before = self.cursor
                self.items.extend(items)
            self.cursor = cursor or self.cursor
            self._has_read = True
            self._started.set()
            if items:
                return

    async def start(self) -> None:
        """Waits until the server has acknowledged the call."""
        self._read.start().add_done_callback(lambda _: self._started.set())
        try:
            await self._started.wait()
        except BaseException:
            self.close()
            raise
        if self.error is not None and not self._has_read:
            raise self.error

    async def fill(self, deadline: float = math.inf) -> bool:
        """Waits for an item. Returns false at the end or the deadline. Canceling it loses nothing."""
        while not self.items:
            if self.error is not None:
                raise self.error
            if self.ended:
                return False
            done, _ = await asyncio.wait([self._read.start()], timeout=left(deadline))
            if not done:
                return False
            if not (task := done.pop()).cancelled():
                task.result()
        return True

    def close(self) -> asyncio.Task[None]:
        """Starts to end the call."""
        if self._closing is None:
            self.ended = True
            self.link.resources.discard(self.close)
            self._closing = self.link.cleanup.spawn(self._close())
        return self._closing

    async def _close(self) -> None:
        await self._read.cancel()
        await self._chunks.aclose()


class _Turns(Retry):
    """Lets only a few streams resume at a time. Thousands of them would delay the renewals, and time out."""

    def __init__(self, deadline: float, turns: asyncio.Semaphore) -> None:
        super().__init__(deadline)
        self._turns, self._has_turn = turns, False

    async def enter(self) -> None:
        await self._turns.acquire()
        self._has_turn = True

    def leave(self) -> None:
        if self._has_turn:
            self._has_turn = False
            self._turns.release()

    async def pause(self) -> None:
        await super().pause()
        if self._has_turn:
            self.leave()
            await self.enter()


async def responses[R: Message](
    link: Link, request: Request[R], position: Position | None = None, *, writes: bool = False
) -> AsyncGenerator[R]:
    """Yields the responses of a call, and sends it again after a failure. The caller keeps `request` at its position.

    With `position`, the call has no end, and is retried without a time limit after it has started. With `writes`, the
    caller sends more requests.
    """
    endless, at = position is not None, position or Position()
    retry = _Turns(math.inf if at.has_started else now() + link.timeout(request), link.resumptions)
    retry.outlasts_limits = at.has_started
    what, reported = f'{"consumer" if writes else "watch"} of "{request.primitive()}"', False

    async def start(node: Node, limit: float) -> tuple[Node, Call, bytes | None]:
        if at.is_last:
            raise Failure(Code.CANCELLED, "the call has ended")
        if at.prepare is not None:
            await at.prepare(node, limit)
        call = at.call = node.stream(request, last=not writes)
        scope.enter_context(node)
        scope.callback(call.cancel)
        try:
            return node, call, await within(limit, call.read(), lambda: Failure.silence(node.name))
        except BaseException:
            at.call = None
            scope.close()
            raise

    while True:
        with contextlib.ExitStack() as scope:
            try:
                if endless and at.has_started:
                    await retry.enter()
                node, call, encoded = await link.attempt(retry, start)
            finally:
                retry.leave()
            started, late = now(), functools.partial(Failure.silence, node.name)
            at.has_started = at.is_live = True
            retry.outlasts_limits = endless
            if reported:
                log.info("the %s has resumed", what)
            try:
                while encoded is not None:
                    yield request.response.FromString(encoded)
                    retry.deadline = math.inf if endless else now() + link.timeout(request)
                    encoded = await (call.read() if endless else within(retry.limit(), call.read(), late))
                if not endless or at.is_last:
                    return
                failure = Failure(Code.UNAVAILABLE, f"{node.name} ended the stream")
            except Failure as error:
                failure = error
            finally:
                at.call, at.is_live = None, False
        if at.is_last:
            raise failure
        # The end of a grant is no incident.
        if reported := endless and (failure.code in NEXT_NODE or failure.code is Code.RESOURCE_EXHAUSTED):
            log.warning("the %s is stale, will retry: %s", what, failure.message)
        if now() > started + 1:
            retry.restart()
        await link.recover(retry, failure, node)


def _text(cursor: group_pb2.Cursor) -> str:
    return ",".join(f"{partition}:{position}" for partition, position in sorted(cursor.positions.items()))


def parse_cursor(text: str) -> dict[int, int]:
    """Returns the positions of a cursor."""
    if not isinstance(text, str) or not re.fullmatch(r"\d{1,9}:\d{1,20}(,\d{1,9}:\d{1,20})*", text, re.ASCII):
        raise SynodError(Code.INVALID, f"invalid cursor {text!r}: use the cursor of an event, a watch or a listing")
    return {int(partition): int(position) for partition, position in re.findall(r"(\d+):(\d+)", text)}


async def _events[T](
    link: Link, request: Request[group_pb2.WatchResponse], position: Position, convert: Callable[[Any, str], T]
) -> Chunks[T]:
    cursor = request.message.after
    async with contextlib.aclosing(responses(link, request, position)) as answers:
        async for response in answers:
            events = []
            if response.HasField("cursor"):
                cursor.SetInParent()
                cursor.positions.update(response.cursor.positions)
            else:
                for event in response.events:
                    cursor.positions[response.partition] = event.position
                    if (kind := event.WhichOneof("event")) is not None:
                        events.append(convert(getattr(event, kind), _text(cursor)))
                cursor.positions[response.partition] = response.position
            yield events, _text(cursor)


def watch[T](link: Link, request: Request[group_pb2.WatchResponse], convert: Callable[[Any, str], T]) -> Source[T]:
    """Returns the events of a primitive without a gap. `convert` gets the event of the type, and its cursor."""
    position = Position()
    return Source(link, _events(link, request, position, convert), position)


def watch_listed[T](
    link: Link,
    entries: Request[group_pb2.ListResponse],
    existing: Callable[[Any], T],
    request: Request[group_pb2.WatchResponse],
    convert: Callable[[Any, str], T],
) -> Source[T]:
    """Returns the entries of a map or set, and then its events. It has a cursor only after the entries."""
    position = Position()

    async def chunks() -> Chunks[T]:
        async with contextlib.aclosing(listing(link, entries, existing)) as listed:
            async for items, cursor in listed:
                if cursor is not None:
                    request.message.after.positions.update(parse_cursor(cursor))
                yield items, None
        position.has_started = True
        async with contextlib.aclosing(_events(link, request, position, convert)) as events:
            async for chunk in events:
                yield chunk

    return Source(link, chunks(), position)


def follow[T](
    link: Link, request: Request[keyspace_pb2.ChangesResponse], convert: Callable[[keyspace_pb2.Revision, str], T]
) -> Source[T]:
    """Returns the revisions of a keyspace without a gap. A cursor is the first write index and a revision."""
    position, message = Position(), request.message

    async def chunks() -> Chunks[T]:
        started = False
        async with contextlib.aclosing(responses(link, request, position)) as answers:
            async for response in answers:
                index = response.first_write_index or message.first_write_index
                if not started and response.changes:
                    yield [], f"{index}@{response.changes[0].revision - 1}"
                started = True
                message.after_revision, message.first_write_index = response.through_revision, index
                changes = [convert(change, f"{index}@{change.revision}") for change in response.changes]
                yield changes, f"{index}@{response.through_revision}"

    return Source(link, chunks(), position)


def tail(link: Link, request: Request[stream_pb2.ListResponse], only_new: bool) -> Source[stream_pb2.Message]:
    """Returns the messages of a stream, and then new ones. A watch says when to list again."""
    position, wanted = Position(), request.message
    changes = dataclasses.replace(
        rpc.Group.Watch(primitive=wanted.primitive, kind="KIND_STREAM"), timeout=request.timeout
    )
    info = dataclasses.replace(rpc.Stream.Info(primitive=wanted.primitive), timeout=request.timeout)
    deleted = SynodError(Code.COMPACTED, "the stream was deleted, so its sequence numbers start again")
    last = -1

    async def read() -> Chunks[stream_pb2.Message]:
        nonlocal last
        resumed = True
        async with contextlib.aclosing(_events(link, changes, position, lambda event, _: event)) as batches:
            async for events, _ in batches:
                if any(event.HasField("deleted") for event in events):
                    raise deleted
                if resumed:
                    if (stored := (await link.call(info)).last_sequence) < last:
                        raise deleted
                    if only_new and last < 0:
                        wanted.sequence = stored + 1
                    resumed, last = False, stored
                last = max([last, *(event.appended.last_sequence for event in events)])
                while max(wanted.sequence, 1) <= last:
                    page = await link.call(request)
                    ends = (message.sequence + 1 for message in page.messages[-1:])
                    wanted.sequence = page.next_sequence or max([last + 1, *ends])
                    yield list(page.messages), None
                    request.timeout = info.timeout = math.inf
                yield [], None
                request.timeout = info.timeout = math.inf

    async def chunks() -> Chunks[stream_pb2.Message]:
        while True:
            try:
                async with contextlib.aclosing(read()) as pages:
                    async for page in pages:
                        yield page
            except SynodError as error:
                if error.code is not Code.COMPACTED or error is deleted:
                    raise
            changes.message.ClearField("after")

    return Source(link, chunks(), position)


async def listing[T](link: Link, request: Request[group_pb2.ListResponse], convert: Callable[[Any], T]) -> Chunks[T]:
    """Yields the entries of a primitive in the order of their keys."""
    position, started = request.message, False
    async with contextlib.aclosing(responses(link, request)) as answers:
        async for response in answers:
            cursor = _text(response.cursor) if not started and response.HasField("cursor") else None
            started = True
            yield [convert(entry) for entry in response.entries], cursor
            if response.entries:
                position.after = response.entries[-1].key
            if position.limit:
                if len(response.entries) >= position.limit:
                    return
                position.limit -= len(response.entries)


async def combine(link: Link, request: Request[group_pb2.CombineResponse]) -> Chunks[str]:
    """Yields the result of a set operation."""
    async with contextlib.aclosing(responses(link, request)) as answers:
        async for response in answers:
            if response.values:
                request.message.after = response.values[-1]
                yield list(response.values), None


async def primitives[T](
    link: Link, request: Request[group_pb2.ListPrimitivesResponse], convert: Callable[[Any], T]
) -> Chunks[T]:
    """Yields each primitive once."""
    seen: set[str] = set()
    async with contextlib.aclosing(responses(link, request)) as answers:
        async for response in answers:
            new = {found.name: found for found in response.primitives if found.name not in seen}
            seen.update(new)
            yield [convert(found) for found in new.values()], None
