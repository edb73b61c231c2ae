"""gRPC over HTTP/2, on the event loop of the clients.

The library grpcio has threads and state for the whole process, which do not survive a fork.
"""

import asyncio
import base64
import contextlib
import logging
import math
import ssl
from collections import deque
from collections.abc import Callable
from typing import Any

import h2.config
import h2.connection
import h2.errors
import h2.events
import h2.exceptions
from google.protobuf.message import Message
from h2.settings import SettingCodes, Settings

from synod._core.credentials import tls_context
from synod._core.failure import Failure
from synod._core.runtime import THREAD
from synod._core.schema import Request
from synod._errors import Code

Metadata = tuple[tuple[str, str | bytes], ...]

_MESSAGE_BYTES_MAX = 128 << 20
# The bytes of one call that can wait for the program. All calls together never exhaust the window of the connection.
_CALL_WINDOW, _CONNECTION_WINDOW = 1 << 20, 1 << 30
# Streams that calls without an end cannot take, so that renewals always get one.
_RESERVED_STREAMS = 64
# Seconds of silence until a ping, and until the end of the connection. A paused node keeps its connections open.
_PING_AFTER, _DEAD_AFTER = 2, 5
# A ping waits behind the requests, so each second of their transfer at 64 kbit/s allows one more second of silence.
_BYTES_PER_SECOND_MIN = 8000

# The debug messages of this library contain headers, and so tokens.
for _name in ("hpack.hpack", "hpack.table"):
    logging.getLogger(_name).addFilter(lambda record: record.threadName != THREAD)


class _Http2(h2.connection.H2Connection):
    _open = 0

    @property
    def open_outbound_streams(self) -> int:
        """Visits all streams only now and then, because h2 asks for each new one. `Channel` enforces the limit."""
        if len(self.streams) > 2 * self._open:
            self._open = super().open_outbound_streams
        return 0

    def _receive_goaway_frame(self, frame: Any) -> tuple[list[Any], list[h2.events.Event]]:
        """Lets the calls in progress finish, which h2 would not."""
        event = h2.events.ConnectionTerminated()
        event.last_stream_id = frame.last_stream_id
        event.error_code = frame.error_code
        event.additional_data = frame.additional_data
        return [], [event]


class Call:
    """One attempt of a call.

    Attributes:
        ended: Nothing more arrives.
    """

    def __init__(self, channel: Channel, stream: int) -> None:
        self._channel, self.stream = channel, stream
        self.ended = self.closes = False
        self.unsent: deque[memoryview] = deque()
        self.headers: dict[bytes, bytes] = {}
        self._received = bytearray()
        self._owed = 0
        self._failure: Failure | None = None
        self._readable, self._drained = asyncio.Event(), asyncio.Event()

    def write(self, message: Any, *, last: bool = False) -> None:
        """Sends a request. If the call has failed, `read` reports why."""
        if not self.ended and not self.closes:
            encoded, self.closes = message.SerializeToString(), last
            self.unsent.append(memoryview(b"\0" + len(encoded).to_bytes(4, "big") + encoded))
            self._channel.send(self)

    async def drain(self) -> None:
        """Waits until the server has had room for all requests."""
        while self.unsent:
            self._drained.clear()
            await self._drained.wait()

    async def read(self) -> bytes | None:
        """Returns the next response, or None at the end."""
        received = self._received
        while True:
            if len(received) >= 5:
                end = 5 + int.from_bytes(received[1:5], "big")
                if received[0] or end > _MESSAGE_BYTES_MAX:
                    self.cancel()
                    raise Failure(Code.INTERNAL, f"invalid response from {self._channel.name}", True)
                if len(received) >= end:
                    message = bytes(received[5:end])
                    del received[:end]
                    return message
            if self._failure is not None:
                raise self._failure
            if self.ended:
                return None
            if self._owed >= _CALL_WINDOW // 2:
                self._channel.widen(self._owed, self.stream)
                self._owed = 0
            self._readable.clear()
            await self._readable.wait()

    def cancel(self) -> None:
        """Ends the call."""
        if not self.ended:
            self.end(Failure(Code.UNAVAILABLE, f"the call to {self._channel.name} was canceled", True))

    def end(self, failure: Failure | None) -> None:
        """Ends the call with its outcome."""
        if not self.ended:
            self.ended, self._failure = True, failure
            self.unsent.clear()
            self._channel.forget(self)
            self._readable.set()
            self._drained.set()

    def on_data(self, data: bytes, window: int) -> None:
        """Takes a part of the responses."""
        if self.headers.get(b":status") == b"200":
            self._received += data
        self._owed += window
        self._readable.set()

    def on_sent(self) -> None:
        """Notes that all requests were sent."""
        self._drained.set()


class Channel(asyncio.Protocol):
    """A connection to a server. It never reconnects.

    Attributes:
        unanswered: The size of the requests that wait for a response within a time limit.
    """

    _transport: asyncio.Transport

    def __init__(self, target: str, name: str, secure: bool, on_end: Callable[[Failure | None], object]) -> None:
        self.name, self._on_end = name, on_end
        self._origin = (":scheme", "https" if secure else "http"), (":authority", target)
        config = h2.config.H2Configuration(
            validate_outbound_headers=False, normalize_outbound_headers=False, validate_inbound_headers=False
        )
        self._http = _Http2(config)
        self._calls: dict[int, Call] = {}
        self._blocked: dict[int, Call] = {}
        self._refusal = ""
        self._silence = self.unanswered = 0
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: Any) -> None:
        """Starts HTTP/2."""
        self._transport, http = transport, self._http
        values = {SettingCodes.INITIAL_WINDOW_SIZE: _CALL_WINDOW, SettingCodes.MAX_FRAME_SIZE: _CALL_WINDOW}
        http.local_settings = Settings(initial_values={SettingCodes.ENABLE_PUSH: 0, **values})
        http.max_inbound_frame_size = _CALL_WINDOW
        http.initiate_connection()
        self.widen(_CONNECTION_WINDOW)
        self._tick()

    def _tick(self) -> None:
        # Counting ticks, and not the time, keeps a pause of this process from looking like one of the server.
        self._silence += 1
        if self._silence > _DEAD_AFTER + self.unanswered // _BYTES_PER_SECOND_MIN:
            self._fail("no response to a ping")
            return
        if self._silence == _PING_AFTER:
            self._http.ping(bytes(8))
            self._flush()
        self._timer = asyncio.get_running_loop().call_later(1, self._tick)

    def connection_lost(self, error: Exception | None) -> None:
        """Fails the calls."""
        self._fail(str(error or "closed by the server"))

    def close(self) -> None:
        """Closes the connection, and fails its calls."""
        self._on_end = lambda _: None
        self._fail("closed by the client")

    def _fail(self, cause: str) -> None:
        message = f"connection to {self.name} failed: {cause}"
        self._refuse(message, Failure(Code.UNAVAILABLE, message))
        if self._timer is not None:
            self._timer.cancel()
        self._transport.abort()
        for call in list(self._calls.values()):
            call.end(Failure(Code.UNAVAILABLE, message, True))

    def _refuse(self, message: str, failure: Failure | None) -> None:
        if not self._refusal:
            self._refusal = message
            self._on_end(failure)

    def _reason_of(self, event: h2.events.ConnectionTerminated) -> str:
        if event.error_code and event.additional_data:
            return f"{self.name} closed the connection: {event.additional_data[:256].decode(errors='replace')}"
        return f"{self.name} is shutting down"

    def data_received(self, data: bytes) -> None:
        """Hands the frames to their calls."""
        self._silence, http = 0, self._http
        try:
            events = http.receive_data(data)
        except h2.exceptions.H2Error as error:
            self._fail(f"it does not speak HTTP/2 in this way: check the port, and whether it uses TLS ({error!r})")
            return
        for event in events:
            if isinstance(event, h2.events.ConnectionTerminated):
                self._refuse(self._reason_of(event), None)
                for stream in [stream for stream in self._calls if stream > (event.last_stream_id or 0)]:
                    self._calls[stream].end(Failure(Code.UNAVAILABLE, self._refusal))
            elif (call := self._calls.get(getattr(event, "stream_id", 0))) is None:
                continue
            elif isinstance(event, h2.events.DataReceived):
                call.on_data(event.data, event.flow_controlled_length)
            elif isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
                call.headers.update(event.headers)
            elif isinstance(event, h2.events.StreamEnded):
                call.end(Failure.of_headers(call.headers, self.name))
            elif isinstance(event, h2.events.StreamReset):
                sent = event.error_code != h2.errors.ErrorCodes.REFUSED_STREAM
                call.end(Failure(Code.UNAVAILABLE, f"{self.name} has reset the call ({event.error_code!r})", sent))
        if http.inbound_flow_control_window < _CONNECTION_WINDOW // 2:
            self.widen(_CONNECTION_WINDOW // 2)
        self._send_blocked()

    def call(self, path: str, metadata: Metadata, seconds: float | None = None, *, waits: bool = False) -> Call:
        """Starts a call. `seconds` is the deadline for the server. `waits`: the call can stay open for long."""
        http = self._http
        if http.highest_outbound_stream_id >= http.HIGHEST_ALLOWED_STREAM_ID - 2:
            self._refuse(f"the connection to {self.name} is used up", None)
        if self._refusal:
            raise Failure(Code.UNAVAILABLE, self._refusal)
        limit = http.remote_settings.max_concurrent_streams
        if len(self._calls) >= limit - (min(_RESERVED_STREAMS, limit // 2) if waits else 0):
            message = f"{self.name} allows {limit} calls on a connection: close watches, or use more clients"
            raise Failure(Code.RESOURCE_EXHAUSTED, message)
        headers: list[tuple[str, Any]] = [(":method", "POST"), *self._origin, (":path", path), ("te", "trailers")]
        headers.append(("content-type", "application/grpc"))
        if seconds is not None and seconds < 1e7:
            headers.append(("grpc-timeout", f"{math.ceil(seconds * 1000)}m" if seconds < 1e4 else f"{seconds:.0f}S"))
        headers += ((name, base64.b64encode(value) if isinstance(value, bytes) else value) for name, value in metadata)
        stream = http.get_next_available_stream_id()
        http.send_headers(stream, headers)
        call = self._calls[stream] = Call(self, stream)
        return call

    async def unary[R: Message](
        self, request: Request[R], metadata: Metadata, seconds: float | None, *, waits: bool = False
    ) -> R:
        """Makes one attempt of a unary call."""
        call = self.call(request.path, metadata, seconds, waits=waits)
        later = asyncio.get_running_loop().call_later
        timer = None if seconds is None else later(seconds, lambda: call.end(Failure.silence(self.name)))
        try:
            call.write(request.message, last=True)
            response = await call.read()
            if response is None or await call.read() is not None:
                raise Failure(Code.INTERNAL, f"invalid response from {self.name}", True)
            return request.response.FromString(response)
        finally:
            call.cancel()
            if timer is not None:
                timer.cancel()

    def send(self, call: Call) -> None:
        """Sends the requests of a call, as far as the server has room."""
        self._blocked[call.stream] = call
        self._send_blocked()

    def _send_blocked(self) -> None:
        # The calls take turns, so that a large request does not delay a renewal.
        while self._blocked and any([self._send_frame(call) for call in list(self._blocked.values())]):  # noqa: C419
            pass
        self._flush()

    def _send_frame(self, call: Call) -> bool:
        http = self._http
        if (room := min(http.local_flow_control_window(call.stream), http.max_outbound_frame_size)) <= 0:
            return False
        data = call.unsent.popleft()
        if len(data) > room:
            call.unsent.appendleft(data[room:])
        http.send_data(call.stream, bytes(data[:room]), end_stream=call.closes and not call.unsent)
        del self._blocked[call.stream]
        if call.unsent:
            self._blocked[call.stream] = call
        else:
            call.on_sent()
        return True

    def widen(self, size: int, stream: int | None = None) -> None:
        """Lets the server send more on a call, or on the connection."""
        self._http.increment_flow_control_window(size, stream)
        self._flush()

    def forget(self, call: Call) -> None:
        """Closes the stream of a call that has ended."""
        del self._calls[call.stream]
        self._blocked.pop(call.stream, None)
        if not self._transport.is_closing():
            with contextlib.suppress(h2.exceptions.ProtocolError):  # Both sides have closed it.
                self._http.reset_stream(call.stream, h2.errors.ErrorCodes.CANCEL)
            self._flush()

    def _flush(self) -> None:
        if (data := self._http.data_to_send()) and not self._transport.is_closing():
            self._transport.write(data)


async def open_channel(
    target: str,
    name: str,
    ca: str | ssl.SSLContext | None,
    on_end: Callable[[Failure | None], object] = lambda _: None,
) -> Channel:
    """Connects, with TLS if there is a CA, or a context that also has the certificate of the client.

    `on_end` is called when the channel takes no more calls: with a failure, unless the server is shutting down.
    """
    host, _, port = target.rpartition(":")
    host = host.strip("[]")
    try:
        _, channel = await asyncio.get_running_loop().create_connection(
            lambda: Channel(target, name, ca is not None, on_end),
            host,
            int(port),
            ssl=tls_context(ca) if isinstance(ca, str) else ca,
            server_hostname=None if ca is None else host.rstrip("."),
        )
    except (OSError, UnicodeError) as error:
        raise Failure(Code.UNAVAILABLE, f"connection to {name} failed: {str(error) or repr(error)}") from None
    return channel
