//! Mounts a volume without a region, for `breakwater doctor`.

use super::device::Device;
use super::mount_options::MountOptions;
use super::step::{self, Destination, Driver, MountStep, Step};
use super::{image_file, loop_device};
use crate::sandbox::{Sandbox, find_program};
use anyhow::{Result, ensure};
use breakwater_supervisor::run_command;
use rustix::mount::{MountFlags, mount};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

const IMAGE_BYTES: u64 = 16 << 20;
const FORMAT_TIMEOUT: Duration = Duration::from_secs(30);

/// Formats an image in memory, and mounts it at `target` for a process that has an instance's namespaces. All of it
/// disappears with the sandbox.
pub async fn mount_new(sandbox: &Sandbox, run_dir: &Path, pid: u32, target: &Path) -> Result<()> {
    let run_dir = &run_dir.join("volume");
    fs::create_dir(run_dir)?;
    mount("trial", run_dir, "tmpfs", MountFlags::empty(), c"mode=755")?;
    let path = run_dir.join("image");
    let image = image_file::create(&path)?;
    image.set_len(IMAGE_BYTES)?;
    let mut format = Command::new(find_program("mke2fs", "e2fsprogs")?);
    format.args(["-q", "-t", "ext4", "-E", "root_owner=0:0"]).arg(&path).stdin(Stdio::null());
    run_command(format, "mke2fs", FORMAT_TIMEOUT).await?;
    let loop_device = sandbox.is_privileged().then(|| loop_device::bind(&image, &run_dir.join("node"), false));
    let loop_device = loop_device.transpose()?;
    let driver = match &loop_device {
        Some(device) => Driver::Kernel { device_number: device.metadata()?.rdev(), file_system: "ext4".to_owned() },
        None => {
            let (program, pid_file) = (find_program("fuse2fs", "fuse2fs")?, run_dir.join("fuse2fs.pid"));
            Driver::Fuse { program, image: path, pid_file }
        }
    };
    let device = Device { pid, name: "xvda".to_owned(), ..Device::default() };
    let destination = Destination::Path(target.to_owned());
    let step = Step::Mount(MountStep { device, driver, options: MountOptions::default(), destination });
    let mut command = step::command(&step)?;
    let output = sandbox.spawn(command.stdin(Stdio::null()).stderr(Stdio::piped()))?.wait_with_output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
