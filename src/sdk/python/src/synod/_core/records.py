"""The records of messages: in a push, and in responses."""

import copy
import dataclasses
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, get_args

from google.protobuf.message import Message

from synod._core.convert import load
from synod._core.failure import VERSION_ADVICE
from synod._core.link import Link
from synod._core.schema import Request
from synod._errors import Code, SynodError
from synod._records import DeliveryFailure, JobInfo, JobRecord, JobState
from synod._wire import queue_pb2, stream_pb2

_STATES: dict[int, JobState] = dict(enumerate(get_args(JobState), 1))
# Starts the ID that names a dead letter by its number. One from before feature level 4 can have no other.
_DEAD_LETTER_PREFIX = "@dead-"


def new_records(count: int, id: str | None, headers: Mapping[str, str] | None) -> list[dict[str, Any]]:
    """Returns the records for a push. Messages without an ID and headers need none."""
    if id is not None and not isinstance(id, str):
        raise SynodError(Code.INVALID, f"invalid id of type {type(id).__name__}: use a string")
    if id is not None and (not id or count != 1):
        raise SynodError(Code.INVALID, "invalid id: use a text of 1 to 255 bytes, with exactly one value")
    if headers is not None and not isinstance(headers, Mapping):
        raise SynodError(Code.INVALID, f"invalid headers of type {type(headers).__name__}: use a dict of texts")
    for name, value in (headers or {}).items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise SynodError(Code.INVALID, f"invalid header {name!r:.60}: use a string for its name and its value")
    fields = [{"name": name, "value": value} for name, value in (headers or {}).items()]
    return [{"id": id, "headers": fields}] * count if id or fields else []


async def push(link: Link, request: Request[queue_pb2.PushResponse]) -> queue_pb2.PushResponse:
    """Executes a push."""
    response = await _write_traced(
        link, request, lambda push: push.records or [push.records.add() for _ in push.values]
    )
    if len(response.results) < len(request.message.records):
        raise SynodError(Code.NOT_SUPPORTED, f"the node has ignored the ID and the headers{VERSION_ADVICE}", True)
    return response


async def publish(link: Link, request: Request[stream_pb2.PublishResponse]) -> stream_pb2.PublishResponse:
    """Executes a publication."""
    return await _write_traced(link, request, lambda publication: publication.messages)


async def _write_traced[R: Message](link: Link, request: Request[R], parts: Callable[[Any], Iterable[Any]]) -> R:
    """Adds the context of the span to the headers of the parts of a request, unless the write would fail then."""
    if request.traceparent:
        message = copy.deepcopy(request.message)
        for part in parts(message):
            if all(header.name != "traceparent" for header in part.headers):
                part.headers.add(name="traceparent", value=request.traceparent)
        try:
            return await link.writer.write(dataclasses.replace(request, message=message))
        except SynodError as error:
            too_large = error.code is Code.RESOURCE_EXHAUSTED and getattr(error, "final", False)
            if error.may_have_happened or not (too_large or error.code is Code.INVALID):
                raise
    return await link.writer.write(request)


def wire_state(state: JobState) -> str:
    """Returns the name of a state in the protocol."""
    if state not in _STATES.values():
        raise SynodError(Code.INVALID, f"invalid state {state!r}: use one of {', '.join(_STATES.values())}")
    return f"MESSAGE_STATE_{state.upper()}"


def state(number: int) -> JobState | None:
    """Returns the name of a state, if it is set."""
    return _STATES.get(number)


def failure(message: Any, field: str) -> DeliveryFailure | None:
    """Returns the failure in a field, if it is set."""
    return load(DeliveryFailure, getattr(message, field)) if message.HasField(field) else None


def record(message: queue_pb2.Message) -> JobRecord:
    """Returns what is known about a message of a queue."""
    stored = message.record
    headers = {header.name: header.value for header in stored.headers}
    last_failure = failure(stored, "last_failure") or failure(message, "failure")
    return load(JobRecord, stored, message, headers=headers, last_failure=last_failure)


def stream_record(delivery: stream_pb2.Delivery) -> JobRecord:
    """Returns what is known about a delivery of a consumer."""
    message = delivery.message
    headers = {header.name: header.value for header in message.headers}
    return load(JobRecord, delivery, id=str(message.sequence), headers=headers, pushed=message.time_ms / 1000)


def dead_letter_number(id: str) -> int | None:
    """Returns N for the ID "@dead-N"."""
    found = re.fullmatch(f"{_DEAD_LETTER_PREFIX}([0-9]+)", id or "")
    return int(found[1]) if found and int(found[1]) < 2**64 else None


def info(message: queue_pb2.Message) -> JobInfo[Any]:
    """Returns a message of a listing or lookup."""
    found = state(message.state)
    known = record(message)
    number = message.dead_letter_id if found == "dead" else None
    if number is not None and not known.id:
        known = dataclasses.replace(known, id=f"{_DEAD_LETTER_PREFIX}{number}")
    return load(JobInfo, message, record=known, state=found, dead_letter_id=number)
