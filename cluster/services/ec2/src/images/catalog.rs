//! The public images. Each of them starts the base image, or a platform of Elastic Beanstalk that is built on it.

use super::record::Image;
use crate::store::Store;
use crate::volumes::EbsMapping;
use breakwater_compute_contract::images::{BASE_IMAGE_GIB, BASE_IMAGE_ID, ROOT_DEVICE};

const DEBIAN: &str = "136693071363";
const AMAZON: &str = "137112412989";
const CANONICAL: &str = "099720109477";
/// Compute-nodes choose the content of a root volume by these ids.
const PYTHON_PLATFORM: &str = "ami-0deb1a00000001012";
const NODEJS_PLATFORM: &str = "ami-0deb1a00000002012";
const CREATED_UNIX_MS: i64 = 1_735_689_600_000;

/// The id, owner and name of each. The aliases have the names that templates and modules search for. Where one pattern
/// matches several, the first is the most recent.
const IMAGES: &[(&str, &str, &str)] = &[
    (BASE_IMAGE_ID, DEBIAN, "debian-12-amd64-20250101-0"),
    ("ami-0deb1a00000002023", AMAZON, "al2023-ami-2023.0.20250101.0-kernel-6.1-x86_64"),
    ("ami-0deb1a00000000002", AMAZON, "amzn2-ami-hvm-2.0.20250101.0-x86_64-gp2"),
    ("ami-0deb1a00000000eb5", AMAZON, "amzn2-ami-hvm-2.0.20250101.0-x86_64-ebs"),
    ("ami-0deb1a00000000510", AMAZON, "amzn2-ami-kernel-5.10-hvm-2.0.20250101.0-x86_64-gp2"),
    ("ami-0deb1a00000002404", CANONICAL, "ubuntu/images/hvm-ssd-gp3/ubuntu-noble-24.04-amd64-server-20250101"),
    ("ami-0deb1a00000002204", CANONICAL, "ubuntu/images/hvm-ssd/ubuntu-jammy-22.04-amd64-server-20250101"),
    ("ami-0deb1a00000002004", CANONICAL, "ubuntu/images/hvm-ssd/ubuntu-focal-20.04-amd64-server-20250101"),
    (PYTHON_PLATFORM, AMAZON, "aws-elasticbeanstalk-debian-12-python-20250101"),
    (NODEJS_PLATFORM, AMAZON, "aws-elasticbeanstalk-debian-12-nodejs-20250101"),
];

pub fn is_platform(id: &str) -> bool {
    matches!(id, PYTHON_PLATFORM | NODEJS_PLATFORM)
}

pub fn ids<'a>() -> impl Iterator<Item = &'a str> {
    IMAGES.iter().map(|(id, ..)| *id)
}

/// Describes an id that no account of the region has registered.
pub fn find(store: &Store<'_>, id: &str) -> Option<Image> {
    let position = IMAGES.iter().position(|(listed, ..)| *listed == id);
    let (_, owner, name) = IMAGES[position.or(store.settings().allows_unknown_images.then_some(0))?];
    let description = match id {
        BASE_IMAGE_ID => "Debian 12".to_owned(),
        PYTHON_PLATFORM => "Debian 12 with Elastic Beanstalk's Python platform".to_owned(),
        NODEJS_PLATFORM => "Debian 12 with Elastic Beanstalk's Node.js platform".to_owned(),
        _ => format!("Debian 12 (an alias of {BASE_IMAGE_ID})"),
    };
    let root = EbsMapping {
        delete_on_termination: Some(true),
        volume_size: Some(BASE_IMAGE_GIB.into()),
        volume_type: Some("gp3".to_owned()),
        ..EbsMapping::default()
    };
    Some(Image {
        id: id.to_owned(),
        description: Some(description),
        public_owner: Some(owner.to_owned()),
        created_unix_ms: CREATED_UNIX_MS - 1_000 * position.unwrap_or(0) as i64,
        ..Image::new(store, name, ROOT_DEVICE, vec![(ROOT_DEVICE.to_owned(), root)])
    })
}
