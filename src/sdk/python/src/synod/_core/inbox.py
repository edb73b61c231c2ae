"""The messages that a server pushes to a subscription or a worker, until the program takes them."""

import asyncio
import contextlib
import math
from collections import deque

from synod._core.claims import Claim, Origin
from synod._core.node import Node
from synod._core.runtime import left, log
from synod._core.streams import Position, responses
from synod._errors import Code, SynodError
from synod._stop import Stop
from synod._wire import group_pb2, rpc, stream_pb2

# How long the end of a call waits for a node that does not respond to `stop`.
_STOP_SECONDS = 1


class Inbox:
    """Extends the messages that wait, and returns them at its end.

    A worker keeps `prefetch` messages ready in addition to those that it asks for, and its messages stay extended.

    Attributes:
        ended: Set when the inbox starts to close.
        error: Why it has closed by itself.
    """

    def __init__(self, origin: Origin, prefetch: int, *, worker: str = "") -> None:
        """`worker` is the name of the worker, unless this is a subscription."""
        self._origin, self.link, self._prefetch, self._worker = origin, origin.link, prefetch, worker
        self.position = Position(self._prepare)
        self.request = rpc.Group.Consume(**{"queue" if origin.is_queue else "stream": origin.request.message})
        self.request.timeout = math.inf if worker else origin.request.timeout
        self._source = self.request.message.queue if origin.is_queue else self.request.message.stream
        self._source.worker = worker
        self.ended = Stop()
        self.error: SynodError | None = None
        self._credit = prefetch
        self._drained = False
        self._waiting: deque[Claim] = deque()
        self._takers: deque[asyncio.Future[Claim | None]] = deque()
        self._started = asyncio.Event()
        self._pump: asyncio.Task[None] | None = None
        self._closing: asyncio.Task[None] | None = None

    def open(self) -> None:
        """Starts the call."""
        if self.link.closed:
            self.error = SynodError(Code.CANCELLED, "the client is closed")
            self.close()
        elif self._closing is None:
            self.link.resources.add(self.close)
            self._pump = self.link.background.spawn(self._receive())

    async def start(self) -> None:
        """Starts the call, and waits until the server has acknowledged it."""
        self.open()
        try:
            await self._started.wait()
        except BaseException:
            self.close()
            raise
        if self.error is not None and not self.position.has_started:
            raise self.error

    async def _prepare(self, node: Node, limit: float) -> None:
        """Gives the next attempt its ID and the remaining credit."""
        await self._origin.next_attempt(node, limit)
        self._source.request_id = self._origin.request.message.request_id
        self.request.message.credit = self._credit

    async def _receive(self) -> None:
        origin = self._origin
        try:
            if not origin.is_queue:
                self._check(await origin.consumer(self.link.timeout(self.request)))
            await self._read()
            origin.request.message.request_id = ""
        except SynodError as error:
            if self._closing is None:
                self.error = error
                self.close()

    async def _read(self) -> None:
        """Reads until the end of the call."""
        async with contextlib.aclosing(responses(self.link, self.request, self.position, writes=True)) as pushed:
            async for response in pushed:
                self._started.set()
                for claim in self._origin.claims(response):
                    self._credit -= 1
                    claim.keep(self._changed)
                    self._waiting.append(claim)
                self._hand_out()

    def _check(self, consumer: stream_pb2.Consumer | None) -> None:
        if self._worker and consumer is None:
            raise SynodError(Code.NOT_FOUND, f'{self._origin.name} not found in stream "{self.request.primitive()}"')
        if self._worker and consumer is not None and consumer.options.acknowledgment:
            message = f'invalid {self._origin.name} for a worker: create one with the acknowledgment "explicit"'
            raise SynodError(Code.INVALID, message)

    def _changed(self, claim: Claim) -> None:
        if claim.lost:
            cause = "its timeout has ended, or it was removed"
            log.warning("lost a message of %s: %s (%s)", self._origin.name, cause, claim.label)
            with contextlib.suppress(ValueError):
                self._waiting.remove(claim)
                self._give_credit()
        self._hand_out()

    def _give_credit(self) -> None:
        takers = len(self._takers)
        wanted = takers + self._prefetch if self._worker else max(takers, self._prefetch)
        if (missing := wanted - self._credit - len(self._waiting)) > 0 and self._closing is None:
            self._credit += missing
            if self.position.call is not None:
                self.position.call.write(group_pb2.ConsumeRequest(credit=missing))

    def _hand_out(self) -> None:
        # After a pause or an outage, a message waits for the result of its extension.
        while self._takers and self._waiting and self._waiting[0].is_safe():
            claim = self._waiting.popleft()
            if not self._worker:
                claim.drop()
            self._takers.popleft().set_result(claim)

    async def take(self, deadline: float) -> Claim | None:
        """Waits for a message. Returns None at the end or the deadline."""
        if self._closing is None:
            taker: asyncio.Future[Claim | None] = asyncio.get_running_loop().create_future()
            self._takers.append(taker)
            self._give_credit()
            self._hand_out()
            try:
                if not taker.done():
                    await asyncio.wait([taker], timeout=left(deadline))
            except BaseException:
                if taker.done():
                    self.put_back(taker.result())
                raise
            finally:
                if not taker.done():
                    self._takers.remove(taker)
            if taker.done() and taker.result() is not None:
                return taker.result()
        if self.error is not None:
            raise self.error
        return None

    def put_back(self, claim: Claim | None) -> None:
        """Takes back a message that the program has not seen."""
        if claim is not None and self._drained:
            claim.give_back()
        elif claim is not None and not claim.lost:
            claim.keep(self._changed)
            self._waiting.appendleft(claim)
            self._hand_out()

    def close(self) -> asyncio.Task[None]:
        """Starts to end the call, and to return the messages."""
        if self._closing is None:
            self.position.is_last = True
            self.link.resources.discard(self.close)
            self._closing = self.link.cleanup.spawn(self._close())
            while self._takers:
                self._takers.popleft().set_result(None)
            self._started.set()
            self.ended.set()
        return self._closing

    async def _close(self) -> None:
        link = self.link
        if self._pump is None:
            return
        pump, timeout = self._pump, link.timeout(self._origin.request)
        if (call := self.position.call) is not None:
            call.write(group_pb2.ConsumeRequest(stop=True), last=True)
            await asyncio.wait([pump], timeout=_STOP_SECONDS)
            if not pump.done():
                # A node that is only slow gets the time of another request.
                await asyncio.wait([self._origin.withdraw(ended=False)], timeout=timeout / 2)
                await asyncio.wait([pump], timeout=_STOP_SECONDS)
        pump.cancel()
        await asyncio.wait([pump])
        # A request that still waits would take the returned messages.
        await asyncio.wait([self._origin.withdraw(ended=True)], timeout=timeout / 2)
        self._drained = True
        if returns := [self._waiting.popleft().give_back() for _ in range(len(self._waiting))]:
            await asyncio.wait(returns, timeout=timeout)
