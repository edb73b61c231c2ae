"""The errors of single attempts."""

import base64
import contextlib
import urllib.parse

from google.protobuf.message import DecodeError

from synod._errors import Code, SynodError
from synod._wire import types_pb2

_NAMES = {
    value.number: value.name.removeprefix("ERROR_CODE_")
    for value in types_pb2.Error.DESCRIPTOR.file.enum_types_by_name["ErrorCode"].values
}
# Statuses of gRPC without an error of Synod that another attempt would not change.
_REJECTIONS = {b"7": Code.FORBIDDEN, b"11": Code.INVALID, b"12": Code.NOT_SUPPORTED, b"16": Code.UNAUTHENTICATED}
_DEADLINE_EXCEEDED = b"4"
# What gRPC makes of a response that has only a status of HTTP.
_HTTP_STATUSES = {b"401": b"16", b"403": b"7", b"404": b"12"}

VERSION_ADVICE = " (this client needs Synod 0.1.3 or later on all nodes, at feature level 5 or higher)"
"""Ends each NOT_SUPPORTED of a server. The client has no other form of a request for an old node."""


class Failure(SynodError):
    """The error of one attempt, with the details that decide about the next one."""

    final = False
    no_primitive = False
    min_session_time_ms = 0

    @classmethod
    def of(cls, error: types_pb2.Error) -> Failure:
        """Converts an error that a server has returned."""
        name = _NAMES.get(error.code, "")
        no_primitive = name == "UNKNOWN_PRIMITIVE"
        code = Code.NOT_FOUND if no_primitive else Code.__members__.get(name, Code.INTERNAL)
        message = error.message + (VERSION_ADVICE if code is Code.NOT_SUPPORTED else "")
        failure = cls(code, message, error.may_have_happened)
        failure.final, failure.no_primitive = error.is_final, no_primitive
        failure.min_session_time_ms = error.min_session_time_ms
        return failure

    @classmethod
    def of_headers(cls, headers: dict[bytes, bytes], server: str) -> Failure | None:
        """Converts the headers and trailers of a call. Returns None if it has succeeded."""
        http = headers.get(b":status", b"")
        if (status := headers.get(b"grpc-status", _HTTP_STATUSES.get(http))) == b"0":
            return None
        if (error := headers.get(b"synod-error-bin")) is not None:
            with contextlib.suppress(DecodeError, ValueError):
                return cls.of(types_pb2.Error.FromString(base64.b64decode(error + b"==")))
        text = headers.get(b"grpc-message") or b"status " + (status or http)
        cause = urllib.parse.unquote(text.decode(errors="replace"))
        if (code := _REJECTIONS.get(status or b"")) is not None:
            hint = f": check the port{VERSION_ADVICE}" if code is Code.NOT_SUPPORTED else ""
            return cls(code, f"{server} rejected the call ({cause}){hint}")
        if status == _DEADLINE_EXCEEDED:
            return cls.silence(server)
        return cls(Code.UNAVAILABLE, f"connection to {server} failed: {cause}", True)

    @classmethod
    def silence(cls, server: str, sent: bool = True) -> Failure:
        """Returns the error for a server that does not respond."""
        return cls(Code.TIMEOUT, f"no response from {server}", sent)
