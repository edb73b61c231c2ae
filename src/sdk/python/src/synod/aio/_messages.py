"""Received messages, and the subscription that delivers them."""

import contextlib
import functools
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Self

from google.protobuf.message import Message as ProtoMessage

from synod._core import records
from synod._core.claims import Claim
from synod._core.convert import Duration, load, millis
from synod._core.job import Mode
from synod._core.runtime import now
from synod._core.schema import Request
from synod._errors import SynodError
from synod._records import JobRecord, StreamMessage
from synod._wire import rpc, stream_pb2
from synod.aio._base import Primitive, Subscription, deadline_after
from synod.aio._bridge import run

if TYPE_CHECKING:
    from synod.aio._queues import Consumer


class Receipt:
    """A delivery, which is repeated unless it is acknowledged in time.

    As a context manager, it is acknowledged at the end of the block, or rejected after an exception. An acknowledgment
    or rejection that has begun continues after a cancellation.

    Attributes:
        deliveries: How often the message was delivered, including this time.
    """

    _settled = False

    def __init__(self, primitive: Primitive, claim: Claim) -> None:
        self._primitive, self._claim, self._link = primitive, claim, claim.origin.link
        self.deliveries: int = claim.message.deliveries

    @functools.cached_property
    def record(self) -> JobRecord:
        """The identity and the history of the message."""
        claim = self._claim
        return records.record(claim.message) if claim.origin.is_queue else records.stream_record(claim.message)

    @functools.cached_property
    def id(self) -> str:
        """The same in each delivery. In a stream, the sequence number. Can be empty if stored before level 4."""
        return self.record.id

    @functools.cached_property
    def headers(self) -> Mapping[str, str]:
        """The headers of the message."""
        return self.record.headers

    async def ack(self) -> bool:
        """Acknowledges the message. Returns false if that is too late: it was delivered again, or removed."""
        raise NotImplementedError

    async def reject(self, *, delay: Duration | None = None) -> bool:
        """Lets the message be delivered again, at once or after a delay. Returns false if that is too late."""
        raise NotImplementedError

    def _decode(self) -> object:
        raise NotImplementedError

    async def _settle[R: ProtoMessage](self, request: Request[R]) -> R:
        self._settled = True
        call = self._claim.settle(self._primitive._guarded(request))
        return await run(self._link, call, request, write=True, mode=Mode.SETTLE)

    async def _extend(self, request: Request[Any]) -> None:
        await run(self._link, self._claim.extend(self._primitive._guarded(request)), request, write=True)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, failure: object, *_: object) -> None:
        if self._settled:
            return
        if failure is not None:
            with contextlib.suppress(SynodError):
                await self.reject()
        elif not await self.ack():
            self._claim.origin.warn_late()


class Message[V = bytes](Receipt):
    """A message that was received from a queue.

    Attributes:
        priority: 0 to 255.
        receipt: Identifies this delivery for `Queue.ack`, also in another process.
    """

    def __init__(self, queue: Primitive, message: Claim) -> None:
        super().__init__(queue, message)
        self.priority: int = message.message.priority
        self.receipt: int = message.receipt
        self._decoded: list[V] = []

    @property
    def value(self) -> V:
        """The content. Raises a `DecodeError` if the codec rejects it."""
        if not self._decoded:
            self.value = self._primitive._values.one(self._claim.message.value)
        return self._decoded[0]

    @value.setter
    def value(self, value: V) -> None:
        self._decoded = [value]

    def _decode(self) -> object:
        return self.value

    async def ack(self) -> bool:
        """Acknowledges the message. Returns false if that is too late: it was delivered again, or removed."""
        return bool((await self._settle(rpc.Queue.Acknowledge())).acknowledged)

    async def reject(self, *, delay: Duration | None = None) -> bool:
        """Lets the message be delivered again, at once or after a delay. Returns false if that is too late."""
        return bool((await self._settle(rpc.Queue.Reject(delay_ms=millis("delay", delay)))).rejected)

    async def extend(self, visibility: Duration = 30) -> None:
        """Restarts the visibility timeout. Raises NOT_HELD if the message was delivered again, or removed."""
        await self._extend(rpc.Queue.Extend(visibility_ms=millis("visibility", visibility)))


def stored(stream: Primitive, message: stream_pb2.Message) -> StreamMessage[Any]:
    """Returns a message of a stream."""
    headers = tuple((header.name, header.value) for header in message.headers)
    return stream._values.record(load(StreamMessage, message, headers=headers), message.subject)


class Delivery[V = bytes](Receipt):
    """A message that a consumer of a stream has delivered.

    Attributes:
        message: The message.
    """

    def __init__(self, consumer: "Consumer[V]", delivery: Claim) -> None:  # noqa: UP037
        super().__init__(consumer._stream, delivery)
        self._consumer = consumer.name
        self.message: StreamMessage[V] = stored(consumer._stream, delivery.message.message)

    @property
    def receipt(self) -> bytes:
        """Identifies this delivery for `Consumer.ack`, also in another process. An extension replaces it."""
        return bytes(self._claim.receipt)

    def _decode(self) -> object:
        return self.message.payload

    async def _acknowledge(self, failed: bool) -> bool:
        request = rpc.Stream.Acknowledge(consumer=self._consumer, failed=failed)
        # A consumer without acknowledgments has no receipts.
        return not self.receipt or bool((await self._settle(request)).acknowledged)

    async def ack(self) -> bool:
        """Acknowledges the message. Returns false if that is too late: it was delivered again, or removed."""
        return await self._acknowledge(failed=False)

    async def reject(self, *, delay: Duration | None = None) -> bool:
        """Lets the message be delivered again, at once or after a delay. Returns false if that is too late."""
        request = rpc.Stream.Reject(consumer=self._consumer, delay_ms=millis("delay", delay))
        return bool(self.receipt and (await self._settle(request)).rejected)

    async def fail(self) -> bool:
        """Gives up on the message: it is not delivered again, and an event names it."""
        return await self._acknowledge(failed=True)

    async def extend(self) -> None:
        """Restarts the acknowledgment wait. Raises NOT_HELD if the message was delivered again, or removed."""
        if self.receipt:
            await self._extend(rpc.Stream.Extend(consumer=self._consumer))


class Deliveries[M: Receipt](Subscription[M]):
    """The messages that a server pushes."""

    _convert: Callable[[Claim], M]

    async def next(self, timeout: Duration | None = None) -> M | None:
        """Returns the next message, or None at the end or after the timeout."""
        inbox, deadline = self._source, deadline_after(timeout)
        if self._closed:
            return None
        claim = await run(self._link, inbox.take(deadline), waits=deadline > now(), undo=inbox.put_back)
        return None if claim is None else self._convert(claim)
