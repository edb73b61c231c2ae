"""Received messages: their extension, their return, and the calls that wait for them."""

import asyncio
import math
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

from google.protobuf.message import Message

from synod._core.convert import millis
from synod._core.link import NEXT_NODE, Link
from synod._core.node import Node
from synod._core.runtime import log, now
from synod._core.schema import Request
from synod._errors import Code, SynodError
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
        backoff: The timeouts of a consumer for the first, second… delivery, if it has them.
        cleanups: The settlements, returns and withdrawals in progress.
    """

    def __init__(self, link: Link, request: Request[Any]) -> None:
        self.link, self.request = link, request
        message = request.message
        self.is_queue = request.path == rpc.Queue.Receive.path
        self.timeout: float = message.visibility_ms / 1000 if self.is_queue else _ACKNOWLEDGMENT_WAIT
        self.name = f'queue "{request.primitive()}"' if self.is_queue else f'consumer "{message.consumer}"'
        self.backoff: list[float] = []
        self.cleanups: set[asyncio.Task[Any]] = set()
        # The greatest receipt, or for a stream the greatest index, that has arrived for the latest attempt.
        self._seen = 0
        # A holder whose fencing token is outdated must still return its messages.
        self._reference = type(message.primitive)()
        self._reference.CopyFrom(message.primitive)
        self._reference.ClearField("if_fence")

    def clean_up[T](self, what: str, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a cleanup, for which a worker waits at its end."""
        task = self.link.clean_up(what, coroutine)
        self.cleanups.add(task)
        task.add_done_callback(self.cleanups.discard)
        return task

    def warn_late(self) -> None:
        """Logs an acknowledgment that had no effect."""
        log.warning("late acknowledgment: a message of %s was delivered again, or removed", self.name)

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
                    self.backoff = [wait / 1000 for wait in consumer.options.backoff_ms]
                    return consumer
            if not page.more:
                return None
            request.message.after = page.consumers[-1].name

    def claims(self, response: Any) -> list[Claim]:
        """Returns the messages of a response."""
        messages = response.messages if self.is_queue else response.deliveries
        self._seen = max([self._seen, *(message.receipt if self.is_queue else message.index for message in messages)])
        return [Claim(self, message) for message in messages]

    def extension(self, visibility: float | None = None) -> Request[Any]:
        """Returns a request that restarts the timeout of a message."""
        if self.is_queue:
            time = self.timeout if visibility is None else visibility
            return rpc.Queue.Extend(primitive=self._reference, visibility_ms=millis("visibility", time))
        return rpc.Stream.Extend(primitive=self._reference, consumer=self.request.message.consumer)

    def acknowledgment(self, **fields: Any) -> Request[Any]:
        """Returns a request that acknowledges a message."""
        source = self.request.message
        if self.is_queue:
            return rpc.Queue.Acknowledge(primitive=source.primitive)
        return rpc.Stream.Acknowledge(primitive=source.primitive, consumer=source.consumer, **fields)

    def rejection(self, **fields: Any) -> Request[Any]:
        """Returns a request that rejects a message. It needs the fencing token only if the delivery counts."""
        source = self.request.message
        primitive = self._reference if fields.keys() & {"unstarted", "excused"} else source.primitive
        if self.is_queue:
            return rpc.Queue.Reject(primitive=primitive, **fields)
        return rpc.Stream.Reject(primitive=primitive, consumer=source.consumer, **fields)

    def termination(self, error: str) -> Request[Any]:
        """Returns a request that gives up on a message."""
        if self.is_queue:
            return self.rejection(dead=True, error=error)
        return self.acknowledgment(failed=True, error=error)

    def _withdrawal(self, ended: bool) -> Request[Any]:
        source = self.request.message
        fields = {"primitive": self._reference, "request_id": source.request_id}
        if ended:
            fields |= {"unseen_after": self._seen} | ({} if self.is_queue else {"consumer": source.consumer})
        return rpc.Queue.Withdraw(**fields) if self.is_queue else rpc.Stream.Withdraw(**fields)

    async def next_attempt(self, node: Node, limit: float) -> None:
        """Withdraws the attempt that has failed, whose request would still take a message, and chooses a new ID."""
        if self.request.message.request_id:
            try:
                withdrawal = self._withdrawal(ended=True)
                await _withdraw(withdrawal, lambda request: node.batched(request, limit, movable=False))
            except SynodError as error:
                if error.code in NEXT_NODE or error.code is Code.UNAUTHENTICATED:
                    raise
                if error.retryable:
                    self.withdraw(ended=True)
        self.request.message.request_id, self._seen = uuid.uuid4().hex, 0

    def withdraw(self, *, ended: bool) -> asyncio.Task[None]:
        """Starts to end the wait of the latest attempt.

        With `ended`, nothing more is read from its call. So the server also takes back what has not arrived.
        """
        withdrawal = _withdraw(self._withdrawal(ended), lambda request: self.link.insist(request, _WAIT_SECONDS_MAX))
        return self.clean_up(f"withdraw a request from {self.name}", withdrawal)


async def _withdraw(request: Request[Any], send: Callable[[Request[Any]], Awaitable[Any]]) -> None:
    while request.message.request_id:
        try:
            if not (await send(request)).returned:
                return
        except SynodError as error:
            if error.code is Code.NOT_FOUND:
                return
            raise


class Claim:
    """One delivery of a message. Its requests run in order, because an extension can replace the receipt.

    Attributes:
        counted: The deliveries that count toward the maximum.
        backoff: The timeout of this delivery, if its consumer has a backoff.
        lost: The message was delivered again, or removed.
        settled: The program has begun to acknowledge or reject the message.
    """

    def __init__(self, origin: Origin, message: Any) -> None:
        self.origin, self.message, self.receipt = origin, message, message.receipt
        self.counted: int = max(message.deliveries - (message.record if origin.is_queue else message).excused, 1)
        self.backoff = origin.backoff[min(self.counted, len(origin.backoff)) - 1] if origin.backoff else None
        self.lost = self.settled = False
        self._link = origin.link
        self._confirmed = now()
        self._turn = asyncio.Lock()
        self._changed: Callable[[Claim], object] | None = None
        self._ended: Callable[[], object] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._deadline: asyncio.TimerHandle | None = None

    def __str__(self) -> str:
        return f"delivery {self.message.deliveries} from {self.origin.name}"

    @property
    def label(self) -> str:
        """Identifies the message in a log."""
        if not self.origin.is_queue:
            return f"sequence {self.message.message.sequence}"
        return f"ID {self.message.record.id!r}" if self.message.record.id else f"receipt {self.receipt}"

    @property
    def job(self) -> tuple[str | int, int] | None:
        """Is the same in each delivery of a job, and differs for a later job with its ID.

        A job that a queue has stored before feature level 4 can have no ID.
        """
        if not self.origin.is_queue:
            return self.message.message.sequence, self.message.message.time_ms
        record = self.message.record
        return (record.id, record.pushed_ms) if record.id else None

    def _remaining(self) -> float:
        return self._confirmed + (self.backoff or self.origin.timeout) * _SAFE_SHARE - now()

    def is_safe(self) -> bool:
        """Returns whether the timeout of the message has not ended, by the client's own clock."""
        return not self.receipt or self._remaining() > 0

    def guard(self, ended: Callable[[], object]) -> None:
        """Stops the extensions and calls `ended` when the message is lost, or no longer safe."""
        if not self.lost and (remaining := self._remaining()) > 0:
            self._ended = ended
            # Timers stop while the host is suspended, so the clock is read every second.
            self._deadline = asyncio.get_running_loop().call_later(min(remaining, 1), self.guard, ended)
            return
        if not self.lost:
            log.warning("lost a message of %s: it could not be extended in time (%s)", self.origin.name, self.label)
        self.drop()
        ended()

    def keep(self, changed: Callable[[Claim], object]) -> None:
        """Extends the message after each third of its timeout, and calls `changed` after each extension."""
        if self.receipt:
            self._changed = changed
            self._schedule(0)

    def drop(self) -> None:
        """Stops the extensions and the guard."""
        self._changed = self._ended = None
        for timer in (self._timer, self._deadline):
            if timer is not None:
                timer.cancel()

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
                # Only a repetition in its session can find out the new receipt of a stream.
                seconds = self.origin.timeout if self.origin.is_queue else _SETTLE_SECONDS
                await self._extend(self.origin.extension(), seconds)
            except SynodError as error:
                self.lost = error.code in (Code.NOT_HELD, Code.NOT_FOUND, Code.CANCELLED)
                pause = _RETRY_SECONDS
        if (changed := self._changed) is not None:
            if self.lost:
                if self._ended is not None:
                    self._ended()
                self.drop()
            else:
                self._schedule(pause)
            changed(self)

    async def _send[R: Message](self, request: Request[R], seconds: float = _SETTLE_SECONDS) -> R:
        """Sends a request with the current receipt, and retries it for at least this time."""
        if hasattr(request.message, "receipt"):
            request.message.receipt = self.receipt
        else:
            request.message.receipts[:] = [self.receipt]
        request.timeout = max(self._link.timeout(request), seconds)
        return await self._link.writer.write(request, urgent=True)

    async def _extend(self, request: Request[Any], seconds: float) -> None:
        sent = now()
        response = await self._send(request, seconds)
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
                await self._extend(request, self.origin.timeout)

        await self._link.outcome(self._link.cleanup.spawn(in_turn()), self._link.timeout(request))

    async def settle[R: Message](self, request: Request[R]) -> R:
        """Acknowledges or rejects the message for the program."""

        async def in_turn() -> R:
            async with self._turn:
                return await self._send(request)

        self.drop()
        self.settled = True
        task = self.origin.clean_up(f"settle a message of {self.origin.name}", in_turn())
        return await self._link.outcome(task, self._link.timeout(request))

    def give_back(self) -> asyncio.Task[Any]:
        """Starts to return a message that the program has not seen."""
        self.drop()
        origin = self.origin
        return origin.clean_up(f"return a message to {origin.name}", self.insist(origin.rejection(unstarted=True)))

    async def insist[R: Message](self, request: Request[R]) -> R:
        """Settles the message, also after an outage that has ended the session."""
        deadline = now() + _SETTLE_SECONDS
        async with self._turn:
            while self.receipt and not self.lost:
                try:
                    return await self._send(request)
                except SynodError as error:
                    if error.code is Code.NOT_FOUND:
                        break
                    if (error.retryable or error.code is Code.SESSION_NOT_FOUND) and now() < deadline:
                        await asyncio.sleep(_RETRY_SECONDS)
                    else:
                        raise
        return request.response()


def give_back(claims: Sequence[Claim]) -> None:
    """Starts to return messages that the program has not seen."""
    for claim in claims:
        claim.give_back()


async def receive(origin: Origin, wait: float) -> list[Claim]:
    """Takes messages, and waits if there are none. After a cancellation, it returns them to their origin."""
    link, request = origin.link, origin.request

    async def at_once() -> list[Claim]:
        request.message.request_id = uuid.uuid4().hex
        try:
            return origin.claims(await link.writer.write(request))
        except SynodError as error:
            if error.may_have_happened:
                origin.withdraw(ended=True)
            raise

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
                await origin.withdraw(ended=False)
                await asyncio.wait([task], timeout=(pause := min(pause * 2, 1)))
        finally:
            task.cancel()
            task.add_done_callback(ended)
        await asyncio.wait([task])
        await origin.withdraw(ended=True)

    task = link.background.spawn(poll())
    try:
        await asyncio.wait([task])
        return task.result()
    except BaseException as error:
        canceled = True
        if not isinstance(error, SynodError) or error.may_have_happened:
            link.cleanup.spawn(abandon())
        raise
