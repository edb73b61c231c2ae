"""Locks and leases: their acquisition, their renewal, and the client's own clock."""

import asyncio
import dataclasses
import math
import threading
import uuid
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from synod._core.failure import Failure
from synod._core.link import Link, Retry
from synod._core.node import PATIENCE, Node
from synod._core.runtime import log, now
from synod._core.schema import Method, Request
from synod._errors import Code, SynodError
from synod._stop import Stop
from synod._wire import group_pb2, keyspace_pb2, lock_pb2, reference_pb2, rpc

_SAFE_SHARE = 0.9
_LOSSES = frozenset({Code.NOT_HELD, Code.SESSION_NOT_FOUND, Code.NOT_FOUND})


class Ownership:
    """Something that the client holds as long as it renews it. `lost` and `remaining` work on any thread.

    Attributes:
        ended: Set at the loss or the release.
        recoverable: The program has chosen the request ID, so only the program releases it.
        has_passed: Asks whether it has ended, if the response to its release does not tell.
    """

    def __init__(
        self,
        link: Link,
        what: str,
        lease: float,
        renewals: Sequence[Request[Any]],
        releases: Callable[[bool], list[Request[Any]]],
    ) -> None:
        """`releases` returns the requests that end the ownership, depending on whether it was lost."""
        self.link, self._lease, self._renewals, self._releases = link, lease, renewals, releases
        self.what, self.ended = what, Stop()
        self._mutex = threading.Lock()
        self._expiry = -math.inf
        self._state = "new"
        self._ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._release: asyncio.Task[None] | None = None
        self.recoverable = False
        self.has_passed: Callable[[], Awaitable[bool]] | None = None
        self._trace_id = b""
        self.tasks: list[asyncio.Task[None]] = []

    def remaining(self) -> float:
        """Returns the seconds for which the ownership is safe. Once it is 0, it stays 0."""
        if self.link.runtime.inherited:
            return 0
        with self._mutex:
            left = self._expiry - (1 - _SAFE_SHARE) * self._lease - now()
            if self._state == "held" and left <= 0:
                self._state = "lost"
            return left if self._state == "held" else 0

    def lost(self) -> bool:
        """Returns whether the ownership has ended before its release."""
        return not self.remaining() and self._state == "lost"

    async def start(self, expiry: float) -> None:
        """Starts the renewal. The server does not end the ownership before `expiry`."""
        self._expiry = expiry
        if now() >= self._renewal_time():
            await self._renew(now() + self.link.settings.timeout)
        self._state = "held"
        self.link.resources.add(self.end)
        self.tasks.append(self.link.background.spawn(self._keep()))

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
        sent = await self.link.attempt(Retry(deadline, patience=patience), attempt)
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

    def end(self, *, lost: bool = False, verify: bool = False) -> asyncio.Task[None]:
        """Ends the ownership, and starts to tell the server. With `verify`, its response can still reveal a loss."""
        if self._release is None:
            lost = lost or self.lost()
            if lost:
                log.warning("lost %s", self.what)
            with self._mutex:
                self._state = "lost" if lost or self._state == "lost" else "released"
            self._ended.set_result(None)
            self.ended.set()
            self.link.resources.discard(self.end)
            for task in self.tasks:
                task.cancel()
            requests = [dataclasses.replace(request, trace_id=self._trace_id) for request in self._releases(lost)]
            self._release = self.link.clean_up(f"release {self.what}", self._send(requests, verify and not lost))
        return self._release

    async def _send(self, requests: list[Request[Any]], verify: bool) -> None:
        def gone() -> None:
            if verify and not self.lost():
                log.warning("lost %s before its release", self.what)
                with self._mutex:
                    self._state = "lost"

        if verify and self.has_passed is not None and await self.has_passed():
            gone()
        await _release(self.link, requests, self._lease, gone)

    def abandon(self) -> None:
        """Ends an ownership that the program has not seen."""
        if self.recoverable:
            self._releases = lambda _: []
        self.end()

    def operation(self) -> Request[Any] | None:
        """Returns a request that describes the release for its span, unless the ownership has ended."""
        return None if self.ended.is_set() else self._releases(False)[0]

    async def release(self, seconds: float, operation: Request[Any] | None) -> None:
        """Ends the ownership. Waits for the server only if this call has ended it."""
        if self._release is None:
            self._trace_id = b"" if operation is None else operation.trace_id
            release = self.end(verify=True)
            if not self.lost():
                await self.link.outcome(release, seconds)

    async def wait(self, seconds: float | None) -> bool:
        """Waits for the end, and returns whether the ownership was lost."""
        await asyncio.wait([self._ended], timeout=seconds)
        return self.lost()

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls a function that does not block after the loss."""
        self._ended.add_done_callback(lambda _: self.lost() and callback())


async def _release(link: Link, requests: list[Request[Any]], lease: float, gone: Callable[[], object]) -> None:
    """Sends requests, and retries them until the lease would end anyway. Calls `gone` for each that comes too late."""

    async def send(request: Request[Any]) -> None:
        try:
            response, in_doubt = await link.insist_in_doubt(request, lease)
            has_ended = isinstance(response, lock_pb2.ReleaseResponse) and not response.was_held
        except SynodError as error:
            if error.code not in _LOSSES:
                raise
            has_ended, in_doubt = True, error.may_have_happened
        # After an attempt that might have been executed, the end proves no loss.
        if has_ended and not in_doubt:
            gone()

    for result in await asyncio.gather(*map(send, requests), return_exceptions=True):
        if result is not None:
            raise result


async def acquire(
    link: Link,
    request: Request[Any],
    renew: Method[..., Any],
    release: Method[..., Any],
    names: Sequence[str],
    wait: float | None,
) -> tuple[Ownership, list[int]]:
    """Acquires locks or permits with `Acquire` or `AcquireAll`. Returns the ownership and the fencing tokens."""
    message, until = request.message, math.inf if wait is None else now() + wait
    lease, own_id = message.lease_ms / 1000, bool(message.request_id)
    locks = [{"group": message.primitive.group, "application": message.primitive.application, "name": n} for n in names]
    what = ("the permits of " if "Semaphore" in renew.path else "the lock ") + ", ".join(f'"{name}"' for name in names)

    def each(method: Any, request_id: str, fences: Sequence[int], **fields: Any) -> list[Request[Any]]:
        pairs = zip(locks, fences, strict=True)
        return [method(primitive=lock, request_id=request_id, fence=fence, **fields) for lock, fence in pairs]

    async def ask(node: Node, limit: float) -> tuple[float, list[int]]:
        sent = now()
        if wait is not None:
            message.max_wait_ms = math.ceil(max(until - sent, 0) * 1000)
        response = await node.unary(request, None if wait is None else max(until - sent, 0) + limit, waits=True)
        if isinstance(response, group_pb2.AcquireAllResponse):
            return sent + lease, list(response.fences)
        return sent + min(response.granted.lease_ms / 1000, lease), [response.granted.fence]

    async def once(request_id: str) -> tuple[Ownership, list[int]]:
        message.request_id, granted = request_id, False
        try:
            expiry, fences = await link.attempt(link.waiting(request, until), ask)
            granted = True
            renewals = each(renew, request_id, fences, lease_ms=message.lease_ms)
            owned = Ownership(link, what, lease, renewals, lambda lost: each(release, request_id, fences, lost=lost))
            owned.recoverable = own_id
            await owned.start(expiry)
            return owned, fences
        except BaseException as error:
            # With an ID of the program, the grant can be that of an earlier process, which the program will recover.
            if not own_id and (granted or not isinstance(error, SynodError) or error.may_have_happened):
                withdrawals = each(release, request_id, [0] * len(locks))
                link.clean_up(f"release {what}", _release(link, withdrawals, lease, lambda: None))
            raise

    retry = link.waiting(request, until)
    while True:
        try:
            return await once(message.request_id if own_id else uuid.uuid4().hex)
        except SynodError as error:
            if own_id or link.closed or error.code not in (Code.NOT_HELD, Code.CANCELLED):
                raise
            retry.note(error)
        await retry.pause()


async def keep_lease(
    link: Link, grant: Request[keyspace_pb2.GrantLeaseResponse], keyspace: reference_pb2.PrimitiveReference
) -> tuple[Ownership, int]:
    """Creates a lease of a keyspace. Returns its ownership and its ID."""
    sent, ttl = now(), grant.message.ttl_ms / 1000

    def own(lease: int) -> Ownership:
        renewal, end = rpc.Keyspace.RenewLeases(primitive=keyspace, ids=[lease]), rpc.Keyspace.RevokeLease
        what = f'lease {lease} of keyspace "{keyspace.name}"'
        return Ownership(link, what, ttl, [renewal], lambda _: [end(primitive=keyspace, id=lease)])

    lease = (await link.undoable(lambda: link.writer.write(grant), lambda granted: own(granted.id).end())).id
    owned = own(lease)
    try:
        await owned.start(sent + ttl)
    except BaseException:
        owned.end()
        raise
    return owned, lease
