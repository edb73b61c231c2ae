"""A leader loop and a worker, with the blocking API. Start `synod dev` before."""

import os
import signal
import threading
from typing import Any

import synod

client = synod.connect()
stop = synod.Stop()
signal.signal(signal.SIGTERM, lambda *_: stop.set())

jobs = client.queue("images", synod.JSON)


def schedule(leadership: synod.Held, canceled: synod.Stop) -> None:
    print("leading")
    while not canceled.is_set():
        jobs.fenced(leadership).push({"image": 1})
        canceled.wait(60)


def resize(message: synod.Message[Any], canceled: synod.Stop) -> None:
    print("working on", message.value)
    os.kill(os.getpid(), signal.SIGTERM)  # This example ends after one job.


def lead() -> None:
    client.election("images-scheduler").lead("pod-0", schedule, stop=stop)


with client:
    (leader := threading.Thread(target=lead)).start()
    jobs.work(resize, concurrency=4, stop=stop)
    leader.join()
