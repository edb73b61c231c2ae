"""A group on plain machines, which requires a client certificate."""

import os
import random
import subprocess
from pathlib import Path

from expect import fails

import synod


def test_tls_dir_connects_to_a_group_on_plain_machines(tmp_path: Path) -> None:
    host = f"127.101.{random.randrange(256)}.{random.randrange(1, 255)}"
    (tmp_path / "group.yaml").write_text(f"group: main\nnodes:\n  a: {host}:4678\n")

    def command(line: str) -> list[str]:
        return [os.environ.get("SYNOD", "synod"), *line.split(), "--config=group.yaml"]

    subprocess.run(command("group certificates --allow=write --client=shop"), cwd=tmp_path, check=True)
    start = f"node --name=a --data-dir=data --tls-dir=nodes/a --wal-segment-bytes=8Mi --listen={host}"
    with subprocess.Popen(command(f"{start} --exit-with-parent"), cwd=tmp_path, stdin=subprocess.PIPE):
        subprocess.run(command("group init --timeout=60s"), cwd=tmp_path, check=True)
        with fails("INVALID", "tls.key"):
            synod.connect(f"{host}:4678", tls_dir=tmp_path)
        with synod.connect(f"{host}:4678", tls_dir=tmp_path / "credentials/shop", timeout=60) as client:
            assert client.counter("hits").increment() == 1
