//! The bytes that each node type has for keys and values, as AWS documents them (`maxmemory`).

use crate::errors::invalid_parameter;
use breakwater_aws::AwsError;

const GENERAL_PURPOSE: [(&str, u64); 7] = [
    ("large", 6_854_542_746),
    ("xlarge", 13_891_921_715),
    ("2xlarge", 27_966_669_210),
    ("4xlarge", 56_116_178_125),
    ("8xlarge", 111_865_225_625),
    ("12xlarge", 168_715_971_994),
    ("24xlarge", 337_500_562_842),
];
const MEMORY_OPTIMIZED: [(&str, u64); 7] = [
    ("large", 14_037_181_030),
    ("xlarge", 28_261_849_702),
    ("2xlarge", 56_711_183_565),
    ("4xlarge", 113_609_865_216),
    ("8xlarge", 225_000_375_228),
    ("12xlarge", 341_206_346_547),
    ("24xlarge", 682_485_973_811),
];
const BURSTABLE: [(&str, u64); 3] = [("micro", 536_870_912), ("small", 1_471_026_299), ("medium", 3_317_862_236)];

pub fn memory_bytes(node_type: &str) -> Result<u64, AwsError> {
    let lookup = || {
        let (family, size) = node_type.strip_prefix("cache.")?.split_once('.')?;
        let sizes = match family {
            "t2" | "t3" | "t4g" => &BURSTABLE[..],
            "m4" | "m5" | "m6g" | "m7g" => &GENERAL_PURPOSE[..],
            "r4" | "r5" | "r6g" | "r7g" => &MEMORY_OPTIMIZED[..],
            _ => return None,
        };
        sizes.iter().find(|(name, _)| *name == size).map(|(_, bytes)| *bytes)
    };
    lookup().ok_or_else(|| invalid_parameter(format!("Specified node type {node_type} is not available")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_types_of_aws_are_accepted() {
        assert_eq!(memory_bytes("cache.t3.micro").unwrap(), 536_870_912);
        for bad in ["t3.micro", "cache.t3", "cache.t3.large", "cache.x1.large", ""] {
            assert!(memory_bytes(bad).is_err(), "{bad}");
        }
    }
}
