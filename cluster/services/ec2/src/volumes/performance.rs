//! Volume types, with their limits of size, IOPS and throughput. IOPS and throughput are recorded, not enforced.

use super::truncated;
use crate::errors::{invalid_combination, invalid_value};
use breakwater_aws::AwsError;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

const GP3_BASELINE_IOPS: u32 = 3_000;
const GP3_THROUGHPUT_MIB: RangeInclusive<u32> = 125..=2_000;
/// gp3 needs this many IOPS for each MiB/s.
const GP3_IOPS_PER_MIB: u32 = 4;

/// It is stored, so add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeType {
    Standard,
    Gp2,
    Gp3,
    Io1,
    Io2,
    St1,
    Sc1,
}

impl VolumeType {
    pub fn parse(name: &str) -> Result<VolumeType, AwsError> {
        let all = [Self::Standard, Self::Gp2, Self::Gp3, Self::Io1, Self::Io2, Self::St1, Self::Sc1];
        let found = all.into_iter().find(|one| one.name() == name);
        found.ok_or_else(|| invalid_value(format!("Value ({}) for parameter volumeType is invalid.", truncated(name))))
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Standard => "standard",
            Self::Gp2 => "gp2",
            Self::Gp3 => "gp3",
            Self::Io1 => "io1",
            Self::Io2 => "io2",
            Self::St1 => "st1",
            Self::Sc1 => "sc1",
        }
    }

    /// Returns the size if this type allows it.
    pub fn check_size(self, size_gib: i64) -> Result<u32, AwsError> {
        let sizes = match self {
            Self::Standard => 1..=1_024,
            Self::Gp2 | Self::Gp3 => 1..=16_384,
            Self::Io1 | Self::Io2 => 4..=16_384,
            Self::St1 | Self::Sc1 => 125..=16_384,
        };
        self.within("size in GiB", size_gib, &sizes)
    }

    /// The IOPS that can be provisioned, and their maximum per GiB.
    fn iops_limits(self) -> Option<(RangeInclusive<u32>, u32)> {
        match self {
            Self::Gp3 => Some((GP3_BASELINE_IOPS..=80_000, 500)),
            Self::Io1 => Some((100..=64_000, 50)),
            Self::Io2 => Some((100..=256_000, 1_000)),
            Self::Standard | Self::Gp2 | Self::St1 | Self::Sc1 => None,
        }
    }

    pub fn has_provisioned_iops(self) -> bool {
        self.iops_limits().is_some()
    }

    fn within(self, what: &str, value: i64, range: &RangeInclusive<u32>) -> Result<u32, AwsError> {
        u32::try_from(value).ok().filter(|value| range.contains(value)).ok_or_else(|| {
            let (name, min, max) = (self.name(), range.start(), range.end());
            invalid_value(format!("The {what} of a {name} volume must be between {min} and {max}, but is {value}."))
        })
    }

    fn unsupported_parameter(self, parameter: &str) -> AwsError {
        invalid_combination(format!("The parameter {parameter} is not supported for {} volumes.", self.name()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Performance {
    pub volume_type: VolumeType,
    pub provisioned_iops: Option<u32>,
    /// In MiB/s.
    pub throughput: Option<u32>,
}

impl Performance {
    pub fn new(
        volume_type: VolumeType,
        size_gib: u32,
        iops: Option<i64>,
        throughput: Option<i64>,
    ) -> Result<Performance, AwsError> {
        let is_gp3 = volume_type == VolumeType::Gp3;
        let provisioned_iops = match (volume_type.iops_limits(), iops) {
            (None, None) => None,
            (None, Some(_)) => return Err(volume_type.unsupported_parameter("iops")),
            (Some(_), None) if is_gp3 => Some(GP3_BASELINE_IOPS),
            (Some(_), None) => {
                let name = volume_type.name();
                return Err(invalid_combination(format!("The parameter iops must be specified for {name} volumes.")));
            }
            (Some((range, per_gib_max)), Some(iops)) => {
                // AWS raises a lower value to gp3's baseline, and Terraform modules rely on that.
                let iops = if is_gp3 && iops >= 100 { iops.max(GP3_BASELINE_IOPS.into()) } else { iops };
                let iops = volume_type.within("iops", iops, &range)?;
                if iops > (size_gib * per_gib_max).max(*range.start()) {
                    let ratio = iops / size_gib;
                    let message = format!("Iops to volume size ratio of {ratio} is too high; maximum is {per_gib_max}");
                    return Err(invalid_value(message));
                }
                Some(iops)
            }
        };
        let throughput = match throughput {
            None => is_gp3.then_some(*GP3_THROUGHPUT_MIB.start()),
            Some(mib) if is_gp3 => Some(volume_type.within("throughput", mib, &GP3_THROUGHPUT_MIB)?),
            Some(_) => return Err(volume_type.unsupported_parameter("throughput")),
        };
        if throughput.zip(provisioned_iops).is_some_and(|(mib, iops)| mib * GP3_IOPS_PER_MIB > iops) {
            return Err(invalid_value("Throughput (MiBps) to iops ratio is too high; maximum is 0.25".to_owned()));
        }
        Ok(Performance { volume_type, provisioned_iops, throughput })
    }

    /// The IOPS that descriptions show. Those of gp2 follow from the size.
    pub fn iops(self, size_gib: u32) -> Option<u32> {
        match self.volume_type {
            VolumeType::Gp2 => Some((size_gib * 3).clamp(100, 16_000)),
            _ => self.provisioned_iops,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_has_its_defaults_and_limits() {
        let check = |name, size: i64, iops, throughput| {
            let volume_type = VolumeType::parse(name).ok()?;
            let size = volume_type.check_size(size).ok()?;
            Performance::new(volume_type, size, iops, throughput).ok().map(|one| (one.iops(size), one.throughput))
        };
        assert_eq!(check("gp2", 1, None, None), Some((Some(100), None)));
        assert_eq!(check("gp2", 16_384, None, None), Some((Some(16_000), None)));
        assert_eq!(check("gp3", 1, None, None), Some((Some(3_000), Some(125))));
        assert_eq!(check("gp3", 8, Some(4_000), Some(1_000)), Some((Some(4_000), Some(1_000))));
        assert_eq!(check("io1", 4, Some(200), None), Some((Some(200), None)));
        assert_eq!(check("sc1", 125, None, None), Some((None, None)));
        for (name, size, iops, throughput) in [
            ("gp4", 8, None, None),
            ("gp2", 0, None, None),
            ("gp2", i64::MAX, None, None),
            ("gp2", 8, Some(100), None),
            ("gp2", 8, None, Some(125)),
            ("gp3", 8, Some(4_001), None),
            ("gp3", 8, Some(-1), None),
            ("gp3", 8, None, Some(751)),
            ("io1", 4, None, None),
            ("io1", 4, Some(201), None),
            ("st1", 124, None, None),
        ] {
            assert_eq!(check(name, size, iops, throughput), None, "{name} {size} {iops:?} {throughput:?}");
        }
    }
}
