//! The two names of a zone: ours, as `az-a`, and AWS's, as `us-east-1a`.

use breakwater_meta::Mirror;
use breakwater_meta::records::{NODES, NodeRecord, from_stored};
use breakwater_types::{Region, Zone};
use std::collections::BTreeSet;

/// Returns the zones that have a node.
pub fn all(nodes: &Mirror) -> BTreeSet<Zone> {
    nodes.scan_prefix(NODES).iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok()?.zone).collect()
}

/// Returns AWS's name for a zone. A zone that isn't named `az-LETTER` has only its own name.
pub fn aws_name(region: &Region, zone: &Zone) -> String {
    match zone.as_str().strip_prefix("az-") {
        Some(letter) if matches!(letter.as_bytes(), [b'a'..=b'z']) => format!("{region}{letter}"),
        _ => zone.to_string(),
    }
}

/// Returns our name for a zone that a request names in either form. It doesn't check that the zone exists.
pub fn own_name(region: &Region, name: &str) -> String {
    match name.strip_prefix(region.as_str()) {
        Some(letter) if matches!(letter.as_bytes(), [b'a'..=b'z']) => format!("az-{letter}"),
        _ => name.to_owned(),
    }
}

/// Whether a request names a zone in AWS's form, so that responses about the resource should too.
pub fn is_aws_name(region: &Region, name: &str) -> bool {
    own_name(region, name) != name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_names_of_a_zone_are_understood() {
        let region = Region::new("eu-west-1").unwrap();
        assert_eq!(aws_name(&region, &"az-b".parse().unwrap()), "eu-west-1b");
        assert_eq!(aws_name(&region, &"az-basement".parse().unwrap()), "az-basement");
        assert_eq!(["eu-west-1b", "az-b"].map(|name| own_name(&region, name)), ["az-b", "az-b"]);
        assert_eq!(["us-east-1b", "eu-west-1", "az-b"].map(|name| is_aws_name(&region, name)), [false; 3]);
    }
}
