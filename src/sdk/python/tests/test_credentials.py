"""The directory with a certificate and addresses, and its renewal."""

import logging
import os
import random
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from expect import eventually, fails

import synod
from synod._core import settings

Files = dict[str, str]
Clients = tuple[Files, Files]


@pytest.fixture(scope="module")
def clients(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clients]:
    """Runs a node with TLS, and returns the files of two clients."""
    cwd, host = tmp_path_factory.mktemp("machine"), f"127.101.{random.randrange(256)}.{random.randrange(1, 255)}"
    (cwd / "group.yaml").write_text(f"group: shop/main\nnodes:\n  a: {host}:4678\n")

    def command(line: str) -> list[str]:
        return [os.environ.get("SYNOD", "synod"), *line.split(), "--config=group.yaml"]

    def issue(name: str) -> Files:
        subprocess.run(command(f"group certificates --allow=write --client={name}"), cwd=cwd, check=True)
        files = {file: (cwd / "credentials" / name / file).read_text() for file in ("ca.crt", "tls.crt", "tls.key")}
        return files | {"addresses": f"\r\n{host}:4678\r\n"}

    issued = issue("shop"), issue("next")
    start = f"node --name=a --data-dir=data --tls-dir=nodes/a --wal-segment-bytes=8Mi --listen={host}"
    with subprocess.Popen(command(f"{start} --exit-with-parent"), cwd=cwd, stdin=subprocess.PIPE):
        subprocess.run(command("group init --timeout=60s"), cwd=cwd, check=True)
        yield issued


def mount(directory: Path, files: Files) -> Path:
    """Replaces the files as the kubelet does."""
    version = Path(tempfile.mkdtemp(prefix="..version", dir=directory))
    for name, content in files.items():
        (version / name).write_text(content)
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(f"..data/{name}")
    (directory / "..next").symlink_to(version.name)
    (directory / "..next").replace(directory / "..data")
    return directory


def test_variable_is_enough_in_a_pod(clients: Clients, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shop = clients[0]
    mount(tmp_path, shop | {"namespace": "other", "token": "token"})
    monkeypatch.setattr(settings, "SERVICE_ACCOUNT", tmp_path)
    monkeypatch.setattr(settings, "POD_TOKEN", tmp_path / "token")
    monkeypatch.setenv("SYNOD_CREDENTIALS", str(tmp_path))
    monkeypatch.setenv("SYNOD_CA", "missing")
    with synod.connect(timeout=60) as client:
        assert client.counter("pod").increment() == 1
        assert client.group == "shop/main"

    mount(tmp_path, shop | {"addresses": ""})
    monkeypatch.setenv("SYNOD_ADDRESSES", shop["addresses"].strip())
    synod.connect(timeout=60).close()


def test_arguments_override_the_variable(clients: Clients, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shop = clients[0]
    monkeypatch.setenv("SYNOD_CREDENTIALS", "missing")
    monkeypatch.setenv("SYNOD_ADDRESSES", "no address")
    synod.connect(credentials=mount(tmp_path, shop), timeout=60).close()
    synod.connect(shop["addresses"].strip(), tls_dir=tmp_path, timeout=60).close()
    with fails("INVALID", "pass only one"):
        synod.connect(credentials=tmp_path, token="a")


def test_invalid_file_is_named_and_not_quoted(clients: Clients, tmp_path: Path) -> None:
    shop, other = clients
    secret = shop["tls.key"].split("\n")[1]
    for name, content in [
        ("tls.key", other["tls.key"]),
        ("tls.key", shop["tls.key"][:100]),
        ("tls.crt", shop["tls.key"]),
        ("ca.crt", shop["ca.crt"] + shop["ca.crt"][:100]),
        ("ca.crt", shop["ca.crt"] * 3000),
        ("addresses", "\n"),
        ("addresses", shop["addresses"] + "host"),
        ("addresses", secret),
    ]:
        with pytest.raises(synod.InvalidError, match=f": (line . of )?{name}") as raised:
            synod.connect(credentials=mount(tmp_path, shop | {name: content}))
        assert secret not in raised.value.message
    encrypted = shop["tls.key"].replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY")
    with pytest.raises(synod.InvalidError, match="has a passphrase"):
        synod.connect(credentials=mount(tmp_path, shop | {"tls.key": encrypted}))


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
def test_broken_files_keep_the_last_valid_ones(
    clients: Clients, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    shop, other = clients
    caplog.set_level(logging.DEBUG, "synod")
    with synod.connect(credentials=mount(tmp_path, shop), timeout=60) as client:
        hits = client.counter("hits")
        mount(tmp_path, shop | {"tls.crt": other["tls.crt"]})
        eventually(lambda: "tls.key is not the key of tls.crt" in caplog.text)
        # A child has a connection of its own.
        if (child := os.fork()) == 0:
            try:
                hits.increment()
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        assert hits.increment() == 2

        closed = shop["addresses"].strip().replace(":4678", ":1")
        mount(tmp_path, other | {"addresses": closed})
        eventually(lambda: "valid again" in caplog.text)
        with fails("UNAVAILABLE", closed):
            client.with_timeout(2).counter("hits").get()
        mount(tmp_path, other)
        assert hits.increment() == 3
    assert caplog.text.count("invalid credentials") == 1
    assert shop["tls.key"].split("\n")[1] not in caplog.text
