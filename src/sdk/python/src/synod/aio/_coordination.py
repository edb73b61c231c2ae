"""Locks, semaphores and elections."""

import functools
import time
from collections.abc import Callable
from typing import Any, ClassVar, Self

from synod._core import election, ownership
from synod._core.connection import Connection
from synod._core.convert import Duration, load, millis, positive, seconds
from synod._core.job import Mode, finished, stoppable
from synod._core.ownership import Ownership
from synod._core.schema import Method, Request
from synod._core.scope import Cause, Limits, Scope
from synod._errors import Code, SynodError
from synod._options import SemaphoreOptions
from synod._records import ElectionEvent, Fence, LockEvent, LockInfo, LockRequest, Term
from synod._stop import Stop
from synod._wire import lock_pb2, rpc
from synod.aio._base import Configurable, Primitive, Watch, event_of
from synod.aio._bridge import Function, call, check_scope, checked, on_caller, opening, run
from synod.aio._leader import Leader

_MODE_READ = 2


class Owned:
    """Something that the client renews on a thread of its own, until it is released or lost.

    As a context manager, it is released at the end of the block, and then raises NOT_HELD if it was lost before.
    A forked child does not hold it, and cannot release it.
    """

    def __init__(self, connection: Connection, owned: Ownership, what: str, timeout: float | None = None) -> None:
        self._connection, self._owned, self._what = connection, owned, what
        self._link, self._timeout = owned.link, timeout or owned.link.settings.timeout

    def __repr__(self) -> str:
        return f"<{self._what}: {'held' if self.held else 'lost' if self.lost else 'released'}>"

    @property
    def held(self) -> bool:
        """Whether it is safe to act now, by the client's own clock. Once false, it stays false."""
        return self._owned.remaining() > 0

    @property
    def lost(self) -> bool:
        """Whether it has ended before its release."""
        return self._owned.lost()

    @property
    def expires_at(self) -> float:
        """Until when it is safe without another renewal, on the clock of `time.monotonic`."""
        return time.monotonic() + self._owned.remaining()

    def check(self) -> None:
        """Raises NOT_HELD unless it is held."""
        if self._link.runtime.inherited:
            raise SynodError(Code.NOT_HELD, f"{self._what} belongs to the parent process")
        if not self.held:
            raise SynodError(Code.NOT_HELD, f"{self._what} was {'lost' if self.lost else 'released'}")

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls a function after the loss: with asyncio on the current event loop, otherwise on a new thread."""
        owned, notify = self._owned, on_caller(callback)
        self._link.runtime.post(lambda: owned.on_lost(notify))

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits for the loss. Returns false after a release or the timeout."""
        limit = None if timeout is None else seconds("timeout", timeout)
        try:
            return await run(self._link, self._owned.wait(limit), waits=limit != 0, mode=Mode.OBSERVE)
        except SynodError as error:
            # The same loss can cancel the function that waits for it.
            if error.code is not Code.CANCELLED or self.held:
                raise
            return self.lost

    async def run[T](self, function: Function[Self, T]) -> T:
        """Runs a function while it is held. At a loss, cancels the function, waits for its end, and raises NOT_HELD.

        The function gets this object. In the blocking API, it also gets a `Stop` that is set to cancel it.
        """
        checked(function)
        self.check()
        scope = Scope(self._link.runtime, Limits())
        with self._owned.ended._calling(lambda: scope.cancel(Cause.LOST)):
            await call(function, self, scope)
        try:
            if scope.error is not None:
                raise scope.error
        except Exception:
            self.check()
            raise
        self.check()
        if scope.cause is Cause.STOPPED:
            check_scope()
        result: T = scope.result
        return result

    async def release(self) -> bool:
        """Releases it, unless it has ended. Returns false if it was lost before.

        The release continues after a cancellation or a timeout, until the lease would end anyway.
        """
        if not self._link.runtime.inherited:
            request = self._owned.operation() if self._link.tracer else None
            await run(self._link, self._owned.release(self._timeout, request), request, mode=Mode.RELEASE)
        return not self.lost

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, failure: object, *_: object) -> None:
        try:
            await self.release()
        except SynodError as error:
            if failure is None:
                # The block has run, so a retry would repeat its writes.
                raise SynodError(error.code, error.message, may_have_happened=True) from None
        if failure is None and self.lost:
            self.check()


class Held(Owned):
    """A lock, permits or a leadership.

    Attributes:
        name: The name of the primitive.
        fence: The fencing token, for a leadership its term. Pass it to the protected resource.
    """

    def __init__(
        self, connection: Connection, owned: Ownership, kind: str, name: str, fence: int, timeout: float | None = None
    ) -> None:
        super().__init__(connection, owned, f'{kind} "{name}" with fencing token {fence}', timeout)
        self.name, self.fence = name, fence


class HeldLocks(Owned):
    """Several locks. If one is lost, all are.

    Attributes:
        fences: The fencing token for each name.
    """

    def __init__(
        self, connection: Connection, owned: Ownership, fences: dict[str, int], timeout: float | None = None
    ) -> None:
        super().__init__(connection, owned, f"the set of locks {', '.join(fences)}", timeout)
        self.fences = fences

    def __getitem__(self, name: str) -> Fence:
        """Returns one of the locks, for `fenced`."""
        return Fence(name, self.fences[name])


async def take(
    connection: Connection,
    request: Request[Any],
    renew: Method[..., Any],
    release: Method[..., Any],
    names: list[str],
    wait: Duration | None,
) -> tuple[Ownership, list[int]]:
    """Acquires locks or permits."""
    link, limit = connection.link, None if wait is None else seconds("wait", wait)
    acquisition = ownership.acquire(link, request, renew, release, names, limit)
    return await run(
        link, acquisition, request, write=True, waits=limit != 0, undo=lambda acquired: acquired[0].abandon()
    )


class Lockable(Primitive):
    """What locks and semaphores share. Requests are granted in the order of their arrival."""

    _SERVICE: ClassVar[Any]

    async def _acquire(self, request: Request[lock_pb2.AcquireResponse], wait: Duration | None) -> Held:
        renew, release = self._SERVICE.Renew, self._SERVICE.Release
        owned, (fence,) = await take(self._connection, self._to(request), renew, release, [self.name], wait)
        return Held(self._connection, owned, self._KIND, self.name, fence, self._timeout)

    async def info(self) -> LockInfo:
        """Returns the holders and the queue."""
        state = await self._read(self._SERVICE.Get())
        holders, queue = (
            tuple(load(LockRequest, request, shared=request.mode == _MODE_READ) for request in requests)
            for requests in (state.holders, state.queue)
        )
        return load(LockInfo, state, holders=holders, queue=queue)

    async def check_fence(self, fence: int) -> bool:
        """Returns whether a current holder has this fencing token."""
        return bool((await self._read(self._SERVICE.CheckFence(fence=fence))).current)

    async def force_release(self, fence: int) -> None:
        """Ends the ownership with this fencing token. Its holder notices that only at its next renewal or release."""
        await self._write(self._SERVICE.ForceRelease(fence=fence))

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[LockEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(event_of(LockEvent), after)


class Lock(Lockable):
    """A read-write lock with fencing tokens. It is not reentrant."""

    _KIND, _SERVICE = "lock", rpc.Lock

    @opening
    async def acquire(
        self,
        *,
        wait: Duration | None = None,
        lease: Duration = 15,
        shared: bool = False,
        metadata: str = "",
        lock_delay: Duration = 0,
        request_id: str | None = None,
    ) -> Held:
        """Waits for the lock. It stays held until it is released or lost, or the client closes.

        Args:
            wait: Raise EXPIRED after this time. Defaults to no limit.
            lease: Time until the lock is free after this process has died or lost its connection.
            shared: Acquire it for reading, together with other readers.
            metadata: Description of the holder, for `info`.
            lock_delay: How long the lock stays unavailable after it was lost instead of released.
            request_id: With the ID of its earlier acquisition, a restarted program recovers a lock that it still
                holds. Use each ID for one acquisition. A call that fails or is canceled does not release it.
                Defaults to a random one.
        """
        request = rpc.Lock.Acquire(
            request_id=request_id,
            mode="MODE_READ" if shared else "MODE_WRITE",
            lease_ms=millis("lease", lease),
            metadata=metadata,
            lock_delay_ms=millis("lock_delay", lock_delay),
        )
        return await self._acquire(request, wait)

    async def try_acquire(self, *, lease: Duration = 15, shared: bool = False, metadata: str = "") -> Held | None:
        """Acquires the lock if it is free."""
        try:
            return await self.acquire(wait=0, lease=lease, shared=shared, metadata=metadata)
        except SynodError as error:
            if error.code is not Code.EXPIRED:
                raise
            return None


class Semaphore(Lockable, Configurable[SemaphoreOptions]):
    """A number of permits that clients share."""

    _KIND, _OPTIONS, _SERVICE = "semaphore", SemaphoreOptions, rpc.Semaphore

    @opening
    async def acquire(
        self,
        permits: int = 1,
        *,
        limit: int | None = None,
        wait: Duration | None = None,
        lease: Duration = 15,
        metadata: str = "",
        request_id: str | None = None,
    ) -> Held:
        """Waits for permits, as `Lock.acquire` does. `limit` is required unless the options have one."""
        request = rpc.Semaphore.Acquire(
            request_id=request_id,
            permits=positive("permits", permits),
            limit=limit,
            lease_ms=millis("lease", lease),
            metadata=metadata,
        )
        return await self._acquire(request, wait)


class Candidacy:
    """A candidate in an election, which stays there until it is withdrawn or evicted, or its leadership ends.

    As a context manager, it is withdrawn at the end of the block.
    """

    def __init__(self, handle: Election, entry: election.Entry) -> None:
        self._election, self._link, self._entry = handle, handle._link, entry

    async def leadership(self, *, wait: Duration | None = None) -> Held:
        """Waits until the candidate leads. After the wait time, raises EXPIRED, and the candidate stays."""
        limit = None if wait is None else seconds("wait", wait)
        return self._election._held(await run(self._link, self._entry.leadership(limit), waits=limit != 0))

    async def withdraw(self) -> None:
        """Leaves the election, and resigns if the candidate leads."""
        if not self._link.runtime.inherited:
            await run(self._link, finished(self._entry.end), mode=Mode.RELEASE)

    async def __aenter__(self) -> Candidacy:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.withdraw()


def _session_ms(timeout: Duration) -> int:
    if not 1 <= seconds("timeout", timeout) <= 86_400:
        raise SynodError(Code.INVALID, f"invalid timeout {timeout!r}: use 1 second to 24 hours")
    return millis("timeout", timeout)


class Election(Primitive):
    """A leader election. Candidates lead in the order in which they entered."""

    _KIND = "election"

    @opening
    async def campaign(self, candidate: str, *, wait: Duration | None = None, timeout: Duration = 15) -> Held:
        """Enters a candidate, and waits until it leads. It leaves the election when the leadership ends.

        It also waits through outages, and for the end of an earlier candidacy with the name. Raises NOT_HELD if the
        candidate is evicted while it waits.

        Args:
            candidate: The name of the candidate.
            wait: Withdraw and raise EXPIRED after this time. Defaults to no limit.
            timeout: Time until the next candidate leads after this process has died: 1 second to 24 hours.
        """
        return await self._campaign(candidate, wait, timeout, Stop())

    async def _campaign(self, candidate: str, wait: Duration | None, timeout: Duration, stop: Stop) -> Held:
        link, request = self._link, self._to(rpc.Election.Enter(candidate=candidate))
        limit = None if wait is None else seconds("wait", wait)
        campaign = functools.partial(election.campaign, link, request, _session_ms(timeout), limit)
        won = await run(
            link, stoppable(link, stop, campaign), request, write=True, waits=limit != 0, undo=lambda won: won[0].end()
        )
        return self._held(won)

    def _held(self, won: election.Leadership) -> Held:
        return Held(self._connection, won[0], "leadership of", self.name, won[1], self._timeout)

    @opening
    async def enter(self, candidate: str, *, wait: Duration | None = None, timeout: Duration = 15) -> Candidacy:
        """As `campaign`, but returns when the candidate is in the election. `wait` limits the time until then."""
        link, request = self._link, self._to(rpc.Election.Enter(candidate=candidate))
        entry = election.Entry(link, request, _session_ms(timeout))
        limit = None if wait is None else seconds("wait", wait)
        await run(link, entry.start(limit), request, write=True, waits=limit != 0, undo=lambda _: entry.end())
        return Candidacy(self, entry)

    async def lead(
        self,
        candidate: str,
        function: Function[Held, object],
        *,
        timeout: Duration = 15,
        stop: Stop | None = None,
        time_limit: Duration | None = None,
        cleanup_time: Duration | None = None,
    ) -> None:
        """Runs a function whenever the candidate leads. At a loss, cancels it, waits for its end, and campaigns again.

        A SynodError that an outage or an outdated term can cause counts as a loss, also as the cause of an exception.
        After any other end of the function, the candidate resigns, and this call returns or raises its exception.

        Args:
            candidate: The name of the candidate.
            function: Gets the leadership. In the blocking API, it also gets a `Stop` that is set to cancel it.
            timeout: As for `campaign`.
            stop: Cancels the function, waits for its end, and resigns. So does a cancellation of this call.
            time_limit: Cancel the function after this time, resign, and campaign again. Defaults to no limit.
            cleanup_time: Wait only this long for a canceled function, which might then run while another candidate
                leads. In the blocking API, the function gets a thread of its own. Defaults to no limit.
        """
        await Leader(function, time_limit, cleanup_time).run(self, candidate, timeout, stop)

    async def term(self) -> Term:
        """Returns the term, the leader and the other candidates."""
        return load(Term, (await self._read(rpc.Election.Get())).term)

    async def anoint(self, candidate: str) -> Term:
        """Makes a candidate the leader."""
        return load(Term, (await self._write(rpc.Election.Anoint(candidate=candidate))).term)

    async def promote(self, candidate: str) -> Term:
        """Moves a candidate one place up."""
        return load(Term, (await self._write(rpc.Election.Promote(candidate=candidate))).term)

    async def demote(self, candidate: str) -> Term:
        """Moves a candidate one place down."""
        return load(Term, (await self._write(rpc.Election.Demote(candidate=candidate))).term)

    async def evict(self, candidate: str) -> Term:
        """Removes a candidate of any client."""
        return load(Term, (await self._write(rpc.Election.Evict(candidate=candidate))).term)

    @opening
    async def watch(self, *, after: str | None = None) -> Watch[ElectionEvent]:
        """Starts a watch, now or after a cursor."""
        return await self._watch(lambda event, cursor: ElectionEvent(term=load(Term, event.term), cursor=cursor), after)
