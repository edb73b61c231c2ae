"""Programs that fork, or get signals. `test_programs.py` runs each in a process of its own."""

import multiprocessing
import os
import signal
import subprocess
import sys
import threading
import warnings

import pytest
from expect import PATIENCE, eventually, fails, take

import synod

warnings.filterwarnings("ignore", "This process .* is multi-threaded")
client = synod.connect(application="processes", timeout=PATIENCE)


def inherited() -> None:
    """The child has its own session, and neither holds nor releases anything of the parent."""
    hits, lock, closed = client.counter("inherited"), client.lock("inherited-lock"), synod.connect()
    closed.close()
    changes, held, session = hits.watch(), lock.acquire(lease=60), client._link.writer.session.id
    hits.increment()
    if (child := os.fork()) == 0:
        with held:
            assert not held.held
        with fails("NOT_HELD", "parent"):
            held.check()
        with fails("NOT_SUPPORTED", "parent"):
            list(changes)
        with fails("CANCELLED"):
            closed.counter("inherited").get()
        eventually(lambda: client.connected)
        assert (hits.increment(), lock.try_acquire()) == (2, None)
        assert client._link.writer.session.id != session
        client.close()
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0
    assert (hits.increment(), held.held, lock.check_fence(held.fence)) == (3, True, True)
    assert [take(changes).value for _ in range(3)] == [1, 2, 3]


def bystanders() -> None:
    """Children that never use the client end normally, while the parent is busy."""
    done, hits = threading.Event(), []

    def write() -> None:
        while not done.is_set():
            hits.append(client.counter("bystanders").increment())

    (writer := threading.Thread(target=write)).start()
    with client.lock("bystanders-lock").acquire(lease=60):
        for _ in range(15):
            (child := multiprocessing.get_context("fork").Process(target=int)).start()
            child.join()
            assert (child.exitcode, subprocess.run(["true"], preexec_fn=os.setsid).returncode) == (0, 0)
    done.set()
    writer.join()
    assert hits == list(range(1, len(hits) + 1))


def count(_: int) -> int:
    with client.lock("pools-lock").acquire(lease=60):
        return client.counter("pools").increment()


def pools() -> None:
    counts = [count(0)]
    for method in ("fork", "spawn"):
        with multiprocessing.get_context(method).Pool(2) as pool:
            counts += pool.map(count, range(4))
    assert sorted(counts) == list(range(1, 10))


def interrupted() -> None:
    """Ctrl-C is a cancellation."""
    lock, jobs, election = client.lock("interrupted"), client.queue("interrupted-jobs"), client.election("interrupts")

    def interrupt(*_: object) -> None:
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    signal.signal(signal.SIGINT, signal.default_int_handler)
    with lock.acquire(lease=600):
        threading.Thread(target=lambda: interrupt(eventually(lambda: lock.info().queue))).start()
        with pytest.raises(KeyboardInterrupt):
            lock.acquire(lease=600)
        eventually(lambda: not lock.info().queue)

    with pytest.raises(KeyboardInterrupt):
        election.lead("a", lambda _, canceled: (interrupt(), canceled.wait()), timeout=600)
    assert election.term().leader is None

    def job(message: synod.Message, canceled: synod.Stop) -> None:
        eventually(lambda: jobs.status().running == 3)
        interrupt()
        eventually(lambda: jobs.status().ready == 2)
        interrupt()
        canceled.wait()

    jobs.push(*"abc")
    with pytest.raises(KeyboardInterrupt):
        jobs.work(job, prefetch=2, grace=600)
    assert [message.record.deliveries for message in jobs.jobs("ready")] == [1, 0, 0]


if __name__ == "__main__":
    globals()[sys.argv[1]]()
    print("ok")
