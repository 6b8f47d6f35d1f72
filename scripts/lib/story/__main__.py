"""Reads the arguments, starts the region, runs the chapters, and removes the region."""

import argparse
import pathlib
import signal
import sys
import time
import traceback

from story import output
from story.chapters import CHAPTERS, plan
from story.checks import CheckFailed
from story.context import Story
from story.region import Region
from story.runner import run_chapters

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
INTERRUPTED = 130
PORT_OFFSET_MAX = 14_000


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/story", allow_abbrev=False)
    parser.add_argument("--binary", type=pathlib.Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--keep", action="store_true")
    parser.add_argument("--port-offset", type=int, default=4_000, metavar="N")
    parser.add_argument("chapters", nargs="*", metavar="CHAPTER")
    arguments = parser.parse_intermixed_args()
    if unknown := [name for name in arguments.chapters if name not in CHAPTERS]:
        parser.error(f"there is no chapter {unknown[0]}: scripts/story --list prints them")
    if not 0 <= arguments.port_offset <= PORT_OFFSET_MAX:
        parser.error(f"--port-offset must be between 0 and {PORT_OFFSET_MAX}")
    return arguments


def start_and_run(story: Story, chosen: list[str]) -> None:
    region, started = story.region, time.monotonic()
    output.heading("A shop on Breakwater")
    region.start()
    output.paragraph(f"A new region is running: {len(region.hosts())} hosts in three zones. Watch it on the live map:")
    output.command(region.console_link())
    output.paragraph("The link signs in once. This command prints another:")
    output.command(region.command_line("console"))
    run_chapters(story, plan(chosen), chosen)
    output.heading(f"The story passed in {output.duration(time.monotonic() - started)}")


def report_failure(story: Story, error: Exception) -> None:
    if isinstance(error, CheckFailed):
        output.failure(str(error))
    else:
        output.failure("".join(traceback.format_exception(error)))
    if story.load:
        for cause, count in story.load.since(time.monotonic() - 60).causes().most_common(3):
            output.paragraph(f"In the last minute, {count} requests to the shop failed with: {cause}")
    output.paragraph(f"The region's logs are in {story.region.save_logs()}")


def clean_up(story: Story, keep: bool) -> None:
    # A second Ctrl-C must not leave half a region behind.
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    region = story.region
    if story.load:
        story.load.stop()
    if keep:
        output.paragraph("The region keeps running" + (f", with the shop at {story.load.url}/bestsellers" if story.load else ""))
        output.paragraph("To use it, and to remove it:")
        output.command(region.profile_exports())
        output.command(f"{region.command_line('down', '--wipe')} && rm -r {region.folder}")
        return
    try:
        output.progress("removing the region")
    finally:
        region.remove()
    output.paragraph("The region was removed.")


def main() -> int:
    arguments = parse_arguments()
    if arguments.list:
        for chapter in CHAPTERS.values():
            print(f"{chapter.name:<12}{chapter.title}")
        return 0
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    story = Story(Region(arguments.binary, arguments.port_offset))
    try:
        start_and_run(story, arguments.chapters or list(CHAPTERS))
        return 0
    except KeyboardInterrupt:
        output.failure("Interrupted.")
        return INTERRUPTED
    except Exception as error:
        report_failure(story, error)
        return 1
    finally:
        clean_up(story, arguments.keep)


sys.exit(main())
