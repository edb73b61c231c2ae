"""Received messages: their extension, their return, and the calls that wait for them."""

import asyncio
import math
import uuid
from collections.abc import Callable, Sequence
from typing import Any

from synod._core.convert import millis
from synod._core.link import NEXT_NODE, Link
from synod._core.node import Node
from synod._core.runtime import now
from synod._core.schema import R, Request
from synod._errors import Code, SynodError
from synod._stop import Stop
from synod._wire import rpc, stream_pb2

_WAIT_SECONDS_MAX = 60
_ACKNOWLEDGMENT_WAIT = 30
_RETRY_SECONDS = 0.25
_SAFE_SHARE = 0.9
# The timeout of a message does not limit its settlement, because a new leader can extend it.
_SETTLE_SECONDS = 3600


class Origin:
    """A queue, or a consumer of a stream, as one call or subscription sees it.

    Attributes:
        request: Its `Receive` or `Fetch`.
        timeout: The shortest time after which a message is delivered again.
    """

    def __init__(self, link: Link, request: Request[Any]) -> None:
        self.link, self.request = link, request
        message = request.message
        self.is_queue = request.path == rpc.Queue.Receive.path
        self.timeout: float = message.visibility_ms / 1000 if self.is_queue else _ACKNOWLEDGMENT_WAIT
        self.name = f'queue "{request.primitive()}"' if self.is_queue else f'consumer "{message.consumer}"'
        # A holder whose fencing token is outdated must still return its messages.
        self._reference = type(message.primitive)()
        self._reference.CopyFrom(message.primitive)
        self._reference.ClearField("if_fence")

    async def consumer(self, timeout: float) -> stream_pb2.Consumer | None:
        """Looks up the consumer, and takes its timeout."""
        request = rpc.Stream.ListConsumers(primitive=self._reference)
        request.timeout = timeout
        while True:
            page = await self.link.call(request)
            for consumer in page.consumers:
                if consumer.name == self.request.message.consumer:
                    waits = consumer.options.backoff_ms or [consumer.options.acknowledgment_wait_ms]
                    self.timeout = min(waits) / 1000 or _ACKNOWLEDGMENT_WAIT
                    return consumer
            if not page.more:
                return None
            request.message.after = page.consumers[-1].name

    def claims(self, response: Any) -> list["Claim"]:
        """Returns the messages of a response."""
        return [Claim(self, message) for message in (response.messages if self.is_queue else response.deliveries)]

    def extension(self, visibility: float | None = None) -> Request[Any]:
        """Returns a request that restarts the timeout of a message."""
        if self.is_queue:
            time = self.timeout if visibility is None else visibility
            return rpc.Queue.Extend(primitive=self._reference, visibility_ms=millis("visibility", time))
        return rpc.Stream.Extend(primitive=self._reference, consumer=self.request.message.consumer)

    def rejection(self) -> Request[Any]:
        """Returns a request that returns a message which the program has not seen."""
        if self.is_queue:
            return rpc.Queue.Reject(primitive=self._reference, unstarted=True)
        return rpc.Stream.Reject(primitive=self._reference, consumer=self.request.message.consumer, unstarted=True)

    def withdrawal(self) -> Request[Any]:
        """Returns a request that ends the wait of the latest attempt."""
        fields = {"primitive": self._reference, "request_id": self.request.message.request_id}
        return rpc.Queue.Withdraw(**fields) if self.is_queue else rpc.Stream.Withdraw(**fields)

    async def next_attempt(self, node: Node, limit: float) -> None:
        """Withdraws the attempt that has failed, whose request would still take a message, and chooses a new ID."""
        if self.request.message.request_id:
            try:
                await node.batched(self.withdrawal(), limit)
            except SynodError as error:
                if error.code in NEXT_NODE or error.code is Code.UNAUTHENTICATED:
                    raise
        self.request.message.request_id = uuid.uuid4().hex

    async def withdraw(self) -> None:
        """Ends the wait of the latest attempt, if it can still wait."""
        if self.request.message.request_id:
            try:
                await self.link.insist(self.withdrawal(), _WAIT_SECONDS_MAX)
            except SynodError as error:
                if error.code is not Code.NOT_FOUND:
                    raise


class Claim:
    """One delivery of a message. Its requests run in order, because an extension can replace the receipt.

    Attributes:
        lost: The message was delivered again, or removed.
        canceled: Set when the function of a worker must end.
    """

    def __init__(self, origin: Origin, message: Any) -> None:
        self.origin, self.message, self.receipt = origin, message, message.receipt
        self.lost = False
        self.canceled = Stop()
        self._link = origin.link
        self._confirmed = now()
        self._turn = asyncio.Lock()
        self._changed: Callable[[Claim], object] | None = None
        self._timer: asyncio.TimerHandle | None = None

    def is_safe(self) -> bool:
        """Returns whether the timeout of the message has not ended, by the client's own clock."""
        return not self.receipt or now() < self._confirmed + self.origin.timeout * _SAFE_SHARE

    def keep(self, changed: Callable[["Claim"], object]) -> None:
        """Extends the message after each third of its timeout, and calls `changed` after each extension."""
        if self.receipt:
            self._changed = changed
            self._schedule(0)

    def drop(self) -> None:
        """Stops the extensions."""
        self._changed = None
        if self._timer is not None:
            self._timer.cancel()

    def _schedule(self, at_least: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        delay = max(self._confirmed + self.origin.timeout / 3 - now(), at_least)
        self._timer = asyncio.get_running_loop().call_later(delay, lambda: self._link.background.spawn(self._renew()))

    async def _renew(self) -> None:
        pause = 0.0
        async with self._turn:
            if self._changed is None:
                return
            try:
                await self._extend(self.origin.extension())
            except SynodError as error:
                self.lost = error.code in (Code.NOT_HELD, Code.NOT_FOUND, Code.CANCELLED)
                pause = _RETRY_SECONDS
        if (changed := self._changed) is not None:
            if self.lost:
                self.drop()
                self.canceled.set()
            else:
                self._schedule(pause)
            changed(self)

    async def _send(self, request: Request[R], seconds: float = _SETTLE_SECONDS) -> R:
        """Sends a request with the current receipt, and retries it for at least this time."""
        if hasattr(request.message, "receipt"):
            request.message.receipt = self.receipt
        else:
            request.message.receipts[:] = [self.receipt]
        request.timeout = max(self._link.timeout(request), seconds)
        return await self._link.writer.write(request, urgent=True)

    async def _extend(self, request: Request[Any]) -> None:
        sent = now()
        response = await self._send(request, self.origin.timeout)
        if not self.origin.is_queue:
            if not response.receipts[0]:
                sequence = self.message.message.sequence
                raise SynodError(Code.NOT_HELD, f"message {sequence} was delivered again, or removed")
            self.receipt = response.receipts[0]
        self._confirmed = sent

    async def extend(self, request: Request[Any]) -> None:
        """Extends the message for the program. The request is never abandoned, because it returns the receipt."""

        async def in_turn() -> None:
            async with self._turn:
                await self._extend(request)

        await self._link.outcome(self._link.cleanup.spawn(in_turn()), self._link.timeout(request))

    async def settle(self, request: Request[R]) -> R:
        """Acknowledges or rejects the message for the program."""

        async def in_turn() -> R:
            async with self._turn:
                return await self._send(request)

        self.drop()
        task = self._link.clean_up(f"settle a message of {self.origin.name}", in_turn())
        return await self._link.outcome(task, self._link.timeout(request))

    def give_back(self) -> asyncio.Task[None]:
        """Starts to return a message that the program has not seen."""
        self.drop()
        return self._link.clean_up(f"return a message to {self.origin.name}", self._give_back())

    async def _give_back(self) -> None:
        request = self.origin.rejection()
        async with self._turn:
            while self.receipt and not self.lost:
                try:
                    await self._send(request)
                except SynodError as error:
                    if error.code is Code.NOT_SUPPORTED and request.message.unstarted:
                        request.message.unstarted = False
                        continue
                    if error.code is not Code.NOT_FOUND:
                        raise
                return


def give_back(claims: Sequence[Claim]) -> None:
    """Starts to return messages that the program has not seen."""
    for claim in claims:
        claim.give_back()


async def receive(origin: Origin, wait: float) -> list[Claim]:
    """Takes messages, and waits if there are none. After a cancellation, it returns them to their origin."""
    link, request = origin.link, origin.request

    async def at_once() -> list[Claim]:
        request.message.request_id = uuid.uuid4().hex
        return origin.claims(await link.writer.write(request))

    if not wait:
        return await link.undoable(at_once, give_back)
    until, in_flight, canceled = now() + wait, False, False

    async def ask(node: Node, limit: float) -> list[Claim]:
        nonlocal in_flight
        if canceled:
            return []
        await origin.next_attempt(node, limit)
        seconds = min(max(until - now(), 0), _WAIT_SECONDS_MAX)
        request.message.max_wait_ms, in_flight = math.ceil(seconds * 1000), True
        try:
            response = await node.unary(request, seconds + limit, waits=True)
        finally:
            in_flight = False
        request.message.request_id = ""
        return origin.claims(response)

    async def poll() -> list[Claim]:
        while True:
            found = await link.attempt(link.waiting(request, until), ask)
            if found or canceled or now() >= until:
                return found
            await asyncio.sleep(min(0.01, until - now()))

    def ended(_: object) -> None:
        if not task.cancelled() and task.exception() is None:
            give_back(task.result())

    async def abandon() -> None:
        try:
            pause = 0.01
            # A withdrawal that overtakes its request has no effect, so it is repeated.
            while in_flight:
                await origin.withdraw()
                await asyncio.wait([task], timeout=(pause := min(pause * 2, 1)))
        finally:
            task.cancel()
            task.add_done_callback(ended)
        await asyncio.wait([task])
        await origin.withdraw()

    task = link.background.spawn(poll())
    try:
        await asyncio.wait([task])
        return task.result()
    except BaseException as error:
        canceled = True
        if not isinstance(error, SynodError) or error.may_have_happened:
            link.clean_up(f"withdraw a request from {origin.name}", abandon())
        raise
