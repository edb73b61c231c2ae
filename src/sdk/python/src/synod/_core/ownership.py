"""Locks, leaderships and leases: their acquisition, their renewal, and the client's own clock."""

import asyncio
import math
import threading
import uuid
from collections.abc import Callable, Sequence
from typing import Any

from synod._core import streams
from synod._core.link import PATIENCE, Link, Retry, Writer
from synod._core.node import Node
from synod._core.runtime import now, within
from synod._core.schema import Request
from synod._core.transport import Failure
from synod._errors import Code, SynodError
from synod._wire import election_pb2, group_pb2, keyspace_pb2, reference_pb2, rpc

_SAFE_SHARE = 0.9
_LOSSES = frozenset({Code.NOT_HELD, Code.SESSION_NOT_FOUND, Code.NOT_FOUND})


class Ownership:
    """Something that the client holds as long as it renews it. `held`, `lost` and `remaining` work on any thread."""

    def __init__(
        self, link: Link, lease: float, renewals: Sequence[Request[Any]], releases: Callable[[bool], list[Request[Any]]]
    ) -> None:
        """`releases` returns the requests that end the ownership, depending on whether it was lost."""
        self._link, self._lease, self._renewals, self._releases = link, lease, renewals, releases
        self._mutex = threading.Lock()
        self._expiry = -math.inf
        self._state = "new"
        self._ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._release: asyncio.Task[None] | None = None
        self.tasks: list[asyncio.Task[None]] = []

    def remaining(self) -> float:
        """Returns the seconds for which the ownership is safe. Once it is 0, it stays 0."""
        with self._mutex:
            left = self._expiry - (1 - _SAFE_SHARE) * self._lease - now()
            if self._state == "held" and left <= 0:
                self._state = "lost"
            return left if self._state == "held" else 0

    def lost(self) -> bool:
        """Returns whether the ownership has ended without a release."""
        return not self.remaining() and self._state == "lost"

    async def start(self, expiry: float) -> None:
        """Starts the renewal. The server does not end the ownership before `expiry`."""
        self._expiry = expiry
        if now() >= self._renewal_time():
            await self._renew(now() + self._link.settings.timeout)
        self._state = "held"
        self._link.resources.add(self.end)
        self.tasks.append(self._link.background.spawn(self._keep()))

    def _renewal_time(self) -> float:
        return self._expiry - self._lease * 2 / 3

    async def _renew(self, deadline: float) -> None:
        async def attempt(node: Node, limit: float) -> float:
            sent = now()
            for response in await asyncio.gather(*(node.unary(request, limit) for request in self._renewals)):
                if isinstance(response, keyspace_pb2.RenewLeasesResponse) and not all(response.ttls_ms):
                    raise Failure(Code.NOT_HELD, "the lease has ended")
            return sent

        patience = min(max(self._lease / 4, 0.5), PATIENCE)
        sent = await self._link.attempt(Retry(deadline, patience=patience), attempt)
        self.remaining()  # A confirmation after the deadline does not undo the loss.
        self._expiry = sent + self._lease

    async def _keep(self) -> None:
        try:
            while left := self.remaining():
                if (pause := self._renewal_time() - now()) > 0:
                    # Timers stop while the host is suspended, so the clock is read every second.
                    await asyncio.sleep(min(pause, 1))
                    continue
                try:
                    await self._renew(now() + left)
                except SynodError as error:
                    if error.code in _LOSSES:
                        return
                    await asyncio.sleep(min(0.25, self.remaining()))
        finally:
            self.end(lost=True)

    def end(self, *, lost: bool = False) -> asyncio.Task[None]:
        """Ends the ownership, and starts to tell the server."""
        if self._release is None:
            lost = lost or self.lost()
            with self._mutex:
                self._state = "lost" if lost or self._state == "lost" else "released"
            self._ended.set_result(None)
            self._link.resources.discard(self.end)
            for task in self.tasks:
                task.cancel()
            self._release = self._link.cleanup.spawn(_send_all(self._link, self._releases(lost)))
        return self._release

    async def release(self) -> None:
        """Ends the ownership. Waits for the server only if this call has ended it."""
        if self._release is None:
            release = self.end()
            if not self.lost():
                await asyncio.wait([release])
                if not release.cancelled():
                    release.result()

    async def wait(self, seconds: float | None) -> bool:
        """Waits for the end, and returns whether the ownership was lost."""
        await asyncio.wait([self._ended], timeout=seconds)
        return self.lost()

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls a function that does not block after the loss."""
        self._ended.add_done_callback(lambda _: self.lost() and callback())


async def _send_all(link: Link, requests: list[Request[Any]]) -> None:
    results = await asyncio.gather(*(link.call(request, write=True) for request in requests), return_exceptions=True)
    for result in results:
        if isinstance(result, BaseException) and not (isinstance(result, SynodError) and result.code in _LOSSES):
            raise result


async def acquire(
    link: Link, service: Any, request: Request[Any], names: Sequence[str], wait: float | None
) -> tuple[Ownership, list[int]]:
    """Acquires locks or permits with `Acquire` or `AcquireAll`. Returns the ownership and the fencing tokens."""
    message, until = request.message, math.inf if wait is None else now() + wait
    lease, own_id = message.lease_ms / 1000, bool(message.request_id)
    locks = [{"group": message.primitive.group, "application": message.primitive.application, "name": n} for n in names]

    def each(method: Any, request_id: str, fences: Sequence[int], **fields: Any) -> list[Request[Any]]:
        pairs = zip(locks, fences, strict=True)
        return [method(primitive=lock, request_id=request_id, fence=fence, **fields) for lock, fence in pairs]

    async def ask(node: Node, limit: float) -> tuple[float, list[int]]:
        sent = now()
        if wait is not None:
            message.max_wait_ms = math.ceil(max(until - sent, 0) * 1000)
        response = await node.unary(request, None if wait is None else max(until - sent, 0) + limit)
        if isinstance(response, group_pb2.AcquireAllResponse):
            return sent + lease, list(response.fences)
        return sent + min(response.granted.lease_ms / 1000, lease), [response.granted.fence]

    async def once(request_id: str) -> tuple[Ownership, list[int]]:
        message.request_id, granted = request_id, False
        try:
            expiry, fences = await link.attempt(streams.waiting(link, until), ask)
            granted = True
            renewals = each(service.Renew, request_id, fences, lease_ms=message.lease_ms)
            owned = Ownership(link, lease, renewals, lambda lost: each(service.Release, request_id, fences, lost=lost))
            await owned.start(expiry)
            return owned, fences
        except BaseException as error:
            if granted or not isinstance(error, SynodError) or error.may_have_happened:
                link.cleanup.spawn(_send_all(link, each(service.Release, request_id, [0] * len(locks))))
            raise

    retry = streams.waiting(link, until)
    while True:
        try:
            return await once(message.request_id if own_id else uuid.uuid4().hex)
        except SynodError as error:
            if own_id or error.code not in (Code.NOT_HELD, Code.CANCELLED):
                raise
            retry.note(error)
        await retry.pause()


async def keep_lease(
    link: Link, grant: Request[keyspace_pb2.GrantLeaseResponse], keyspace: reference_pb2.PrimitiveReference
) -> tuple[Ownership, int]:
    """Creates a lease of a keyspace. Returns its ownership and its ID."""
    sent, ttl_ms = now(), grant.message.ttl_ms
    lease = (await link.writer.write(grant)).id
    renewal = rpc.Keyspace.RenewLeases(primitive=keyspace, ids=[lease])
    owned = Ownership(
        link, ttl_ms / 1000, [renewal], lambda _: [rpc.Keyspace.RevokeLease(primitive=keyspace, id=lease)]
    )
    try:
        await owned.start(sent + ttl_ms / 1000)
    except BaseException:
        owned.end()
        raise
    return owned, lease


async def campaign(
    link: Link, election: reference_pb2.PrimitiveReference, candidate: str, timeout_ms: int, wait: float | None
) -> tuple[Ownership, int]:
    """Enters an election, and waits until the candidate leads. Returns the leadership and its term."""
    until = math.inf if wait is None else now() + wait
    while True:
        # An earlier candidacy of this client keeps its name until its session is closed.
        await link.cleanup.wait(link.settings.timeout)
        if (won := await _stand(link, election, candidate, timeout_ms, until)) is not None:
            return won


async def _stand(
    link: Link, election: reference_pb2.PrimitiveReference, candidate: str, timeout_ms: int, until: float
) -> tuple[Ownership, int] | None:
    """One candidacy, with a session of its own. Returns None if the session has ended before the candidate led."""
    writer, renewals = Writer(link, timeout_ms), list[Request[Any]]()
    enter = rpc.Election.Enter(primitive=election, candidate=candidate)
    owned = Ownership(
        link,
        timeout_ms / 1000,
        renewals,
        lambda _: [rpc.Group.CloseSession(primitive=election, session=writer.session.id)],
    )
    watch = rpc.Group.Watch(primitive=election, kind="KIND_ELECTION")
    terms: streams.Source[election_pb2.Term] = streams.Source(
        link, streams.watch(link, watch, lambda event, _: event.term)
    )
    # The term in which the candidate leads, 0 if it was evicted, or -1 if its session or watch has ended.
    outcome: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    async def next_term() -> election_pb2.Term:
        await terms.fill()
        return terms.items.popleft()

    async def observe(term: election_pb2.Term) -> None:
        if term.leader == candidate:
            outcome.set_result(term.id)
        # Earlier events can be about a previous candidate with the same name.
        while await next_term() != term:
            pass
        while term.leader != candidate and candidate in term.queue:
            term = await next_term()
        if not outcome.done():
            outcome.set_result(term.id if term.leader == candidate else 0 if owned.remaining() else -1)
        while term.leader == candidate and (await next_term()).id == term.id:
            pass

    def observed(_: object) -> None:
        terms.close()
        owned.end(lost=True)
        if not outcome.done():
            outcome.set_result(-1)

    try:
        await terms.start()
        sent = now()
        entered = await writer.write(enter)
        renewals.append(rpc.Group.KeepAlive(primitive=election, session=writer.session.id))
        await owned.start(sent + timeout_ms / 1000)
        owned.tasks.append(link.background.spawn(observe(entered.term)))
        owned.tasks[-1].add_done_callback(observed)
        late = SynodError(Code.EXPIRED, f'candidate "{candidate}" did not become the leader within the wait time')
        left = None if until == math.inf or entered.term.leader == candidate else max(until - now(), 0)
        term = await within(left, asyncio.shield(outcome), lambda: late)
    except BaseException:
        terms.close()
        owned.end()
        raise
    if term == 0:
        raise SynodError(Code.NOT_HELD, f'candidate "{candidate}" was removed from election "{election.name}"')
    if term > 0 and owned.remaining():
        return owned, term
    owned.end(lost=True)
    return None
