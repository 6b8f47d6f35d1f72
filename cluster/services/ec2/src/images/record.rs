//! The record of an image.

use crate::store::Store;
use crate::volumes::EbsMapping;
use breakwater_aws::AwsError;
use breakwater_compute_contract::resource;
use breakwater_compute_contract::snapshots::{Snapshot, SnapshotState};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// The ids that the region issues start with this. So a deregistered image, or another account's, is never taken for
/// an unknown id from AWS.
pub const OWN_ID_PREFIX: &str = "ami-0b4ea7";

/// New fields go at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Image {
    pub id: String,
    pub account: AccountId,
    pub name: String,
    pub description: Option<String>,
    /// Only the images of the catalog have one, and they aren't stored.
    pub public_owner: Option<String>,
    pub root_device: String,
    /// By device name.
    pub mappings: Vec<(String, EbsMapping)>,
    pub source_instance_id: Option<String>,
    pub has_ena_support: bool,
    pub sriov_net_support: Option<String>,
    pub boot_mode: Option<String>,
    pub created_unix_ms: i64,
}

resource!(Image, "image");

pub enum ImageState {
    Pending,
    Available,
    Failed(String),
}

impl Image {
    pub fn new(store: &Store<'_>, name: &str, root_device: &str, mappings: Vec<(String, EbsMapping)>) -> Image {
        Image {
            id: format!("{OWN_ID_PREFIX}{:011x}", rand::random::<u64>() >> 20),
            account: store.account(),
            name: name.to_owned(),
            description: None,
            public_owner: None,
            root_device: root_device.to_owned(),
            mappings,
            source_instance_id: None,
            has_ena_support: true,
            sriov_net_support: Some("simple".to_owned()),
            boot_mode: None,
            created_unix_ms: store.now_unix_ms,
        }
    }

    pub fn snapshot_ids(&self) -> impl Iterator<Item = &str> {
        self.mappings.iter().filter_map(|(_, mapping)| mapping.snapshot_id.as_deref())
    }

    /// The state follows from that of the snapshots.
    pub fn state(&self, store: &Store<'_>) -> Result<ImageState, AwsError> {
        let mut state = ImageState::Available;
        for id in self.snapshot_ids() {
            match store.find::<Snapshot>(id)?.map(|snapshot| snapshot.state) {
                Some(SnapshotState::Completed) => {}
                Some(SnapshotState::Pending { .. }) => state = ImageState::Pending,
                Some(SnapshotState::Failed(reason)) => return Ok(ImageState::Failed(format!("{id} failed: {reason}"))),
                None => return Ok(ImageState::Failed(format!("{id} was deleted"))),
            }
        }
        Ok(state)
    }
}
