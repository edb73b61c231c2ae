"""Finds a node that responds while the current one is silent. A lost host closes no connection."""

import asyncio
import contextlib
import math
import random
from collections.abc import Callable

from synod._core.node import PATIENCE, SILENCE_SECONDS, Node
from synod._core.runtime import now
from synod._errors import SynodError
from synod._wire import rpc

# How long a node has for a sign of life before the client asks other nodes.
_SIGN_SECONDS = 0.5
# The most connections to other nodes for one silence.
_CANDIDATES_MAX = 4
# The pause between two searches among other nodes, before its jitter.
_PAUSE_SECONDS_FIRST = 8
_PAUSE_SECONDS_MAX = 64
# This long without a search, after the end of a pause, resets the backoff.
_QUIET_SECONDS = 60


class Backoff:
    """Spaces the searches of a client, because their connections add to the load of a node that is only slow."""

    def __init__(self) -> None:
        self._pause = 0
        self._until = -math.inf

    def admit(self) -> bool:
        """Returns whether a search can start now. If so, it starts the next pause."""
        if (overdue := now() - self._until) < 0:
            return False
        self._pause = _PAUSE_SECONDS_FIRST if overdue > _QUIET_SECONDS else min(2 * self._pause, _PAUSE_SECONDS_MAX)
        self._until = now() + self._pause * random.uniform(0.5, 1)
        return True


async def _sign_of_life(node: Node) -> None:
    with node, contextlib.suppress(SynodError):
        await node.unary(rpc.Group.Describe(group=node.directory.group), 2 * PATIENCE)


async def replacement(
    node: Node,
    is_silent: Callable[[], bool],
    current: Callable[[], Node | None],
    connect: Callable[[str], Node],
    searches: Backoff,
) -> Node | None:
    """Returns a node that responds before a silent one. `Describe` involves no replica, so a busy node stays in use."""
    deadline = now() + PATIENCE
    addresses: list[str] | None = None
    sign = node.tasks.spawn(_sign_of_life(node))
    asked: dict[asyncio.Task[None], Node] = {}
    try:
        await asyncio.wait([sign], timeout=_SIGN_SECONDS)
        while not sign.done() and is_silent() and now() < deadline:
            if (other := current()) is not None and other is not node and not other.retired:
                return other
            for task in asked:
                if task.done() and not task.cancelled() and task.exception() is None:
                    return asked.pop(task)
            if addresses is None:
                addresses = node.directory.candidates(node.address, _CANDIDATES_MAX) if searches.admit() else []
            if addresses:
                other = connect(addresses.pop(0))
                asked[node.tasks.spawn(other.verify(PATIENCE))] = other
            running = [sign, *(task for task in asked if not task.done())]
            await asyncio.wait(running, timeout=SILENCE_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        return None
    finally:
        sign.cancel()
        for task, other in asked.items():
            task.cancel()
            other.retire()
