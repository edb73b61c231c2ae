"""The choice between the nodes that the controller names and those in `SYNOD_ADDRESSES`."""

import asyncio

from synod._core import settings
from synod._core.directory import Directory
from synod._core.link import NEXT_NODE, Link
from synod._core.runtime import log
from synod._errors import SynodError

# Seconds for which a client tries only the nodes that the controller names.
_HEAD_START = 0.25


async def connect_either(link: Link) -> Link:
    """Returns this link when it is connected, or one to the listed addresses if they respond earlier.

    The variable can be meant for another group, so it must neither delay nor fail the client.
    """
    if link.settings.addresses or not (listed := settings.listed_addresses()):
        await link.connect()
        return link
    links, chosen = [link], None

    async def outside() -> None:
        await asyncio.sleep(_HEAD_START)
        links.append(Link(link.settings.through(listed), link.tracer))
        await links[1].connect()

    first, second = link.runtime.tasks.spawn(link.connect()), link.runtime.tasks.spawn(outside())
    try:
        await asyncio.wait([first, second], return_when=asyncio.FIRST_COMPLETED)
        if second.done() and second.exception() is None:
            chosen = links[1]
            return chosen
        try:
            await first
            chosen = link
        except SynodError as error:
            if error.code not in NEXT_NODE:
                raise
            await asyncio.wait([second])
            if (problem := second.exception()) is not None:
                log.warning("cannot use SYNOD_ADDRESSES: %s", problem)
                raise
            chosen = links[1]
        return chosen
    finally:
        first.cancel()
        second.cancel()
        for other in links:
            if other is not chosen:
                other.close()


class LateChoice(Directory):
    """The directory of a lazy client, which makes that choice during its first call."""

    async def _ask(self) -> None:
        if not self.known and not self.options.addresses and settings.listed_addresses():
            scout = await connect_either(Link(self.options))
            scout.close()
            self._use(scout.directory.options)
        await super()._ask()
