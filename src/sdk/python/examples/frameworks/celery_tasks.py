"""A task of Celery: `celery -A celery_tasks worker`, with `CELERY_BROKER_URL`."""

from celery import Celery

import synod

app = Celery()
client = synod.connect()


@app.task
def bill(customer: str) -> None:
    with client.lock(f"billing/{customer}").acquire() as lock:
        client.counter("invoices").fenced(lock).increment()
