"""Candidacies: entering an election, and waiting until the candidate leads."""

import asyncio
import math
from collections.abc import Callable
from typing import Any

from synod._core import streams
from synod._core.link import NEXT_NODE, Link, Writer
from synod._core.node import PATIENCE
from synod._core.ownership import Ownership
from synod._core.runtime import left, log, now, within
from synod._core.schema import Request
from synod._errors import Code, ExpiredError, SynodError
from synod._wire import election_pb2, rpc

Leadership = tuple[Ownership, int]
"""The ownership of a leader, and its term."""

# After these errors, the candidate enters again with a new session.
_PASSING = NEXT_NODE | {Code.SESSION_NOT_FOUND, Code.COMPACTED}


async def campaign(
    link: Link, enter: Request[Any], timeout_ms: int, wait: float | None, entered: Callable[[], object] = lambda: None
) -> Leadership:
    """Enters an election, and waits until the candidate leads."""
    until = math.inf if wait is None else now() + wait
    retry = link.waiting(enter, until)
    while True:
        try:
            if (won := await _stand(link, enter, timeout_ms, until, entered)) is not None:
                return won
        except SynodError as error:
            if error.code not in _PASSING:
                raise
            # The cleanup ends a candidacy whose outcome is unknown.
            retry.note(SynodError(error.code, error.message))
            await retry.pause()


async def _stand(
    link: Link, enter: Request[Any], timeout_ms: int, until: float, entered: Callable[[], object]
) -> Leadership | None:
    """One candidacy, with a session of its own. Returns None if the candidate must enter again."""
    election, candidate, timeout = enter.message.primitive, enter.message.candidate, timeout_ms / 1000
    what = f'candidate "{candidate}" of election "{election.name}"'
    writer, renewals = Writer(link, timeout_ms), list[Request[Any]]()

    def releases(_: bool) -> list[Request[Any]]:
        return [rpc.Group.CloseSession(primitive=election, session=writer.session.id)] if writer.session.last else []

    owned = Ownership(link, f"the session of {what}", timeout, renewals, releases)
    watch = rpc.Group.Watch(primitive=election, kind="KIND_ELECTION")
    watch.timeout = enter.timeout
    terms = streams.watch(link, watch, lambda event, _: event.term)
    # The term in which the candidate leads, 0 if it was evicted, or -1 if its session or watch has ended.
    outcome: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def late(cause: str = "") -> SynodError:
        return SynodError(
            Code.EXPIRED, f'candidate "{candidate}" did not become the leader within the wait time{cause}'
        )

    async def next_term() -> election_pb2.Term:
        if not await terms.fill():
            raise SynodError(Code.CANCELLED, "the client is closed")
        term: election_pb2.Term = terms.items.popleft()
        return term

    async def name_is_free() -> None:
        while (term := await next_term()).leader == candidate or candidate in term.queue:
            pass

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
        try:
            first = (await writer.write(enter, urgent=True)).term
        except SynodError as error:
            if error.code is not Code.ALREADY_EXISTS:
                raise
            owned.end()
            log.info("%s waits for the end of an earlier candidacy with its name", what)
            await within(left(until), name_is_free(), lambda: late(": an earlier candidacy still has its name"))
            terms.close()
            return None
        renewals.append(rpc.Group.KeepAlive(primitive=election, session=writer.session.id))
        await owned.start(sent + timeout)
        owned.tasks.append(link.background.spawn(observe(first)))
        owned.tasks[-1].add_done_callback(observed)
        entered()
        term = await within(None if first.leader == candidate else left(until), asyncio.shield(outcome), late)
    except BaseException as error:
        terms.close()
        withdrawal = owned.end()
        if isinstance(error, asyncio.CancelledError | ExpiredError) and not link.closed:
            await asyncio.wait([withdrawal], timeout=PATIENCE)
        raise
    if term == 0:
        raise SynodError(Code.NOT_HELD, f'candidate "{candidate}" was removed from election "{election.name}"')
    if term > 0 and owned.remaining():
        owned.what, owned.has_passed = f"the leadership of {what}", lambda: _has_passed(link, enter, term)
        return owned, term
    owned.end(lost=True)
    return None


async def _has_passed(link: Link, enter: Request[Any], term: int) -> bool:
    """Returns whether an election has left a term. An outage must not delay the resignation for long."""
    request = rpc.Election.Get(primitive=enter.message.primitive)
    request.timeout = PATIENCE
    try:
        return (await link.call(request)).term.id != term
    except SynodError as error:
        return error.code is Code.NOT_FOUND


class Entry:
    """A campaign that runs in the background."""

    _task: asyncio.Task[Leadership]

    def __init__(self, link: Link, enter: Request[Any], timeout_ms: int) -> None:
        self._link, self._enter, self._timeout_ms = link, enter, timeout_ms

    async def start(self, wait: float | None) -> None:
        """Waits until the candidate is in the election."""
        link, entered = self._link, asyncio.get_running_loop().create_future()

        def on_entry() -> None:
            if not entered.done():
                entered.set_result(None)

        self._task = link.background.spawn(campaign(link, self._enter, self._timeout_ms, None, on_entry))
        self._task.add_done_callback(lambda _: link.resources.discard(self.end))
        link.resources.add(self.end)
        try:
            # A wait of 0 still leaves time for the request.
            limit = None if wait is None else max(wait, min(PATIENCE, link.timeout(self._enter)))
            await asyncio.wait([entered, self._task], timeout=limit, return_when=asyncio.FIRST_COMPLETED)
            if not entered.done() and self._task.done():
                self._task.result()
            elif not entered.done():
                cause = link.health.cause or SynodError(Code.EXPIRED, "an earlier candidacy still has the name")
                raise SynodError(cause.code, f"the candidate did not enter within the wait time: {cause.message}")
        except BaseException:
            self.end()
            raise

    async def leadership(self, wait: float | None) -> Leadership:
        """Waits until the candidate leads. It stays in the election if the caller gives up."""
        await asyncio.wait([self._task], timeout=wait)
        if not self._task.done():
            raise SynodError(Code.EXPIRED, "the candidate did not become the leader within the wait time")
        if self._task.cancelled():
            raise SynodError(Code.NOT_HELD, "the candidate was withdrawn")
        return self._task.result()

    def end(self) -> asyncio.Task[None]:
        """Starts to withdraw the candidate, or to resign."""
        self._task.cancel()
        return self._link.cleanup.spawn(self._end())

    async def _end(self) -> None:
        await asyncio.wait([self._task])
        if not self._task.cancelled() and self._task.exception() is None:
            await asyncio.wait([self._task.result()[0].end()], timeout=self._link.timeout(self._enter))
