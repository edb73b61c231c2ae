"""Calls to the group: retries on any node, and writes that count once."""

import asyncio
import contextlib
import math
import os
import random
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any

from google.protobuf.message import Message

from synod._core import failover, runtime
from synod._core.directory import Directory
from synod._core.failure import Failure
from synod._core.health import Health
from synod._core.node import PATIENCE, Node, Ticket
from synod._core.runtime import Shared, Tasks, left, log, now
from synod._core.schema import Request
from synod._core.settings import Settings
from synod._core.transport import Metadata
from synod._errors import Code, SynodError
from synod._wire import rpc

if TYPE_CHECKING:
    from opentelemetry.trace import Tracer


NEXT_NODE = frozenset({Code.UNAVAILABLE, Code.NOT_LEADER, Code.TIMEOUT})
"""The errors after which a call moves to the next node."""

_CALLS_MAX = 512
_RESUMPTIONS_MAX = 32
_CLOSE_SECONDS = 5
_PROBE_SECONDS = 0.25


class Retry:
    """The attempts of one operation: their time, and whether one of them might have been executed."""

    def __init__(
        self, deadline: float, *, write: bool = False, session: bool = False, patience: float = PATIENCE
    ) -> None:
        self.deadline, self.write, self._session, self._patience = deadline, write, session, patience
        self.ambiguous = False
        self.outlasts_limits = self.is_rejected = False
        self.overloaded_since = math.inf
        self.delay = 0.0
        self.grant: Metadata = ()
        self._timeouts = 0
        self._cause: SynodError | None = None

    def limit(self) -> float:
        """Returns the time for the next attempt. It grows, so that a slow operation completes."""
        return max(min(self._patience * min(1 + self._timeouts // 2, 10), self.deadline - now()), 0.001)

    @property
    def movable(self) -> bool:
        """Whether no attempt has timed out. Later ones stay, so that a large call on a slow network completes."""
        return not self._timeouts

    def restart(self) -> None:
        """Forgets the failures before a success."""
        self.delay = self._timeouts = 0
        self.is_rejected = False

    def note(self, error: SynodError) -> None:
        """Records a failed attempt."""
        final = self._session and isinstance(error, Failure) and error.final
        self.ambiguous = self.write and not final and (self.ambiguous or error.may_have_happened)
        self._timeouts += error.code is Code.TIMEOUT
        if error.code is Code.UNAUTHENTICATED:
            # A grant that the client replaces does not explain why the time is over.
            self._cause = self._cause or Failure(Code.TIMEOUT, "no response from the group in time")
        # An attempt that the deadline has cut short says less than the one before.
        elif self._cause is None or error.code is not Code.TIMEOUT or now() < self.deadline:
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
        self.idle_at = math.inf
        self.in_flight: OrderedDict[int, None] = OrderedDict()

    def ticket(self, sequence: int) -> Ticket:
        return self.id, sequence, next(iter(self.in_flight)) - 1, self.timeout_ms


class Writer:
    """Numbers writes in a session, and replaces the session when it has ended."""

    def __init__(self, link: Link, session_timeout_ms: int) -> None:
        self._link = link
        self.session = _Session(session_timeout_ms)

    async def write[R: Message](self, request: Request[R], *, urgent: bool = False) -> R:
        """Executes a write once. An urgent one does not queue behind the calls of the program."""
        link = self._link
        retry = Retry(now() + (request.timeout or link.settings.timeout), write=True, session=True)
        if not urgent:
            await (link.admit(retry) if link.admission.locked() else link.admission.acquire())
        try:
            while True:
                session, started = self.session, now()
                if started >= session.idle_at:
                    # The session might end during this write, whose outcome would then be unknown.
                    session = self.session = _Session(session.timeout_ms)
                session.idle_at = started + session.timeout_ms / 2000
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
        finally:
            if not urgent:
                link.admission.release()

    async def _numbered[R: Message](self, request: Request[R], session: _Session, retry: Retry) -> R:
        sequence = session.last = session.last + 1
        session.in_flight[sequence] = None
        try:
            return await self._link.attempt(
                retry, lambda node, limit: node.batched(request, limit, session.ticket(sequence), movable=retry.movable)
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
        closed: The program can start no more operations.
        close_seconds: The time that `close` gives the cleanup.
    """

    def __init__(
        self, settings: Settings, tracer: Tracer | None = None, directory: type[Directory] = Directory
    ) -> None:
        self.settings, self.tracer = settings, tracer
        self.runtime = runtime.current()
        self.calls, self.cleanup, self.background = Tasks(), Tasks(), Tasks()
        self.resources: set[Callable[[], object]] = set()
        self.directory = directory(settings, self.background)
        self.close_seconds = min(settings.timeout, _CLOSE_SECONDS)
        self.health = Health()
        self.admission = asyncio.Semaphore(_CALLS_MAX)
        self.resumptions = asyncio.Semaphore(_RESUMPTIONS_MAX)
        self.writer = Writer(self, int(min(max(60, 2 * settings.timeout), 86_400) * 1000))
        self.closed = self._ended = self._has_connected = False
        self._closing: asyncio.Task[None] | None = None
        self._probe = Shared(self.background, self._find_leader)
        self._node: Node | None = None
        self._nodes: set[Node] = set()
        self._searches = failover.Backoff()

    def for_child(self) -> Link:
        """Returns a link to the same group for a forked child. It connects when it is used."""
        child = Link(self.directory.options, self.tracer, type(self.directory))
        child.closed, child._has_connected = self.closed, self._has_connected
        return child

    def timeout(self, request: Request[Any]) -> float:
        """Returns for how long a request is retried."""
        return request.timeout or self.settings.timeout

    def waiting(self, request: Request[Any], until: float) -> Retry:
        """Starts an operation that waits on the server, at most until a time."""
        return Retry(max(until + PATIENCE, now() + self.timeout(request)), write=True)

    async def connect(self) -> None:
        """Finds a node of the group."""
        try:
            await self.attempt(Retry(now() + self.settings.timeout), lambda node, limit: asyncio.sleep(0))
        except BaseException:
            self.close()
            raise

    async def admit(self, retry: Retry) -> None:
        """Waits for a place among the calls in flight."""
        place = asyncio.ensure_future(self.admission.acquire())
        try:
            await asyncio.wait([place], timeout=left(retry.deadline))
            if not place.done():
                raise Failure(Code.TIMEOUT, f"the time was over while {_CALLS_MAX} other calls were in flight")
        except BaseException:
            if not place.cancel():
                self.admission.release()
            raise

    async def call[R: Message](self, request: Request[R]) -> R:
        """Executes a read."""
        retry = Retry(now() + self.timeout(request))
        await (self.admit(retry) if self.admission.locked() else self.admission.acquire())
        try:
            return await self._batched(retry, request)
        finally:
            self.admission.release()

    async def insist[R: Message](self, request: Request[R], seconds: float = 0) -> R:
        """Executes a write that can be repeated without a session, and retries it for at least this time."""
        return (await self.insist_in_doubt(request, seconds))[0]

    async def insist_in_doubt[R: Message](self, request: Request[R], seconds: float) -> tuple[R, bool]:
        """As `insist`, and also returns whether an earlier attempt might have been executed."""
        retry = Retry(now() + max(seconds, self.settings.timeout), write=True)
        retry.outlasts_limits = True
        return await self._batched(retry, request), retry.ambiguous

    def _batched[R: Message](self, retry: Retry, request: Request[R]) -> Awaitable[R]:
        return self.attempt(retry, lambda node, limit: node.batched(request, limit, movable=retry.movable))

    def clean_up[T](self, what: str, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a cleanup, which the program cannot cancel. Its failure is a warning."""

        def report(task: asyncio.Task[T]) -> None:
            if (cause := "the client is closed" if task.cancelled() else task.exception()) is not None:
                log.warning("cannot %s: %s", what, cause)

        task = self.cleanup.spawn(coroutine)
        task.add_done_callback(report)
        return task

    async def outcome[T](self, task: asyncio.Task[T], seconds: float) -> T:
        """Waits for a cleanup, which continues after this time."""
        await asyncio.wait([task], timeout=seconds)
        if task.done() and not task.cancelled():
            return task.result()
        cause = self.health.cause or Failure.silence("the group")
        raise Failure(cause.code, cause.message, True)

    async def undoable[T](self, write: Callable[[], Coroutine[Any, Any, T]], undo: Callable[[T], object]) -> T:
        """Waits for a write. After a cancellation, it continues and `undo` gets its result: so undoing comes last."""
        task = self.cleanup.spawn(write())
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError:
            task.add_done_callback(lambda _: task.cancelled() or task.exception() or undo(task.result()))
            raise
        return task.result()

    async def attempt[T](self, retry: Retry, action: Callable[[Node, float], Awaitable[T]]) -> T:
        """Calls `action` with a node and a time limit, until it succeeds or fails for good."""
        if now() >= retry.deadline:
            raise retry.report(Failure(Code.TIMEOUT, "the time was over before the request could be sent"))
        while not self._ended:
            node = None
            try:
                if not self.directory.known:
                    await self.directory.refresh(min(retry.deadline - now(), 60))
                if self._node is not None and self._node.credentials is not self.directory.credentials:
                    self._node.retire()
                if self._node is None or self._node.retired:
                    self.runtime.links.add(self)
                    self._node = self._new_node()
                node, retry.grant = self._node, self.directory.grant
                with node:
                    if node.description is None:
                        await self._verify(node, retry.limit())
                    self._has_connected = True
                    result = await action(node, retry.limit())
            except SynodError as error:
                await self.recover(retry, error, node)
            else:
                if not self.health.connected and not node.retired:
                    self.health.responded(node.name)
                return result
        raise retry.report(Failure(Code.CANCELLED, "the client is closed"))

    def _new_node(self, address: str = "") -> Node:
        return Node(self.directory, self.background, self._nodes, self._failed, self._replace, address)

    async def _replace(self, node: Node, is_silent: Callable[[], bool]) -> bool:
        """Leaves a silent node if another one responds."""
        other = await failover.replacement(node, is_silent, lambda: self._node, self._new_node, self._searches)
        if other is not None and other is not self._node:
            log.info("no response from %s, moving to %s", node.name, other.name)
            self.directory.moved_to(other.address)
            self._node = other
            node.retire()
        return other is not None

    async def _verify(self, node: Node, limit: float) -> None:
        try:
            await node.verify(limit)
        except Failure as failure:
            if self._has_connected and failure.code in (Code.NOT_FOUND, Code.NOT_SUPPORTED):
                # Another server has the address now.
                raise Failure(Code.UNAVAILABLE, failure.message) from None
            raise

    async def recover(self, retry: Retry, error: SynodError, node: Node | None) -> None:
        """Prepares the attempt after a failed one, or raises the error for the program."""
        retry.note(error)
        code, final = error.code, isinstance(error, Failure) and error.final
        if node is not None and not node.retired and (final or code not in NEXT_NODE) and code is not Code.CANCELLED:
            self.health.responded(node.name)
        if code is Code.RESOURCE_EXHAUSTED:
            retry.overloaded_since = min(retry.overloaded_since, now())
            passing = retry.write and not final and now() < retry.overloaded_since + self.settings.timeout
            if not passing and not retry.outlasts_limits:
                raise retry.report(error) from None
        elif final:
            raise retry.report(error) from None
        elif code is Code.UNAUTHENTICATED and node is not None and node.credentials and not self.settings.controller:
            if self.directory.reload() is node.credentials:
                # Only renewed files can correct this. A stream waits for them.
                if not retry.outlasts_limits or retry.deadline != math.inf:
                    raise retry.report(error) from None
                if not retry.is_rejected:
                    log.warning("the certificate was rejected, will retry: %s", error.message)
                retry.is_rejected = True
        elif code is Code.UNAUTHENTICATED and node is not None:
            try:
                renewable = retry.grant is not self.directory.grant or await self.directory.refresh(retry.limit())
            except SynodError as refusal:
                await self.recover(retry, refusal, None)
                return
            if not renewable:
                message = f"{error.message}: pass `controller` to connect, so that the client gets a grant"
                raise retry.report(Failure(code, message)) from None
        elif code in NEXT_NODE:
            if not self._has_connected and retry.deadline == math.inf and not retry.delay:
                # A loop of a lazy client has no other way to report a wrong address.
                log.warning("cannot connect, will retry: %s", error.message)
            if node is not None:
                self._failed(node, error)
        elif code is not Code.LOCKED:
            raise retry.report(error) from None
        log.debug("attempt failed, will retry: %s", error)
        await retry.pause()

    def _failed(self, node: Node, error: SynodError) -> None:
        # A connection that was replaced says nothing about the current one.
        if node is self._node and self._has_connected:
            self.health.failed(error)
            self.probe()
        node.retire()

    def probe(self) -> None:
        """Looks for a node that reaches a leader, unless the client is connected."""
        if not self.closed and not self.health.connected:
            self._probe.start()

    async def _find_leader(self) -> None:
        reference = {"group": self.directory.group, "application": self.settings.application, "name": "synod-probe"}
        read = rpc.Group.GetOptions(primitive=reference, kind="KIND_COUNTER")
        while True:
            await asyncio.sleep(_PROBE_SECONDS)
            if self.health.connected:
                return
            with contextlib.suppress(SynodError):  # NOT_FOUND is a response, too.
                await self._batched(Retry(now() + PATIENCE), read)

    def close(self) -> asyncio.Task[None]:
        """Starts to close the client."""
        if self._closing is None:
            self.closed, self._closing = True, self.runtime.tasks.spawn(self._close())
        return self._closing

    def close_if_unused(self) -> None:
        """Closes a client that the program has dropped. A lock stays held without a handle, so it prevents that."""
        if not self.resources:
            self.close()

    async def _close(self) -> None:
        deadline = now() + self.close_seconds
        await self.calls.end()
        for end in list(self.resources):
            end()
        await self.cleanup.wait(deadline)
        if self.writer.session.last:
            goodbye = rpc.Group.CloseSession(primitive={"group": self.directory.group}, session=self.writer.session.id)
            self.cleanup.spawn(self.insist(goodbye))
            await self.cleanup.wait(deadline)
        self._ended = True
        await self.cleanup.end()
        await self.background.end()
        for node in list(self._nodes):
            await node.close()
        self.health.connected = False
        self.runtime.links.discard(self)
