"""The parts of an instance's user data program that need neither an instance nor a region."""

import functools
import gzip
import http.server
import importlib
import pathlib
import random
import sys
import threading
from collections import Counter

import pytest
import yaml

sys.path.append(str(pathlib.Path(__file__).parents[3] / "nodes/compute/guest/bin"))
disks, parts, system, templates, users = (
    importlib.import_module(f"cloud_{name}") for name in ("disks", "parts", "system", "templates", "users")
)
user_data = importlib.import_module("user_data")


@pytest.fixture(autouse=True)
def instance_data(monkeypatch):
    source = templates.with_aliases({"meta-data": {"local-ipv4": "10.0.0.5"}})
    monkeypatch.setattr(templates, "instance_data", lambda: {"v1": {"region": "us-east-1"}, "ds": source})


def read(directory, text):
    """Returns the program after reading, and its problems. Nothing of the user data runs."""
    program, problems = user_data.UserData(directory), directory / "problems"
    program.attempt("reading", program.read, text if isinstance(text, bytes) else text.encode())
    return program, problems.read_text().splitlines() if problems.exists() else []


def test_the_parts_of_an_archive_are_merged(tmp_path):
    entries = [
        {"type": "text/cloud-config", "content": "runcmd: [one]\nchpasswd: {expire: false}"},
        {"content": "runcmd: [two]\nchpasswd: {list: ['a:b']}"},
        "#!/bin/sh\necho script",
        {"type": "text/cloud-boothook", "content": "echo hook"},
    ]
    program, problems = read(tmp_path, "#cloud-config-archive\n" + yaml.safe_dump(entries))
    assert program.config == {"runcmd": ["one", "two"], "chpasswd": {"expire": False, "list": ["a:b"]}}
    assert (program.scripts[parts.SCRIPT], program.scripts[parts.BOOT_HOOK]) == ([b"#!/bin/sh\necho script"], [b"echo hook"])
    assert problems == []


def test_an_included_url_is_a_part(tmp_path):
    (tmp_path / "part").write_text("#cloud-config\nruncmd: [included]")
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        program, problems = read(tmp_path, f"#include\n# A comment.\n\nhttp://127.0.0.1:{server.server_port}/part\n")
    assert (program.config, problems) == ({"runcmd": ["included"]}, [])


def test_a_template_has_the_metadata_and_marks_undefined_variables(tmp_path):
    line = "{{ v1.region }} {{ ds.meta_data.local_ipv4 }} {{ ds['meta-data']['local-ipv4'] }} {{ a | default(1) }} {{ v1.b }}"
    program, problems = read(tmp_path, f"## template: jinja\n#!/bin/sh\n{line}\n")
    assert program.scripts[parts.SCRIPT] == [b"#!/bin/sh\nus-east-1 10.0.0.5 10.0.0.5 1 CI_MISSING_JINJA_VAR/b\n"]
    assert problems == ["warning: the template's variable b is undefined"]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("#cloud-config\nsnap: {}", "warning: ignoring the unsupported #cloud-config key snap"),
        ("#cloud-config\noutput: {all: '> /var/log/mine'}", "warning: ignoring the unsupported #cloud-config key output"),
        ("#part-handler\n", "warning: ignoring a part of type text/plain"),
        ("#cloud-config\n- a list", "error: reading #cloud-config failed: it is not a mapping"),
        ("#cloud-config\npassword: hunter2: x", "error: reading #cloud-config failed: invalid YAML in line 2"),
        ("#cloud-config-archive\n- type: text/x-shellscript", "error: reading failed: an entry of the archive has no text"),
        ("## template: jinja\n{% if %}", "error: reading failed"),
        ("#include\nfile:///etc/passwd", "error: reading failed: a URL must begin with http"),
        ("## template: jinja\n" * 20, "error: reading failed: it has more than 10 levels"),
        (gzip.compress(bytes(2 << 20)), "error: reading failed: it has more than"),
    ],
    ids=lambda value: repr(value)[:30],
)
def test_what_has_no_effect_is_reported(tmp_path, monkeypatch, text, problem):
    monkeypatch.setattr(parts, "BYTES_MAX", 1 << 20)
    program, [reported] = read(tmp_path, text)
    assert reported.startswith(problem) and "hunter2" not in reported
    assert program.has_failed == problem.startswith("error")


def test_any_user_data_is_read_or_reported(tmp_path):
    pieces = ["#cloud-config", "-archive", "#!", "## template: jinja", "Content-Type: ", "\n", "\n", "- ", "users: ", "{{", "a"]
    generator, outcomes = random.Random(1), Counter()
    for number in range(300):
        (directory := tmp_path / str(number)).mkdir()
        text = generator.choice(pieces[:5]) + "".join(generator.choices(pieces, k=generator.randrange(6)))
        program, problems = read(directory, text)
        assert not program.has_failed or problems[-1].startswith("error: ")
        outcomes[program.has_failed] += 1
    assert outcomes[True] and outcomes[False]


def test_users_and_groups_have_several_forms():
    config = {"users": ["default", "ann, bob", {"name": "eve", "ssh-authorized-keys": ["k"]}], "groups": ["a,b", {"c": ["ann"]}]}
    assert users.users_of(config) == [{"name": "ann"}, {"name": "bob"}, {"name": "eve", "ssh_authorized_keys": ["k"]}]
    assert users.groups_of(config) == {"a": [], "b": [], "c": ["ann"]}
    assert users.users_of({"users": {"ann": {"uid": 7}, "bob": False}}) == [{"name": "ann", "uid": 7}]
    assert users.default_users({"system_info": {"default_user": {"name": "ops"}}}) == ["ops"]
    command = users.useradd_command({"name": "ann", "gecos": "-x y", "system": True, "passwd": "secret"})
    assert command == ["useradd", "--system", "--comment=-x y", "--no-create-home", "ann"]
    for name in ("--root=/", "a b", "a\nroot ALL", ""):
        with pytest.raises(ValueError, match="not a valid name"):
            users.users_of({"users": [{"name": name}]})


def test_passwords_have_several_forms():
    config = {"chpasswd": {"list": "a:x:y\nb:$6$salt$hash\n", "users": [{"name": "c", "password": 1234, "type": "text"}]}}
    assert users.passwords_of(config) == [("a", "x:y", False), ("b", "$6$salt$hash", True), ("c", "1234", False)]
    assert users.passwords_of({"user": "ops", "password": "p"}) == [("ops", "p", False)]


def test_a_host_name_comes_from_either_key():
    assert system.host_names({"fqdn": "web.shop.example"}) == ("web", "web.shop.example")
    assert system.host_names({"hostname": "app", "fqdn": "web.shop.example"}) == ("app", "web.shop.example")
    with pytest.raises(ValueError, match="host name"):
        system.host_names({"hostname": "web\n10.0.0.1 other"})


def test_mounts_get_default_fields_and_stay_one_line():
    mounts = [["xvdf", "/my data\n"], ["sdg", "/old"], ["sdg", None], ["ephemeral0"], ["LABEL=a", "/a", "xfs", "ro", 0, 0]]
    assert [disks.fstab_line(entry).split("\t") for entry in disks.fstab_entries({"mounts": mounts})] == [
        ["/dev/xvdf", "/my\\040data\\012", "auto", "defaults,nofail,comment=cloudconfig", "0", "2"],
        ["LABEL=a", "/a", "xfs", "ro,comment=cloudconfig", "0", "0"],
    ]
