//! Machine images: the public ones of the [`catalog`], and those of an account, which consist of snapshots.

mod archive;
mod catalog;
mod create;
mod describe;
mod import;
mod record;

pub use catalog::is_platform;
pub use import::on_request;

use crate::errors::{missing, unsupported};
use crate::operation::{Target, entry};
use crate::store::Store;
use crate::volumes::EbsMapping;
use crate::{Operations, kinds};
use breakwater_aws::AwsError;
use record::{Image, ImageState, OWN_ID_PREFIX};

pub const OPERATIONS: Operations = &[
    entry::<describe::DescribeImages>().ignores(&["IncludeDeprecated", "IncludeDisabled"]),
    entry::<describe::DescribeImageAttribute>(),
    entry::<create::CreateImage>().refuses(&["SnapshotLocation"], unsupported),
    entry::<create::RegisterImage>()
        .refuses(&["BillingProducts", "ImdsSupport", "KernelId", "RamdiskId", "TpmSupport", "UefiData"], unsupported),
    entry::<create::ModifyImageAttribute>().refuses(
        &[
            "ImdsSupport",
            "LaunchPermission",
            "OperationType",
            "OrganizationArns",
            "OrganizationalUnitArns",
            "ProductCodes",
            "UserGroups",
            "UserIds",
        ],
        unsupported,
    ),
    entry::<create::DeregisterImage>(),
    entry::<import::ImportImage>()
        .refuses(&["KmsKeyId", "LicenseSpecifications", "RoleName", "UsageOperation"], unsupported)
        .ignores(&["BootMode", "ClientData", "Hypervisor", "LicenseType"]),
    entry::<import::DescribeImportImageTasks>(),
];

fn find(store: &Store<'_>, id: &str) -> Result<Option<Image>, AwsError> {
    match kinds::IMAGE.is_id(id) {
        true if id.starts_with(OWN_ID_PREFIX) => store.find(id),
        true => Ok(catalog::find(store, id)),
        false => Ok(None),
    }
}

fn get(store: &Store<'_>, id: &str) -> Result<Image, AwsError> {
    find(store, id)?.ok_or_else(|| if id.is_empty() { missing("ImageId") } else { kinds::IMAGE.not_found(id) })
}

/// Fails for a public image, which only its owner may change or inspect.
fn get_own(store: &Store<'_>, id: &str) -> Result<Image, AwsError> {
    let image = get(store, id)?;
    match image.public_owner {
        Some(_) => Err(AwsError::client("AuthFailure", format!("Not authorized for image:{id}"))),
        None => Ok(image),
    }
}

/// The condition keys that [`target`] sets.
pub const CONDITION_KEYS: &[&str] = &["ec2:ImageID", "ec2:Owner", "ec2:Public"];

/// An image with its condition keys.
pub fn target(store: &Store<'_>, id: &str) -> Result<Target, AwsError> {
    let target = Target::of(kinds::IMAGE, id).with("ec2:ImageID", id);
    let Some(image) = find(store, id)? else { return Ok(target) };
    let is_public = image.public_owner.is_some();
    Ok(target
        .with("ec2:Owner", if is_public { "amazon" } else { image.account.as_str() })
        .with("ec2:Public", is_public))
}

/// What an image launches.
pub struct LaunchImage {
    pub root_device: String,
    /// By device name. A root device without a snapshot is created from the base image.
    pub mappings: Vec<(String, EbsMapping)>,
}

/// Fails with EC2's error unless instances can be launched from the image.
pub fn for_launch(store: &Store<'_>, id: &str) -> Result<LaunchImage, AwsError> {
    let image = get(store, id)?;
    let state = match image.state(store)? {
        ImageState::Available => return Ok(LaunchImage { root_device: image.root_device, mappings: image.mappings }),
        ImageState::Pending => "pending",
        ImageState::Failed(_) => "failed",
    };
    Err(AwsError::client("InvalidAMIID.Unavailable", format!("AMI '{id}' is {state}, and cannot be run")))
}

pub fn exists(store: &Store<'_>, id: &str) -> Result<bool, AwsError> {
    Ok(find(store, id)?.is_some())
}

/// The id of an image that needs this snapshot.
pub fn using_snapshot(store: &Store<'_>, snapshot_id: &str) -> Result<Option<String>, AwsError> {
    let mut images = store.all::<Image>()?.into_iter();
    Ok(images.find(|image| image.snapshot_ids().any(|id| id == snapshot_id)).map(|image| image.id))
}
