"""Lost replies, broken connections and paused nodes."""

import asyncio
import contextlib
import math
import os
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import pytest
from expect import PATIENCE, connect_briefly, eventually, fails, take
from proxy import Proxy

import synod
from synod import Client
from synod._core import failover
from synod._core.link import Retry
from synod._core.node import Node, _Batch
from synod._core.runtime import current
from synod._wire import rpc
from synod.testing import Group


def through(addresses: str | list[str], direct: Client, timeout: float = PATIENCE) -> Client:
    return synod.connect(addresses, application=direct.application, timeout=timeout)


def test_write_whose_reply_is_lost_counts_once(proxy: Proxy, synod_client: Client) -> None:
    hits, users = synod_client.counter("hits"), synod_client.map("users")
    with through(proxy.address, synod_client) as client, ThreadPoolExecutor() as pool:
        proxy.replies = False
        increment = pool.submit(client.counter("hits").increment)
        transaction = pool.submit(client.map("users").transact, *(synod.MapOp.insert(key, "") for key in "abcdef"))
        eventually(lambda: hits.get() == 1 and users.len() == 6)
        proxy.reset()
        assert (increment.result(), len(transaction.result()), hits.get()) == (1, 6, 1)


def test_only_a_write_might_have_happened(proxy: Proxy, synod_client: Client) -> None:
    with through(proxy.address, synod_client) as client:
        hits = client.counter("hits")
        proxy.pause()
        with fails("TIMEOUT", proxy.address, may_have_happened=True):
            hits.with_timeout(1).increment()
        with fails("TIMEOUT"):
            hits.with_timeout(0.2).get()
        # The new connection has never worked, so the client has not sent this write.
        with fails("TIMEOUT"):
            client.with_timeout(0.2).counter("hits").increment()
        proxy.reset()


def end_session(client: Client, direct: Client) -> None:
    direct.counter("hits")._read(rpc.Group.CloseSession(session=client._link.writer.session.id))


def test_ended_session_is_replaced_unless_the_outcome_is_unknown(proxy: Proxy, synod_client: Client) -> None:
    with through(proxy.address, synod_client) as client, ThreadPoolExecutor() as pool:
        hits = client.counter("hits")
        hits.increment()
        end_session(client, synod_client)
        assert hits.increment() == 2
        proxy.replies = False
        increment = pool.submit(hits.increment)
        eventually(lambda: synod_client.counter("hits").get() == 3)
        end_session(client, synod_client)
        proxy.reset()
        with fails("SESSION_NOT_FOUND", may_have_happened=True):
            increment.result()
        assert hits.increment() == 4


def test_calls_and_streams_leave_a_paused_node(proxy: Proxy, synod_group: Group, synod_client: Client) -> None:
    with through([proxy.address, *synod_group.addresses], synod_client) as client:
        users, keys = client.map("users").watch(), client.keyspace("keys").watch()
        synod_client.map("users").put("before", "")
        assert take(users).key == "before"
        proxy.pause()
        for key in "abcdef":
            synod_client.map("users").put(key, "")
            synod_client.keyspace("keys").put(key, "")
        assert client.counter("hits").increment() == 1
        assert sorted(take(users).key for _ in range(6)) == list("abcdef")
        assert b"".join(take(keys).changes[0].key for _ in range(6)) == b"abcdef"
        assert users.next(0.05) is None


def test_write_leaves_a_silent_node_before_its_attempt_ends(
    synod_group: Group, synod_client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    node, hits = synod_group.addresses[0], synod_client.counter("hits")

    def moves() -> bool:
        """On a busy host, the attempt can end first."""
        with Proxy(node) as a, Proxy(node) as b, through([a.address, b.address, node], synod_client) as client:
            before = hits.get()
            a.replies = b.replies = False
            assert client.counter("hits").increment() == before + 1 == hits.get()
        return f"moving to the node at {node}" in caplog.text

    with caplog.at_level("INFO", "synod"):
        eventually(moves)


def test_slow_node_gets_a_bounded_number_of_connections(
    proxy: Proxy, synod_client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = 0.0

    async def connections(client: Client, seconds: float) -> int:
        """Simulates a silence every 3 seconds, which is long enough for all candidates."""
        nonlocal clock
        link, end = client._link, clock + seconds
        assert link._node is not None
        with mock.patch.object(link, "_new_node", wraps=link._new_node) as connect:
            while (clock := clock + 3) <= end:
                assert not await link._replace(link._node, iter([True] * 8 + [False]).__next__)
        return connect.call_count

    with through(proxy.address, synod_client) as client:
        proxy.pause()
        monkeypatch.setattr(failover, "now", lambda: clock)
        monkeypatch.setattr(failover, "_SIGN_SECONDS", 0)
        monkeypatch.setattr(failover, "SILENCE_SECONDS", 0)
        loop = current().mailbox.loop
        # The shortest pauses are 4, 8, 16 and then 32 seconds.
        assert 4 * 7 <= asyncio.run_coroutine_threadsafe(connections(client, 300), loop).result(PATIENCE) <= 4 * 12
        clock += 180
        assert asyncio.run_coroutine_threadsafe(connections(client, 12), loop).result(PATIENCE) >= 4 * 2


def test_slow_call_is_interrupted_once(synod_client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """The deadline cuts every attempt to less than 3 seconds."""

    async def replacement(node: Node, *_: object) -> Node:
        silent.append(node)
        return node

    def is_interrupted() -> bool:
        """On a busy host, the time can be over first."""
        with fails("TIMEOUT"):
            synod_client.counter("hits").with_timeout(1).get()
        return bool(silent)

    silent: list[Node] = []
    monkeypatch.setattr(_Batch, "_send", lambda _: asyncio.sleep(0))
    monkeypatch.setattr(synod_client._link, "probe", lambda: None)  # It makes calls of its own.
    monkeypatch.setattr(failover, "replacement", replacement)
    eventually(is_interrupted)
    assert len(silent) == 1


def test_waits_and_listings_continue_after_a_broken_connection(proxy: Proxy, synod_client: Client) -> None:
    first, lock = synod_client.lock("deploy").acquire(lease=60), synod_client.lock("deploy")
    for key in range(12):
        synod_client.map("large").put(f"{key:02}", bytes(600_000))
    with through(proxy.address, synod_client) as client, ThreadPoolExecutor() as pool:
        waiter, messages = (
            pool.submit(client.lock("deploy").acquire, lease=60),
            client.queue("jobs").consume(visibility=1),
        )
        entries = client.map("large").entries(limit=11)
        assert take(entries).key == "00"
        eventually(lambda: lock.info().queue)
        proxy.reset()
        first.release()
        synod_client.queue("jobs").push("a")
        assert [int(entry.key) for entry in entries] == list(range(1, 11))
        assert take(messages).value == b"a"
        assert lock.check_fence(waiter.result().fence)


def test_client_that_is_cut_off_loses_its_lock_before_another_gets_it(proxy: Proxy, synod_client: Client) -> None:
    with through(proxy.address, synod_client) as client:
        held, leads = client.lock("deploy").acquire(lease=2), client.election("scheduler").campaign("a", timeout=2)
        proxy.pause()
        with synod_client.lock("deploy").acquire(lease=60):
            assert not held.held
        with synod_client.election("scheduler").campaign("b", timeout=60):
            assert not leads.held
        proxy.reset()
        assert (held.wait_lost(PATIENCE), leads.wait_lost(PATIENCE)) == (True, True)


def test_loss_is_noticed_by_the_clock_while_no_timer_runs(synod_client: Client) -> None:
    held = synod_client.lock("deploy").acquire(lease=1)
    with ThreadPoolExecutor() as pool:
        checked = pool.submit(eventually, lambda: not held.held)
        current().post(checked.exception)
        checked.result()
    assert held.wait_lost(PATIENCE)


def test_node_without_free_connections_is_not_reported_as_shutting_down(tmp_path: Path) -> None:
    program = tmp_path / "limited"
    program.write_text('#!/bin/sh\nulimit -n 256 && exec "$(cat "$0.path")" "$@"\n')
    program.with_suffix(".path").write_text(os.environ.get("SYNOD", "synod"))
    program.chmod(0o755)
    with Group(partitions=1, program=str(program)) as group, contextlib.ExitStack() as leaked:
        with fails("UNAVAILABLE", "all connections of this server are in use"):
            for _ in range(256):
                leaked.enter_context(synod.connect(group.addresses, timeout=5))
        log = group.directory / "default/test/node-0.log"
        eventually(lambda: "top_address=127.0.0.1" in log.read_text())


def test_wrong_address_is_named(synod_group: Group) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        with fails("UNAVAILABLE", address):
            connect_briefly(addresses=address)
        synod.connect([address, *synod_group.addresses], timeout=PATIENCE).close()
    with fails("NOT_SUPPORTED", "check the port"):
        synod.connect(synod_group.controller, timeout=PATIENCE)
    with fails("NOT_FOUND", "other"):
        synod.connect(controller=synod_group.controller, group="other", timeout=PATIENCE)


def test_idle_session_is_replaced_before_a_write(proxy: Proxy, synod_client: Client) -> None:
    with through(proxy.address, synod_client) as client, ThreadPoolExecutor() as pool:
        hits = client.counter("hits")
        hits.increment()
        end_session(client, synod_client)
        client._link.writer.session.idle_at -= PATIENCE
        proxy.replies = False
        increment = pool.submit(hits.increment)
        eventually(lambda: synod_client.counter("hits").get() == 2)
        proxy.reset()
        assert increment.result() == 2


def test_failed_recovery_does_not_release_the_lock(proxy: Proxy, synod_client: Client) -> None:
    held = synod_client.lock("deploy").acquire(request_id="job-1", lease=600)
    with through(proxy.address, synod_client) as client:
        proxy.pause()
        with pytest.raises(synod.SynodError) as raised:
            client.lock("deploy").with_timeout(0.1).acquire(request_id="job-1", wait=0)
        assert (raised.value.may_have_happened, raised.value.retryable) == (True, False)
        proxy.reset()
    assert synod_client.lock("deploy").check_fence(held.fence)


def test_release_continues_after_its_timeout(proxy: Proxy, synod_client: Client) -> None:
    with through(proxy.address, synod_client) as client:
        held = client.lock("deploy").with_timeout(0.5).acquire(lease=600)
        proxy.pause()
        with fails("TIMEOUT", may_have_happened=True):
            held.release()
        proxy.reset()
        eventually(lambda: not synod_client.lock("deploy").info().holders)


def test_too_many_watches_cost_no_lock(synod_client: Client) -> None:
    held, users = synod_client.lock("deploy").acquire(lease=60), synod_client.map("users")
    # As if the node had announced this limit.
    settings = synod_client._link._node.channel._http.remote_settings
    settings.max_concurrent_streams = 20
    settings.acknowledge()
    watches = []
    with fails("RESOURCE_EXHAUSTED", "allows 20 calls"):
        watches.extend(users.watch() for _ in range(20))
    users.put("a", "")
    assert {take(changes).key for changes in watches} == {"a"}
    asyncio.run_coroutine_threadsafe(held._owned._renew(math.inf), current().mailbox.loop).result(PATIENCE)


def test_many_watches_resume_a_few_at_a_time(proxy: Proxy, synod_client: Client) -> None:
    with through(proxy.address, synod_client) as client:
        watches = [client.map("users").watch("a") for _ in range(100)]
        proxy.refuses = True
        proxy.reset()
        eventually(lambda: all(changes.stale for changes in watches) and client._link.resumptions.locked())
        synod_client.map("users").put("a", "")
        proxy.refuses = False
        assert {take(changes).key for changes in watches} == {"a"}


def test_name_is_resolved(synod_group: Group) -> None:
    port = synod_group.addresses[0].rpartition(":")[2]
    # This form of 127.0.0.1 needs the resolver, and has no other address.
    with synod.connect(f"127.1:{port}", timeout=PATIENCE) as client:
        assert client.group == "default/test"


def test_ping_does_not_end_a_large_write_on_a_slow_link(
    proxy: Proxy, synod_client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Retry, "limit", lambda _: PATIENCE)
    monkeypatch.setattr(Retry, "movable", False)
    value = os.urandom(280_000)
    with through(proxy.address, synod_client) as client:
        proxy.request_bytes_per_second = 40_000
        client.map("files").put("new", value)
    assert proxy.sent.count(value[:16]) == 1
