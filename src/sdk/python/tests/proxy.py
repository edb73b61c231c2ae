"""A TCP proxy in front of a node, which loses data and breaks connections."""

import contextlib
import math
import socket
import threading
import time


class Proxy:
    def __init__(self, target: str) -> None:
        host, _, port = target.rpartition(":")
        self._target = host, int(port)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets: list[socket.socket] = []
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.requests = self.replies = True
        self.refuses = False
        self.request_bytes_per_second = math.inf
        self.sent = bytearray()
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near = self._listener.accept()[0]
                if self.refuses:
                    near.close()
                    continue
                far = socket.create_connection(self._target)
                self._sockets += near, far
                for ends in ((near, far, "requests"), (far, near, "replies")):
                    ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket, direction: str) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if direction == "requests":
                    self.sent += data
                    time.sleep(len(data) / self.request_bytes_per_second)
                if getattr(self, direction):
                    sink.sendall(data)
            if getattr(self, direction):
                sink.shutdown(socket.SHUT_RDWR)

    def pause(self) -> None:
        """Keeps the connections open, and forwards nothing."""
        self.requests = self.replies = False

    def reset(self) -> None:
        """Breaks all connections. New ones work."""
        for end in list(self._sockets):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        self.requests = self.replies = True

    def __enter__(self) -> Proxy:
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._acceptor.join()
        self.reset()
        for end in (self._listener, *self._sockets):
            end.close()
