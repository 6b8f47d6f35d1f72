//! What a database's instance class means for its servers.

use serde::{Deserialize, Serialize};

/// Present in [`crate::DatabaseRecord::settings`] if `shared_buffers` is the result of a formula, in pages. That
/// assumes the class's memory, so a host with less may lower it.
pub const SHARED_BUFFERS_BY_FORMULA: &str = "rds.shared_buffers_by_formula";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The class's name. A server restarts when it changes.
    pub class: String,
    pub vcpus: u32,
    /// For a burstable class, the percentage of each vCPU that it is always entitled to.
    pub baseline_percent: Option<u32>,
}

impl Size {
    /// The cores that a server may use. A burstable class shares its host: beyond its baseline, it gets at most half of
    /// the host's cores.
    pub fn cores(&self, host_cores: f64) -> f64 {
        let vcpus = f64::from(self.vcpus);
        let burst = |percent| vcpus * f64::from(percent) / 100.0 + host_cores / 2.0;
        self.baseline_percent.map_or(vcpus, burst).min(vcpus).min(host_cores)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_gets_no_more_cores_than_its_class_or_its_host_has() {
        let cores = |vcpus, baseline_percent| {
            [1.0, 2.0, 64.0].map(|host_cores| Size { class: String::new(), vcpus, baseline_percent }.cores(host_cores))
        };
        assert_eq!(cores(2, Some(25)), [1.0, 1.5, 2.0]);
        assert_eq!(cores(2, None), [1.0, 2.0, 2.0]);
        assert_eq!(cores(16, None), [1.0, 2.0, 16.0]);
    }
}
