"""Programs and people who subscribe to topics."""

import contextlib
import email.header
import email.message
import http.server
import json
import socketserver
import threading
import urllib.request
from collections.abc import Iterator
from typing import Any

from own_region import wait_for


class Subscriber:
    """Takes what is sent to it. `answers` are statuses for its first messages, by their path."""

    def __init__(self) -> None:
        self.got: list[Any] = []
        self.answers: dict[str, list[int]] = {}
        subscriber = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"])).decode()
                waiting = subscriber.answers.get(self.path, [])
                status = waiting.pop(0) if waiting else 200
                subscriber.got.append((self.path, dict(self.headers.items()), body, status))
                self.send_response(status)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *words: Any) -> None:
                pass

        class Server(socketserver.ThreadingMixIn, http.server.HTTPServer):
            daemon_threads = True

        self.server = Server(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def url(self, path: str) -> str:
        return f"http://127.0.0.1:{self.server.server_port}{path}"

    def messages(self, path: str, kind: str = "Notification", status: int = 200) -> list[dict[str, Any]]:
        return [json.loads(body) for at, headers, body, said in self.got if at == path and said == status
                and headers["x-amz-sns-message-type"] == kind and headers.get("x-amz-sns-rawdelivery") is None]

    def texts(self, path: str) -> list[str]:
        return [message["Message"] for message in self.messages(path)]


def subscribe(sns: Any, topic: str, subscriber: Subscriber, path: str, **attributes: str) -> str:
    """As a subscriber does that opens the link."""
    arn = sns.subscribe(
        TopicArn=topic, Protocol="http", Endpoint=subscriber.url(path), ReturnSubscriptionArn=True, Attributes=attributes,
    )["SubscriptionArn"]
    asked = wait_for("a question", lambda: subscriber.messages(path, "SubscriptionConfirmation"))[0]
    with urllib.request.urlopen(asked["SubscribeURL"]) as answer:
        assert arn in answer.read().decode()
    return arn


class MailServer(socketserver.ThreadingTCPServer):
    """Keeps what it is sent."""

    allow_reuse_address = daemon_threads = True

    class RequestHandlerClass(socketserver.StreamRequestHandler):
        server: "MailServer"

        def handle(self) -> None:
            self.wfile.write(b"220 hi\r\n")
            while line := self.rfile.readline().decode().strip():
                if line == "DATA":
                    self.wfile.write(b"354 go on\r\n")
                    text = b"".join(iter(self.rfile.readline, b".\r\n"))
                    self.server.kept.append(email.message_from_bytes(text))
                self.wfile.write(b"221 bye\r\n" if line == "QUIT" else b"250 yes\r\n")

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), self.RequestHandlerClass)
        self.kept: list[email.message.Message] = []

    @classmethod
    @contextlib.contextmanager
    def started(cls) -> Iterator["MailServer"]:
        with cls() as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            yield server
            server.shutdown()

    def subjects(self) -> list[str]:
        return [str(email.header.make_header(email.header.decode_header(message["Subject"]))) for message in self.kept]

    def confirm(self) -> None:
        """As somebody does who opens the first message's link."""
        asked = wait_for("a question", lambda: self.kept)[0]
        link = next(line for line in asked.get_payload(decode=True).decode().split() if line.startswith("http"))
        with urllib.request.urlopen(link) as answer:
            assert answer.status == 200
