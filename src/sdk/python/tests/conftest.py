"""Fixtures. No test sees the environment or the pod in which it runs."""

import asyncio
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from expect import PATIENCE, Run, Scenario
from proxy import Proxy

from synod import Client
from synod._core import settings
from synod.testing import Group


@pytest.fixture(autouse=True)
def isolation(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in list(os.environ):
        if name.startswith(("SYNOD_", "KUBERNETES_")):
            monkeypatch.delenv(name)
    monkeypatch.setattr(settings, "SERVICE_ACCOUNT", tmp_path / "serviceaccount")
    monkeypatch.setattr(settings, "POD_TOKEN", tmp_path / "token")


@pytest.fixture
def proxy(synod_group: Group) -> Iterator[Proxy]:
    with Proxy(synod_group.addresses[0]) as proxy:
        yield proxy


@pytest.fixture
def run(synod_group: Group, synod_client: Client) -> Run:
    """Runs a scenario with a client for asyncio, in the application of `synod_client`."""

    async def main(scenario: Scenario) -> None:
        async with synod_group.connect_async(application=synod_client.application) as client:
            await asyncio.wait_for(scenario(client), 2 * PATIENCE)

    return lambda scenario: asyncio.run(main(scenario))
