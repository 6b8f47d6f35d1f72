//! Machine images.

use crate::resource;
use breakwater_types::{AccountId, NodeName};
use serde::{Deserialize, Serialize};

/// The id of the base image in every account and region.
pub const BASE_IMAGE_ID: &str = "ami-0deb1a00000000012";
/// The size of the base image's disk, and so the smallest root volume for it.
pub const BASE_IMAGE_GIB: u32 = 8;
pub const ROOT_DEVICE: &str = "/dev/xvda";

const DEBIAN: &[&str] = &["12", "bookworm"];
const AMAZON_LINUX: &[&str] = &[
    "al2023-ami-kernel-default-x86_64",
    "al2023-ami-kernel-6.1-x86_64",
    "al2023-ami-kernel-6.12-x86_64",
    "al2023-ami-minimal-kernel-default-x86_64",
    "al2023-ami-minimal-kernel-6.1-x86_64",
    "amzn2-ami-hvm-x86_64-gp2",
    "amzn2-ami-hvm-x86_64-ebs",
    "amzn2-ami-kernel-5.10-hvm-x86_64-gp2",
    "amzn2-ami-kernel-5.10-hvm-x86_64-ebs",
    "amzn2-ami-minimal-hvm-x86_64-ebs",
];
/// Each release with its volume type.
const UBUNTU: &[(&str, &str)] =
    &[("20.04", "gp2"), ("focal", "gp2"), ("22.04", "gp2"), ("jammy", "gp2"), ("24.04", "gp3"), ("noble", "gp3")];

/// The public parameters of Parameter Store that name the base image.
pub fn parameter_names() -> impl Iterator<Item = String> {
    let debian = DEBIAN.iter().map(|release| format!("/aws/service/debian/release/{release}/latest/amd64"));
    let amazon_linux = AMAZON_LINUX.iter().map(|image| format!("/aws/service/ami-amazon-linux-latest/{image}"));
    let ubuntu = UBUNTU.iter().map(|(release, volume)| {
        format!("/aws/service/canonical/ubuntu/server/{release}/stable/current/amd64/hvm/ebs-{volume}/ami-id")
    });
    debian.chain(amazon_linux).chain(ubuntu)
}

/// The most bytes of an archive that one request returns.
pub const ARCHIVE_READ_BYTES: u64 = 8 << 20;

/// Turns a root tarball in S3 into a snapshot and an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportTask {
    pub id: String,
    pub account: AccountId,
    pub host: NodeName,
    pub snapshot_id: String,
    pub archive_bytes: u64,
    pub state: ImportState,
}

resource!(ImportTask, "import-image-task");

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportState {
    /// The host uploads the snapshot if that is pending, and then sends `Finish`.
    Active,
    Completed {
        image_id: String,
    },
    Failed(String),
}

/// A request about an active [`ImportTask`] of the caller's host.
#[derive(Debug, Serialize, Deserialize)]
pub struct ImageRequest {
    pub account: AccountId,
    pub task_id: String,
    pub action: ImportAction,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ImportAction {
    /// The response is `Bytes`, at most [`ARCHIVE_READ_BYTES`].
    Read { offset: u64 },
    /// Registers the image if the snapshot is completed, and fails the task otherwise. The response is `()`.
    Finish { error: Option<String> },
}
