//! The mount options that an instance may choose.

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

/// Options that are passed to the kernel's driver. None names another device or file, or affects the machine.
const DRIVER_OPTIONS: [&str; 24] = [
    "acl",
    "barrier",
    "barrier=0",
    "barrier=1",
    "data=journal",
    "data=ordered",
    "data=writeback",
    "dirsync",
    "discard",
    "errors=continue",
    "errors=remount-ro",
    "inode64",
    "largeio",
    "lazytime",
    "nobarrier",
    "nodelalloc",
    "nodiscard",
    "noload",
    "noquota",
    "norecovery",
    "nouuid",
    "swalloc",
    "sync",
    "user_xattr",
];
/// Options that are the default, or that only `mount` itself reads. Device nodes never work on a volume.
const IGNORED_OPTIONS: [&str; 16] = [
    "",
    "_netdev",
    "async",
    "atime",
    "auto",
    "defaults",
    "dev",
    "diratime",
    "noauto",
    "nobootwait",
    "nodev",
    "nofail",
    "nouser",
    "relatime",
    "user",
    "users",
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountOptions {
    pub is_read_only: bool,
    pub no_setuid: bool,
    pub no_exec: bool,
    pub no_access_times: bool,
    pub driver: Vec<String>,
}

impl MountOptions {
    /// Parses the argument of `mount -o`.
    pub fn parse(text: &str) -> Result<MountOptions> {
        let mut options = MountOptions::default();
        for option in text.split(',') {
            match option {
                "ro" | "rw" => options.is_read_only = option == "ro",
                "nosuid" | "suid" => options.no_setuid = option == "nosuid",
                "noexec" | "exec" => options.no_exec = option == "noexec",
                "noatime" => options.no_access_times = true,
                // A volume updates the access times of directories as it does those of files.
                "nodiratime" => {}
                _ if DRIVER_OPTIONS.contains(&option) => options.driver.push(option.to_owned()),
                _ if IGNORED_OPTIONS.contains(&option)
                    || option.starts_with("x-")
                    || option.starts_with("comment=") => {}
                _ => bail!("the mount option {option:?} is not supported"),
            }
        }
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_option_overrides_an_earlier_one() {
        let options = MountOptions::parse("defaults,ro,noexec,nofail,x-systemd.device-timeout=5,rw,discard").unwrap();
        assert_eq!(options, MountOptions { no_exec: true, driver: vec!["discard".into()], ..Default::default() });
    }

    #[test]
    fn options_that_reach_beyond_the_volume_are_refused() {
        for text in ["errors=panic", "journal_path=/dev/sda", "ro,journal_dev=2049", "logdev=/dev/sda", "discard=1"] {
            assert!(MountOptions::parse(text).is_err(), "{text}");
        }
    }
}
