"""TCP connections that report how they fail. As a program, it runs the calls that it reads, so that it works in an instance."""

import errno
import json
import socket
import statistics
import sys
import time

TIMEOUT_S = 60
# What a client has, and whether it sends its query before or after the server goes silent.
CASES = [(has, sends) for has in ("nothing", "keepalives", "user timeout", "both") for sends in ("before", "after")]


def set_keepalives(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in ((socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_KEEPCNT, 2)):
        connection.setsockopt(socket.IPPROTO_TCP, option, value)


class Probes:
    def __init__(self) -> None:
        self.connections: dict[str, socket.socket] = {}
        self.endings: dict[str, str] = {}

    def open(self, name: str, address: str, port: int, request: str = "78", has_keepalives: bool = False) -> None:
        """Connects, sends the request, which is in hex, and reads the response."""
        connection = self.connections[name] = socket.create_connection((address, port), TIMEOUT_S)
        self.endings.pop(name, None)
        if has_keepalives:
            set_keepalives(connection)
        connection.sendall(bytes.fromhex(request))
        assert connection.recv(100)

    def open_cases(self, address: str, port: int, request: str = "78") -> None:
        for has, sends in CASES:
            self.open(f"{has}, {sends}", address, port, request)

    def start_cases(self) -> None:
        """Call it once the server is silent. The timers start only now, so that none fires before its query is sent."""
        for has, sends in CASES:
            connection = self.connections[f"{has}, {sends}"]
            if has in ("user timeout", "both"):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 2000)
            if sends == "after":
                connection.sendall(b"x")
            if has in ("keepalives", "both"):
                set_keepalives(connection)

    def state(self, name: str) -> str:
        """`waits`, `responds`, `closed` or the name of an error."""
        if name not in self.endings:
            self.connections[name].setblocking(False)
            try:
                self.endings[name] = "responds" if self.connections[name].recv(100) else "closed"
            except BlockingIOError:
                return "waits"
            except OSError as error:
                self.endings[name] = errno.errorcode[error.errno or 0]
        return self.endings[name]

    def case_states(self) -> dict[str, str]:
        return {f"{has}, {sends}": self.state(f"{has}, {sends}") for has, sends in CASES}

    def exchange(self, name: str) -> str:
        connection = self.connections[name]
        connection.settimeout(TIMEOUT_S)
        try:
            connection.sendall(b"x")
            return "responds" if connection.recv(100) else "closed"
        except OSError as error:
            return type(error).__name__

    def round_trip_s(self, name: str) -> float:
        """The median of three."""
        times = []
        for _ in range(3):
            start = time.monotonic()
            assert self.exchange(name) == "responds"
            times.append(time.monotonic() - start)
        return statistics.median(times)

    def connect(self, address: str, port: int) -> str:
        try:
            socket.create_connection((address, port), 1).close()
        except OSError as error:
            return type(error).__name__
        return "connected"

    def count_echoes(self, address: str, port: int, count: int) -> int:
        """Sends that many datagrams, and returns how many come back."""
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(2)
            for _ in range(count):
                client.sendto(b"x", (address, port))
            for received in range(count):
                try:
                    client.recv(1)
                except TimeoutError:
                    return received
        return count


def attempt(address: tuple[str, int]) -> str:
    try:
        socket.create_connection(address, timeout=0.5).close()
    except TimeoutError:
        return "hangs"
    except ConnectionRefusedError:
        return "refused"
    return "accepted"


if __name__ == "__main__":
    probes = Probes()
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(probes, method)(*arguments)), flush=True)
