"""Assertions about errors, events and conditions."""

import contextlib
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest

import synod

Scenario = Callable[[synod.aio.Client], Awaitable[None]]
Run = Callable[[Scenario], None]

# Only a test that fails waits this long.
PATIENCE = 60


@contextlib.contextmanager
def fails(code: str, text: str = "", *, may_have_happened: bool = False) -> Iterator[None]:
    with pytest.raises(synod.SynodError) as raised:
        yield
    assert (raised.value.code, raised.value.may_have_happened) == (code, may_have_happened), raised.value
    assert text in raised.value.message


def take[T](feed: synod.Feed[T]) -> T:
    item = feed.next(PATIENCE)
    assert item is not None
    return item


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def connect_briefly(**arguments: Any) -> None:
    """Connects with a timeout that is just long enough for one attempt to fail."""
    for timeout in (0.3, 3, PATIENCE):
        try:
            return synod.connect(timeout=timeout, **arguments).close()
        except synod.SynodError as error:
            if error.code is not synod.Code.TIMEOUT:
                raise
    pytest.fail("no attempt has ended")


def counts(queue: synod.Queue) -> dict[str, int]:
    """Returns the numbers of messages and of waiting requests, except those that are 0."""
    status = queue.status()
    names = "ready", "delayed", "running", "retrying", "dead", "waiting"
    return {name: number for name in names if (number := getattr(status, name))}
