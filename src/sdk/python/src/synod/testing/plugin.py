"""Fixtures for pytest. Enable them with `pytest_plugins = ["synod.testing.plugin"]` in the top conftest.py."""

import uuid
from collections.abc import Iterator

import pytest

import synod
from synod.testing import Group


@pytest.fixture(scope="session")
def synod_group() -> Iterator[Group]:
    """One group for all tests. Lazy clients use it."""
    with Group() as group, group.redirect():
        yield group


@pytest.fixture
def synod_client(synod_group: Group) -> Iterator[synod.Client]:
    """A blocking client with an application of its own, which only the lazy clients share during the test."""
    application = f"test-{uuid.uuid4().hex}"
    with synod_group.connect(application=application) as client, synod_group.redirect(application=application):
        yield client
