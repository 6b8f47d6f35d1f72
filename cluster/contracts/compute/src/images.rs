//! Machine images.

use crate::resource;
use breakwater_types::{AccountId, NodeName};
use serde::{Deserialize, Serialize};

/// The id of the base image in every account and region.
pub const BASE_IMAGE_ID: &str = "ami-0deb1a00000000012";
/// The size of the base image's disk, and so the smallest root volume for it.
pub const BASE_IMAGE_GIB: u32 = 8;
pub const ROOT_DEVICE: &str = "/dev/xvda";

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
