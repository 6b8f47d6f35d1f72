"""Lists the chunks of blobs on a region's disks."""

import contextlib
import pathlib

SLOTS, SLOT_BYTES, ID_BYTES = 1_024, 32, 16


def stored_chunks(hosts: pathlib.Path, host: str = "*") -> set[tuple[str, str]]:
    """Returns the host and the id of each chunk, whether it has a file or a slot in a pack."""
    chunks: set[tuple[str, str]] = set()
    for folder in hosts.glob(host):
        ids = {path.name for path in folder.glob("data/blobs/shards/*/" + "?" * 32)}
        for path in folder.glob("data/blobs/packs/*"):
            # A pack is removed when it has been rewritten.
            with contextlib.suppress(FileNotFoundError), path.open("rb") as pack:
                slots = [pack.read(SLOT_BYTES) for _ in range(SLOTS)]
                ids.update(slot[:ID_BYTES].hex() for slot in slots if any(slot))
        chunks.update((folder.name, chunk) for chunk in ids)
    return chunks
