"""Finds a node that responds while the current one is silent. A lost host closes no connection."""

import asyncio
import contextlib
from collections.abc import Callable

from synod._core.node import PATIENCE, SILENCE_SECONDS, Node
from synod._core.runtime import left, now
from synod._errors import SynodError
from synod._wire import rpc

# How long a node has for a sign of life before the client asks other nodes.
_SIGN_SECONDS = 0.5
# The most connections to other nodes for one silence.
_CANDIDATES_MAX = 4


async def _sign_of_life(node: Node) -> None:
    with node, contextlib.suppress(SynodError):
        await node.unary(rpc.Group.Describe(group=node.directory.group), 2 * PATIENCE)


async def replacement(
    node: Node, is_silent: Callable[[], bool], current: Callable[[], Node | None], connect: Callable[[str], Node]
) -> Node | None:
    """Returns a node that responds before a silent one. `Describe` involves no replica, so a busy node stays in use."""
    deadline, addresses = now() + PATIENCE, node.directory.candidates(node.address, _CANDIDATES_MAX)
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
            if addresses:
                other = connect(addresses.pop(0))
                asked[node.tasks.spawn(other.verify(PATIENCE))] = other
            running = [sign, *(task for task in asked if not task.done())]
            seconds = SILENCE_SECONDS if addresses else left(deadline)
            await asyncio.wait(running, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        return None
    finally:
        sign.cancel()
        for task, other in asked.items():
            task.cancel()
            other.retire()
