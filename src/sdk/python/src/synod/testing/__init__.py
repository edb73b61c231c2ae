"""A group for tests, without Kubernetes. `synod.testing.plugin` has fixtures for pytest."""

import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path

import synod
from synod._core.connection import Connection, redirected
from synod._core.convert import Duration, seconds
from synod._core.settings import Settings
from synod.aio._bridge import Opening

__all__ = ["Group"]

_DECLARES_GROUP = re.compile(r"""(?m)^[^#\n]*\bkind["']?\s*:\s*["']?PartitionGroup\b""")


class Group:
    """Runs `synod dev` on free ports, with its data in a temporary directory. Close it, or use it in `with`.

    It also ends when this process is killed.

    Attributes:
        controller: The address for `SYNOD_CONTROLLER`.
        addresses: The addresses of the nodes.
        directory: The data directory, which has the logs and process IDs of the nodes.
    """

    def __init__(
        self,
        *,
        partitions: int = 3,
        replicas: int = 1,
        program: str | None = None,
        timeout: Duration = 60,
        manifests: str | Sequence[str] = (),
    ) -> None:
        """Starts the group, and waits until it is ready. `program` defaults to `SYNOD`, then to `synod` on the PATH.

        `manifests` are YAML texts with Primitives and PartitionGroups. The first group among them replaces the group
        "test" that `partitions` and `replicas` describe.
        """
        deadline = time.monotonic() + seconds("timeout", timeout)
        program = program or os.environ.get("SYNOD") or "synod"
        if (executable := shutil.which(program)) is None:
            message = f'program "{program}" not found: put synod on the PATH, or set SYNOD to its path'
            raise synod.SynodError(synod.Code.NOT_FOUND, message)
        self._temporary = tempfile.TemporaryDirectory(prefix="synod-")
        root = Path(self._temporary.name)
        self.directory, manifest, log = root / "data", root / "group.yaml", root / "output"
        spec = {"partitions": partitions, "replicas": replicas}
        resource = {"apiVersion": "synod.dev/v1alpha1", "kind": "PartitionGroup", "metadata": {"name": "test"}}
        texts = [manifests] if isinstance(manifests, str) else list(manifests)
        if not any(map(_DECLARES_GROUP.search, texts)):
            texts.append(json.dumps({**resource, "spec": spec}))
        manifest.write_text("\n---\n".join(texts), "utf-8")
        variables = {name: value for name, value in os.environ.items() if not name.startswith("SYNOD_")}
        with log.open("wb") as output:
            self._process = subprocess.Popen(
                [executable, "dev", "--ports", "auto", "--until-stdin-closes", "--data-dir", self.directory, manifest],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                env=variables,
            )
        try:
            self._name, nodes, controller = self._banner(log, deadline)
        except BaseException:
            self.close()
            raise
        self.addresses, self.controller = nodes.split(), f"http://{controller}"

    def _banner(self, log: Path, deadline: float) -> tuple[str, str, str]:
        while True:
            ended = self._process.poll() is not None
            text = log.read_text(errors="replace")
            if found := re.search(r"(?ms)^  group +(\S+):.*?^  nodes +(.+?)\n.*^  controller +(\S+)\n", text):
                return found[1], found[2], found[3]
            if ended or time.monotonic() > deadline:
                problem = f"exited with code {self._process.returncode}" if ended else "was not ready in time"
                raise synod.SynodError(synod.Code.UNAVAILABLE, f"synod dev {problem}: {text[-4000:]}")
            time.sleep(0.02)

    def connect(self, *, application: str = "default", timeout: Duration = 30) -> synod.Client:
        """Returns a blocking client. Clients with different applications share no primitives."""
        return synod.connect(self.addresses, group=self._name, application=application, timeout=timeout)

    def connect_async(self, *, application: str = "default", timeout: Duration = 30) -> Opening[synod.aio.Client]:
        """Returns a client for asyncio."""
        return synod.aio.connect(self.addresses, group=self._name, application=application, timeout=timeout)

    def redirect(self, *, application: str = "default", timeout: Duration = 30) -> AbstractContextManager[None]:
        """In a `with` block, all lazy clients of this process use this group, whatever their own settings are."""
        settings = Settings.read(self.addresses, None, None, None, self._name, application, timeout)
        return redirected(settings, lambda link: synod.Client(Connection(link)).close())

    def close(self) -> None:
        """Stops the group, and removes its data."""
        # The second signal kills the nodes. They also end with their parent.
        for stop in (signal.SIGINT, signal.SIGINT, signal.SIGKILL):
            self._process.send_signal(stop)
            try:
                self._process.wait(10)
            except subprocess.TimeoutExpired:
                continue
            break
        if self._process.stdin is not None:
            self._process.stdin.close()
        self._temporary.cleanup()

    def __enter__(self) -> Group:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
