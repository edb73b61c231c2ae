"""Whether a client is connected."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator

from synod._core.runtime import log
from synod._errors import SynodError

# The changes that wait for a slow observer. Older ones are dropped.
_CHANGES_MAX = 64


class Health:
    """The state of the connection, and its observers.

    Attributes:
        connected: Whether a node has responded since the last failure.
        cause: The latest failure, while the client is disconnected.
    """

    def __init__(self) -> None:
        self.connected = False
        self.cause: SynodError | None = None
        self._observers: dict[asyncio.Event, deque[bool]] = {}

    def responded(self, server: str) -> None:
        """Records a response."""
        if not self.connected:
            if self.cause is not None:
                log.info("connected again, to %s", server)
            self.cause = None
            self._change(True)

    def failed(self, cause: SynodError) -> None:
        """Records a failure."""
        self.cause = cause
        if self.connected:
            log.warning("connection lost, will retry: %s", cause.message)
            self._change(False)

    def _change(self, connected: bool) -> None:
        self.connected = connected
        for changed, states in self._observers.items():
            states.append(connected)
            changed.set()

    async def states(self) -> AsyncGenerator[tuple[list[bool], None]]:
        """Yields the current state, and then its changes."""
        changed = asyncio.Event()
        states = self._observers[changed] = deque([self.connected], _CHANGES_MAX)
        try:
            while True:
                changed.clear()
                yield [states.popleft() for _ in range(len(states))], None
                await changed.wait()
        finally:
            del self._observers[changed]
