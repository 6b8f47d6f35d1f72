//! Machine images.

use serde::{Deserialize, Serialize};

/// The id of the base image in every account and region.
pub const BASE_IMAGE_ID: &str = "ami-0deb1a00000000012";
/// The size of the base image's disk, and so the smallest root volume for it.
pub const BASE_IMAGE_GIB: u32 = 8;
pub const ROOT_DEVICE: &str = "/dev/xvda";

#[derive(Debug, Serialize, Deserialize)]
pub enum ImageRequest {}
