"""Streaming calls that continue on another node, and calls that wait for messages."""

import asyncio
import contextlib
import functools
import math
import re
import uuid
from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Any, Generic, TypeVar

from synod._core.link import PATIENCE, Link, Retry
from synod._core.node import Node, Stream
from synod._core.runtime import Shared, now, within
from synod._core.schema import R, Request
from synod._core.transport import Failure
from synod._errors import Code, SynodError
from synod._wire import group_pb2, keyspace_pb2

T = TypeVar("T")

# Yields items in chunks. It first yields a text if it starts at a cursor.
Chunks = AsyncGenerator[list[T] | str, None]

_WAIT_SECONDS_MAX = 60


class Source(Generic[T]):
    """Reads chunks when the program needs them. The program takes `items` on its own thread."""

    def __init__(self, link: Link, chunks: Chunks[T]) -> None:
        self.items: deque[T] = deque()
        self.cursor: str | None = None
        self.ended = False
        self.error: SynodError | None = None
        self._link, self._chunks = link, chunks
        self._read = Shared(link.background, self._read_chunk)
        self._closing: asyncio.Task[None] | None = None

    async def _read_chunk(self) -> None:
        if self.ended:
            return
        self._link.resources.add(self.close)
        try:
            chunk = await anext(self._chunks, None)
        except SynodError as error:
            self.error, chunk = error, None
        if chunk is None:
            self.close()
        elif isinstance(chunk, str):
            self.cursor = chunk
        else:
            self.items.extend(chunk)

    async def start(self) -> None:
        """Waits until the server has acknowledged the call."""
        try:
            await asyncio.shield(self._read.start())
        except BaseException:
            self.close()
            raise
        if self.error is not None:
            raise self.error

    async def fill(self, deadline: float = math.inf) -> bool:
        """Waits for an item. Returns false at the end or the deadline. Canceling it loses nothing."""
        while not self.items:
            if self.error is not None:
                raise self.error
            if self.ended:
                return False
            left = None if deadline == math.inf else max(deadline - now(), 0)
            done, _ = await asyncio.wait([self._read.start()], timeout=left)
            if not done:
                return False
            if not (task := done.pop()).cancelled():
                task.result()
        return True

    def close(self) -> asyncio.Task[None]:
        """Starts to end the call."""
        if self._closing is None:
            self.ended = True
            self._link.resources.discard(self.close)
            self._closing = self._link.cleanup.spawn(self._close())
        return self._closing

    async def _close(self) -> None:
        await self._read.cancel()
        await self._chunks.aclose()


async def _responses(
    link: Link, request: Request[R], *, endless: bool, reply: Callable[[R], Any] | None = None
) -> AsyncGenerator[R, None]:
    """Yields the responses of a call, and sends it again after a failure. The caller keeps `request` at its position.

    An endless call is retried without a time limit after it has started. With `reply`, requests are streamed, too.
    """
    retry = link.retry()

    async def start(node: Node, limit: float) -> tuple[Node, Stream, bytes | None]:
        stream = Stream(node, request.path, None if reply else request.message.SerializeToString())
        scope.enter_context(node)
        scope.callback(stream.cancel)

        async def first() -> bytes | None:
            if reply is not None:
                await stream.write(request.message)
            return await stream.read()

        try:
            return node, stream, await within(limit, first(), lambda: Failure.silence(node.name))
        except BaseException:
            scope.close()
            raise

    while True:
        with contextlib.ExitStack() as scope:
            node, stream, encoded = await link.attempt(retry, start)
            started, late = now(), functools.partial(Failure.silence, node.name)
            try:
                while encoded is not None:
                    response = request.response.FromString(encoded)
                    yield response
                    if reply is not None and (answer := reply(response)) is not None:
                        await stream.write(answer)
                    retry.deadline = math.inf if endless else now() + link.settings.timeout
                    encoded = await within(None if endless else retry.limit(), stream.read(), late)
                if not endless:
                    return
                failure = Failure(Code.UNAVAILABLE, f"{node.name} ended the stream")
            except Failure as error:
                failure = error
        if now() > started + 1:
            retry.delay = 0
        await link.recover(retry, failure, node)


def _text(cursor: group_pb2.Cursor) -> str:
    return ",".join(f"{partition}:{position}" for partition, position in sorted(cursor.positions.items()))


def parse_cursor(text: str) -> dict[int, int]:
    """Returns the positions of a cursor."""
    if not isinstance(text, str) or not re.fullmatch(r"\d{1,9}:\d{1,20}(,\d{1,9}:\d{1,20})*", text, re.ASCII):
        raise SynodError(Code.INVALID, f"invalid cursor {text!r}: use the cursor of an event, a watch or a listing")
    return {int(partition): int(position) for partition, position in re.findall(r"(\d+):(\d+)", text)}


async def watch(link: Link, request: Request[group_pb2.WatchResponse], convert: Callable[[Any, str], T]) -> Chunks[T]:
    """Yields the events of a primitive without a gap. `convert` gets the event of the type, and its cursor."""
    cursor, started = request.message.after, False
    async with contextlib.aclosing(_responses(link, request, endless=True)) as responses:
        async for response in responses:
            if response.HasField("cursor"):
                cursor.SetInParent()
                cursor.positions.update(response.cursor.positions)
                if not started:
                    started = True
                    yield _text(cursor)
                continue
            events = []
            for event in response.events:
                cursor.positions[response.partition] = event.position
                if (kind := event.WhichOneof("event")) is not None:
                    events.append(convert(getattr(event, kind), _text(cursor)))
            cursor.positions[response.partition] = response.position
            yield events


async def follow(
    link: Link, request: Request[keyspace_pb2.ChangesResponse], convert: Callable[[keyspace_pb2.Revision, str], T]
) -> Chunks[T]:
    """Yields the revisions of a keyspace without a gap. A cursor is the first write index and a revision."""
    position, started = request.message, False
    async with contextlib.aclosing(_responses(link, request, endless=True)) as responses:
        async for response in responses:
            index = response.first_write_index or position.first_write_index
            if not started:
                started = True
                before = response.changes[0].revision - 1 if response.changes else response.through_revision
                yield f"{index}@{before}"
            position.after_revision, position.first_write_index = response.through_revision, index
            yield [convert(change, f"{index}@{change.revision}") for change in response.changes]


async def listing(link: Link, request: Request[group_pb2.ListResponse], convert: Callable[[Any], T]) -> Chunks[T]:
    """Yields the entries of a primitive in the order of their keys."""
    position, started = request.message, False
    async with contextlib.aclosing(_responses(link, request, endless=False)) as responses:
        async for response in responses:
            if not started and response.HasField("cursor"):
                yield _text(response.cursor)
            started = True
            yield [convert(entry) for entry in response.entries]
            if response.entries:
                position.after = response.entries[-1].key
            if position.limit:
                if len(response.entries) >= position.limit:
                    return
                position.limit -= len(response.entries)


async def combine(link: Link, request: Request[group_pb2.CombineResponse]) -> Chunks[str]:
    """Yields the result of a set operation."""
    async with contextlib.aclosing(_responses(link, request, endless=False)) as responses:
        async for response in responses:
            if response.values:
                request.message.after = response.values[-1]
                yield list(response.values)


async def primitives(
    link: Link, request: Request[group_pb2.ListPrimitivesResponse], convert: Callable[[Any], T]
) -> Chunks[T]:
    """Yields each primitive once."""
    seen: set[str] = set()
    async with contextlib.aclosing(_responses(link, request, endless=False)) as responses:
        async for response in responses:
            new = {found.name: found for found in response.primitives if found.name not in seen}
            seen.update(new)
            yield [convert(found) for found in new.values()]


async def consume(link: Link, request: Request[group_pb2.ConsumeResponse], convert: Callable[[Any], T]) -> Chunks[T]:
    """Yields pushed messages. Their credit returns when the program asks for the message after them."""

    def credit(response: group_pb2.ConsumeResponse) -> group_pb2.ConsumeRequest | None:
        taken = len(response.messages) + len(response.deliveries)
        return group_pb2.ConsumeRequest(credit=taken) if taken else None

    async with contextlib.aclosing(_responses(link, request, endless=True, reply=credit)) as responses:
        async for response in responses:
            yield [convert(message) for message in (*response.messages, *response.deliveries)]


def waiting(link: Link, until: float) -> Retry:
    """Starts an operation that waits on the server, at most until a time."""
    return Retry(max(until + PATIENCE, now() + link.settings.timeout), write=True)


async def receive(link: Link, request: Request[R], wait: float, items: Callable[[R], Sequence[T]]) -> Sequence[T]:
    """Takes messages of a queue or consumer, and waits if there are none."""
    request.message.request_id = uuid.uuid4().hex
    if not wait:
        return items(await link.writer.write(request))
    until = now() + wait

    async def ask(node: Node, limit: float) -> R:
        seconds = min(max(until - now(), 0), _WAIT_SECONDS_MAX)
        request.message.request_id, request.message.max_wait_ms = uuid.uuid4().hex, math.ceil(seconds * 1000)
        return await node.unary(request, seconds + limit)

    while True:
        found = items(await link.attempt(waiting(link, until), ask))
        if found or now() >= until:
            return found
        await asyncio.sleep(min(0.01, until - now()))
