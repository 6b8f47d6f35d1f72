"""What the story prints. On a terminal it has colours, and a last line that shows what it is waiting for."""

import contextlib
import os
import shutil
import sys
import textwrap
import threading
from collections.abc import Iterator

IS_TERMINAL = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
HAS_COLOUR = IS_TERMINAL and not os.environ.get("NO_COLOR")
BOLD, FAINT, RED, GREEN, CYAN = "1", "2", "31", "32", "36"
CLEAR_LINE = "\r\x1b[K" if IS_TERMINAL else ""
WIDTH_MAX = 110

_is_muted = False


def styled(text: str, style: str) -> str:
    return f"\x1b[{style}m{text}\x1b[0m" if HAS_COLOUR else text


def width() -> int:
    return max(40, min(WIDTH_MAX, shutil.get_terminal_size((WIDTH_MAX, 0)).columns - 1))


def line(text: str = "") -> None:
    if not _is_muted:
        print(CLEAR_LINE + text, flush=True)


def wrap(text: str, indent: str) -> str:
    return textwrap.fill(
        text, width(), initial_indent=indent, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def heading(text: str) -> None:
    line("\n" + styled(f"━━ {text} ".ljust(width(), "━"), BOLD))


def paragraph(text: str) -> None:
    line(wrap(text, "   "))


def command(text: str) -> None:
    """It isn't wrapped, so that it can be copied."""
    line("     " + styled(text, CYAN))


def passed(text: str) -> None:
    line(f"   {styled('✓', GREEN)} {wrap(text, '     ').lstrip()}")


def note(text: str) -> None:
    line(styled(f"   · {wrap(text, '     ').lstrip()}", FAINT))


def figures(text: str) -> None:
    line("   " + styled(text, CYAN))


def failure(text: str) -> None:
    line(f"\n   {styled('✗ ' + text, RED)}")


def progress(text: str) -> None:
    """The next line replaces it."""
    if IS_TERMINAL and threading.current_thread() is threading.main_thread():
        print(CLEAR_LINE + styled(f"   … {text}"[: width()], FAINT), end="", flush=True)


@contextlib.contextmanager
def muted() -> Iterator[None]:
    global _is_muted
    _is_muted = True
    try:
        yield
    finally:
        _is_muted = False


def duration(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest} s" if minutes else f"{rest} s"


def milliseconds(seconds: float) -> str:
    return f"{seconds * 1000:,.0f} ms" if seconds >= 0.01 else f"{seconds * 1000:.1f} ms"


def count(number: int, noun: str) -> str:
    return f"{number:,} {noun}" + ("" if number == 1 else "s")
