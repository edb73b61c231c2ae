"""Fixtures for pytest. Enable them with `pytest_plugins = ["synod.testing.plugin"]` in the top conftest.py."""

import uuid
from collections.abc import Iterator

import pytest

import synod
from synod.testing import Group


@pytest.fixture(scope="session")
def synod_group() -> Iterator[Group]:
    """One group for all tests."""
    with Group() as group:
        yield group


@pytest.fixture
def synod_client(synod_group: Group) -> Iterator[synod.Client]:
    """A blocking client with an application of its own, so it sees no primitives of other tests."""
    with synod_group.connect(application=f"test-{uuid.uuid4().hex}") as client:
        yield client
