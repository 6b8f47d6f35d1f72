//! Finds out which parts of a region would work on this machine, without starting one.
//!
//! The launcher checks what every region needs. Nodes check their own requirements, so their lists exist only once.

mod machine;
mod nodes;
pub mod remedies;

use crate::Region;
use breakwater_requirements::{Feature, Problem, Report};
use breakwater_types::NodeKind;

const PREREQUISITE: &str = "it also needs the feature ";

pub struct Description {
    pub feature: Feature,
    /// Its name on the command line.
    pub name: &'static str,
    pub purpose: &'static str,
    /// The kind of node that checks it.
    node: Option<NodeKind>,
    /// Another feature without which it doesn't work.
    pub prerequisite: Option<Feature>,
    needs_namespaces: bool,
}

const fn optional(feature: Feature, name: &'static str, node: NodeKind, purpose: &'static str) -> Description {
    Description { feature, name, purpose, node: Some(node), prerequisite: None, needs_namespaces: false }
}

pub const FEATURES: [Description; 10] = [
    Description {
        feature: Feature::Region,
        name: "region",
        purpose: "DynamoDB, S3, IAM and every other service that isn't named below",
        node: None,
        prerequisite: None,
        needs_namespaces: false,
    },
    optional(Feature::Postgresql, "postgresql", NodeKind::Sql, "RDS for PostgreSQL"),
    optional(Feature::Mariadb, "mariadb", NodeKind::Sql, "RDS for MariaDB"),
    optional(Feature::Mysql, "mysql", NodeKind::Sql, "RDS for MySQL"),
    Description {
        prerequisite: Some(Feature::Postgresql),
        needs_namespaces: true,
        ..optional(Feature::EncryptedDatabases, "encrypted-databases", NodeKind::Sql, "RDS with StorageEncrypted")
    },
    optional(Feature::Redis, "redis", NodeKind::Cache, "ElastiCache for Redis and Valkey"),
    optional(Feature::Memcached, "memcached", NodeKind::Cache, "ElastiCache for Memcached"),
    Description {
        needs_namespaces: true,
        ..optional(Feature::Instances, "instances", NodeKind::Compute, "EC2 instances, Auto Scaling, Elastic Beanstalk")
    },
    Description {
        prerequisite: Some(Feature::Instances),
        ..optional(Feature::LoadBalancers, "load-balancers", NodeKind::Compute, "Application Load Balancers")
    },
    Description {
        prerequisite: Some(Feature::Instances),
        ..optional(Feature::Functions, "functions", NodeKind::Compute, "Lambda for Python and Node.js")
    },
];

/// How thoroughly the machine is examined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Only the nodes' requirements, by running each program. It suits a region that is starting.
    Features,
    /// Also what every region needs.
    Programs,
    /// Also starts each engine, mounts a volume and enters a sandbox.
    Trials,
}

/// Returns a report for each of [`FEATURES`], in their order.
pub fn examine(region: &Region, depth: Depth) -> Vec<Report> {
    let results = std::thread::scope(|scope| {
        let kinds = [NodeKind::Sql, NodeKind::Cache, NodeKind::Compute];
        let threads = kinds.map(|kind| scope.spawn(move || (kind, nodes::reports(region, kind, depth))));
        threads.map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    });
    let mut reports: Vec<Report> = Vec::new();
    for description in &FEATURES {
        let failed = |text: String| Report { problems: vec![Problem::new(text)], ..Report::new(description.feature) };
        let mut report = match results.iter().find(|(kind, _)| Some(*kind) == description.node) {
            None if depth == Depth::Features => Report::new(Feature::Region),
            None => machine::report(region),
            Some((_, Err(error))) => failed(format!("{error:#}")),
            Some((kind, Ok(reports))) => {
                let report = reports.iter().find(|report| report.feature == description.feature).cloned();
                report.unwrap_or_else(|| failed(format!("{} is from another release", kind.binary())))
            }
        };
        // A missing package explains itself, and an AppArmor profile may exempt these programs.
        if description.needs_namespaces && report.problems.iter().any(|problem| problem.package.is_none()) {
            report.problems.extend(machine::namespace_restrictions());
        }
        let prerequisite =
            FEATURES.iter().zip(&reports).find(|(other, _)| Some(other.feature) == description.prerequisite);
        if let Some((other, _)) = prerequisite.filter(|(_, report)| !report.problems.is_empty()) {
            report.problems.push(Problem::new(format!("{PREREQUISITE}{}", other.name)));
        }
        reports.push(report);
    }
    reports
}
