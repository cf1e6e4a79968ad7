"""A loopback TCP relay that can delay the clients' data, as a frozen server or a network partition does."""

import socket
import threading
from contextlib import suppress
from urllib.parse import urlsplit


class Relay:
    """Forwards the connections to `self.url` to the server at `url`."""

    def __init__(self, url: str) -> None:
        self._port = urlsplit(url).port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = url.replace(f":{self._port}", f":{self._listener.getsockname()[1]}")
        #: The number of connections so far.
        self.accepted = 0
        self._trigger: bytes | None = None
        self._released = threading.Event()
        #: Set when a connection is first delayed.
        self.holding = threading.Event()
        #: Set when the server has read a delayed connection to its end, and has closed it.
        self.delivered = threading.Event()

    def __enter__(self) -> "Relay":
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.release()
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def hold(self, trigger: bytes = b"") -> None:
        """Delay each connection from its first packet that contains `trigger`."""
        self._trigger = trigger

    def release(self) -> None:
        """Deliver the delayed data, even if its client has left."""
        self._released.set()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                self.accepted += 1
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        was_held = threading.Event()
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self._port)) as server:
            threading.Thread(target=self._forward, args=(client, server, was_held), daemon=True).start()
            while data := server.recv(65536):
                with suppress(OSError):
                    client.sendall(data)
        if was_held.is_set():
            self.delivered.set()

    def _forward(self, client: socket.socket, server: socket.socket, was_held: threading.Event) -> None:
        with suppress(OSError):
            while data := client.recv(65536):
                if self._trigger is not None and self._trigger in data:
                    was_held.set()
                    self.holding.set()
                    self._released.wait()
                server.sendall(data)
        with suppress(OSError):
            server.shutdown(socket.SHUT_WR)
