"""Runs chapters in order, and prints how the shop did during each."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from story import output
from story.checks import require
from story.context import Chapter, Story
from story.load import Window

# The share of requests that may fail during a chapter that doesn't interrupt the shop.
ERROR_SHARE_MAX = 0.01


def in_background(work: Callable[[Story], Any], story: Story) -> Future[Any]:
    """An executor would delay the exit after Ctrl-C until the work has ended."""
    future: Future[Any] = Future()

    def run() -> None:
        try:
            future.set_result(work(story))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def start_preparations(story: Story, remaining: list[Chapter]) -> None:
    """They wait for the shop's deployment, which needs the CPU. The chapters after it mostly wait."""
    names = {chapter.name for chapter in remaining}
    for chapter in remaining:
        if chapter.prepare and chapter.name not in story.preparations and names.isdisjoint({"shop", *chapter.needs}):
            story.preparations[chapter.name] = in_background(chapter.prepare, story)


def run_chapter(story: Story, chapter: Chapter) -> Window | None:
    started = time.monotonic()
    chapter.run(story)
    if not story.load:
        return None
    story.load.wait_until_healthy()
    window = story.load.since(started)
    output.line()
    output.figures(
        f"The shop: {window.rate():.0f} requests/s, {output.count(window.errors(), 'error')}, "
        f"p50 {window.latency(0.5)}, p99 {window.latency(0.99)}"
    )
    require(
        chapter.causes_errors or window.errors() <= ERROR_SHARE_MAX * len(window.results),
        f"{window.errors()} of {len(window.results)} requests failed during the chapter {chapter.name}.",
    )
    return window


def summary_row(name: str, elapsed: str, rate: str = "", errors: str = "", median: str = "", tail: str = "") -> str:
    return f"   {name:<12}{elapsed:>12}{rate:>12}{errors:>9}{median:>11}{tail:>11}".rstrip()


def run_chapters(story: Story, chapters: list[Chapter], chosen: list[str]) -> None:
    """Chapters that weren't chosen only set things up, and print one line."""
    rows: list[str] = []
    for position, chapter in enumerate(chapters):
        start_preparations(story, chapters[position:])
        started = time.monotonic()
        if chapter.name not in chosen:
            output.note(f"Setting up: {chapter.title}")
            with output.muted():
                chapter.run(story)
            continue
        output.heading(f"{len(rows) + 1}/{len(set(chosen))}  {chapter.title}")
        output.paragraph(chapter.text)
        output.line()
        window = run_chapter(story, chapter)
        shop = [f"{window.rate():.0f}", str(window.errors()), window.latency(0.5), window.latency(0.99)] if window else []
        rows.append(summary_row(chapter.name, output.duration(time.monotonic() - started), *shop))

    output.heading("Summary")
    output.line(output.styled(summary_row("chapter", "time", "requests/s", "errors", "p50", "p99"), output.FAINT))
    for row in rows:
        output.line(row)
    if story.load:
        output.line()
        output.passed(f"The database has all {story.check_orders():,} orders that the shop acknowledged.")
