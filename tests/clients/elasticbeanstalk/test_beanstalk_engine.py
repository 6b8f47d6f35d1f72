"""The parts of Elastic Beanstalk's platform engine that need neither an instance nor a region."""

import codecs
import importlib
import json
import os
import pathlib
import random
import stat
import subprocess
import sys
import zipfile
from collections import Counter
from datetime import UTC, datetime

import pytest

GUEST = pathlib.Path(__file__).parents[3] / "nodes/compute/guest"
sys.path += [str(GUEST / "bin"), str(GUEST / "beanstalk")]
bundles, extensions, logs, processes, proxy, runtimes, statistics, steps = (
    importlib.import_module(f"eb_{name}")
    for name in ("bundle", "extensions", "logs", "processes", "proxy", "runtimes", "statistics", "steps")
)
cron, cursors = importlib.import_module("eb_cron"), importlib.import_module("eb_log_cursors")
apache = importlib.import_module("eb_apache")
LINK = stat.S_IFLNK | 0o777


def unpack(directory, *entries):
    """An entry is a name, a content and optionally a mode."""
    with zipfile.ZipFile(directory / "bundle.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content, *mode in entries:
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (mode or [0o600])[0] << 16
            archive.writestr(entry, content)
    bundles.unpack(directory / "bundle.zip", directory / "root")
    return directory / "root"


def test_bundles_from_windows_and_macos_unpack(tmp_path):
    root = unpack(
        tmp_path,
        ("static\\", ""),
        ("static\\css\\site.css", "body {}"),
        ("./run.sh", "true", 0o4700),
        ("__MACOSX/._run.sh", "junk"),
        ("current", "static/css", LINK),
    )
    assert sorted(path.name for path in root.iterdir()) == ["current", "run.sh", "static"]
    assert (root / "current/site.css").read_text() == "body {}"
    assert [stat.S_IMODE((root / name).stat().st_mode) for name in ("run.sh", "static/css/site.css")] == [0o755, 0o644]


def test_a_name_in_utf8_without_its_flag_is_decoded():
    assert bundles.name_of(zipfile.ZipInfo("café.txt".encode().decode("cp437"))) == "café.txt"
    assert bundles.name_of(zipfile.ZipInfo("café.txt")) == "café.txt"


@pytest.mark.parametrize(
    ("entries", "message"),
    [
        ([("../outside", "x")], "leaves"),
        ([("a\\..\\..\\outside", "x")], "leaves"),
        ([("C:\\outside", "x")], "leaves"),
        ([("link", "..", LINK)], "the link link leaves"),
        ([("a/up", "..", LINK), ("link", "a/up/..", LINK)], "the link link leaves"),
        ([("link", "..", LINK), ("link/outside", "x")], "link is both"),
        ([("a", "x"), ("a/b", "x")], "a is both"),
    ],
)
def test_nothing_is_written_outside_the_folder(tmp_path, entries, message):
    with pytest.raises(steps.DeploymentError, match=message):
        unpack(tmp_path, *entries)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bundle.zip", "root"]


def test_an_absolute_path_is_refused(tmp_path):
    with pytest.raises(steps.DeploymentError, match="leaves"):
        unpack(tmp_path, (str(tmp_path / "outside"), "x"))


def test_a_bundle_past_the_limit_is_refused_before_it_is_unpacked(tmp_path, monkeypatch):
    monkeypatch.setattr(bundles, "UNPACKED_BYTES_MAX", 1 << 20)
    with pytest.raises(steps.DeploymentError, match="larger than 1 MiB"):
        unpack(tmp_path, ("a", bytes(1 << 20)), ("b", "x"))
    assert not (tmp_path / "root").exists()


def test_a_file_that_is_no_zip_is_refused(tmp_path):
    (tmp_path / "bundle.zip").write_text("text")
    with pytest.raises(steps.DeploymentError, match="not a valid zip file"):
        bundles.unpack(tmp_path / "bundle.zip", tmp_path / "root")


def test_a_single_top_folder_is_refused_unless_it_is_the_package(tmp_path):
    root = unpack(tmp_path, ("shop/application.py", ""), (".DS_Store", ""))
    bundles.check_top_folder(root, "shop")
    with pytest.raises(steps.DeploymentError, match="in the folder shop"):
        bundles.check_top_folder(root, "application")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_procfile_may_come_from_windows(encoding):
    content = "# comment\r\nweb: gunicorn shop:app \r\n\r\nworker-1:python é.py".encode(encoding)
    assert processes.parse_commands(content, "Procfile") == {"web": "gunicorn shop:app", "worker-1": "python é.py"}


@pytest.mark.parametrize("content", [b"gunicorn app", b"web:", b"../x: y", b"web: a\nweb: b", b"\xff", b"web: a\0"])
def test_an_invalid_procfile_is_refused(content):
    with pytest.raises(steps.DeploymentError, match="Procfile"):
        processes.parse_commands(content, "Procfile")


def test_any_procfile_is_parsed_or_refused():
    pieces = [b"web", b":", b" ", b"\r", b"\n", b"#", b"\0", b"\xff", b"\xd8", b"x", codecs.BOM_UTF8, codecs.BOM_UTF16_LE]
    generator, outcomes = random.Random(1), Counter()
    for _ in range(5000):
        try:
            commands = processes.parse_commands(b"".join(generator.choices(pieces, k=generator.randrange(9))), "Procfile")
        except steps.DeploymentError:
            outcomes["refused"] += 1
            continue
        outcomes["parsed"] += len(commands)
        for name, command in commands.items():
            assert processes.unit_text(name, command, 1).count("\n") == processes.unit_text("web", "x", 1).count("\n")
    assert outcomes["parsed"] and outcomes["refused"]


def test_a_command_stays_text_in_its_unit():
    assert 'ExecStart=/bin/bash -c "echo \\x22$$PORT\\x22 100%% \\x5c"\n' in processes.unit_text(
        "web", 'echo "$PORT" 100% \\', 80
    )


def test_only_workers_that_have_exited_since_the_start_fail_a_deployment(tmp_path):
    # Linux has no pid above 2**22.
    exited, running = (f"[INFO] Booting worker with pid: {pid}\n" * 6 for pid in (2**22 + 1, os.getpid()))
    output = tmp_path / "web.stdout.log"
    output.write_text(exited + running)
    processes.check_workers(output, len(exited))
    with pytest.raises(steps.DeploymentError, match="keep exiting"):
        processes.check_workers(output, 0)


def test_a_shell_reads_the_environment_file_unchanged(tmp_path):
    value = "a \"b\" 'c' $HOME `id` \\n \\\n# é\nOTHER=1\\"
    (tmp_path / "env").write_text(processes.environment_text({"VALUE": value, "not.a.name": "x"}))
    assert subprocess.check_output(["sh", "-ec", '. ./env; printf %s "$VALUE"'], cwd=tmp_path, text=True) == value


def test_a_hook_from_windows_runs_and_a_program_is_left_alone(tmp_path):
    hook, program = tmp_path / "hook", tmp_path / "program"
    hook.write_bytes(codecs.BOM_UTF8 + b"#!/bin/sh\r\necho done\r\n")
    program.write_bytes(b"\x7fELF\0\r\n")
    assert subprocess.check_output(extensions.prepare_hook(hook)) == b"done\n"
    assert extensions.prepare_hook(program) == [str(program)] and program.read_bytes() == b"\x7fELF\0\r\n"


def test_an_error_has_the_last_lines_of_its_step_without_values(tmp_path, monkeypatch):
    monkeypatch.setattr(steps, "log", lambda _: None)
    output, run = tmp_path / "log", steps.Steps()
    output.write_text("an earlier step\n")
    run.hide(["1", "postgres://shop:p%40ssword@db/shop", "line one\nline two"], [json.dumps({"key": 'a"b"c'})])
    with pytest.raises(steps.DeploymentError) as failure:
        script = "printf '%s\\n' 'login p@ssword' 'line two' 'a\\\"b\\\"c' 'code 1'; exit 3"
        run.run("Testing", ["sh", "-c", script], output=output)
    head = f"Testing failed: it exited with status 3. Last lines of {output}:"
    assert run.describe(failure.value).split("\n") == [head, "login ****", "****", "****", "code 1"]
    with output.open("a") as file:
        file.write(("é\x1b" * 2000 + "\n") * 50 + "the end\n")
    error = run.describe(failure.value)
    assert len(error.encode()) <= 4096 and error.endswith("the end") and "\x1b" not in error


def test_overlapping_values_are_masked_completely():
    assert steps.mask("<abcdefgh> <cdef>", ["abcde", "cdefgh", "cdef", ""]) == "<****> <****>"


def test_static_paths_stay_text_and_match_no_siblings():
    text = proxy.static_locations({"/static/": 'public"; x'})
    assert 'location = "/static" {' in text and 'location "/static/" {' in text
    assert 'alias "/var/app/current/public\\"; x/";' in text
    for mappings in ({"/a": "$uri"}, {"/": "public"}):
        with pytest.raises(steps.DeploymentError):
            proxy.static_locations(mappings)


def test_apache_gets_longer_static_paths_first():
    lines = apache.static_aliases({"/static/": 'public" x', "/static/images": "images"}).splitlines()
    assert [line for line in lines if line.startswith("Alias")] == [
        'Alias "/static/images" "/var/app/current/images"',
        'Alias "/static" "/var/app/current/public\\" x"',
    ]


def test_a_cron_file_with_a_dot_gets_a_name_that_cron_reads(tmp_path):
    for name in ("plain", "shop.cron", "shop.bak", ".placeholder"):
        (tmp_path / name).touch()
    read_by_cron = int(tmp_path.stat().st_mtime)
    for _ in range(2):
        extensions.link_cron_jobs(tmp_path)
    assert int(tmp_path.stat().st_mtime) > read_by_cron
    links = {path.name: path.readlink().name for path in tmp_path.iterdir() if path.is_symlink()}
    assert links == {"shop_cron--link": "shop.cron"}
    (tmp_path / "shop.cron").unlink()
    extensions.link_cron_jobs(tmp_path)
    assert not any(path.is_symlink() for path in tmp_path.iterdir())


def test_wsgi_paths_and_indirect_requirements():
    assert runtimes.wsgi_target("shop/wsgi.py") == "shop.wsgi" and runtimes.wsgi_target("a.b:app") == "a.b:app"
    assert not runtimes.INDIRECT_REQUIREMENT.search(b"flask==3.0.0\n# -r other.txt\n")
    assert all(map(runtimes.INDIRECT_REQUIREMENT.search, [b"flask\n-r base.txt", b"./wheel.whl", b"x @ git+https://x"]))


def test_requests_are_counted_by_status_with_percentiles():
    summary = statistics.summarize(Counter({b"200 0.001": 89, b"302 0.010": 1, b"404 0.020": 9, b"502 3.000": 1, b"bad": 5}))
    assert summary["responses"] == [89, 1, 9, 1]
    assert [summary["latency"][name] for name in ("P10", "P85", "P90", "P99", "P999")] == [0.001, 0.001, 0.01, 0.02, 3]
    assert statistics.summarize(Counter()) == {"responses": [0, 0, 0, 0], "latency": {}}


def test_a_large_log_is_rotated_and_links_are_not_sent(tmp_path, monkeypatch):
    monkeypatch.setattr(logs, "LOG_BYTES_MAX", 4)
    (tmp_path / "web.log").write_text("12345678")
    (tmp_path / "link.log").symlink_to("web.log")
    logs.rotate([f"{tmp_path}/*.log"])
    assert [(tmp_path / name).read_text() for name in ("web.log", "web.log.1")] == ["", "5678"]
    assert logs.find([f"{tmp_path}/*.log"]) == [tmp_path / "web.log"]


@pytest.fixture
def streamed(tmp_path, monkeypatch):
    monkeypatch.setattr(cursors, "CURSORS", tmp_path / "cursors.json")
    monkeypatch.setattr(cursors, "LOCK", tmp_path / "lock")
    return tmp_path / "web.log"


def acknowledge_batch(path):
    lines, cursor = cursors.next_batch(str(path), cursors.load().get(str(path)))
    cursors.store({str(path): cursor})
    return lines


def test_streaming_reads_each_line_once_in_any_order_of_writes_and_rotations(streamed, monkeypatch):
    monkeypatch.setattr(logs, "LOG_BYTES_MAX", 20)
    monkeypatch.setattr(cursors, "BATCH_BYTES_MAX", 16)
    written, received = [], []
    with streamed.open("a", buffering=1) as writer:
        for step in random.Random(1).choices(["write", "rotate", "send"], [3, 2, 1], k=300):
            if step == "write":
                written.append(str(len(written)))
                print(written[-1], file=writer)
            elif step == "rotate":
                cursors.rotate([str(streamed)])
            else:
                received += acknowledge_batch(streamed)
    received += [line for _ in range(50) for line in acknowledge_batch(streamed)]
    assert received == written and streamed.with_suffix(".log.1").exists()


def test_a_line_that_is_written_after_the_last_read_of_a_rotation_is_streamed(streamed, monkeypatch):
    remove_start = cursors.remove_start

    def write_and_remove(descriptor, size):
        with streamed.open("a") as writer:
            writer.write("late\n")
        return remove_start(descriptor, size) or pytest.skip("this file system can't remove the start of a file")

    monkeypatch.setattr(logs, "LOG_BYTES_MAX", 20)
    monkeypatch.setattr(cursors, "remove_start", write_and_remove)
    streamed.write_text("early\n" * 1000)
    acknowledge_batch(streamed)
    cursors.rotate([str(streamed)])
    assert [line for _ in range(5) for line in acknowledge_batch(streamed)] == ["early"] * 1000 + ["late"]


def test_streaming_splits_long_lines_waits_for_unfinished_ones_and_follows_a_truncation(streamed, monkeypatch):
    monkeypatch.setattr(cursors, "BATCH_BYTES_MAX", 4)
    streamed.write_bytes(b"123456\n\n\xff\nab")
    assert [acknowledge_batch(streamed) for _ in range(5)] == [[], ["1234"], ["56"], ["\ufffd"], []]
    streamed.write_text("new\n")
    assert [acknowledge_batch(streamed) for _ in range(2)] == [[], ["new"]]


def test_a_periodic_task_is_due_once_and_only_for_an_hour():
    noon = lambda day: int(datetime(2026, 3, day, 12, tzinfo=UTC).timestamp())
    # 0 12 10 3 sun
    schedule = {"fields": [1, 1 << 12, 1 << 10, 1 << 3, 1], "matches_either_day": True}
    assert [day for day in range(1, 16) if cron.matches(schedule, noon(day))] == [1, 8, 10, 15]
    assert not cron.matches(schedule | {"matches_either_day": False}, noon(10))
    spans = [(0, noon(8) - 1), (0, noon(8) + 3599), (0, noon(8) + 3600), (noon(8), noon(8) + 1)]
    assert [cron.last_occurrence(schedule, *span) for span in spans] == [None, noon(8), None, None]
