"""Cold starts, warm calls, the rate of calls, and the time from SendMessage to a handler, in turns with MiniStack."""

import argparse
import contextlib
import http.client
import json
import pathlib
import statistics
import sys
import time
from typing import Any

import boto3

sys.path.append(str(pathlib.Path(__file__).parents[1] / "clients/support"))
from identities import allow, name
from lambda_lab import Function, Functions
from sqs_lab import Queue, SignedRequest, json_request, read_json

COLD_STARTS = 5
WARM_CALLS = 200
MESSAGES = 10
HANDLER = """
    import time
    def handler(event, context):
        for record in event.get("Records", []):
            print("received", record["messageId"], time.time())
        return "done"
"""


class Server:
    def __init__(self, session: Any, endpoint: str, stack: contextlib.ExitStack) -> None:
        self.session = session
        self.endpoint = endpoint
        self.functions = stack.enter_context(Functions(self))
        self.role = self.functions.role(allow("sqs:*", "*"))
        self.function = self.create()
        # It has a function of its own, whose log stays short.
        self.consumer = self.create()
        self.queue = Queue(self.client("sqs"))
        self.consumer.call("create_event_source_mapping", EventSourceArn=self.queue.arn)

    def client(self, service: str, **options: Any) -> Any:
        return self.session.client(service, endpoint_url=self.endpoint, **options)

    def create(self) -> Function:
        """Each function has different code, so that no host has it yet."""
        return self.functions.create({"index.py": HANDLER, name("file"): ""}, Role=self.role, Timeout=30)

    def invocation(self, function: Function) -> SignedRequest:
        url = f"{self.endpoint}/2015-03-31/functions/{function.name}/invocations"
        return SignedRequest(self.session, url, {}, "{}", "lambda")

    def call_times_ms(self, function: Function, calls: int) -> list[float]:
        request = self.invocation(function)
        connection = None
        times = []
        for _ in range(calls):
            started = time.perf_counter()
            connection = request.send(connection)
            assert read_json(connection) == "done"
            times.append((time.perf_counter() - started) * 1_000)
        return times

    def calls_per_second(self, seconds: float, count: int) -> float:
        request = self.invocation(self.function)
        started = time.monotonic()
        connections: list[http.client.HTTPConnection] = [request.send() for _ in range(count)]
        calls = 0
        while time.monotonic() < started + seconds:
            assert read_json(connections[calls % count]) == "done"
            request.send(connections[calls % count])
            calls += 1
        assert all(read_json(connection) == "done" for connection in connections)
        return (calls + count) / (time.monotonic() - started)

    def message_delay_ms(self) -> float:
        request = json_request(self.session, self.queue, "SendMessage", MessageBody="a")
        sent = time.time()
        message = read_json(request.send())["MessageId"]
        # Reading the log would compete with the delivery.
        time.sleep(0.2)
        received = self.consumer.logs(message)[0].split(message)[1].split()[0]
        return (float(received) - sent) * 1_000

    def measure(self, seconds: float, connections: int) -> dict[str, float]:
        # This starts the environments.
        self.calls_per_second(seconds, connections)
        return {
            "calls_per_second": self.calls_per_second(seconds, connections),
            "warm_call_ms": statistics.median(self.call_times_ms(self.function, WARM_CALLS)),
            "cold_start_ms": statistics.median(self.call_times_ms(self.create(), 1)[0] for _ in range(COLD_STARTS)),
            "message_to_handler_ms": statistics.median(self.message_delay_ms() for _ in range(MESSAGES)),
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=pathlib.Path)
    parser.add_argument("--ministack", required=True, metavar="ADDRESS")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--connections", type=int, default=8)
    options = parser.parse_args()
    session = boto3.Session()
    endpoints = {"breakwater": session.client("lambda").meta.endpoint_url, "ministack": f"http://{options.ministack}"}
    rounds: dict[str, list[dict[str, float]]] = {product: [] for product in endpoints}
    with contextlib.ExitStack() as stack:
        servers = {product: Server(session, endpoint, stack) for product, endpoint in endpoints.items()}
        for _ in range(options.rounds):
            for product, server in servers.items():
                rounds[product].append(server.measure(options.seconds, options.connections))
    results = {
        product: {key: round(statistics.median(one[key] for one in measured), 2) for key in measured[0]}
        for product, measured in rounds.items()
    }
    print(results)
    options.file.write_text(json.dumps(results, indent=1) + "\n")


if __name__ == "__main__":
    main()
