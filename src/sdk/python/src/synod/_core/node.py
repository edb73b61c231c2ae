"""The connection to one node, and the stream that carries its unary calls in batches."""

import asyncio
import functools
import uuid
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any

from google.protobuf.message import Message

from synod._core import transport
from synod._core.directory import Directory
from synod._core.failure import Failure
from synod._core.runtime import Shared, Tasks, within
from synod._core.schema import Request
from synod._core.transport import Call, Channel, Metadata
from synod._errors import Code
from synod._wire import group_pb2, rpc

PATIENCE = 3.0
"""Seconds without a response after which a call moves to the next node."""

SILENCE_SECONDS = 0.25
"""How long a batch gets no result before the client asks for a sign of life. Also the time between two other nodes."""

_BATCH_BYTES = 1 << 20
_DESCRIBE_SECONDS = 10

# The UUID of a session, the sequence number, the acknowledged number, and the timeout of the session in milliseconds.
Ticket = tuple[bytes, int, int, int]
NO_TICKET: Ticket = (b"", 0, 0, 0)


class _Batch:
    def __init__(self, node: Node) -> None:
        self.grant: Metadata = node.directory.grant
        self.accepting = True
        self._server = node.name
        self.stream = node.channel.call(rpc.Group.Batch.path, self.grant)
        self._results: dict[int, asyncio.Future[bytes]] = {}
        self._unsent: deque[tuple[int, Request[Any], bytes, float, Ticket]] = deque()
        self._canceled: list[int] = []
        self._last_tag = self._last_sent = 0
        self._work = asyncio.Event()
        self._responses = 0
        self._movable: set[int] = set()
        self._waits = asyncio.Event()
        self._tasks = [node.tasks.spawn(work) for work in (self._send(), self._receive(), self._watch(node))]

    async def call(self, request: Request[Any], encoded: bytes, seconds: float, ticket: Ticket, movable: bool) -> bytes:
        loop = asyncio.get_running_loop()
        tag = self._last_tag = self._last_tag + 1
        result: asyncio.Future[bytes] = loop.create_future()
        self._results[tag] = result
        self._unsent.append((tag, request, encoded, seconds, ticket))
        self._work.set()
        timer = loop.call_later(seconds, self._expire, tag)
        if movable:
            self._movable.add(tag)
            self._waits.set()
        try:
            return await result
        finally:
            timer.cancel()
            self._movable.discard(tag)
            if self._results.pop(tag, None) is not None and tag <= self._last_sent:
                self._canceled.append(tag)
                self._work.set()
            if not self.accepting:
                self.drain()

    def drain(self) -> None:
        """Ends the stream after its calls."""
        self.accepting = False
        if not self._results:
            self.stream.cancel()
            for task in self._tasks:
                task.cancel()

    def _expire(self, tag: int) -> None:
        if (result := self._results.get(tag)) is not None and not result.done():
            result.set_exception(Failure.silence(self._server, sent=tag <= self._last_sent))

    async def _watch(self, node: Node) -> None:
        """Ends attempts early if the node is lost."""
        while await self._waits.wait():
            is_silent = functools.partial(self._is_silent_since, self._responses)
            await asyncio.sleep(SILENCE_SECONDS)
            if is_silent() and await node.replace(node, is_silent):
                for tag in self._movable:
                    self._expire(tag)
            if not self._movable:
                self._waits.clear()

    def _is_silent_since(self, responses: int) -> bool:
        return self._responses == responses and bool(self._movable)

    async def _send(self) -> None:
        while await self._work.wait():
            batch, size = group_pb2.BatchRequest(canceled=self._canceled), 0
            self._canceled.clear()
            while self._unsent and (not size or size + len(self._unsent[0][2]) <= _BATCH_BYTES):
                tag, request, encoded, seconds, (session, sequence, acknowledged, timeout) = self._unsent.popleft()
                if (result := self._results.get(tag)) is not None and not result.done():
                    call = batch.calls.add(
                        tag=tag,
                        method=request.path,
                        request=encoded,
                        # The node gives up first, so that its error names the cause.
                        timeout_ms=int(seconds * 800) + 1,
                        session=session,
                        sequence=sequence,
                        acknowledged=acknowledged,
                        session_timeout_ms=timeout,
                    )
                    if request.trace_id:
                        call.trace_id = request.trace_id
                    self._last_sent, size = tag, size + len(encoded) + 100
            if not self._unsent:
                self._work.clear()
            if batch.calls or batch.canceled:
                self.stream.write(batch)
                await self.stream.drain()

    async def _receive(self) -> None:
        code, message = Code.UNAVAILABLE, f"{self._server} ended the stream"
        try:
            while (response := await self.stream.read()) is not None:
                self._responses += 1
                for done in group_pb2.BatchResponse.FromString(response).results:
                    if (result := self._results.pop(done.tag, None)) is None or result.done():
                        continue
                    if done.HasField("error"):
                        result.set_exception(Failure.of(done.error))
                    else:
                        result.set_result(done.response)
        except Failure as failure:
            code, message = failure.code, failure.message
        finally:
            # The error of the stream says nothing about the calls that were in flight.
            for tag, result in self._results.items():
                if not result.done():
                    result.set_exception(Failure(code, message, tag <= self._last_sent))
            self._results.clear()
            self.drain()


class Node:
    """A connection. Calls use it in a `with` block, so that it stays open for them after it was retired."""

    channel: Channel

    def __init__(
        self,
        directory: Directory,
        tasks: Tasks,
        open_nodes: set[Node],
        broken: Callable[[Node, Failure], object],
        replace: Callable[[Node, Callable[[], bool]], Awaitable[bool]],
        address: str = "",
    ) -> None:
        """`broken` is called when the connection fails, and `replace` when it is silent."""
        self.credentials = directory.reload()
        self.address = address or directory.next_address()
        self.name = f"the node at {self.address}"
        self.replace = replace
        self.directory, self.tasks, self._broken = directory, tasks, broken
        self.description: group_pb2.DescribeResponse | None = None
        self.retired = False
        self._describe = Shared(tasks, self._ask_description)
        self._batch: _Batch | None = None
        self._users = 0
        self._open_nodes = open_nodes
        open_nodes.add(self)

    def __enter__(self) -> None:
        self._users += 1

    def __exit__(self, *_: object) -> None:
        self._users -= 1
        if self.retired and not self._users:
            self.tasks.spawn(self.close())

    def retire(self) -> None:
        """Lets new calls use another connection."""
        with self:
            self.retired = True

    async def close(self) -> None:
        """Closes the connection."""
        if self._batch is not None:
            self._batch.drain()
        await self._describe.cancel()
        if hasattr(self, "channel"):
            self.channel.close()
        self._open_nodes.discard(self)

    async def verify(self, seconds: float) -> None:
        """Checks that the node serves the group. So a write that finds no node has certainly not happened."""
        await self._describe.result(seconds, lambda: Failure.silence(self.name, sent=False))

    async def _ask_description(self) -> None:
        directory = self.directory
        try:
            if not hasattr(self, "channel"):
                await within(_DESCRIBE_SECONDS, self._open(), lambda: Failure.silence(self.name))
            self.description = await self.unary(rpc.Group.Describe(group=directory.group), _DESCRIBE_SECONDS)
        except Failure as failure:
            raise Failure(failure.code, failure.message) from None
        directory.confirm(self.description.group)

    async def _open(self) -> None:
        ca = self.directory.ca if self.credentials is None else self.credentials.tls
        self.channel = await transport.open_channel(self.address, self.name, ca, self._ended)

    def _ended(self, failure: Failure | None) -> None:
        if failure is not None:
            self._broken(self, failure)
        self.retire()

    def _metadata(self, request: Request[Any]) -> Metadata:
        return self.directory.grant + ((("traceparent", request.traceparent),) if request.traceparent else ())

    def stream(self, request: Request[Any], *, last: bool) -> Call:
        """Starts one attempt of a streaming call. Without `last`, the caller sends more requests."""
        call = self.channel.call(request.path, self._metadata(request), waits=True)
        call.write(request.message, last=last)
        return call

    async def unary[R: Message](
        self, request: Request[R], seconds: float | None, metadata: Metadata = (), *, waits: bool = False
    ) -> R:
        """Makes one attempt, as a call of its own."""
        return await self.channel.unary(request, self._metadata(request) + metadata, seconds, waits=waits)

    async def batched[R: Message](
        self, request: Request[R], seconds: float, ticket: Ticket = NO_TICKET, *, movable: bool
    ) -> R:
        """Makes one attempt on the stream of batches. A `movable` one ends early if another node replaces this one."""
        encoded = request.message.SerializeToString()
        self.channel.unanswered += len(encoded)
        try:
            if len(encoded) > _BATCH_BYTES:
                # A request that is too large for the node would end the stream for all calls.
                return await self.unary(request, seconds, _session_metadata(ticket))
            batch = self._batch
            if batch is None or not batch.accepting or batch.stream.ended or batch.grant is not self.directory.grant:
                if batch is not None:
                    batch.drain()
                batch = self._batch = _Batch(self)
            return request.response.FromString(await batch.call(request, encoded, seconds, ticket, movable))
        finally:
            self.channel.unanswered -= len(encoded)


def _session_metadata(ticket: Ticket) -> Metadata:
    session, *numbers = ticket
    names = "synod-sequence", "synod-acknowledged", "synod-session-timeout-ms"
    if not session:
        return ()
    return (("synod-session", str(uuid.UUID(bytes=session))), *zip(names, map(str, numbers), strict=True))
