"""Locks between the processes of a machine, and free ports for a region.

A lock is an abstract Unix socket. Like a port, it belongs to the network namespace, and is released when its process dies.
"""

import errno
import socket

from breakwater.client import BreakwaterError
from breakwater.waiting import wait_for

# A region's ports without its offset (docs/reference/ports.md). It binds most of them only when a resource needs one.
PORT_RANGES = (range(4566, 4570), range(8000, 8001), range(8111, 8211), range(15432, 15632), range(16379, 17179))
BLOCK_SIZE = 100
# It leaves room for regions that the user starts with small offsets.
FIRST_OFFSET = 3000
OFFSET_MAX = 48_000


def try_lock(name: str) -> socket.socket | None:
    lock = socket.socket(socket.AF_UNIX)
    try:
        lock.bind(f"\0breakwater/{name}")
    except OSError as error:
        lock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return lock


def lock(name: str, what: str, timeout: float) -> socket.socket:
    """Closing the socket releases the lock."""
    acquired = wait_for(lambda: try_lock(name), what=what, timeout=timeout, interval=0.05, ignore=())
    assert acquired
    return acquired


def claim_ports(first_offset: int) -> tuple[int, list[socket.socket]]:
    """Returns a port offset, and the locks that keep other test runs away from its ports."""
    # High offsets lie among the kernel's source ports, of which a busy machine may use some in every range.
    lower = range(min(first_offset, OFFSET_MAX) - BLOCK_SIZE, FIRST_OFFSET - 1, -BLOCK_SIZE)
    for offset in [*range(first_offset, OFFSET_MAX + 1, BLOCK_SIZE), *lower]:
        ports = [port + offset for ports in PORT_RANGES for port in ports]
        blocks = {port // BLOCK_SIZE for port in ports}
        locks = [acquired for block in blocks if (acquired := try_lock(f"ports/{block}"))]
        if len(locks) == len(blocks) and all(map(_is_free, ports)):
            return offset, locks
        for acquired in locks:
            acquired.close()
    lowest = min(first_offset, FIRST_OFFSET)
    raise BreakwaterError(f"There are no free ports for a region at the offsets from {lowest} to {OFFSET_MAX}.")


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
