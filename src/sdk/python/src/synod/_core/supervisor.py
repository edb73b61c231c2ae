"""The part of a worker on the thread of the clients, which settles a message also if its function never ends."""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from synod._core.claims import Claim, Origin
from synod._core.inbox import Inbox
from synod._core.runtime import left, log, now
from synod._core.schema import Request
from synod._core.scope import Cause, Limits, Scope
from synod._core.verdicts import Verdicts

ABANDONED_MAX = 100
# How long a delivery without a time limit waits for an earlier call for its job.
_EARLIER_CALL_SECONDS = 1


@dataclass(eq=False)
class Work:
    """One call of the function. `replaced`: it was abandoned, and another slot has taken the place of its own."""

    claim: Claim
    scope: Scope
    slot: object
    replaced: bool = False


class Supervisor:
    """Hands messages to the slots, cancels their functions, and settles each message once."""

    def __init__(
        self, origin: Origin, inbox: Inbox, limits: Limits, verdicts: Verdicts, abandoned: Callable[[Work], object]
    ) -> None:
        """`abandoned` is called when the worker must not wait for a function any longer."""
        self._origin, self._link, self._inbox = origin, origin.link, inbox
        self._limits, self._verdicts, self._abandoned = limits, verdicts, abandoned
        # Each future is done when the settlement has begun.
        self._running: dict[Work, asyncio.Future[None]] = {}
        # The jobs whose functions run, also abandoned ones. Each future is done when the function has ended.
        self._calls: dict[object, asyncio.Future[None]] = {}
        self._replaced = 0
        self._aborted = False
        self._last_active = now()

    def open(self) -> None:
        """Starts to receive."""
        self._link.resources.add(self._close)
        self._inbox.open()

    async def take(self, slot: object) -> Work | None:
        """Waits for a message for whose job no function runs. Returns None at the end."""
        while (claim := await self._inbox.take(math.inf)) is not None:
            if (earlier := self._calls.get(claim.job)) is None:
                return self._begin(claim, slot)
            await self._wait_for(earlier, claim)
        return None

    def _begin(self, claim: Claim, slot: object) -> Work:
        work: Work = Work(claim, Scope(self._link.runtime, self._limits, lambda: self._abandon(work)), slot)
        loop = asyncio.get_running_loop()
        self._running[work] = loop.create_future()
        if claim.job is not None:
            self._calls[claim.job] = loop.create_future()
        claim.guard(lambda: work.scope.cancel(Cause.LOST if claim.is_safe() else Cause.CUT_OFF))
        return work

    async def _wait_for(self, earlier: asyncio.Future[None], claim: Claim) -> None:
        """This wait has a time limit of its own, so a job whose first call never ends still becomes a dead letter."""
        interrupted = asyncio.Event()
        interruption = self._link.background.spawn(interrupted.wait())
        claim.guard(interrupted.set)
        is_blocked, limit = False, self._limits.time or _EARLIER_CALL_SECONDS
        try:
            with self._inbox.ended._calling(interrupted.set):
                ends: list[asyncio.Future[Any]] = [earlier, interruption]
                is_blocked = not (await asyncio.wait(ends, timeout=limit, return_when=asyncio.FIRST_COMPLETED))[0]
        finally:
            interruption.cancel()
            claim.drop()
            if is_blocked:
                self._start_sending(claim, self._verdicts.blocked(claim))
            else:
                self._inbox.put_back(claim)

    def _ended(self, work: Work) -> None:
        self._replaced -= work.replaced
        if (call := self._calls.pop(work.claim.job, None)) is not None:
            call.set_result(None)

    def put_back(self, work: Work | None) -> None:
        """Takes back a message whose function has not started."""
        if work is not None:
            work.scope.end()
            self._ended(work)
            if self._remove(work):
                work.claim.drop()
                self._inbox.put_back(work.claim)

    async def decline(self, work: Work, stopping: bool) -> None:
        """As `put_back`. A worker that stops gives the message to no other slot."""
        if stopping:
            self.stop()
        self.put_back(work)

    async def finish(self, work: Work, request: Request[Any] | None) -> None:
        """Settles the message of a function that has ended. Without `request`, the function was canceled."""
        self._ended(work)
        if self._remove(work) and (settlement := self._settle(work, request)) is not None:
            await self._link.outcome(settlement, self._link.timeout(self._origin.request))

    def _remove(self, work: Work) -> bool:
        if (removed := self._running.pop(work, None)) is not None:
            removed.set_result(None)
            self._last_active = now()
            self._unregister_if_done()
        return removed is not None

    def _unregister_if_done(self) -> None:
        """A worker that is canceled while it stops never calls `end`."""
        if self._aborted and not self._running:
            self._link.resources.discard(self._close)

    def _settle(self, work: Work, request: Request[Any] | None) -> asyncio.Task[None] | None:
        claim = work.claim
        if claim.settled or claim.lost:
            return None
        claim.drop()
        return self._start_sending(claim, request or self._verdicts.canceled(claim, work.scope.cause))

    def _start_sending(self, claim: Claim, request: Request[Any]) -> asyncio.Task[None]:
        return self._origin.clean_up(f"settle a message of {self._origin.name}", self._send(claim, request))

    async def _send(self, claim: Claim, request: Request[Any]) -> None:
        response = await claim.insist(request)
        if not getattr(response, "acknowledged", True):
            self._origin.warn_late()

    def _abandon(self, work: Work) -> None:
        if self._remove(work):
            self._settle(work, None)
            log.warning(
                "abandoned the function for %s: it still runs after its cancellation (%s)", work.claim, work.claim.label
            )
            if self._limits.cleanup is None:
                return
            keeps_slot = work.scope.cause is Cause.CUT_OFF and not self._limits.are_chosen
            work.replaced = not keeps_slot and self._replaced < ABANDONED_MAX
            self._replaced += work.replaced
            self._abandoned(work)

    def stop(self) -> None:
        """Receives no more, and returns the messages that wait."""
        self._last_active = now()
        self._inbox.close()

    def abort(self) -> None:
        """Cancels the functions."""
        for work in self._running:
            work.scope.cancel()
        self._aborted = True
        self._unregister_if_done()

    async def end(self) -> None:
        """Waits for the last settlements and returns, at most for the timeout."""
        deadline = self._last_active + self._link.timeout(self._origin.request)
        await asyncio.wait([self._inbox.close()], timeout=left(deadline))
        while self._origin.cleanups and now() < deadline:
            await asyncio.wait(self._origin.cleanups, timeout=left(deadline))

    def _close(self) -> None:
        """Gives the functions half of the time that a closing client has, and the settlements the rest."""

        async def wait() -> None:
            if self._running:
                await asyncio.wait(self._running.values(), timeout=self._link.close_seconds / 2)
            for work in list(self._running):
                if work.scope.cause is not Cause.FINISHED:
                    self._abandon(work)

        self.abort()
        self._link.cleanup.spawn(wait())
