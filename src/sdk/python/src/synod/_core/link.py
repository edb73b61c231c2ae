"""Calls to the group: retries on any node, and writes that count once."""

import asyncio
import os
import random
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import TypeVar

from synod._core.directory import Directory
from synod._core.node import Node, Ticket
from synod._core.runtime import Tasks, now
from synod._core.schema import R, Request
from synod._core.settings import Settings
from synod._core.transport import Failure, Metadata
from synod._errors import Code, SynodError
from synod._wire import rpc

T = TypeVar("T")

PATIENCE = 3.0
"""Seconds without a response after which a call moves to the next node."""

_CALLS_MAX = 512
_CLOSE_SECONDS = 5
_NEXT_NODE = frozenset({Code.UNAVAILABLE, Code.NOT_LEADER, Code.TIMEOUT})


class Retry:
    """The attempts of one operation: their time, and whether one of them might have been executed."""

    def __init__(self, deadline: float, *, write: bool = False, patience: float = PATIENCE) -> None:
        self.deadline, self.write, self._patience = deadline, write, patience
        self.ambiguous = False
        self.delay = 0.0
        self.grant: Metadata = ()
        self._timeouts = 0
        self._cause: SynodError | None = None

    def limit(self) -> float:
        """Returns the time for the next attempt. It grows, so that a slow operation completes."""
        return max(min(self._patience * (1 + self._timeouts // 2), self.deadline - now()), 0.001)

    def note(self, error: SynodError) -> None:
        """Records a failed attempt."""
        final = isinstance(error, Failure) and error.final and error.code is not Code.SESSION_NOT_FOUND
        self.ambiguous = self.write and not final and (self.ambiguous or error.may_have_happened)
        self._timeouts += error.code is Code.TIMEOUT
        # An attempt that the deadline has cut short says less than the one before.
        if self._cause is None or error.code is not Code.TIMEOUT or now() < self.deadline:
            self._cause = error

    def report(self, error: SynodError) -> SynodError:
        """Prepares an error for the program."""
        reported = Failure(error.code, error.message, self.ambiguous)
        vars(reported).update(vars(error), may_have_happened=self.ambiguous)
        return reported

    async def pause(self) -> None:
        """Waits before the next attempt, or raises the last error if the time is over."""
        await asyncio.sleep(min(self.delay * random.uniform(0.5, 1), max(self.deadline - now(), 0)))
        self.delay = min(max(self.delay * 2, 0.01), 0.5)
        if now() >= self.deadline:
            assert self._cause is not None
            raise self.report(self._cause)


class _Session:
    def __init__(self, timeout_ms: int, min_time_ms: int = 0) -> None:
        uuid = bytearray(max(time.time_ns() // 1_000_000, min_time_ms).to_bytes(6, "big") + os.urandom(10))
        uuid[6], uuid[8] = uuid[6] & 0x0F | 0x70, uuid[8] & 0x3F | 0x80
        self.id, self.timeout_ms = bytes(uuid), timeout_ms
        self.last = 0
        self.in_flight: OrderedDict[int, None] = OrderedDict()

    def ticket(self, sequence: int) -> Ticket:
        return self.id, sequence, next(iter(self.in_flight)) - 1, self.timeout_ms


class Writer:
    """Numbers writes in a session, and replaces the session when it has ended."""

    def __init__(self, link: "Link", session_timeout_ms: int) -> None:
        self._link = link
        self.session = _Session(session_timeout_ms)

    async def write(self, request: Request[R]) -> R:
        """Executes a write once."""
        retry = self._link.retry(write=True)
        async with self._link.admission:
            while True:
                session = self.session
                try:
                    return await self._numbered(request, session, retry)
                except Failure as failure:
                    ended = failure.code is Code.SESSION_NOT_FOUND
                    if ended and self.session is session:
                        self.session = _Session(session.timeout_ms, failure.min_session_time_ms)
                    aborted = failure.code is Code.TIMEOUT and failure.final
                    if retry.ambiguous or not (ended or aborted):
                        raise
                await retry.pause()

    async def _numbered(self, request: Request[R], session: _Session, retry: Retry) -> R:
        sequence = session.last = session.last + 1
        session.in_flight[sequence] = None
        try:
            return await self._link.attempt(
                retry, lambda node, limit: node.batched(request, limit, session.ticket(sequence))
            )
        finally:
            del session.in_flight[sequence]


class Link:
    """The state of one client.

    Attributes:
        calls: The operations that the program waits for.
        cleanup: Releases that continue without the program. `close` gives them time.
        background: Everything else.
        resources: The functions that end open locks and streams.
    """

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.calls, self.cleanup, self.background = Tasks(), Tasks(), Tasks()
        self.resources: set[Callable[[], object]] = set()
        self.directory = Directory(settings, self.background)
        self.admission = asyncio.Semaphore(_CALLS_MAX)
        self.writer = Writer(self, int(min(max(60, 2 * settings.timeout), 86_400) * 1000))
        self.closing: asyncio.Task[None] | None = None
        self._connected = False
        self._node: Node | None = None
        self._nodes: set[Node] = set()

    def retry(self, *, write: bool = False) -> Retry:
        """Starts an operation with the timeout of the client."""
        return Retry(now() + self.settings.timeout, write=write)

    async def connect(self) -> None:
        """Finds a node of the group."""
        try:
            await self.attempt(self.retry(), lambda node, limit: asyncio.sleep(0))
        except BaseException:
            self.close()
            raise
        self._connected = True

    async def call(self, request: Request[R], *, write: bool = False) -> R:
        """Executes a read, or a write that can be repeated without a session."""
        retry = self.retry(write=write)
        async with self.admission:
            return await self.attempt(retry, lambda node, limit: node.batched(request, limit))

    async def attempt(self, retry: Retry, action: Callable[[Node, float], Awaitable[T]]) -> T:
        """Calls `action` with a node and a time limit, until it succeeds or fails for good."""
        if now() >= retry.deadline:
            raise retry.report(Failure(Code.TIMEOUT, "the time was over before the request could be sent"))
        while True:
            node = None
            try:
                if not self.directory.known:
                    await self.directory.refresh(retry.deadline - now())
                if self._node is None or self._node.retired:
                    self._node = Node(self.directory, self.background, self._nodes)
                node, retry.grant = self._node, self.directory.grant
                with node:
                    if node.description is None:
                        await self._verify(node, retry.limit())
                    return await action(node, retry.limit())
            except SynodError as error:
                await self.recover(retry, error, node)

    async def _verify(self, node: Node, limit: float) -> None:
        try:
            await node.verify(limit)
        except Failure as failure:
            if self._connected and failure.code in (Code.NOT_FOUND, Code.NOT_SUPPORTED):
                # Another server has the address now.
                raise Failure(Code.UNAVAILABLE, failure.message) from None
            raise

    async def recover(self, retry: Retry, error: SynodError, node: Node | None) -> None:
        """Prepares the attempt after a failed one, or raises the error for the program."""
        retry.note(error)
        if isinstance(error, Failure) and error.final:
            raise retry.report(error) from None
        if error.code is Code.UNAUTHENTICATED and node is not None:
            try:
                renewable = retry.grant is not self.directory.grant or await self.directory.refresh(retry.limit())
            except SynodError as refusal:
                await self.recover(retry, refusal, None)
                return
            if not renewable:
                message = f"{error.message}: pass `controller` to connect, so that the client gets a grant"
                raise retry.report(Failure(error.code, message)) from None
        elif error.code in _NEXT_NODE:
            if node is not None:
                node.retire()
        elif error.code is not Code.LOCKED and not (error.code is Code.RESOURCE_EXHAUSTED and retry.write):
            raise retry.report(error) from None
        await retry.pause()

    def close(self) -> asyncio.Task[None]:
        """Starts to close the client."""
        if self.closing is None:
            self.closing = asyncio.create_task(self._close())
        return self.closing

    def close_if_unused(self) -> None:
        """Closes a client that the program has dropped. A lock stays held without a handle, so it prevents that."""
        if not self.resources:
            self.close()

    async def _close(self) -> None:
        await self.calls.end()
        for end in list(self.resources):
            end()
        if self.writer.session.last:
            goodbye = rpc.Group.CloseSession(primitive={"group": self.directory.group}, session=self.writer.session.id)
            self.cleanup.spawn(self.call(goodbye))
        await self.cleanup.wait(min(self.settings.timeout, _CLOSE_SECONDS))
        await self.cleanup.end()
        await self.background.end()
        for node in list(self._nodes):
            await node.close()
