"""The chapters, in the order in which they run. Each comes after those that it needs."""

from story.chapters import (
    alarm,
    cache,
    cloudtrail,
    config,
    dax,
    envelope,
    replicas,
    root,
    runbook,
    scale_up,
    secret,
    shop,
    split,
    stack,
    zone,
)
from story.context import Chapter

MODULES = (root, stack, secret, shop, alarm, scale_up, replicas, cache, zone, split, dax, envelope, config, runbook, cloudtrail)
CHAPTERS: dict[str, Chapter] = {module.CHAPTER.name: module.CHAPTER for module in MODULES}


def plan(chosen: list[str]) -> list[Chapter]:
    """Returns the chosen chapters, and those that they need."""
    names = set(chosen)
    for chapter in reversed(CHAPTERS.values()):
        if chapter.name in names:
            names.update(chapter.needs)
    return [chapter for chapter in CHAPTERS.values() if chapter.name in names]
