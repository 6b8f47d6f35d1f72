"""The sections `files` and `sources` of cfn-init."""

from __future__ import annotations

import base64
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import urllib.parse
import zipfile
from typing import Any

from cfn_client import Credentials, Failure, region_settings, role_credentials, select, send, send_to_region

S3_HOST = re.compile(r"(?:(.+)\.)?s3(?:[.-][a-z0-9-]+)*\.amazonaws\.com")
SECTION = re.compile(r"\{\{([#^])\s*(\S+?)\s*\}\}(.*?)\{\{/\s*\2\s*\}\}", re.DOTALL)
TAG = re.compile(SECTION.pattern + r"|\{\{!.*?\}\}|\{\{\{\s*(\S+?)\s*\}\}\}|\{\{&?\s*(\S+?)\s*\}\}", re.DOTALL)
STANDALONE_TAG = re.compile(r"^[ \t]*(\{\{[#^/!][^}]*\}\})[ \t]*\r?\n", re.MULTILINE)


def render(template: str, contexts: list[Any]) -> str:
    """Renders Mustache's variables, sections and comments, without escaping. The innermost context is the first."""

    def replace(tag: re.Match[str]) -> str:
        mark, name = tag[1], tag[2] or tag[4] or tag[5]
        if not name:
            return ""
        values = (context if name == "." else select(context, name) for context in contexts)
        value = next((value for value in values if value is not None), None)
        if mark == "^":
            return "" if value else render(tag[3], contexts)
        if mark == "#":
            items = value if isinstance(value, list) else [value] if value else []
            return "".join(render(tag[3], [item, *contexts]) for item in items)
        return "" if value is None else value if isinstance(value, str) else json.dumps(value)

    return TAG.sub(replace, template)


def s3_object(url: urllib.parse.SplitResult) -> str | None:
    """Returns `BUCKET/KEY` if the URL addresses S3, at AWS's names or at the region's endpoint."""
    path = urllib.parse.unquote(url.path).lstrip("/")
    if host := S3_HOST.fullmatch(url.hostname or ""):
        return f"{host[1]}/{path}" if host[1] else path
    is_endpoint = url.netloc == urllib.parse.urlsplit(region_settings()["AWS_ENDPOINT_URL"]).netloc
    return path if is_endpoint else None


def download(url: str, authentications: dict[str, Any], name: str | None = None) -> bytes:
    """`authentications` is `AWS::CloudFormation::Authentication`, and `name` selects one of them."""
    parts = urllib.parse.urlsplit(url)
    location = s3_object(parts)

    def applies(one: dict[str, Any]) -> bool:
        prefixes = (uri.split("://")[-1].rstrip("/") + "/" for uri in one.get("uris", []))
        has_bucket = location is not None and location.split("/")[0] in one.get("buckets", [])
        return has_bucket or f"{parts.netloc}{parts.path}/".startswith(tuple(prefixes))

    if name and name not in authentications:
        raise Failure(f"the authentication {name} is not defined")
    authentication: dict[str, Any] = authentications[name] if name else next(filter(applies, authentications.values()), {})
    kind = authentication.get("type", "").lower()
    if kind == "basic":
        password = base64.b64encode(f"{authentication['username']}:{authentication['password']}".encode()).decode()
        return send("GET", url, headers={"authorization": f"Basic {password}"})
    if kind == "s3":
        credentials = (
            Credentials(authentication["accessKeyId"], authentication["secretKey"])
            if "accessKeyId" in authentication
            else role_credentials(authentication.get("roleName"))
        )
        query = urllib.parse.urlencode(sorted(urllib.parse.parse_qsl(parts.query)), quote_via=urllib.parse.quote)
        path = urllib.parse.quote(location or urllib.parse.unquote(parts.path).lstrip("/"))
        return send_to_region("s3", f"/{path}", credentials, query)
    if location:
        try:
            return send_to_region("s3", f"/{urllib.parse.quote(location)}", None, parts.query)
        except Failure as failure:
            # It may be a public bucket at AWS.
            if not str(failure).startswith("NoSuchBucket"):
                raise
    return send("GET", url)


def content_of(file: dict[str, Any], authentications: dict[str, Any]) -> bytes:
    if "content" in file:
        content = file["content"]
        data = (content if isinstance(content, str) else json.dumps(content, indent=4)).encode()
        if file.get("encoding") == "base64":
            data = base64.b64decode(data)
    elif "source" in file:
        data = download(file["source"], authentications, file.get("authentication"))
    else:
        raise Failure("a file needs content or a source")
    return render(STANDALONE_TAG.sub(r"\1", data.decode()), [file["context"]]).encode() if "context" in file else data


def write_file(name: str, file: dict[str, Any], authentications: dict[str, Any]) -> bool:
    """Returns whether the content changed."""
    path, data = pathlib.Path(name), content_of(file, authentications)
    mode = int(str(file["mode"]), 8) if "mode" in file else None
    path.parent.mkdir(parents=True, exist_ok=True)
    if mode is not None and mode >> 12 == 0o12:
        is_changed = not path.is_symlink() or os.readlink(path) != data.decode()
        path.unlink(missing_ok=True)
        path.symlink_to(data.decode())
        return is_changed
    path = path.resolve()
    previous = path.stat() if path.exists() else None
    is_changed = previous is None or path.read_bytes() != data
    # The file is readable only by root until it has its owner and mode.
    with tempfile.TemporaryDirectory(dir=path.parent) as directory:
        new = pathlib.Path(directory, "new")
        new.write_bytes(data)
        if previous:
            os.chown(new, previous.st_uid, previous.st_gid)
        if "owner" in file or "group" in file:
            shutil.chown(new, file.get("owner", new.stat().st_uid), file.get("group", new.stat().st_gid))
        new.chmod((mode if mode is not None else previous.st_mode if previous else 0o644) & 0o7777)
        new.replace(path)
    return is_changed


def unpack(directory: str, url: str, authentications: dict[str, Any]) -> None:
    """Unpacks a zip or tar archive. GitHub's archives lose their top directory, as at AWS."""
    data, parts = download(url, authentications), urllib.parse.urlsplit(url)
    is_wrapped = parts.hostname == "github.com" and re.search("/(tarball|zipball)/", parts.path)
    with tempfile.TemporaryDirectory(dir="/var/tmp") as temporary:
        archive, root = pathlib.Path(temporary, "archive"), pathlib.Path(temporary, "root")
        archive.write_bytes(data)
        root.mkdir()
        if data.startswith(b"PK") and zipfile.is_zipfile(archive):
            # This ignores the archive's modes. Many programs that write zip files make them readable only by their owner.
            shutil.unpack_archive(archive, root, "zip")
        elif subprocess.run(["tar", "--no-same-owner", "-xf", str(archive)], cwd=root).returncode != 0:
            raise Failure(f"the source of {directory} is not a zip or tar archive")
        os.makedirs(directory, exist_ok=True)
        entries = [str(entry) for entry in (next(root.iterdir()) if is_wrapped else root).iterdir()]
        if entries:
            subprocess.run(["cp", "-dRf", "--preserve=mode,timestamps", "-t", directory, *entries], check=True)
