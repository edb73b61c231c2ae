"""Loops whose functions exit, hang, wait or lose their network."""

import asyncio
import queue
import signal
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from expect import PATIENCE, Run, counts, eventually, fails
from proxy import Proxy

import synod
from synod import Client, Stop, aio
from synod._core import exceptions, supervisor
from synod._core.verdicts import Verdicts
from synod.testing import Group


def one_chance(client: Client, *values: str) -> synod.Queue:
    jobs = client.queue("jobs")
    jobs.configure(synod.QueueOptions(max_deliveries=1))
    jobs.push(*values)
    return jobs


def test_exit_in_a_job_is_a_failure(run: Run, synod_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    def parse(message: synod.Message, _: object = None) -> None:
        sys.exit(2) if message.value == b"bad" else stop.set()

    jobs, stop = one_chance(synod_client, "bad", "good", "bad", "good"), Stop()
    jobs.work(parse, stop=stop)
    stop = Stop()
    run(lambda client: client.queue("jobs").work(parse, stop=stop))
    assert counts(jobs) == {"dead": 2}
    assert caplog.text.count('delivery 1 from queue "jobs" failed: SystemExit') == caplog.text.count("in parse") == 2


def test_stop_uses_no_delivery(synod_client: Client) -> None:
    jobs, stop = one_chance(synod_client, "a"), Stop()
    jobs.work(lambda _, canceled: (stop.set(), canceled.wait()), grace=0, stop=stop)
    assert counts(jobs) == {"ready": 1}
    stop = Stop()
    jobs.work(lambda message, canceled: (stop.set(), canceled.wait(), message.ack()), grace=0, stop=stop)
    assert counts(jobs) == {}


def test_closing_the_client_uses_no_delivery(synod_group: Group, synod_client: Client) -> None:
    jobs, lock = one_chance(synod_client, "a"), synod_client.lock("customer")
    with lock.acquire(lease=60), ThreadPoolExecutor() as pool:
        with synod_group.connect(application=synod_client.application) as client:
            worker = pool.submit(client.queue("jobs").work, lambda *_: client.lock("customer").acquire())
            eventually(lambda: lock.info().queue)
        with fails("CANCELLED", "closed"):
            worker.result()
    assert (jobs.status().ready, jobs.status().dead) == (1, 0)


def test_cut_off_job_is_canceled_by_the_clock(proxy: Proxy, synod_client: Client) -> None:
    stop, seen = Stop(), []

    def job(message: synod.Message, canceled: Stop) -> None:
        proxy.pause()
        seen.append(canceled.wait(PATIENCE))
        proxy.reset()
        stop.set()

    synod_client.queue("jobs").push("a")
    with synod.connect(proxy.address, application=synod_client.application, timeout=PATIENCE) as client:
        client.queue("jobs").work(job, visibility=1, stop=stop)
    assert (seen, len(synod_client.queue("jobs").receive(wait=PATIENCE))) == ([True], 1)


WAITS: dict[str, Callable[[Client], object]] = {
    "acquire": lambda client: client.lock("taken").acquire(wait=PATIENCE),
    "campaign": lambda client: client.election("led").campaign("b", wait=PATIENCE),
    "receive": lambda client: client.queue("empty").receive(wait=PATIENCE),
    "watch": lambda client: client.map("quiet").watch().next(PATIENCE),
    "consume": lambda client: client.queue("empty").consume().next(PATIENCE),
    "work": lambda client: client.queue("empty").work(print),
    "lead": lambda client: client.election("led").lead("b", print),
    "run": lambda client: client.lock("own").acquire(wait=0).run(lambda _, canceled: canceled.wait(PATIENCE)),
}


@pytest.mark.parametrize("kind", WAITS)
def test_blocking_wait_ends_with_its_function(synod_client: Client, kind: str) -> None:
    client, stop, cleanups = synod_client, Stop(), []

    def lead(leadership: synod.Held, canceled: Stop) -> None:
        # The cancellation can come before or during the call.
        threading.Timer(0.05, stop.set).start()
        with pytest.raises(synod.CancelledError, match="function was canceled"):
            WAITS[kind](client)
        cleanups.append((client.lock("free").try_acquire().release(), list(client.map("quiet").keys())))

    with client.lock("taken").acquire(lease=60), client.election("led").campaign("a", timeout=60):
        client.election("scheduler").lead("a", lead, stop=stop)
        assert cleanups == [(True, [])]
        eventually(lambda: not client.lock("taken").info().queue and not client.election("led").term().queue)
        eventually(lambda: not client.queue("empty").status().waiting)


def test_leader_campaigns_again_after_a_wrapped_loss_and_resigns_at_an_exit(run: Run, synod_client: Client) -> None:
    terms = []

    async def lead(leadership: aio.Held) -> None:
        terms.append(leadership.fence)
        if len(terms) == 1:
            raise RuntimeError from synod.SynodError(synod.Code.NOT_HELD, "outdated")
        sys.exit(2)

    async def scenario(client: aio.Client) -> None:
        with pytest.raises(SystemExit):
            await client.election("e").lead("a", lead)

    run(scenario)
    assert (len(terms), synod_client.election("e").term().leader) == (2, None)


def test_hung_jobs_free_their_slots_up_to_a_limit(synod_client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "ABANDONED_MAX", 1)
    jobs, stop, ends = one_chance(synod_client, *"abc"), Stop(), {value: Stop() for value in (b"a", b"b", b"c")}
    with ThreadPoolExecutor() as pool:
        options = {"time_limit": 0.05, "cleanup_time": 0, "stop": stop}
        worker = pool.submit(jobs.work, lambda message, _: ends[message.value].wait(), **options)
        try:
            eventually(lambda: jobs.status().dead >= 2)
            assert counts(jobs) == {"ready": 1, "dead": 2}
            ends[b"b"].set()
            eventually(lambda: jobs.status().dead == 3)
            stop.set()
            worker.result(PATIENCE)
        finally:
            for flag in (stop, *ends.values()):
                flag.set()


def test_stopped_worker_abandons_a_task_that_ignores_its_cancellation(run: Run, synod_client: Client) -> None:
    jobs, stop = one_chance(synod_client, "a"), Stop()

    async def job(message: aio.Message) -> None:
        stop.set()
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.Event().wait()

    run(lambda client: client.queue("jobs").work(job, grace=0, cleanup_time=0.05, stop=stop))
    assert counts(jobs) == {"ready": 1}


def test_hung_leader_is_abandoned_after_its_time_limit(synod_client: Client) -> None:
    election, stop, end, terms = synod_client.election("e"), Stop(), Stop(), queue.SimpleQueue()
    with ThreadPoolExecutor() as pool:
        options = {"time_limit": 0.05, "cleanup_time": 0.05, "stop": stop}
        loop = pool.submit(election.lead, "a", lambda held, _: (terms.put(held.fence), end.wait()), **options)
        try:
            assert terms.get(timeout=PATIENCE) < terms.get(timeout=PATIENCE)
            stop.set()
            loop.result(PATIENCE)
        finally:
            stop.set()
            end.set()
    eventually(lambda: election.term().leader is None)


def test_only_an_exit_of_a_signal_handler_is_an_interrupt() -> None:
    before = signal.signal(signal.SIGUSR1, lambda *_: sys.exit())
    try:
        for end, expected in [(sys.exit, False), (lambda: signal.raise_signal(signal.SIGUSR1), True)]:
            with pytest.raises(SystemExit) as raised:
                end()
            assert exceptions.is_interrupt(raised.value) is expected
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_error_text_is_bounded_and_has_no_value(synod_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    class Numbers:
        encode, decode = str.encode, int

    value = synod_client.value("v", Numbers)
    value.set("secret")
    with pytest.raises(synod.DecodeError) as raised:
        value.get().value  # noqa: B018
    wrapper, cycle = RuntimeError("no price"), ValueError("\udc80" + "€" * 1000)
    wrapper.__cause__, cycle.__cause__ = raised.value, cycle
    exceptions.warn(wrapper, "failed")
    assert ("no price; caused by DecodeError" in caplog.text, "secret" in caplog.text) == (True, False)
    assert exceptions.describe(cycle) == "ValueError: ?" + "€" * 337


@pytest.mark.parametrize(
    ("counted", "backoff", "follows", "low", "high"),
    [(1, None, True, 1, 1.25), (3, 600, False, 4, 5), (10**9, None, True, 240, 300), (1, 600, True, 600, 750)],
)
def test_retry_delay_has_jitter(counted: int, backoff: float | None, follows: bool, low: float, high: float) -> None:
    delays = [Verdicts(1, 300, follows, None).retry_delay(counted, backoff) for _ in range(100)]
    assert low <= min(delays) < max(delays) <= high


def test_wrong_limit_or_name_is_named(synod_client: Client) -> None:
    for option, value in [("time_limit", 0), ("cleanup_time", -1), ("name", "é" * 65), ("max_deliveries", -1)]:
        with fails("INVALID", option):
            synod_client.queue("jobs").work(print, **{option: value})
    with fails("INVALID", "10 years"):
        synod.Later(1e9)
