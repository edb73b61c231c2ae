"""Lazy clients, and the group for tests."""

import asyncio
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from expect import PATIENCE, eventually, fails
from proxy import Proxy
from test_programs import environment

import synod
from synod._core import connection
from synod.testing import Group

CLIENT = synod.aio.connect("not:valid", lazy=True)
HITS = CLIENT.counter("hits")


@pytest.mark.parametrize("test", ["first", "second"])
def test_lazy_client_starts_again_for_each_test(synod_client: synod.Client, test: str) -> None:
    assert (asyncio.run(HITS.increment()), synod_client.counter("hits").get()) == (1, 1)
    asyncio.run(CLIENT.close())


def test_lazy_client_reads_variables_at_its_first_use(synod_group: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "_REDIRECTIONS", [])
    with synod.connect(lazy=True) as client:
        hits = client.counter("hits").with_timeout(PATIENCE)
        monkeypatch.setenv("SYNOD_CONTROLLER", synod_group.controller)
        monkeypatch.setenv("SYNOD_ADDRESSES", synod_group.addresses[0])
        monkeypatch.setenv("SYNOD_APPLICATION", "lazy")
        monkeypatch.setenv("SYNOD_TIMEOUT", "soon")
        with fails("INVALID", "SYNOD_TIMEOUT"):
            hits.get()
        monkeypatch.delenv("SYNOD_TIMEOUT")
        assert (hits.increment(), client.group, client.application) == (1, "default/test", "lazy")


def test_lazy_worker_warns_until_its_group_responds(
    proxy: Proxy, synod_client: synod.Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        async with synod.aio.connect(proxy.address, application=synod_client.application, lazy=True) as client:
            worker = asyncio.create_task(client.queue("jobs").work(lambda _: stop.set(), stop=stop))
            await asyncio.to_thread(eventually, lambda: "cannot connect, will retry" in caplog.text)
            proxy.refuses = False
            await asyncio.wait_for(worker, PATIENCE)

    proxy.refuses, stop = True, synod.Stop()
    synod_client.queue("jobs").push("a")
    with monkeypatch.context() as patch:
        patch.setattr(connection, "_REDIRECTIONS", [])
        asyncio.run(scenario())
    assert synod_client.queue("jobs").status().ready == 0


@pytest.mark.parametrize("name", ["test", "own"])
def test_group_applies_manifests(name: str) -> None:
    resource = "apiVersion: synod.dev/v1alpha1\nkind: %s\nmetadata: {name: %s}\nspec: {%s}"
    manifests = [resource % ("Primitive", "jobs", f"group: {name}, kind: Queue, queue: {{maxDeliveries: 7}}")]
    if name == "own":
        manifests.append(resource % ("PartitionGroup", name, "partitions: 1, replicas: 1"))
    with Group(partitions=1, manifests=manifests) as group, group.connect() as client:
        assert (client.group, client.queue("jobs").options().max_deliveries) == (f"default/{name}", 7)


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_group_ends_with_a_killed_parent(synod_group: Group, tmp_path: Path) -> None:
    program = "import synod.testing; group = synod.testing.Group(partitions=1); print(group._process.pid); input()"
    variables = {**environment(synod_group), "TMPDIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-uc", program], env=variables, stdin=-1, stdout=-1) as parent:
        group = int(parent.stdout.readline())
        parent.kill()

    def has_ended() -> bool:
        try:
            return "State:\tZ" in Path(f"/proc/{group}/status").read_text()
        except OSError:
            return True

    try:
        eventually(has_ended)
    finally:
        if not has_ended():
            os.kill(group, signal.SIGTERM)
