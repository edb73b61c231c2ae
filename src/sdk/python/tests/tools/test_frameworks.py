"""The recipes of the manual, with the real servers. `check tools` runs these tests."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from expect import PATIENCE, eventually

from synod import Client
from synod.testing import Group

SDK = Path(__file__).parent.parent.parent


@pytest.fixture
def environment(synod_group: Group, synod_client: Client, tmp_path: Path) -> dict[str, str]:
    path = os.pathsep.join(map(str, (SDK / "src", SDK / "examples/frameworks", tmp_path)))
    variables = {"SYNOD_CONTROLLER": synod_group.controller, "SYNOD_APPLICATION": synod_client.application}
    return {**os.environ, **variables, "SYNOD_TIMEOUT": "60s", "PYTHONPATH": path, "HOME": str(tmp_path)}


@contextlib.contextmanager
def running(environment: dict[str, str], command: str, *descriptors: int) -> Iterator[None]:
    arguments = [sys.executable, "-m", *command.split()]
    with subprocess.Popen(arguments, env=environment, cwd=environment["HOME"], pass_fds=descriptors) as server:
        try:
            yield
        finally:
            server.terminate()


def ask(listener: socket.socket, *request: Any) -> Any:
    with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=PATIENCE)) as connection:
        connection.request(*request)
        response = connection.getresponse()
        assert response.status == 200
        return json.load(response)


@pytest.mark.parametrize("kind", ["sync", "gthread"])
def test_django_with_gunicorn_and_preload(environment: dict[str, str], kind: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # Each worker is replaced after 3 requests, so the master forks again and again.
        options = f"--preload --workers 2 -k {kind} --max-requests {3 if kind == 'sync' else 0}"
        command = f"gunicorn {options} --bind fd://{listener.fileno()} django_site:application"
        with running(environment, command, listener.fileno()):
            answers = [ask(listener, "GET", "/") for _ in range(12)]
    assert [answer["visits"] for answer in answers] == list(range(1, 13))
    assert len({answer["process"] for answer in answers}) >= (4 if kind == "sync" else 1)


def test_fastapi_stores_an_upload(environment: dict[str, str], synod_client: Client) -> None:
    content = b"line\n" * 200_000
    body = b'--b\r\nContent-Disposition: form-data; name="file"; filename="a"\r\n\r\n%b\r\n--b--\r\n' % content
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        running(environment, f"uvicorn --fd {listener.fileno()} fastapi_site:app", listener.fileno()),
    ):
        size = ask(listener, "POST", "/files/a", body, {"Content-Type": "multipart/form-data; boundary=b"})
    assert (size, synod_client.objects("files").get("a")) == (len(content), content)


def test_celery_with_prefork(environment: dict[str, str], synod_client: Client, tmp_path: Path) -> None:
    folders = dict.fromkeys(("data_folder_in", "data_folder_out", "control_folder"), str(tmp_path / "broker"))
    (tmp_path / "broker").mkdir()
    (tmp_path / "celeryconfig.py").write_text(f"broker_url = 'filesystem://'\nbroker_transport_options = {folders}\n")
    environment["CELERY_CONFIG_MODULE"] = "celeryconfig"
    send = "from celery_tasks import bill\nfor _ in range(8): bill.delay('alice')"
    subprocess.run([sys.executable, "-c", send], env=environment, cwd=tmp_path, check=True, timeout=PATIENCE)
    options = "-P prefork -c 2 --max-tasks-per-child 2 --without-mingle --without-gossip --without-heartbeat"
    with running(environment, f"celery -A celery_tasks worker {options}"):
        eventually(lambda: synod_client.counter("invoices").get() == 8)


@pytest.mark.parametrize("before", ["", "import synod"])
def test_gevent_is_refused_with_the_remedy(environment: dict[str, str], before: str) -> None:
    program = f"{before}\nfrom gevent import monkey; monkey.patch_all()\nimport synod\nsynod.connect()"
    done = subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True, timeout=PATIENCE
    )
    assert "NOT_SUPPORTED: gevent" in done.stderr
    assert "gunicorn -k gthread" in done.stderr
