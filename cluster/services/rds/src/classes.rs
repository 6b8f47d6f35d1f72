//! RDS's instance classes: their vCPUs and memory.

use breakwater_sql_contract::Size;

const GIB: i64 = 1 << 30;
const BURSTABLE_FAMILIES: [&str; 2] = ["t3", "t4g"];
/// Each burstable size with its vCPUs, its GiB of memory, and the baseline of each vCPU in percent.
const BURSTABLE_SIZES: [(&str, u32, u32, u32); 6] = [
    ("micro", 2, 1, 10),
    ("small", 2, 2, 20),
    ("medium", 2, 4, 20),
    ("large", 2, 8, 30),
    ("xlarge", 4, 16, 40),
    ("2xlarge", 8, 32, 40),
];
/// Each of the other sizes with its vCPUs.
const SIZES: [(&str, u32); 10] = [
    ("large", 2),
    ("xlarge", 4),
    ("2xlarge", 8),
    ("4xlarge", 16),
    ("8xlarge", 32),
    ("12xlarge", 48),
    ("16xlarge", 64),
    ("24xlarge", 96),
    ("32xlarge", 128),
    ("48xlarge", 192),
];
/// Families with their GiB of memory per vCPU, and the vCPUs of their largest size.
const FAMILIES: [(&[&str], u32, u32); 9] = [
    (&["m5", "m5d"], 4, 96),
    (&["m6g", "m6gd", "m7g"], 4, 64),
    (&["m6i", "m6id", "m6idn", "m6in"], 4, 128),
    (&["m7i", "m8g"], 4, 192),
    (&["r5", "r5b", "r5d"], 8, 96),
    (&["r6g", "r6gd", "r7g"], 8, 64),
    (&["r6i", "r6id", "r6idn", "r6in"], 8, 128),
    (&["r7i", "r8g"], 8, 192),
    (&["x2g"], 16, 64),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Class {
    pub size: Size,
    memory_gib: u32,
}

impl Class {
    fn new(family: &str, size: &str, vcpus: u32, memory_gib: u32, baseline_percent: Option<u32>) -> Class {
        Class { size: Size { class: format!("db.{family}.{size}"), vcpus, baseline_percent }, memory_gib }
    }

    pub fn all() -> impl Iterator<Item = Class> {
        let burstable = BURSTABLE_FAMILIES.into_iter().flat_map(|family| {
            BURSTABLE_SIZES.map(|(size, vcpus, gib, baseline)| Class::new(family, size, vcpus, gib, Some(baseline)))
        });
        let others = FAMILIES.into_iter().flat_map(|(families, gib_per_vcpu, vcpus_max)| {
            families.iter().flat_map(move |family| {
                // Only the families that end at 128 vCPUs have that size.
                let exists = move |vcpus| vcpus == vcpus_max || vcpus < vcpus_max.min(128);
                let sizes = SIZES.into_iter().filter(move |(_, vcpus)| exists(*vcpus));
                sizes.map(move |(size, vcpus)| Class::new(family, size, vcpus, vcpus * gib_per_vcpu, None))
            })
        });
        burstable.chain(others)
    }

    /// None for a name that isn't in the table. Such a class is accepted, but has no effect.
    pub fn find(name: &str) -> Option<Class> {
        Class::all().find(|class| class.size.class == name)
    }

    /// Formulas assume this class for an instance of an unknown one.
    pub fn smallest() -> Class {
        let (size, vcpus, gib, baseline) = BURSTABLE_SIZES[0];
        Class::new(BURSTABLE_FAMILIES[0], size, vcpus, gib, Some(baseline))
    }

    /// DBInstanceClassMemory. RDS subtracts an unpublished amount for the operating system; here that is a ninth.
    pub fn usable_memory_bytes(&self) -> i64 {
        i64::from(self.memory_gib) * GIB / 9 * 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_has_the_vcpus_and_memory_of_its_family_and_size() {
        let find = |name| Class::find(name).map(|class| (class.size.vcpus, class.memory_gib));
        assert_eq!(Class::find("db.t3.micro"), Some(Class::smallest()));
        assert_eq!(find("db.m5.xlarge"), Some((4, 16)));
        assert_eq!(find("db.r6i.32xlarge"), Some((128, 1_024)));
        assert_eq!(["db.m5.micro", "db.m6g.24xlarge", "db.m7i.32xlarge", "db.x9.large"].map(find), [None; 4]);
    }
}
