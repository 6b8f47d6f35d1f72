"""The load and the waits of the Python package. They need no region."""

import http.server
import threading

import pytest
from breakwater import HttpError, Load, WaitTimeout, wait_for


def test_a_load_reports_errors_and_lost_writes():
    stored, dropped, refused = set(), [], []

    def write(key):
        if key.endswith("3"):
            refused.append(key)
            raise OSError("refused")
        if key.endswith("5"):
            dropped.append(key)
        else:
            stored.add(key)

    with Load(write, workers=1, interval=0.001, timeout=600) as load:
        assert len(load.wait(30)) == 30
    assert refused and [call.key for call in load.errors] == refused
    assert dropped and load.lost(stored) == load.lost(stored.__contains__) == dropped
    assert load.lost(key.encode() for key in stored) == load.lost([(key,) for key in stored]) == dropped
    with pytest.raises(TypeError, match="not dict"):
        load.lost([{"id": key} for key in stored])
    assert len(load.calls) == len(stored) + len(dropped) + len(refused)


def test_coroutines_are_run():
    async def write(key):
        if key.endswith("1"):
            raise OSError("refused")

    async def exists(key):
        return not key.endswith("2")

    with Load(write, workers=1, interval=0.001, timeout=600) as load:
        load.wait(3)
    assert load.errors[0].key.endswith("-1") and load.lost(exists)[0].endswith("-2")


def test_calls_that_hang_are_errors_and_a_pause_until_the_end():
    is_frozen, release = threading.Event(), threading.Event()
    with Load(lambda key: is_frozen.is_set() and release.wait(), interval=0.001, timeout=0.2) as load:
        load.wait(3)
        is_frozen.set()
        before = len(load.errors)
        # More than there are workers, so those that hang were replaced.
        wait_for(lambda: len(load.errors) >= before + 4)
        with pytest.raises(WaitTimeout, match="but 0 did.*took more than 0.2 s"):
            load.wait(timeout=0.1)
    calls = load.calls
    release.set()
    assert isinstance(calls[-1].error, TimeoutError)
    pause = load.pauses(0.2)[-1]
    assert pause.start == max(call.end for call in calls if call.ok)
    assert pause.end >= calls[-1].end
    assert load.longest_pause >= pause.seconds


def test_a_load_without_a_success_proves_nothing():
    with Load(lambda key: 1 / 0) as load:
        wait_for(lambda: load.errors)
    with pytest.raises(AssertionError, match="No call was acknowledged.*ZeroDivisionError"):
        load.lost([])


def test_a_load_of_a_url_reads_its_writes_back():
    stored = {}

    class Store(http.server.BaseHTTPRequestHandler):
        def do_PUT(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if not self.path.endswith(("-1", "-2")):
                stored[self.path] = body.decode()
            self.send_response(503 if self.path.endswith("-2") else 200)
            self.end_headers()

        def do_GET(self):
            self.send_response(200 if self.path in stored else 404)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Store) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/{{key}}"
        with Load.http(url, "PUT", body='{"id": "{key}"}', workers=1, interval=0.001, timeout=600) as load:
            load.wait(5)
        assert load.lost() == [load.calls[1].key]
        server.shutdown()
    [failed] = load.errors
    assert isinstance(failed.error, HttpError) and failed.error.status == 503
    assert stored[f"/{load.calls[0].key}"] == f'{{"id": "{load.calls[0].key}"}}'


def test_a_wait_that_fails_shows_what_it_last_saw():
    with pytest.raises(WaitTimeout, match="for the table. The last result was 'CREATING'"):
        wait_for(lambda: "CREATING", "ACTIVE".__eq__, what="the table", timeout=0.05)
    with pytest.raises(WaitTimeout, match="The last error was KeyError: 'Table'"):
        wait_for(lambda: {}["Table"], timeout=0.05)
