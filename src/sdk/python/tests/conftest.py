"""Fixtures. No test sees the environment or the pod in which it runs."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from proxy import Proxy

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
