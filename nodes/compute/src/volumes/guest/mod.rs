//! The programs that make `mount` and its relatives work in an instance.

use crate::host::{GuestContent, GuestFile, Host};

const PROGRAM: &str = "/usr/local/lib/breakwater/disks";
/// `/usr/local` comes before Debian's own programs in `PATH`. Debian's `mount` calls the helpers in `/sbin`.
const LINKS: [&str; 12] = [
    "/usr/local/bin/file",
    "/usr/local/bin/umount",
    "/usr/local/bin/mount",
    "/usr/local/bin/lsblk",
    "/usr/local/sbin/blkid",
    "/usr/local/sbin/mkfs.xfs",
    "/usr/local/sbin/resize2fs",
    "/usr/local/sbin/xfs_growfs",
    "/sbin/mount.ext2",
    "/sbin/mount.ext3",
    "/sbin/mount.ext4",
    "/sbin/mount.xfs",
];
const UNIT: &str = "breakwater-fstab.service";

pub fn guest_files(_host: &Host) -> Vec<GuestFile> {
    let file = |path: &str, mode, text: &str| GuestFile {
        path: path.to_owned(),
        content: GuestContent::File { mode, bytes: text.into() },
    };
    let link = |path: &str, target: &str| GuestFile {
        path: path.to_owned(),
        content: GuestContent::Symlink(target.to_owned()),
    };
    let unit = format!("/etc/systemd/system/{UNIT}");
    let mut files = vec![
        file(PROGRAM, 0o755, include_str!("disks.sh")),
        file(&format!("{PROGRAM}.py"), 0o644, include_str!("disks.py")),
        file(&unit, 0o644, include_str!("breakwater-fstab.service")),
        link(&format!("/etc/systemd/system/local-fs.target.wants/{UNIT}"), &unit),
    ];
    files.extend(LINKS.map(|path| link(path, PROGRAM)));
    files
}
