"""The cancellation of one call of a program's function."""

import asyncio
import enum
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from synod._core.convert import Default, Duration, seconds
from synod._core.runtime import Runtime
from synod._errors import Code, SynodError
from synod._stop import Stop


class Cause(enum.Enum):
    """What has ended a scope."""

    FINISHED = enum.auto()
    STOPPED = enum.auto()
    LOST = enum.auto()
    CUT_OFF = enum.auto()
    TIME_LIMIT = enum.auto()


@dataclass(frozen=True)
class Limits:
    """The seconds for which a function can run in total, and after its cancellation."""

    time: float | None = None
    cleanup: float | None = None

    @property
    def are_chosen(self) -> bool:
        """Whether the program has set one of them."""
        return self.time is not None or not isinstance(self.cleanup, Default)

    @classmethod
    def of(cls, time_limit: Duration | None, cleanup_time: Duration | None) -> Limits:
        """Checks the arguments of a loop."""
        if (time := None if time_limit is None else seconds("time_limit", time_limit)) == 0:
            raise SynodError(Code.INVALID, "invalid time_limit 0: use a longer time, or None")
        return cls(time, None if cleanup_time is None else seconds("cleanup_time", cleanup_time))


class Scope:
    """The first cause wins. It takes no lock, so any thread or signal handler can cancel it.

    Attributes:
        canceled: Set when the function must end.
        ended: Set when the function has ended, with `result` or `error`.
    """

    def __init__(self, runtime: Runtime, limits: Limits, overdue: Callable[[], object] = lambda: None) -> None:
        """`overdue` runs on the thread of the clients if the function outlasts its cleanup time."""
        self.canceled, self.ended = Stop(), Stop()
        self.result: Any = None
        self.error: BaseException | None = None
        self._runtime, self._limits, self._overdue = runtime, limits, overdue
        self._causes: list[Cause] = []
        self._timers: list[asyncio.TimerHandle] = []
        self._has_timers = False

    @property
    def cause(self) -> Cause | None:
        """Why the scope has ended, if it has."""
        return self._causes[0] if self._causes else None

    def start(self) -> None:
        """Starts the time limit."""
        self._after(self._limits.time, lambda: self.cancel(Cause.TIME_LIMIT))

    def cancel(self, cause: Cause = Cause.STOPPED) -> None:
        """Cancels the function, unless the scope has ended."""
        if not self._causes:
            self._causes.append(cause)
            if self.cause is cause:
                self._after(self._limits.cleanup, self._overdue)
                self.canceled.set()

    def end(self, result: object = None, error: BaseException | None = None) -> None:
        """Fixes the outcome, unless it is fixed."""
        if not self.ended.is_set():
            self.result, self.error = result, error
            self._causes.append(Cause.FINISHED)
            self.ended.set()
            self._overdue = lambda: None  # A cycle would keep the message in memory.
            if self._has_timers:
                self._runtime.post(self._stop_timers)

    def _stop_timers(self) -> None:
        for timer in self._timers:
            timer.cancel()

    def _after(self, delay: float | None, action: Callable[[], object]) -> None:
        if delay is None:
            return

        def start() -> None:
            if not self.ended.is_set():
                self._timers.append(asyncio.get_running_loop().call_later(delay, fire))

        def fire() -> None:
            if not self.ended.is_set():
                action()

        self._has_timers = True
        self._runtime.post(start)
