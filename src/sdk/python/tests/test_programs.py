"""The examples, their excerpts in the manual, the conformance driver, and programs that need a process of their own."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from expect import PATIENCE

from synod.testing import Group

SDK = Path(__file__).parent.parent


def environment(group: Group) -> dict[str, str]:
    return {
        **os.environ,
        "SYNOD_CONTROLLER": group.controller,
        "PYTHONPATH": str(SDK / "src"),
    }


def output(group: Group, *arguments: str) -> list[str]:
    done = subprocess.run(
        [sys.executable, *arguments], cwd=SDK, env=environment(group), capture_output=True, text=True, timeout=PATIENCE
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.splitlines()


def test_examples(synod_group: Group) -> None:
    assert output(synod_group, "examples/first.py") == ["alice guest", "ALREADY_EXISTS False False"]
    assert output(synod_group, "examples/flags.py") == ["b'on'"]
    expected = ["1", "leading True", "inserted job/1 b'queued'", "working on resize"]
    assert output(synod_group, "examples/worker.py") == expected
    assert output(synod_group, "examples/loops.py") == ["leading", "working on {'image': 1}"]
    assert output(synod_group, "examples/observed.py") == ["connected True", "synod.counter.v1.Counter/Increment"]


def test_blocks_of_the_manual_are_parts_of_the_examples() -> None:
    def lines(text: str) -> str:
        return "".join(f"\n{line.strip()}" for line in text.strip().splitlines()) + "\n"

    examples = lines("".join(path.read_text() for path in (SDK / "examples").rglob("*.py")))
    blocks = re.findall(r"(?s)```python\n(.*?)```", (SDK / "../../../docs/python.md").read_text())
    assert blocks
    assert [block for block in blocks if lines(block) not in examples] == []


def test_driver(synod_group: Group) -> None:
    command = [sys.executable, SDK / "conformance.py"]
    with subprocess.Popen(command, env=environment(synod_group), stdin=-1, stdout=-1, text=True) as driver:

        def ask(op: str, **fields: object) -> dict[str, object]:
            print(json.dumps({"id": 1, "op": op, **fields}), file=driver.stdin, flush=True)
            return json.loads(driver.stdout.readline())

        assert json.loads(driver.stdout.readline()) == {"ready": True}
        assert ask("map.transact", name="driver", inserts={"b": "1", "a": "2"}) == {"id": 1, "ok": {}}
        assert ask("map.keys", name="driver")["ok"] == {"keys": ["a", "b"]}
        assert ask("map.put", name="driver", key="a", value="", ifVersion=1)["error"]["code"] == "CONFLICT"
        assert ask("lock.acquire", name="driver-lock", leaseMs=60_000, waitMs=0)["ok"]["fence"] > 0
        assert ask("lock.held", of=1)["ok"] == {"held": True}
    assert driver.returncode == 0
    assert int(*output(synod_group, "conformance.py", "bench", "0.1")) > 0


def test_program_coexists_with_etcd_and_exits_without_closing(synod_group: Group) -> None:
    program = """
import sys
from google.protobuf import descriptor_pool, descriptor_pb2
etcd = descriptor_pb2.FileDescriptorProto(name="etcd/kv.proto", package="mvccpb", message_type=[{"name": "KeyValue"}])
descriptor_pool.Default().AddSerializedFile(etcd.SerializeToString())
import synod
client = synod.connect(application="exit", timeout=60)
held, changes = client.lock("lock").acquire(), client.keyspace("keys").watch()
print(client.keyspace("keys").put("a", "b"), "opentelemetry" in sys.modules)
"""
    assert output(synod_group, "-c", program) == ["2 False"]


@pytest.mark.parametrize("program", ["inherited", "bystanders", "pools", "interrupted"])
def test_processes(synod_group: Group, program: str) -> None:
    assert output(synod_group, "tests/processes.py", program) == ["ok"]
