"""Locks, semaphores and elections."""

import dataclasses
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from expect import PATIENCE, eventually, fails, take
from proxy import Proxy

import synod
from synod import Client
from synod.testing import Group


def test_lock_excludes_others_and_fences_earlier_holders(synod_client: Client) -> None:
    lock, release = synod_client.lock("deploy"), synod_client.value("release")
    changes = lock.watch()
    with ThreadPoolExecutor() as pool:
        with lock.acquire(lease=60, metadata="first") as first:
            assert time.monotonic() < first.expires_at <= time.monotonic() + 54
            assert (lock.try_acquire(), lock.check_fence(first.fence)) == (None, True)
            with fails("EXPIRED"):
                lock.acquire(wait=0.05)
            waiter = pool.submit(lock.acquire, lease=60)
            eventually(lambda: lock.info().queue)
            assert [(holder.metadata, holder.shared) for holder in lock.info().holders] == [("first", False)]
        second = waiter.result()
    assert (first.held, first.lost, first.wait_lost(), second.fence > first.fence) == (False, False, False, True)
    release.fenced(second).set("new")
    with fails("NOT_HELD"):
        release.fenced(first).set("old")
    assert release.fenced(first).get().value == b"new"
    event = take(changes)
    assert (event.kind, event.fence) == ("granted", first.fence)


def test_readers_share_a_lock(synod_client: Client) -> None:
    lock = synod_client.lock("data")
    with lock.acquire(shared=True, lease=60), lock.acquire(shared=True, wait=0, lease=60):
        assert lock.try_acquire() is None


def test_loss_is_signaled_and_ends_the_block_with_an_error(synod_client: Client) -> None:
    lock, lost = synod_client.lock("deploy"), threading.Event()
    held = lock.acquire(lease=3)
    held.on_lost(lost.set)
    with fails("NOT_HELD", "lost"), held:
        lock.force_release(held.fence)
        assert lost.wait(PATIENCE)
    assert (held.held, held.lost, held.wait_lost(0)) == (False, True, True)


def test_release_reports_a_loss_that_only_the_group_knows(synod_client: Client) -> None:
    lock, builds, keys = synod_client.lock("a"), synod_client.semaphore("builds"), synod_client.keyspace("keys")
    held = lock.acquire(lease=3600)
    lock.force_release(held.fence)
    assert (held.release(), held.release(), held.lost) == (False, False, True)
    with fails("NOT_HELD", "lost"), builds.acquire(limit=1, lease=3600) as permit:
        builds.force_release(permit.fence)
    with fails("NOT_HELD", "lost"), synod_client.lock_all("a", "b", lease=3600) as both:
        lock.force_release(both.fences["a"])
    assert not synod_client.lock("b").info().holders
    with fails("NOT_HELD", "lost"), keys.lease(3600) as lease:
        keys.revoke_lease(lease.id)


def test_resignation_reports_a_loss_that_the_watch_has_not_delivered(proxy: Proxy, synod_client: Client) -> None:
    with synod.connect(proxy.address, application=synod_client.application, timeout=PATIENCE) as client:
        assert client.election("scheduler").campaign("a", timeout=3600).release()
        leadership = client.election("scheduler").campaign("a", timeout=3600)
        proxy.replies = False
        synod_client.election("scheduler").evict("a")
        with ThreadPoolExecutor() as pool:
            released = pool.submit(leadership.release)
            eventually(lambda: not leadership.held)
            proxy.reset()
            assert not released.result()


def test_release_whose_reply_is_lost_reports_no_loss(proxy: Proxy, synod_client: Client) -> None:
    with synod.connect(proxy.address, application=synod_client.application, timeout=PATIENCE) as client:
        held, lease = client.lock("deploy").acquire(lease=3600), client.keyspace("keys").lease(3600)
        proxy.replies = False
        with ThreadPoolExecutor() as pool:
            releases = [pool.submit(each.release) for each in (held, lease)]
            eventually(lambda: not synod_client.lock("deploy").info().holders)
            eventually(lambda: not list(synod_client.keyspace("keys").leases()))
            proxy.reset()
            assert [release.result() for release in releases] == [True, True]


def test_end_of_a_block_is_never_retryable(proxy: Proxy, synod_client: Client) -> None:
    with synod.connect(proxy.address, application=synod_client.application, timeout=PATIENCE) as client:
        held = client.lock("deploy").acquire(lease=3)
        # The release gives up before its caller does.
        client._link.settings = dataclasses.replace(client._link.settings, timeout=1)
        proxy.refuses = True
        proxy.reset()
        eventually(lambda: not client.connected)
        with pytest.raises(synod.SynodError) as raised, held:
            pass
        assert not raised.value.retryable


def test_request_id_recovers_a_lock(synod_client: Client) -> None:
    lock = synod_client.lock("deploy")
    held = lock.acquire(request_id="job-1", lease=60)
    assert lock.acquire(request_id="job-1", lease=60, wait=0).fence == held.fence


def test_lock_all_takes_all_or_none(synod_client: Client) -> None:
    with synod_client.lock("c").acquire(lease=60), fails("EXPIRED"):
        synod_client.lock_all("a", "b", "c", wait=0.05)
    with synod_client.lock_all("b", "a", shared=["c"], lease=60, wait=PATIENCE) as held:
        holders = {name: synod_client.lock(name).info().holders[0] for name in "abc"}
        assert held.fences == {name: holder.fence for name, holder in holders.items()}
        assert [holder.shared for holder in holders.values()] == [False, False, True]
        synod_client.counter("guarded").fenced(held["a"]).increment()
        for wrong in (held, held.fences["a"], None):
            with fails("INVALID", "locks[name]"):
                synod_client.counter("guarded").fenced(wrong)
    assert not any(synod_client.lock(name).info().holders for name in "abc")


def test_semaphore(synod_client: Client) -> None:
    builds = synod_client.semaphore("builds")
    builds.configure(synod.SemaphoreOptions(limit=3))
    with builds.watch() as changes, builds.acquire(2, lease=60) as held, builds.acquire(lease=60):
        assert take(changes).fence == held.fence
        assert sorted(holder.permits for holder in builds.info().holders) == [1, 2]
        with fails("EXPIRED"):
            builds.acquire(wait=0)
    assert builds.acquire(3, wait=0).held


def test_election(synod_client: Client) -> None:
    election = synod_client.election("scheduler")
    changes = election.watch()
    assert election.term() == synod.Term(0)
    with ThreadPoolExecutor() as pool:
        first = election.campaign("a", timeout=60)
        synod_client.value("plan").fenced(first).set("a")
        assert take(changes).term == synod.Term(first.fence, "a")
        with fails("EXPIRED", "earlier candidacy"):
            election.campaign("a", wait=0.05)
        with fails("EXPIRED"):
            election.campaign("b", wait=0.05)
        waiting = {}
        for name in "bcd":
            waiting[name] = pool.submit(election.campaign, name, timeout=60)
            eventually(lambda: election.term().queue == tuple(waiting))
        assert (election.promote("d").queue, election.demote("d").queue) == (("b", "d", "c"), ("b", "c", "d"))
        election.evict("d")
        with fails("NOT_HELD", "removed"):
            waiting["d"].result()
        first.release()
        second = waiting["b"].result()
        assert (first.lost, second.held, second.fence > first.fence) == (False, True, True)
        election.anoint("c")
        assert second.wait_lost(PATIENCE)
        waiting["c"].result().release()
    assert election.campaign("b", wait=PATIENCE).held


def test_close_releases_everything_and_cancels_calls(synod_group: Group, synod_client: Client) -> None:
    client = synod_group.connect(application=synod_client.application)
    held, changes = client.lock("deploy").acquire(lease=600), client.map("users").watch()
    client.election("scheduler").campaign("a", timeout=600)
    lock = synod_client.lock("deploy")
    with ThreadPoolExecutor() as pool:
        waiter = pool.submit(client.lock("deploy").acquire, lease=600)
        eventually(lambda: lock.info().queue)
        client.close()
        with fails("CANCELLED", may_have_happened=True):
            waiter.result()
    assert not held.held
    eventually(lambda: not lock.info().holders and synod_client.election("scheduler").term().leader is None)
    for call in (client.counter("hits").increment, changes.next):
        with fails("CANCELLED", "closed"):
            call()
    for end in (held.release, changes.close, client.close):
        end()
