//! Instance types. A type sets an instance's CPU and memory limits, and nothing else.

use crate::ec2_operation;
use crate::errors::{invalid_value, unsupported};
use crate::networks;
use crate::operation::{Ec2Operation, Invocation};
use breakwater_aws::AwsError;
use serde::Deserialize;
use serde_json::{Value, json};

/// Every type runs on the machine's own processor.
pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "x86_64" };
const TYPES_MAX: usize = 100;

/// A size's name, virtual CPUs and memory in MiB.
type Size = (&'static str, u32, u64);

const fn scaled(mib_per_vcpu: u64) -> [Size; 4] {
    let mib = mib_per_vcpu;
    [("large", 2, 2 * mib), ("xlarge", 4, 4 * mib), ("2xlarge", 8, 8 * mib), ("4xlarge", 16, 16 * mib)]
}

const BURSTABLE_SIZES: &[Size] = &[
    ("nano", 2, 512),
    ("micro", 2, 1_024),
    ("small", 2, 2_048),
    ("medium", 2, 4_096),
    ("large", 2, 8_192),
    ("xlarge", 4, 16_384),
    ("2xlarge", 8, 32_768),
];
const T2_SIZES: &[Size] = &[
    ("nano", 1, 512),
    ("micro", 1, 1_024),
    ("small", 1, 2_048),
    ("medium", 2, 4_096),
    ("large", 2, 8_192),
    ("xlarge", 4, 16_384),
    ("2xlarge", 8, 32_768),
];

const FAMILIES: &[(&[&str], &[Size])] = &[
    (&["t1"], &[("micro", 1, 627)]),
    (&["t2"], T2_SIZES),
    (&["t3", "t3a", "t4g"], BURSTABLE_SIZES),
    (&["m1"], &[("small", 1, 1_740), ("medium", 1, 3_788), ("large", 2, 7_680), ("xlarge", 4, 15_360)]),
    (&["m3"], &[("medium", 1, 3_840)]),
    (&["m3"], &[("large", 2, 7_680), ("xlarge", 4, 15_360), ("2xlarge", 8, 30_720)]),
    (&["m4", "m5", "m5a", "m6a", "m6g", "m6i", "m7a", "m7g", "m7i"], &scaled(4_096)),
    (&["m6g", "m7a", "m7g"], &[("medium", 1, 4_096)]),
    (&["c3", "c4"], &scaled(1_920)),
    (&["c5", "c5a", "c6a", "c6g", "c6i", "c7a", "c7g", "c7i"], &scaled(2_048)),
    (&["c6g", "c7a", "c7g"], &[("medium", 1, 2_048)]),
    (&["r4"], &scaled(7_808)),
    (&["r5", "r5a", "r6a", "r6g", "r6i", "r7a", "r7g", "r7i"], &scaled(8_192)),
];
const PREVIOUS_GENERATIONS: &[&str] = &["t1", "m1", "m3", "m4", "c3", "c4", "r4"];

#[derive(Clone, Copy, Debug)]
pub struct InstanceType {
    family: &'static str,
    size: &'static str,
    pub vcpus: u32,
    pub memory_mib: u64,
}

impl InstanceType {
    fn all() -> impl Iterator<Item = InstanceType> {
        let families = FAMILIES.iter().flat_map(|(names, sizes)| names.iter().map(move |name| (*name, *sizes)));
        families.flat_map(|(family, sizes)| {
            sizes.iter().map(move |&(size, vcpus, memory_mib)| InstanceType { family, size, vcpus, memory_mib })
        })
    }

    fn find(name: &str) -> Option<InstanceType> {
        let parts = name.split_once('.')?;
        InstanceType::all().find(|one| (one.family, one.size) == parts)
    }

    pub fn named(name: &str) -> Result<InstanceType, AwsError> {
        InstanceType::find(name).ok_or_else(|| {
            let name: String = name.chars().take(64).collect();
            invalid_value(format!("The instance type '{name}' is not offered in this Region."))
        })
    }

    pub fn name(self) -> String {
        format!("{}.{}", self.family, self.size)
    }

    /// The default of `CpuCredits`, if the type is burstable.
    pub fn default_credits(self) -> Option<&'static str> {
        match self.family {
            "t2" => Some("standard"),
            "t3" | "t3a" | "t4g" => Some("unlimited"),
            _ => None,
        }
    }

    /// The cores, and the threads of each.
    pub fn topology(self) -> (u32, u32) {
        let has_one_thread = self.vcpus == 1 || self.family.ends_with('g') || self.family.ends_with("7a");
        if has_one_thread || matches!(self.family, "t2" | "m1") { (self.vcpus, 1) } else { (self.vcpus / 2, 2) }
    }

    fn describe(self) -> Value {
        let (cores, threads) = self.topology();
        json!({
            "InstanceType": self.name(),
            "CurrentGeneration": !PREVIOUS_GENERATIONS.contains(&self.family),
            "FreeTierEligible": matches!((self.family, self.size), ("t2" | "t3", "micro")),
            "SupportedUsageClasses": ["on-demand"],
            "SupportedRootDeviceTypes": ["ebs"],
            "SupportedVirtualizationTypes": ["hvm"],
            "BareMetal": false,
            "ProcessorInfo": {"SupportedArchitectures": [ARCHITECTURE]},
            "VCpuInfo": {"DefaultVCpus": self.vcpus, "DefaultCores": cores, "DefaultThreadsPerCore": threads},
            "MemoryInfo": {"SizeInMiB": self.memory_mib},
            "InstanceStorageSupported": false,
            "EbsInfo": {"EbsOptimizedSupport": "supported", "EncryptionSupport": "supported", "NvmeSupport": "unsupported"},
            "NetworkInfo": {
                "MaximumNetworkInterfaces": 1, "MaximumNetworkCards": 1, "Ipv4AddressesPerInterface": 1,
                "Ipv6AddressesPerInterface": 0, "Ipv6Supported": false, "EfaSupported": false,
            },
            "PlacementGroupInfo": {"SupportedStrategies": []},
            "HibernationSupported": false,
            "BurstablePerformanceSupported": self.default_credits().is_some(),
            "DedicatedHostsSupported": false,
            "AutoRecoverySupported": true,
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    instance_types: Vec<String>,
}

pub struct DescribeInstanceTypes;

impl Ec2Operation for DescribeInstanceTypes {
    ec2_operation!(DescribeInstanceTypes, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let names = &request.instance_types;
        if names.len() > TYPES_MAX {
            return Err(invalid_value(format!("A request can name at most {TYPES_MAX} instance types.")));
        }
        if let Some(name) = names.iter().find(|name| InstanceType::find(name).is_none()) {
            let message = format!("The following supplied instance types do not exist: [{name}]");
            return Err(AwsError::client("InvalidInstanceType", message));
        }
        let named = InstanceType::all().filter(|one| names.is_empty() || names.contains(&one.name()));
        op.page("InstanceTypes", named.map(|one| (one.name(), one.describe())).collect())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OfferingsRequest {
    location_type: Option<String>,
}

pub struct DescribeInstanceTypeOfferings;

impl Ec2Operation for DescribeInstanceTypeOfferings {
    ec2_operation!(DescribeInstanceTypeOfferings, OfferingsRequest, List);

    async fn handle(op: &Invocation<'_>, request: &OfferingsRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let location_type = request.location_type.as_deref().unwrap_or("region");
        let locations: Vec<String> = match location_type {
            "region" => vec![store.scope.region.to_string()],
            "availability-zone" => store.zones().iter().map(|zone| store.zone_name(zone)).collect(),
            "availability-zone-id" => store.zones().iter().map(|zone| networks::zone_id(&store, zone)).collect(),
            other => return Err(unsupported(format!("The location type {other} is not supported in this Region."))),
        };
        let mut offerings = Vec::new();
        for name in InstanceType::all().map(InstanceType::name) {
            for location in &locations {
                let offering = json!({"InstanceType": name, "LocationType": location_type, "Location": location});
                offerings.push((format!("{name}/{location}"), offering));
            }
        }
        op.page("InstanceTypeOfferings", offerings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_are_unique_and_topologies_add_up() {
        let names: BTreeSet<String> = InstanceType::all().map(InstanceType::name).collect();
        assert_eq!(names.len(), InstanceType::all().count());
        for name in names {
            let found = InstanceType::named(&name).unwrap();
            let (cores, threads) = found.topology();
            assert_eq!(cores * threads, found.vcpus, "{name}");
        }
    }
}
