"""The servers that S3 is compared with. They listen only on loopback."""

import json
import pathlib
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

HOST = "127.99.0.9"
ACCESS_KEY, SECRET_KEY = "bench", "bench-secret"
START_TIMEOUT_S = 120


@contextmanager
def server(folder: pathlib.Path, port: int, command: list[str]) -> Iterator[None]:
    """Runs a command until the block ends, and first waits for its port."""
    folder.mkdir(parents=True)
    with (folder / "log").open("w") as log:
        process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            with socket.socket() as probe:
                if probe.connect_ex((HOST, port)) == 0:
                    break
            if process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"{command[:2]} didn't start: {(folder / 'log').read_text()[-2_000:]}")
            time.sleep(0.2)
        yield
    finally:
        process.kill()
        process.wait()


@contextmanager
def moto(folder: pathlib.Path, port: int) -> Iterator[str]:
    """Keeps one copy, in memory and temporary files, and checks no signatures. Yields its endpoint."""
    with server(folder / "moto", port, [sys.executable, "-m", "moto.server", "-H", HOST, "-p", str(port)]):
        yield f"http://{HOST}:{port}"


@contextmanager
def seaweedfs(weed: str, folder: pathlib.Path, port: int, synced: bool) -> Iterator[str]:
    """A master, three volume servers and a filer, with three copies of contents and one of metadata. Yields its endpoint.

    Version 4.18 ignores its own option `fsync` for S3's requests. So the file system syncs each write to a volume, by the
    attribute `S`. The volumes' indexes and the filer's metadata are never synced.
    """
    identity = {"name": "bench", "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}], "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    master, filer = f"-master={HOST}:{port + 1}", port + 5

    def command(kind: str, port: int, *options: str) -> list[str]:
        return [weed, kind, f"-ip={HOST}", f"-ip.bind={HOST}", f"-port={port}", *options]

    with ExitStack() as servers:
        options = ["-mdir=.", "-peers=none", "-defaultReplication=002", "-volumeSizeLimitMB=4096", "-telemetry=false"]
        servers.enter_context(server(folder / "master", port + 1, command("master", port + 1, *options)))
        for volume in range(port + 2, port + 5):
            data = folder / f"data-{volume}"
            data.mkdir()
            if synced:
                subprocess.run(["chattr", "+S", data], check=True)
            options = [master, f"-dir={data}", "-dir.idx=.", "-max=40"]
            servers.enter_context(server(folder / f"volume-{volume}", volume, command("volume", volume, *options)))
        options = [master, "-s3", f"-s3.ip.bind={HOST}", f"-s3.port={port}", "-s3.port.iceberg=0",
                   "-defaultReplicaPlacement=002",
                   f"-s3.config={folder / 's3.json'}", "-localSocket=filer.sock", "-s3.localSocket=s3.sock"]
        servers.enter_context(server(folder / "filer", port, command("filer", filer, *options)))
        yield f"http://{HOST}:{port}"
