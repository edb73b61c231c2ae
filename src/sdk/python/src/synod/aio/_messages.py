"""Queues and streams."""

import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, TypeVar

from synod._core import streams
from synod._core.convert import Data, Duration, dump, encode, load, millis, positive, seconds
from synod._errors import Code, SynodError
from synod._operations import NewMessage
from synod._options import ConsumerOptions, QueueOptions, StreamOptions
from synod._records import (
    ConsumerInfo,
    Published,
    QueuedMessage,
    QueueEvent,
    QueueInfo,
    StreamEvent,
    StreamInfo,
    StreamMessage,
)
from synod._wire import queue_pb2, rpc, stream_pb2
from synod.aio._base import Configurable, Feed, Watch, after_last, event_of
from synod.aio._bridge import opening, run

Self = TypeVar("Self", bound="Receipt")

# The most messages that a server delivers at once, unless the group has another limit.
_DELIVERY_MAX = 128


class Receipt:
    """A delivery, which is repeated unless it is acknowledged in time.

    As a context manager, it is acknowledged at the end of the block, or rejected after an exception.
    """

    _settled = False

    async def ack(self) -> bool:
        """Acknowledges the message. Returns false if that is too late: it was delivered again, or removed."""
        self._settled = True
        return await self._ack()

    async def reject(self, *, delay: Duration | None = None) -> bool:
        """Lets the message be delivered again, at once or after a delay. Returns false if that is too late."""
        self._settled = True
        return await self._reject(millis("delay", delay))

    async def _ack(self) -> bool:
        raise NotImplementedError

    async def _reject(self, delay_ms: int | None) -> bool:
        raise NotImplementedError

    async def __aenter__(self: Self) -> Self:
        return self

    async def __aexit__(self, failure: object, *_: object) -> None:
        if not self._settled and failure is None:
            await self.ack()
        elif not self._settled:
            with contextlib.suppress(SynodError):
                await self.reject()


class Message(Receipt):
    """A message that was received from a queue.

    Attributes:
        value: The content.
        deliveries: How often it was delivered, including this time.
        priority: 0 to 255.
    """

    def __init__(self, queue: "Queue", message: queue_pb2.Message) -> None:
        self._queue, self._receipt = queue, message.receipt
        self.value, self.deliveries, self.priority = message.value, message.deliveries, message.priority

    async def _ack(self) -> bool:
        return bool((await self._queue._write(rpc.Queue.Acknowledge(receipts=[self._receipt]))).acknowledged)

    async def _reject(self, delay_ms: int | None) -> bool:
        return bool((await self._queue._write(rpc.Queue.Reject(receipts=[self._receipt], delay_ms=delay_ms))).rejected)

    async def extend(self, visibility: Duration = 30) -> None:
        """Restarts the visibility timeout. Raises NOT_HELD if the message was delivered again, or removed."""
        await self._queue._write(
            rpc.Queue.Extend(receipt=self._receipt, visibility_ms=millis("visibility", visibility))
        )


class Queue(Configurable[QueueOptions]):
    """Messages that each go to one receiver, at least once. Higher priorities are delivered first."""

    _KIND, _OPTIONS = "queue", QueueOptions

    async def push(
        self,
        *values: Data,
        priority: int = 0,
        delay: Duration | None = None,
        ttl: Duration | None = None,
        front: bool = False,
        if_version: int | None = None,
    ) -> int:
        """Adds messages, and returns the number of messages that are ready. `priority` is 0 to 255."""
        request = rpc.Queue.Push(
            values=[*map(encode, values)],
            front=front,
            priority=priority,
            delay_ms=millis("delay", delay),
            ttl_ms=millis("ttl", ttl),
        )
        return (await self._write(request, if_version)).ready

    async def pop(self, count: int = 1, *, back: bool = False, if_version: int | None = None) -> list[bytes]:
        """Removes and returns up to `count` messages, without an acknowledgment and without waiting."""
        return list((await self._write(rpc.Queue.Pop(count=positive("count", count), back=back), if_version)).values)

    async def receive(
        self,
        count: int = 1,
        *,
        wait: Duration = 0,
        visibility: Duration = 30,
        max_deliveries: int = 0,
        back: bool = False,
    ) -> list[Message]:
        """Receives messages.

        Args:
            count: Maximum number of messages.
            wait: Time to wait for the first message. After it, the result is empty.
            visibility: Time until a message is delivered again unless it is acknowledged.
            max_deliveries: A message becomes a dead letter when this many deliveries have failed. 0: as in the options.
            back: Take messages from the end.
        """
        request = rpc.Queue.Receive(
            count=positive("count", count),
            visibility_ms=millis("visibility", visibility),
            max_deliveries=max_deliveries,
            back=back,
        )
        call = streams.receive(self._link, self._guarded(request), seconds("wait", wait), lambda found: found.messages)
        return [Message(self, message) for message in await run(self._link, call, write=True)]

    @opening
    async def consume(self, *, prefetch: int = 1, visibility: Duration = 30, max_deliveries: int = 0) -> Feed[Message]:
        """Lets the server push messages, up to `prefetch` at a time. Their visibility timeout runs from then."""
        source = rpc.Queue.Receive(
            count=min(positive("prefetch", prefetch), _DELIVERY_MAX),
            visibility_ms=millis("visibility", visibility),
            max_deliveries=max_deliveries,
        )
        request = rpc.Group.Consume(queue=self._guarded(source).message, credit=prefetch)
        chunks = streams.consume(self._link, request, lambda message: Message(self, message))
        return await Feed(self._connection, chunks)._start()

    async def messages(self, *, dead: bool = False) -> AsyncIterator[QueuedMessage]:
        """Lists the messages that are ready, or the dead letters, without delivering them."""

        def advance(request: Any, page: queue_pb2.ListResponse) -> bytes:
            request.after = page.next
            return page.next

        async for page in self._pages(rpc.Queue.List(dead=dead), advance):
            for message in page.messages:
                yield load(QueuedMessage, message)

    async def info(self) -> QueueInfo:
        """Returns the numbers of messages."""
        return load(QueueInfo, await self._read(rpc.Queue.Len()))

    async def version(self) -> int:
        """Returns the version for `if_version`, which changes when messages are added or removed."""
        return (await self._read(rpc.Queue.Version())).version

    async def redrive(self, *, discard: bool = False) -> int:
        """Returns the dead letters to the end of the queue, or discards them. Returns their number."""
        step = await self._write(rpc.Queue.Redrive(discard=discard))
        # Messages that fail again in the meantime do not prolong the call.
        moved, total = step.moved, step.moved + step.left
        while step.moved and step.left and moved < total:
            step = await self._write(rpc.Queue.Redrive(discard=discard, count=min(step.moved, total - moved)))
            moved += step.moved
        return moved

    async def clear(self, *, if_version: int | None = None) -> int:
        """Removes all messages, and returns their number."""
        return (await self._write(rpc.Queue.Clear(), if_version)).removed

    async def move_to(self, destination: str, *, from_back: bool = False, to_front: bool = False) -> bytes | None:
        """Moves the first message to the end of another queue. Returns it, if there was one."""
        moved = await self._write(rpc.Queue.Move(destination=destination, from_back=from_back, to_front=to_front))
        return moved.value if moved.HasField("value") else None

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[QueueEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(QueueEvent), after)


def _stored(message: stream_pb2.Message) -> StreamMessage:
    return load(StreamMessage, message, headers=tuple((header.name, header.value) for header in message.headers))


def _new(message: NewMessage) -> dict[str, Any]:
    if not isinstance(message, NewMessage):
        raise SynodError(Code.INVALID, f"invalid message of type {type(message).__name__}: use NewMessage")
    headers = message.headers.items() if isinstance(message.headers, Mapping) else message.headers
    return {
        "subject": message.subject,
        "payload": encode(message.payload),
        "headers": [{"name": name, "value": value} for name, value in headers],
        "message_id": message.message_id,
        "expected_subject_sequence": message.if_subject_sequence,
    }


class Delivery(Receipt):
    """A message that a consumer of a stream has delivered.

    Attributes:
        message: The message.
        deliveries: How often it was delivered, including this time.
    """

    def __init__(self, consumer: "Consumer", delivery: stream_pb2.Delivery) -> None:
        self._stream, self._consumer, self._receipt = consumer._stream, consumer.name, delivery.receipt
        self.message, self.deliveries = _stored(delivery.message), delivery.deliveries

    async def _ack(self, failed: bool = False) -> bool:
        request = rpc.Stream.Acknowledge(consumer=self._consumer, receipts=[self._receipt], failed=failed)
        # A consumer without acknowledgments has no receipts.
        return not self._receipt or bool((await self._stream._write(request)).acknowledged)

    async def _reject(self, delay_ms: int | None) -> bool:
        request = rpc.Stream.Reject(consumer=self._consumer, receipts=[self._receipt], delay_ms=delay_ms)
        return bool(self._receipt and (await self._stream._write(request)).rejected)

    async def fail(self) -> bool:
        """Gives up on the message: it is not delivered again, and an event names it."""
        self._settled = True
        return await self._ack(failed=True)

    async def extend(self) -> None:
        """Restarts the acknowledgment wait. Raises NOT_HELD if the message was delivered again, or removed."""
        if self._receipt:
            request = rpc.Stream.Extend(consumer=self._consumer, receipts=[self._receipt])
            if not (receipt := (await self._stream._write(request)).receipts[0]):
                raise SynodError(Code.NOT_HELD, f"message {self.message.sequence} was delivered again, or removed")
            self._receipt = receipt


class Consumer:
    """A named position in a stream. Each of its messages goes to one client, at least once."""

    def __init__(self, stream: "Stream", name: str) -> None:
        self._stream, self.name = stream, name

    async def fetch(self, count: int = 1, *, wait: Duration = 0) -> list[Delivery]:
        """Takes up to `count` messages. If none arrives within `wait`, the result is empty."""
        link = self._stream._link
        request = self._stream._guarded(rpc.Stream.Fetch(consumer=self.name, count=positive("count", count)))
        call = streams.receive(link, request, seconds("wait", wait), lambda found: found.deliveries)
        return [Delivery(self, delivery) for delivery in await run(link, call, write=True)]

    @opening
    async def consume(self, *, prefetch: int = 16) -> Feed[Delivery]:
        """Lets the server push messages, up to `prefetch` at a time. Their acknowledgment wait runs from then."""
        source = rpc.Stream.Fetch(consumer=self.name, count=min(positive("prefetch", prefetch), _DELIVERY_MAX))
        request = rpc.Group.Consume(stream=self._stream._guarded(source).message, credit=prefetch)
        chunks = streams.consume(self._stream._link, request, lambda delivery: Delivery(self, delivery))
        return await Feed(self._stream._connection, chunks)._start()

    async def info(self) -> ConsumerInfo:
        """Returns the options and the progress. Raises NOT_FOUND if the consumer does not exist."""
        async for consumer in self._stream.consumers():
            if consumer.name == self.name:
                return consumer
        raise SynodError(Code.NOT_FOUND, f'consumer "{self.name}" not found in stream "{self._stream.name}"')

    async def delete(self) -> bool:
        """Deletes the consumer, and returns whether it existed."""
        return (await self._stream._write(rpc.Stream.DeleteConsumer(name=self.name))).deleted


class Stream(Configurable[StreamOptions]):
    """A log of messages with subjects. In a filter, `*` matches one token of a subject, and `>` all the rest."""

    _KIND, _OPTIONS = "stream", StreamOptions

    async def publish(
        self,
        subject: str,
        payload: Data,
        *,
        headers: Mapping[str, str] | Sequence[tuple[str, str]] = (),
        message_id: str = "",
        if_sequence: int | None = None,
        if_subject_sequence: int | None = None,
    ) -> Published:
        """Adds a message. `NewMessage` and `publish_all` describe the arguments."""
        new = NewMessage(
            subject, payload, headers=headers, message_id=message_id, if_subject_sequence=if_subject_sequence
        )
        return (await self.publish_all(new, if_sequence=if_sequence))[0]

    async def publish_all(self, *messages: NewMessage, if_sequence: int | None = None) -> list[Published]:
        """Adds all messages or none. Raises CONFLICT if the last sequence number is not `if_sequence`."""
        response = await self._write(rpc.Stream.Publish(messages=[*map(_new, messages)], expected_sequence=if_sequence))
        return [Published(message.sequence, message.duplicate) for message in response.messages]

    async def get(self, sequence: int = 0, *, subject: str = "") -> StreamMessage | None:
        """Returns a message by its number, the last one of a subject, or with both its first from that number on."""
        found = await self._unless_missing(self._read, rpc.Stream.Get(sequence=sequence, subject=subject))
        return None if found is None else _stored(found.message)

    async def messages(self, filter: str = "", *, start: int = 0) -> AsyncIterator[StreamMessage]:
        """Lists the stored messages that match a filter, from a sequence number on."""

        def advance(request: Any, page: stream_pb2.ListResponse) -> int:
            request.sequence = page.next_sequence
            return page.next_sequence

        async for page in self._pages(rpc.Stream.List(sequence=start, filter=filter), advance):
            for message in page.messages:
                yield _stored(message)

    async def info(self) -> StreamInfo:
        """Returns the size."""
        return load(StreamInfo, await self._read(rpc.Stream.Info()))

    async def remove(self, sequence: int) -> bool:
        """Removes a message, and returns whether it existed."""
        return (await self._write(rpc.Stream.Remove(sequence=sequence))).removed

    async def purge(self, filter: str = "", *, before: int | None = None, keep: int = 0) -> int:
        """Removes the messages that match and are before a number, except the last `keep`. Returns their number."""
        end = None if before is None else positive("before", before)
        step = await self._write(rpc.Stream.Purge(filter=filter, before_sequence=end, keep=keep))
        removed = step.removed
        while step.from_sequence:
            rest = rpc.Stream.Purge(
                filter=filter, from_sequence=step.from_sequence, before_sequence=step.before_sequence
            )
            step = await self._write(rest)
            removed += step.removed
        return removed

    async def create_consumer(self, name: str, options: ConsumerOptions | None = None) -> Consumer:
        """Creates a consumer, or changes its options."""
        fields = dump(options or ConsumerOptions(), stream_pb2.ConsumerOptions.DESCRIPTOR)
        if sum(field.startswith("start_") for field in fields) > 1:
            raise SynodError(Code.INVALID, "several starts: set one of start_at, start_sequence and start_time")
        await self._write(rpc.Stream.CreateConsumer(name=name, options=fields))
        return Consumer(self, name)

    def consumer(self, name: str) -> Consumer:
        """Returns the handle of an existing consumer."""
        return Consumer(self, name)

    async def consumers(self) -> AsyncIterator[ConsumerInfo]:
        """Lists the consumers in the order of their names."""
        advance = after_last("after", "consumers", lambda consumer: consumer.name)
        async for page in self._pages(rpc.Stream.ListConsumers(), advance):
            for consumer in page.consumers:
                yield load(ConsumerInfo, consumer, options=load(ConsumerOptions, consumer.options))

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[StreamEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(StreamEvent), after)
