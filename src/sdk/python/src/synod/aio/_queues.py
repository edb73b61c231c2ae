"""Queues and streams."""

import functools
from collections.abc import AsyncIterator, Mapping, Sequence
from datetime import datetime
from typing import Any

from google.protobuf.message import Message as ProtoMessage

from synod._core import claims, records, streams
from synod._core.claims import Claim, Origin
from synod._core.convert import Data, Duration, dump, load, marks_defaults, millis, positive, seconds
from synod._core.inbox import Inbox
from synod._core.job import Mode
from synod._core.schema import Request
from synod._errors import Code, SynodError
from synod._operations import NewMessage
from synod._options import ConsumerOptions, QueueOptions, StreamOptions
from synod._records import (
    ConsumerInfo,
    DeliveryCounts,
    Enqueued,
    FailedMessage,
    JobInfo,
    JobState,
    PendingMessage,
    Published,
    QueueEvent,
    QueueStatus,
    StreamEvent,
    StreamInfo,
    StreamMessage,
)
from synod._stop import Stop
from synod._wire import queue_pb2, rpc, stream_pb2
from synod.aio._base import Configurable, Primitive, Subscription, Watch, after_last, event_of
from synod.aio._bridge import Function, opening, run
from synod.aio._messages import Deliveries, Delivery, Message, stored
from synod.aio._worker import Worker

# The most messages that a server delivers at once, unless the group has another limit.
_DELIVERY_MAX = 128


def _origin(primitive: Primitive, request: Request[Any]) -> Origin:
    return Origin(primitive._link, primitive._guarded(request))


async def _receive(origin: Origin, wait: Duration) -> list[Claim]:
    call = claims.receive(origin, limit := seconds("wait", wait))
    return await run(origin.link, call, origin.request, write=True, waits=limit > 0, undo=claims.give_back)


async def _settle[R: ProtoMessage](primitive: Primitive, request: Request[R]) -> R:
    link = primitive._link
    return await run(link, link.writer.write(primitive._guarded(request)), request, write=True, mode=Mode.SETTLE)


def _next_sequence(request: Any, page: Any) -> int:
    request.sequence = page.next_sequence
    return int(page.next_sequence)


def _next_page(request: Any, page: Any) -> bytes:
    request.after = page.next
    return bytes(page.next)


class Queue[V = bytes](Configurable[QueueOptions]):
    """Messages that each go to one receiver, at least once. Higher priorities are delivered first."""

    _KIND, _OPTIONS = "queue", QueueOptions

    async def push(
        self,
        *values: V | Data,
        priority: int = 0,
        delay: Duration | None = None,
        ttl: Duration | None = None,
        front: bool = False,
        if_version: int | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        duplicate_window: Duration | None = None,
    ) -> int:
        """Adds messages, and returns the number of messages that are ready. `enqueue` describes the arguments."""
        new = records.new_records(len(values), id, headers)
        return (await self._push(values, new, priority, delay, ttl, front, if_version, duplicate_window)).ready

    async def enqueue(
        self,
        value: V | Data,
        *,
        priority: int = 0,
        delay: Duration | None = None,
        ttl: Duration | None = None,
        front: bool = False,
        if_version: int | None = None,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
        duplicate_window: Duration | None = None,
    ) -> Enqueued:
        """Adds one message, and returns its ID.

        Args:
            value: The content.
            priority: 0 to 255.
            delay: Time until the message can be delivered. It must be shorter than the TTL.
            ttl: Time from now after which the message is removed instead of delivered. Defaults to that of the options.
            front: Add it before the other messages of its priority.
            if_version: Raise CONFLICT if the queue has another version.
            id: Up to 255 bytes. Nothing is stored while a message with this ID is in the queue, or within its window.
                By default, the queue assigns an ID.
            headers: Up to 64 texts, with 8 KiB in total.
            duplicate_window: How long from now `id` prevents duplicates. Defaults to 2 minutes.
        """
        new = records.new_records(1, id, headers) or [{}]
        pushed = await self._push([value], new, priority, delay, ttl, front, if_version, duplicate_window)
        return load(Enqueued, pushed.results[0])

    async def _push(
        self,
        values: Sequence[V | Data],
        new: list[dict[str, Any]],
        priority: int,
        delay: Duration | None,
        ttl: Duration | None,
        front: bool,
        if_version: int | None,
        duplicate_window: Duration | None,
    ) -> queue_pb2.PushResponse:
        request = rpc.Queue.Push(
            values=[*map(self._values.encode, values)],
            front=front,
            priority=priority,
            delay_ms=millis("delay", delay),
            ttl_ms=millis("ttl", ttl),
            records=new,
            duplicate_window_ms=millis("duplicate_window", duplicate_window),
        )
        link = self._link
        return await run(link, records.push(link, self._guarded(request, if_version)), request, write=True)

    async def pop(self, count: int = 1, *, back: bool = False, if_version: int | None = None) -> list[V]:
        """Removes and returns up to `count` messages, without an acknowledgment and without waiting."""
        popped = await self._write(rpc.Queue.Pop(count=positive("count", count), back=back), if_version)
        return self._values.decode(popped.values, removed=True)

    async def receive(
        self,
        count: int = 1,
        *,
        wait: Duration = 0,
        visibility: Duration = 30,
        max_deliveries: int = 0,
        back: bool = False,
    ) -> list[Message[V]]:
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
        return [Message(self, claim) for claim in await _receive(_origin(self, request), wait)]

    @opening
    async def consume(
        self, *, prefetch: int = 1, visibility: Duration = 30, max_deliveries: int = 0
    ) -> Subscription[Message[V]]:
        """Lets the server push messages, up to `prefetch` at a time.

        The client extends a message until the program takes it, and returns the remaining ones at the close.
        """
        source = rpc.Queue.Receive(
            count=min(positive("prefetch", prefetch), _DELIVERY_MAX),
            visibility_ms=millis("visibility", visibility),
            max_deliveries=max_deliveries,
        )
        inbox = Inbox(_origin(self, source), prefetch)
        convert = functools.partial(Message[V], self)
        return await Deliveries(self._connection, inbox, inbox.request, convert)._start()

    @marks_defaults("cleanup_time")
    async def work(
        self,
        function: Function[Message[V], object],
        *,
        visibility: Duration = 30,
        concurrency: int = 1,
        prefetch: int = 0,
        retry_delay: Duration = 1,
        max_retry_delay: Duration = 300,
        grace: Duration = 20,
        stop: Stop | None = None,
        time_limit: Duration | None = None,
        cleanup_time: Duration | None = 5,
        name: str | None = None,
        max_deliveries: int = 0,
    ) -> None:
        """Runs a function for each message, and extends the message meanwhile. Continues through outages.

        The message is acknowledged when the function returns. Any exception is a failure, except `Later` and `Never`.
        After a cancellation, the message is rejected unless the function acknowledges it.
        The worker never starts a job while its own earlier call for that job runs.

        Args:
            function: Gets the message. It is canceled if the message is lost, after the time limit, or after the grace
                period. In the blocking API, it runs on a thread of the worker, and also gets a `Stop` for that.
            visibility: Time until a message is delivered again after this process has died: 100 ms to 24 hours.
            concurrency: Maximum number of functions that run at once: 1 to 1,000.
            prefetch: Number of messages to receive before a function is free: 0 to 1,000.
            retry_delay: Time until a message is delivered again after a failure. It doubles with each one, with jitter.
            max_retry_delay: Maximum of that time.
            grace: Time that the functions have to finish after a stop. An interrupted delivery does not count.
            stop: Starts no more functions, and returns the waiting messages without counting their delivery. So does a
                cancellation of this call, and a second one ends the grace period.
            time_limit: A function that runs longer is canceled, and has failed. Defaults to no limit.
            cleanup_time: Time until the worker continues without a canceled function. None: no limit.
                Unless you set this or `time_limit`, a function that an outage has canceled counts toward `concurrency`.
            name: Names the worker in listings, up to 128 bytes. Defaults to "HOSTNAME:PID".
            max_deliveries: A message becomes a dead letter when this many deliveries have failed. 0: as in the options.
        """
        if not 0.1 <= seconds("visibility", visibility) <= 86_400:
            raise SynodError(Code.INVALID, f"invalid visibility {visibility!r}: use 100 milliseconds to 24 hours")
        source = rpc.Queue.Receive(
            count=_DELIVERY_MAX, visibility_ms=millis("visibility", visibility), max_deliveries=max_deliveries
        )
        options = concurrency, prefetch, retry_delay, max_retry_delay, grace, stop, time_limit, cleanup_time, name
        await Worker(_origin(self, source), functools.partial(Message[V], self), function, *options).run()

    async def ack(self, *receipts: int) -> int:
        """Acknowledges up to 128 messages by their receipts. Returns how many were not too late."""
        return (await _settle(self, rpc.Queue.Acknowledge(receipts=receipts))).acknowledged

    async def reject(self, *receipts: int, delay: Duration | None = None) -> int:
        """Rejects up to 128 messages by their receipts. Returns how many were not too late."""
        return (await _settle(self, rpc.Queue.Reject(receipts=receipts, delay_ms=millis("delay", delay)))).rejected

    async def extend(self, receipt: int, visibility: Duration = 30) -> None:
        """Extends a message by its receipt. Raises NOT_HELD if it was delivered again, or removed."""
        await self._write(rpc.Queue.Extend(receipt=receipt, visibility_ms=millis("visibility", visibility)))

    async def job(self, id: str) -> JobInfo[V] | None:
        """Returns the message with an ID, in any state. A finished job is not kept."""
        found = await self._read(rpc.Queue.Get(id=id))
        if found.HasField("message"):
            return self._values.record(records.info(found.message))
        if (number := records.dead_letter_number(id)) is not None:
            async for letter in self.jobs("dead"):
                if letter.dead_letter_id == number:
                    return letter
        return None

    async def jobs(self, state: JobState) -> AsyncIterator[JobInfo[V]]:
        """Lists the messages in a state, without delivering them. Ready ones are in the order of their delivery."""
        async for page in self._pages(rpc.Queue.List(state=records.wire_state(state)), _next_page):
            for message in page.messages:
                yield self._values.record(records.info(message))

    async def cancel(self, id: str) -> JobState | None:
        """Removes the message with an ID, and returns the state that it had. Its worker notices at an extension."""
        canceled = await self._write(rpc.Queue.Cancel(id=id))
        return records.state(canceled.previous) or await self._redrive_dead_letter(id, discard=True)

    async def retry(self, id: str) -> JobState | None:
        """Makes a delayed, retrying or dead message ready now. Returns the state that it had, if it exists."""
        retried = await self._write(rpc.Queue.Retry(id=id))
        return records.state(retried.previous) or await self._redrive_dead_letter(id, discard=False)

    async def _redrive_dead_letter(self, id: str, *, discard: bool) -> JobState | None:
        """Returns "dead" if the ID had the number of a dead letter."""
        if (number := records.dead_letter_number(id)) is None:
            return None
        redriven = await self._write(rpc.Queue.RedriveOne(dead_letter_id=number, discard=discard))
        return "dead" if redriven.moved else None

    async def pause(self) -> bool:
        """Stops all deliveries until `resume`, also after `configure`. Returns whether the queue was paused before."""
        return (await self._write(rpc.Queue.SetPaused(paused=True))).was_paused

    async def resume(self) -> bool:
        """Ends a pause. Returns whether there was one."""
        return (await self._write(rpc.Queue.SetPaused(paused=False))).was_paused

    async def status(self) -> QueueStatus:
        """Returns the number of messages in each state, whether the queue is paused, and how deliveries have ended."""
        counts = await self._read(rpc.Queue.Len())
        # The protocol counts a retrying message as delayed, too.
        delayed = counts.delayed - counts.retrying
        outcomes = load(DeliveryCounts, counts.outcomes)
        return load(QueueStatus, counts, delayed=delayed, running=counts.received, outcomes=outcomes)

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

    async def move_to(self, destination: str, *, from_back: bool = False, to_front: bool = False) -> V | None:
        """Moves the first message to the end of another queue. Returns it, if there was one."""
        moved = await self._write(rpc.Queue.Move(destination=destination, from_back=from_back, to_front=to_front))
        return self._values.one(moved.value, removed=True) if moved.HasField("value") else None

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[QueueEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(QueueEvent), after)


def _new(stream: Primitive, message: NewMessage) -> dict[str, Any]:
    if not isinstance(message, NewMessage):
        raise SynodError(Code.INVALID, f"invalid message of type {type(message).__name__}: use NewMessage")
    headers = message.headers.items() if isinstance(message.headers, Mapping) else message.headers
    return {
        "subject": message.subject,
        "payload": stream._values.encode(message.payload),
        "headers": [{"name": name, "value": value} for name, value in headers],
        "message_id": message.message_id,
        "expected_subject_sequence": message.if_subject_sequence,
    }


class Consumer[V = bytes]:
    """A named position in a stream. Each of its messages goes to one client, at least once."""

    def __init__(self, stream: Stream[V], name: str) -> None:
        self._stream, self.name = stream, name

    def _origin(self, count: int) -> Origin:
        return _origin(self._stream, rpc.Stream.Fetch(consumer=self.name, count=count))

    def _delivery(self, claim: Claim) -> Delivery[V]:
        return Delivery(self, claim)

    async def fetch(self, count: int = 1, *, wait: Duration = 0) -> list[Delivery[V]]:
        """Takes up to `count` messages. If none arrives within `wait`, the result is empty."""
        return [self._delivery(claim) for claim in await _receive(self._origin(positive("count", count)), wait)]

    @opening
    async def consume(self, *, prefetch: int = 16) -> Subscription[Delivery[V]]:
        """Lets the server push messages, up to `prefetch` at a time.

        The client extends a message until the program takes it, and returns the remaining ones at the close.
        """
        inbox = Inbox(self._origin(min(positive("prefetch", prefetch), _DELIVERY_MAX)), prefetch)
        return await Deliveries(self._stream._connection, inbox, inbox.request, self._delivery)._start()

    @marks_defaults("retry_delay", "max_retry_delay", "cleanup_time")
    async def work(
        self,
        function: Function[Delivery[V], object],
        *,
        concurrency: int = 1,
        prefetch: int = 0,
        retry_delay: Duration = 1,
        max_retry_delay: Duration = 300,
        grace: Duration = 20,
        stop: Stop | None = None,
        time_limit: Duration | None = None,
        cleanup_time: Duration | None = 5,
        name: str | None = None,
    ) -> None:
        """Runs a function for each message, as `Queue.work` does. The acknowledgments must be explicit.

        Without `retry_delay` and `max_retry_delay`, retries follow the backoff of the consumer, if it has one.
        """
        options = concurrency, prefetch, retry_delay, max_retry_delay, grace, stop, time_limit, cleanup_time, name
        await Worker(self._origin(_DELIVERY_MAX), self._delivery, function, *options).run()

    async def ack(self, *receipts: bytes) -> int:
        """Acknowledges up to 128 messages by their receipts. Returns how many were not too late."""
        request = rpc.Stream.Acknowledge(consumer=self.name, receipts=receipts)
        return (await _settle(self._stream, request)).acknowledged

    async def fail(self, *receipts: bytes) -> int:
        """Gives up on up to 128 messages by their receipts. Returns how many were not too late."""
        request = rpc.Stream.Acknowledge(consumer=self.name, receipts=receipts, failed=True)
        return (await _settle(self._stream, request)).acknowledged

    async def reject(self, *receipts: bytes, delay: Duration | None = None) -> int:
        """Rejects up to 128 messages by their receipts. Returns how many were not too late."""
        request = rpc.Stream.Reject(consumer=self.name, receipts=receipts, delay_ms=millis("delay", delay))
        return (await _settle(self._stream, request)).rejected

    async def extend(self, receipt: bytes) -> bytes:
        """Extends a message, and returns its new receipt. Raises NOT_HELD if it was delivered again, or removed."""
        if not (
            new := (await _settle(self._stream, rpc.Stream.Extend(consumer=self.name, receipts=[receipt]))).receipts[0]
        ):
            raise SynodError(Code.NOT_HELD, "the message was delivered again, or removed")
        return new

    async def backlog(self) -> int:
        """Returns the number of messages that the consumer has not delivered yet."""
        pages = self._stream._pages(rpc.Stream.Backlog(consumer=self.name), _next_sequence)
        return sum([page.messages async for page in pages])

    async def pending(self) -> AsyncIterator[PendingMessage]:
        """Lists the messages that were delivered and not acknowledged, in the order in which they are due."""
        async for page in self._stream._pages(rpc.Stream.ListPending(consumer=self.name), _next_page):
            for message in page.messages:
                yield load(PendingMessage, message, state=records.state(message.state))

    async def failed(self) -> AsyncIterator[FailedMessage[V]]:
        """Lists the messages that the consumer has given up, if the stream still has them."""
        async for page in self._stream._pages(rpc.Stream.ListFailed(consumer=self.name), _next_sequence):
            for last in page.messages:
                message, failure = stored(self._stream, last.message), records.failure(last, "failure")
                yield FailedMessage(message, last.deliveries, last.last_error or None, failure)

    async def redrive(self, sequence: int, *, discard: bool = False) -> bool:
        """Delivers a failed message again, or forgets its failure. Returns whether it was among the failed ones."""
        request = rpc.Stream.Redrive(consumer=self.name, sequence=sequence, discard=discard)
        return (await self._stream._write(request)).found

    async def info(self) -> ConsumerInfo:
        """Returns the options and the progress. Raises NOT_FOUND if the consumer does not exist."""
        async for consumer in self._stream.consumers():
            if consumer.name == self.name:
                return consumer
        raise SynodError(Code.NOT_FOUND, f'consumer "{self.name}" not found in stream "{self._stream.name}"')

    async def delete(self) -> bool:
        """Deletes the consumer, and returns whether it existed."""
        return (await self._stream._write(rpc.Stream.DeleteConsumer(name=self.name))).deleted


class Stream[V = bytes](Configurable[StreamOptions]):
    """A log of messages with subjects. In a filter, `*` matches one token of a subject, and `>` all the rest."""

    _KIND, _OPTIONS = "stream", StreamOptions

    async def publish(
        self,
        subject: str,
        payload: V | Data,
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
        new = [_new(self, message) for message in messages]
        link, request = self._link, self._guarded(rpc.Stream.Publish(messages=new, expected_sequence=if_sequence))
        response = await run(link, records.publish(link, request), request, write=True)
        return [Published(message.sequence, message.duplicate) for message in response.messages]

    async def get(self, sequence: int = 0, *, subject: str = "") -> StreamMessage[V] | None:
        """Returns a message by its number, the last one of a subject, or with both its first from that number on."""
        found = await self._unless_missing(self._read, rpc.Stream.Get(sequence=sequence, subject=subject))
        return None if found is None else stored(self, found.message)

    async def messages(
        self, filter: str = "", *, start: int = 0, newest_first: bool = False, since: float | datetime | None = None
    ) -> AsyncIterator[StreamMessage[V]]:
        """Lists the stored messages that match a filter, from a sequence number on, or with `newest_first` down.

        `since` omits those that were published before a time, which is a `datetime` or in seconds since 1970.
        """
        time = since.timestamp() if isinstance(since, datetime) else since
        since_ms = None if time is None else int(round(seconds("since", time) * 1000, 2))
        request = rpc.Stream.List(sequence=start, filter=filter, newest_first=newest_first, since_ms=since_ms)
        async for page in self._pages(request, _next_sequence):
            for message in page.messages:
                yield stored(self, message)

    @opening
    async def follow(self, filter: str = "", *, start: int | None = 0) -> Subscription[StreamMessage[V]]:
        """As `messages`, but then waits for new ones. With `start=None`, it has only those. It needs no consumer.

        Messages that the stream removes before they are read are missing. Raises COMPACTED if the stream is deleted.
        """
        request = self._to(rpc.Stream.List(sequence=start, filter=filter))
        source = streams.tail(self._link, request, start is None)
        return await Subscription(self._connection, source, request, functools.partial(stored, self))._start()

    async def info(self) -> StreamInfo:
        """Returns the size."""
        return load(StreamInfo, await self._read(rpc.Stream.Info()))

    async def remove(self, sequence: int) -> bool:
        """Removes a message, and returns whether it existed."""
        return (await self._write(rpc.Stream.Remove(sequence=sequence))).removed

    async def purge(self, filter: str = ">", *, before: int | None = None, keep: int = 0) -> int:
        """Removes the messages that match and are before a number, except the last `keep`. Returns their number."""
        if not filter:
            raise SynodError(Code.INVALID, f'invalid filter {filter!r}: use a subject or pattern, or ">" for all')
        filter = "" if filter == ">" else filter  # The node then need not read the messages.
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

    async def create_consumer(self, name: str, options: ConsumerOptions | None = None) -> Consumer[V]:
        """Creates a consumer, or changes its options."""
        fields = dump(options or ConsumerOptions(), stream_pb2.ConsumerOptions.DESCRIPTOR)
        if sum(field.startswith("start_") for field in fields) > 1:
            raise SynodError(Code.INVALID, "several starts: set one of start_at, start_sequence and start_time")
        await self._write(rpc.Stream.CreateConsumer(name=name, options=fields))
        return Consumer(self, name)

    def consumer(self, name: str) -> Consumer[V]:
        """Returns the handle of an existing consumer."""
        return Consumer(self, name)

    async def consumers(self) -> AsyncIterator[ConsumerInfo]:
        """Lists the consumers in the order of their names."""
        advance = after_last("after", "consumers", lambda consumer: consumer.name)
        async for page in self._pages(rpc.Stream.ListConsumers(), advance):
            for consumer in page.consumers:
                options, outcomes = load(ConsumerOptions, consumer.options), load(DeliveryCounts, consumer.outcomes)
                yield load(ConsumerInfo, consumer, options=options, outcomes=outcomes)

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[StreamEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(StreamEvent), after)
