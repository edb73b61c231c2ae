"""gRPC channels, single calls, and their errors."""

from typing import Any

import grpc
from google.protobuf.message import DecodeError

from synod._core.schema import R, Request
from synod._errors import Code, SynodError
from synod._wire import types_pb2

Metadata = tuple[tuple[str, str | bytes], ...]

_OPTIONS = [
    ("grpc.max_receive_message_length", 128 << 20),
    # A paused node keeps its connections open. Pings end them, and with them the streams and the calls that wait.
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 3000),
    ("grpc.http2.ping_timeout_ms", 3000),
    ("grpc.http2.max_pings_without_data", 0),
    # A new channel makes a new connection, which reaches another node behind a Service.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.enable_retries", 0),
    ("grpc.service_config_disable_resolution", 1),
]
_NAMES = {
    value.number: value.name.removeprefix("ERROR_CODE_")
    for value in types_pb2.Error.DESCRIPTOR.file.enum_types_by_name["ErrorCode"].values
}
# Statuses without an error of Synod that another attempt would not change.
_REJECTIONS = {
    grpc.StatusCode.UNIMPLEMENTED: Code.NOT_SUPPORTED,
    grpc.StatusCode.UNAUTHENTICATED: Code.UNAUTHENTICATED,
    grpc.StatusCode.PERMISSION_DENIED: Code.FORBIDDEN,
    grpc.StatusCode.OUT_OF_RANGE: Code.INVALID,
}


class Failure(SynodError):
    """The error of one attempt, with the details that decide about the next one."""

    final = False
    no_primitive = False
    min_session_time_ms = 0

    @classmethod
    def of(cls, error: types_pb2.Error) -> "Failure":
        """Converts an error that a server has returned."""
        name = _NAMES.get(error.code, "")
        no_primitive = name == "UNKNOWN_PRIMITIVE"
        code = Code.NOT_FOUND if no_primitive else Code.__members__.get(name, Code.INTERNAL)
        failure = cls(code, error.message, error.may_have_happened)
        failure.final, failure.no_primitive = error.is_final, no_primitive
        failure.min_session_time_ms = error.min_session_time_ms
        return failure

    @classmethod
    def of_status(cls, status: grpc.aio.AioRpcError, server: str) -> "Failure":
        """Converts the status of a failed call."""
        trailers: Any = status.trailing_metadata() or ()
        for key, value in trailers:
            if key == "synod-error-bin":
                try:
                    return cls.of(types_pb2.Error.FromString(value))
                except DecodeError:
                    break
        cause = status.details() or status.code().name
        if (code := _REJECTIONS.get(status.code())) is not None:
            hint = ": check the port and the version of the server" if code is Code.NOT_SUPPORTED else ""
            return cls(code, f"{server} rejected the call ({cause}){hint}")
        if status.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
            return cls.silence(server)
        return cls(Code.UNAVAILABLE, f"connection to {server} failed: {cause}", True)

    @classmethod
    def silence(cls, server: str, sent: bool = True) -> "Failure":
        """Returns the error for a server that does not respond."""
        return cls(Code.TIMEOUT, f"no response from {server}", sent)


def open_channel(target: str, ca: str | None, identity: tuple[bytes, ...] = ()) -> grpc.aio.Channel:
    """Returns a channel, with TLS if there is a CA. `identity` is the key and the certificate of the client."""
    if ca is None:
        return grpc.aio.insecure_channel(f"dns:///{target}", _OPTIONS)
    return grpc.aio.secure_channel(f"dns:///{target}", grpc.ssl_channel_credentials(ca.encode(), *identity), _OPTIONS)


async def unary(
    channel: grpc.aio.Channel, server: str, request: Request[R], metadata: Metadata, seconds: float | None
) -> R:
    """Makes one attempt of a unary call."""
    method: Any = channel.unary_unary(request.path, response_deserializer=request.response.FromString)
    try:
        response: R | None = await method(request.message.SerializeToString(), metadata=metadata, timeout=seconds)
    except grpc.aio.AioRpcError as status:
        raise Failure.of_status(status, server) from None
    if response is None:
        raise Failure(Code.INTERNAL, f"invalid response from {server}", True)
    return response
