"""An mdBook preprocessor that makes the links of the manual, which are written for a checkout, work on the site too.

mdBook renames README.md to index.md, but not the links to it, and publishes nothing outside of docs/. So a file of the
repository that a page links to becomes a page under `repository/`, and such an image is embedded.
"""

import base64
import json
import mimetypes
import pathlib
import posixpath
import re
import sys
from collections.abc import Iterator
from typing import Any

LINK = re.compile(r"\]\((?!\w+:)([^)#\s]+)")
FENCED_BLOCK = re.compile(r"(^ *```.*?^ *``` *$)", re.MULTILINE | re.DOTALL)


def chapters(items: list[Any]) -> Iterator[dict[str, Any]]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def site_path(file: str) -> str:
    """The page that shows a file of the repository. Source files are pages too, because browsers would download them."""
    if not file.endswith(".md"):
        return f"repository/{file}.md"
    path = file.removeprefix("docs/") if file.startswith("docs/") else f"repository/{file}"
    return re.sub(r"(^|/)README\.md$", r"\1index.md", path)


def rewrite(text: str, source: str, linked: list[str]) -> str:
    """Rewrites the links of the file `source`, and appends the files that need a page to `linked`."""

    def replace(link: re.Match[str]) -> str:
        file = posixpath.normpath(posixpath.join(posixpath.dirname(source), link[1]))
        media_type = mimetypes.guess_type(file)[0] or ""
        if media_type.startswith("image/"):
            if file.startswith("docs/"):
                return link[0]
            return f"](data:{media_type};base64,{base64.b64encode(pathlib.Path(file).read_bytes()).decode()}"
        page = site_path(file)
        if page.startswith("repository/") and file not in linked:
            linked.append(file)
        return "](" + posixpath.relpath(page, posixpath.dirname(site_path(source)) or ".")

    parts = FENCED_BLOCK.split(text)
    return "".join(part if number % 2 else LINK.sub(replace, part) for number, part in enumerate(parts))


def chapter_of(file: str, linked: list[str]) -> dict[str, Any]:
    path = pathlib.Path(file)
    text = path.read_text()
    content = rewrite(text, file, linked) if path.suffix == ".md" else f"# {file}\n\n````{path.suffix[1:]}\n{text}````\n"
    page = site_path(file)
    return {"name": path.name, "content": content, "path": page, "source_path": page, "sub_items": [], "parent_names": []}


def main() -> None:
    # mdBook first calls with `supports RENDERER`, and expects only the exit code.
    if len(sys.argv) > 1:
        return
    _context, book = json.load(sys.stdin)
    linked: list[str] = []
    for chapter in chapters(book["items"]):
        chapter["content"] = rewrite(chapter["content"], f"docs/{chapter['source_path']}", linked)
    book["items"].append({"PartTitle": "Linked files"})
    # The list grows while it is read, if a linked page has links of its own.
    for file in linked:
        book["items"].append({"Chapter": chapter_of(file, linked)})
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
