//! The scenarios, in the order in which they run.

use std::fmt;
use std::str::FromStr;

/// A target that was lost needs several health checks to return, so other scenarios come between the two that lose one.
/// A rotation comes last, because an application with an outdated password would fail every later scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    Steady,
    DatabaseFailover,
    DatabaseLoss,
    InstanceLoss,
    DatabaseReboot,
    CacheFailover,
    CacheLoss,
    SlowZone,
    ApiOutage,
    ServiceNames,
    Throttling,
    BalancerAddresses,
    ZonePower,
    SecretRotation,
}

const TABLE: [(Scenario, &str, &str); 14] = [
    (Scenario::Steady, "steady", "Rehearsal mode without a fault"),
    (Scenario::DatabaseFailover, "database-failover", "A forced database failover"),
    (Scenario::DatabaseLoss, "database-loss", "A database's primary freezes"),
    (Scenario::InstanceLoss, "instance-loss", "An instance dies"),
    (Scenario::DatabaseReboot, "database-reboot", "A replica or a single-zone database reboots"),
    (Scenario::CacheFailover, "cache-failover", "A cache's primary becomes a replica"),
    (Scenario::CacheLoss, "cache-loss", "A cache's primary dies"),
    (Scenario::SlowZone, "slow-zone", "A zone delays and loses packets"),
    (Scenario::ApiOutage, "api-outage", "AWS's APIs fail, while instances keep running"),
    (Scenario::ServiceNames, "service-names", "The names of services have no addresses"),
    (Scenario::Throttling, "throttling", "DynamoDB throttles requests"),
    (Scenario::BalancerAddresses, "balancer-addresses", "A load balancer's addresses change"),
    (Scenario::ZonePower, "zone-power", "A zone loses power"),
    (Scenario::SecretRotation, "secret-rotation", "A secret is rotated"),
];

impl Scenario {
    pub fn all() -> impl Iterator<Item = Scenario> {
        TABLE.iter().map(|(scenario, ..)| *scenario)
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        TABLE[self as usize].1
    }

    #[must_use]
    pub fn title(self) -> &'static str {
        TABLE[self as usize].2
    }

    /// Whether requests get lost before they reach the application, which then can't respond to them.
    pub(crate) fn loses_requests(self) -> bool {
        matches!(self, Scenario::InstanceLoss | Scenario::ZonePower | Scenario::BalancerAddresses)
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Scenario {
    type Err = String;

    fn from_str(name: &str) -> Result<Scenario, String> {
        let unknown =
            || format!("the scenarios are {}", Vec::from_iter(Scenario::all().map(Scenario::name)).join(", "));
        Scenario::all().find(|scenario| scenario.name() == name).ok_or_else(unknown)
    }
}
