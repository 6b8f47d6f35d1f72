"""Makes mount and its relatives work with EBS volumes. The first argument is the name of the program.

An instance may not mount a disk by itself, so it asks its host for the mount, and attaches what it receives.
Everything that doesn't concern a volume is passed to the original program.
"""

import array
import ctypes
import getopt
import json
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any, NamedTuple, NoReturn

SOCKET = "\0breakwater-volumes"
NODES = "/dev/volumes"
CONNECT_TIMEOUT_S = 60
MOUNT_FAILED = 32
MOUNT_OPTIONS = "afinrsvwt:o:L:U:", ["all", "types=", "options=", "label=", "uuid=", "read-only", "rw", "verbose"]
LSBLK_OPTIONS = "abdfJlnpro:", ["all", "bytes", "nodeps", "fs", "json", "list", "noheadings", "paths", "raw", "output="]

# From linux/mount.h and linux/fcntl.h. The numbers of these system calls are the same on all architectures.
SYS_MOVE_MOUNT, SYS_MOUNT_SETATTR = 429, 442
AT_FDCWD = -100
MOVE_MOUNT_F_EMPTY_PATH = 4
MOUNT_ATTRIBUTES = {1: ("ro", "rw"), 2: ("nosuid", "suid"), 8: ("noexec", "exec")}
# From linux/fs.h, linux/prctl.h and linux/seccomp.h.
BLKFLSBUF, BLKBSZSET = 0x1261, 0x4008_1271
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
SYS_IOCTL = {"x86_64": 16, "aarch64": 29}


class DiskError(Exception):
    pass


class Entry(NamedTuple):
    """A line of /etc/fstab or of the mount table."""

    source: str
    target: str
    kind: str = "auto"
    options: str = "defaults"


def original(name: str) -> str:
    for directory in ("/usr/sbin", "/usr/bin", "/sbin", "/bin"):
        if os.path.exists(f"{directory}/{name}"):
            return f"{directory}/{name}"
    print(f"{name}: command not found", file=sys.stderr)
    sys.exit(127)


def pass_on(name: str, arguments: list[str]) -> NoReturn:
    # Python ignores this signal, and the program would inherit that.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execv(original(name), [name, *arguments])


def system_call(number: int, *arguments: int | bytes) -> None:
    values = [ctypes.c_long(value) if isinstance(value, int) else value for value in (number, *arguments)]
    if ctypes.CDLL(None, use_errno=True).syscall(*values) != 0:
        raise DiskError(os.strerror(ctypes.get_errno()))


def request(**members: str) -> tuple[Any, list[int]]:
    """Returns the host's response and the descriptors in it. It waits for a host that is restarting."""
    deadline = time.monotonic() + CONNECT_TIMEOUT_S
    with socket.socket(socket.AF_UNIX) as connection:
        while connection.connect_ex(SOCKET) != 0:
            if time.monotonic() > deadline:
                raise DiskError("the instance's host does not respond")
            time.sleep(0.1)
        # The host's processes have no id in the instance, so no user of the instance can pose as the host.
        if struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0] != 0:
            raise DiskError("a process of the instance has taken the host's socket")
        connection.sendall(json.dumps(members).encode() + b"\n")
        text, descriptors = b"", array.array("i")
        while not text.endswith(b"\n"):
            data, control, _, _ = connection.recvmsg(4096, socket.CMSG_SPACE(descriptors.itemsize))
            if not data:
                raise DiskError("the instance's host closed the connection")
            text += data
            for _, _, payload in control:
                descriptors.frombytes(payload)
    response = json.loads(text)
    if "error" in response:
        raise DiskError(response["error"])
    return response, list(descriptors)


def devices() -> dict[str, Any]:
    """The attached volumes, by a path as /dev/xvdf."""
    return dict(sorted((f"/dev/{device['name']}", device) for device in request(action="list")[0]["devices"]))


def probe(device: str) -> dict[str, str]:
    """The TYPE, UUID and LABEL of a device's file system."""
    command = [original("blkid"), "--probe", "--output", "export", device]
    lines = subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()
    return {key: re.sub(r"\\(.)", r"\1", value) for key, _, value in (line.partition("=") for line in lines)}


def find_device(source: str) -> str | None:
    """The attached volume that a path, UUID=... or LABEL=... names."""
    tag = re.fullmatch(r"""(UUID|LABEL)=["']?(.*?)["']?""", source) or re.fullmatch(r"/dev/disk/by-(uuid|label)/(.*)", source)
    if tag:
        return next((device for device in devices() if probe(device).get(tag[1].upper()) == tag[2]), None)
    directory, volume = os.path.split(os.path.realpath(source))
    if directory != NODES:
        return None
    return next((path for path, device in devices().items() if device["volume"] == volume), None)


def read_table(path: str) -> list[Entry]:
    with open(path, errors="surrogateescape") as table:
        rows = [line.split()[:4] for line in table if not line.lstrip().startswith("#")]
    unescaped = [[re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), field) for field in row] for row in rows]
    return [Entry(*row) for row in unescaped if len(row) >= 2]


def fstab() -> list[Entry]:
    return read_table("/etc/fstab") if os.path.exists("/etc/fstab") else []


def mounts_of(device: str | None) -> list[Entry]:
    return [entry for entry in read_table("/proc/self/mounts") if entry.source == device]


def mounted_at(target: str) -> Entry | None:
    path = os.path.realpath(target)
    return next((entry for entry in reversed(read_table("/proc/self/mounts")) if entry.target == path), None)


def mount_volume(device: str, entry: Entry) -> None:
    target = os.path.realpath(entry.target)
    if not os.path.isdir(target):
        raise DiskError(f"{entry.target}: mount point does not exist")
    if any(mounted.target == target for mounted in mounts_of(device)):
        raise DiskError(f"{entry.target}: {device} already mounted on {target}")
    kinds = entry.kind.split(",")
    if os.geteuid() == 0 and "auto" not in kinds and probe(device).get("TYPE", "")[:3] not in [kind[:3] for kind in kinds]:
        raise DiskError(f"{entry.target}: wrong fs type, bad option, bad superblock on {device}")
    try:
        [tree] = request(action="mount", device=os.path.basename(device), options=entry.options)[1]
        system_call(SYS_MOVE_MOUNT, tree, b"", AT_FDCWD, os.fsencode(target), MOVE_MOUNT_F_EMPTY_PATH)
        os.close(tree)
    except DiskError as error:
        raise DiskError(f"{entry.target}: {error}") from None


def remount(target: str, options: list[str]) -> None:
    """Changes the flags of the mount. Those of the file system itself belong to the host."""
    to_set = sum(bit for bit, (on, _) in MOUNT_ATTRIBUTES.items() if on in options)
    to_clear = sum(bit for bit, (on, off) in MOUNT_ATTRIBUTES.items() if off in options and on not in options)
    attributes = struct.pack("4Q", to_set, to_clear, 0, 0)
    system_call(SYS_MOUNT_SETATTR, AT_FDCWD, os.fsencode(target), 0, attributes, len(attributes))
    if "rw" in options and "ro" not in options and os.statvfs(target).f_flag & os.ST_RDONLY:
        raise DiskError(f"{target}: unmount the volume and mount it again to make it writable")


def mount_all(only_volumes: bool) -> int:
    status = 0
    for entry in fstab():
        options = entry.options.split(",")
        if "noauto" in options or entry.kind == "swap" or mounted_at(entry.target):
            continue
        try:
            if device := find_device(entry.source):
                if only_volumes:
                    os.makedirs(entry.target, exist_ok=True)
                mount_volume(device, entry)
            elif not entry.source.startswith(("/dev/", "UUID=", "LABEL=")) or "bind" in options:
                status |= 0 if only_volumes else subprocess.call([original("mount"), entry.target])
            elif "nofail" not in options:
                raise DiskError(f"{entry.target}: can't find {entry.source}")
        except (DiskError, OSError) as error:
            print(f"mount: {error}.", file=sys.stderr)
            status |= MOUNT_FAILED
    return status


def mount(arguments: list[str]) -> int | None:
    pairs, operands = getopt.gnu_getopt(arguments, *MOUNT_OPTIONS)
    flags = dict(pairs)
    options = [option for flag, value in pairs if flag in ("-o", "--options") for option in value.split(",")]
    options += ["ro"] if flags.keys() & {"-r", "--read-only"} else []
    tags = {"-L": "LABEL", "--label": "LABEL", "-U": "UUID", "--uuid": "UUID"}
    operands = [f"{tags[flag]}={value}" for flag, value in pairs if flag in tags] + operands
    if "-f" in flags or {"bind", "rbind", "move"} & set(options):
        return None
    if flags.keys() & {"-a", "--all"}:
        return None if flags.keys() & {"-t", "--types"} else mount_all(only_volumes=False)
    if len(operands) not in (1, 2):
        return None
    if "remount" in options:
        mounted = mounted_at(operands[-1])
        if not mounted or not find_device(mounted.source):
            return None
        remount(mounted.target, options)
        return 0
    if len(operands) == 2:
        entry = Entry(operands[0], operands[1])
    else:
        path, named = os.path.realpath(operands[0]), find_device(operands[0])
        matching = [one for one in fstab() if os.path.realpath(one.target) == path or named and find_device(one.source) == named]
        if not matching:
            return None
        entry = matching[0]
    device = find_device(entry.source)
    if not device:
        return None
    kind = flags.get("-t") or flags.get("--types") or entry.kind
    mount_volume(device, entry._replace(kind=kind, options=",".join([entry.options, *options])))
    return 0


def umount(arguments: list[str]) -> NoReturn:
    def mount_point(argument: str) -> str:
        device = find_device(argument)
        if device and not mounts_of(device):
            raise DiskError(f"{argument}: not mounted")
        return mounts_of(device)[-1].target if device else argument

    pass_on("umount", [mount_point(argument) for argument in arguments])


def blkid(arguments: list[str]) -> int | None:
    """The original finds no devices by itself, and its cache would be stale."""
    short = "c:dghikL:ln:o:O:ps:S:t:u:U:vV"
    pairs, operands = getopt.gnu_getopt(arguments, short, ["label=", "uuid=", "output=", "match-tag=", "match-token="])
    for flag, value in pairs:
        if flag in ("-L", "--label", "-U", "--uuid"):
            device = find_device(f"{'LABEL' if flag in ('-L', '--label') else 'UUID'}={value}")
            print(device or "", end="\n" if device else "")
            return 0 if device else 2
    pass_on("blkid", ["-c", "/dev/null", *arguments, *([] if operands else devices())])


def lsblk(arguments: list[str]) -> int:
    """The original would list the disks of the host."""
    try:
        pairs, operands = getopt.gnu_getopt(arguments, *LSBLK_OPTIONS)
    except getopt.GetoptError as error:
        raise DiskError(f"{error} in an instance") from None
    short = {"--nodeps": "-d", "--json": "-J"}
    flags = {short.get(flag, flag[1:3] if flag.startswith("--") else flag): value for flag, value in pairs}
    default = "NAME,FSTYPE,LABEL,UUID,MOUNTPOINTS" if "-f" in flags else "NAME,SIZE,RO,TYPE,MOUNTPOINTS"
    columns = re.sub(r"^\+", f"{default},", flags.get("-o", default)).upper().split(",")
    attached, rows = devices(), []
    for operand in operands or attached:
        path = find_device(operand)
        if not path:
            raise DiskError(f"{operand}: not a block device")
        device, found, targets = attached[path], probe(path), [entry.target for entry in mounts_of(path)]
        name = path if "-p" in flags else device["name"]
        size = device["bytes"] if "-b" in flags else f"{device['bytes'] >> 30}G"
        row: dict[str, object] = {"NAME": name, "KNAME": name, "PKNAME": None, "PATH": path}
        row |= {"SIZE": size, "RO": 0, "RM": 0, "TYPE": "disk"}
        row |= {"FSTYPE": found.get("TYPE"), "LABEL": found.get("LABEL"), "UUID": found.get("UUID")}
        row |= {"SERIAL": device["volume"].replace("-", ""), "MODEL": "Amazon Elastic Block Store"}
        row |= {"MOUNTPOINT": targets[0] if targets else None, "MOUNTPOINTS": [*targets] if targets else [None]}
        if unknown := set(columns) - row.keys():
            raise DiskError(f"unknown column: {min(unknown)}")
        rows.append({column.lower(): row[column] for column in columns})
    if "-J" in flags:
        print(json.dumps({"blockdevices": rows}, indent=3))
    else:
        print_table(
            ([] if "-n" in flags else [columns]) + [[cell(value) for value in row.values()] for row in rows], "-r" in flags
        )
    return 0


def cell(value: object) -> str:
    return ",".join(map(cell, value)) if isinstance(value, list) else "" if value is None else str(value)


def print_table(lines: list[list[str]], is_raw: bool) -> None:
    widths = [0 if is_raw else max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        print(" ".join(text.ljust(width) for text, width in zip(line, widths, strict=True)).rstrip())


def grow_mounted(device: str) -> bool:
    is_grown: bool = request(action="grow", device=os.path.basename(device))[0]["is_grown"]
    if is_grown:
        print(f"The filesystem on {device} now fills the volume.")
    return is_grown


def resize2fs(arguments: list[str]) -> int | None:
    operands = getopt.gnu_getopt(arguments, "fFp")[1]
    device = find_device(operands[0]) if len(operands) == 1 else None
    mounts = mounts_of(device)
    if not device or not mounts:
        return None
    if probe(device).get("TYPE") == "xfs":
        raise DiskError(f"Bad magic number in super-block while trying to open {device}")
    if grow_mounted(device):
        return 0
    header = subprocess.run([original("dumpe2fs"), "-h", device], capture_output=True, text=True, check=False).stdout
    sizes = [int(number) for number in re.findall(r"^Block (?:count|size): +(\d+)$", header, re.MULTILINE)]
    if len(sizes) == 2 and devices()[device]["bytes"] - sizes[0] * sizes[1] < 256 << 20:
        print(f"The filesystem is already {sizes[0]} blocks long.  Nothing to do!")
        return 0
    limit = "this host can't grow a mounted ext file system"
    if mounts[0].target == "/":
        raise DiskError(f"{limit}; the root file system grows at the next reboot")
    if len(mounts) > 1 or subprocess.call([original("umount"), mounts[0].target]) != 0:
        raise DiskError(f"{limit}; stop what uses {mounts[0].target}, and try again")
    try:
        subprocess.call([original("e2fsck"), "-f", "-p", device])
        return subprocess.call([original("resize2fs"), device])
    finally:
        flags = [flag for flag in mounts[0].options.split(",") if flag in ("ro", "nosuid", "noexec", "noatime", "discard")]
        mount_volume(device, Entry(device, mounts[0].target, options=",".join(flags)))


def xfs_growfs(arguments: list[str]) -> int | None:
    operands = getopt.gnu_getopt(arguments, "d")[1]
    if len(operands) != 1:
        return None
    mounted = next(iter(mounts_of(find_device(operands[0]))), None) or mounted_at(operands[0])
    if not mounted or mounted.kind != "xfs" or not find_device(mounted.source):
        return None
    if not grow_mounted(mounted.source):
        raise DiskError("this host can't grow the file system")
    return 0


def mkfs_xfs(arguments: list[str]) -> NoReturn:
    """mkfs.xfs gives up if it may not configure and drop the device's cache, which its direct I/O doesn't use.

    Only the machine's root may do that, so a seccomp filter skips these calls.
    """
    if ioctl := SYS_IOCTL.get(os.uname().machine):
        load, jump_if_equal, finish, return_zero, allow = 0x20, 0x15, 0x06, 0x0005_0000, 0x7FFF_0000
        call_offset, request_offset = 0, 24
        instructions = [
            (load, 0, 0, call_offset),
            (jump_if_equal, 0, 4, ioctl),
            (load, 0, 0, request_offset),
            (jump_if_equal, 1, 0, BLKFLSBUF),
            (jump_if_equal, 0, 1, BLKBSZSET),
            (finish, 0, 0, return_zero),
            (finish, 0, 0, allow),
        ]
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *fields) for fields in instructions))
        program = struct.pack("HP", len(instructions), ctypes.addressof(code))
        # This fails for users other than root, who can't open a device anyway.
        ctypes.CDLL(None).prctl(PR_SET_SECCOMP, ctypes.c_long(SECCOMP_MODE_FILTER), program)
    pass_on("mkfs.xfs", arguments)


def file(arguments: list[str]) -> NoReturn:
    """The names of devices are symbolic links."""
    names_device = any(os.path.dirname(os.path.realpath(argument)) == NODES for argument in arguments)
    pass_on("file", ["--dereference", *arguments] if names_device else arguments)


PROGRAMS: dict[str, Callable[[list[str]], int | None]] = {
    "blkid": blkid,
    "file": file,
    "lsblk": lsblk,
    "mkfs.xfs": mkfs_xfs,
    "mount": mount,
    "resize2fs": resize2fs,
    "umount": umount,
    "xfs_growfs": xfs_growfs,
}


def main(name: str, arguments: list[str]) -> int:
    if name.startswith("mount."):
        name, arguments = "mount", ["-i", "-t", name.removeprefix("mount."), *arguments]
    try:
        status = PROGRAMS[name](arguments) if name in PROGRAMS else mount_all(only_volumes=True)
    except getopt.GetoptError:
        status = None
    except (DiskError, OSError) as error:
        print(f"{name}: {error}.", file=sys.stderr)
        return MOUNT_FAILED if name.endswith("mount") else 1
    if status is None:
        pass_on(name, arguments)
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:]))
