"""A job with an ID, which becomes a dead letter. Start `synod dev` before."""

import logging

import synod

logging.getLogger("synod").setLevel(logging.ERROR)
stop = synod.Stop()


def mail_server_is_up() -> bool:
    stop.set()  # This example ends after one job.
    return True


def send(message: synod.Message[str], canceled: synod.Stop) -> None:
    if not mail_server_is_up():
        raise synod.Later(60)
    if "@" not in message.headers["to"]:
        raise synod.Never("invalid address")


with synod.connect() as client:
    mails = client.queue("mails", synod.TEXT)
    mails.enqueue("welcome", id="mail/17", headers={"to": "nobody"})
    mails.work(send, time_limit=30, stop=stop)
    for job in mails.jobs("dead"):
        print(job.record.id, job.record.last_error)
        mails.cancel(job.record.id)
