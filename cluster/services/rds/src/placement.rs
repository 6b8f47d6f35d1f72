//! Finds the hosts that can run a version of an engine, and chooses those of a database.

use crate::engines::{rules, versions};
use crate::hosts::{Host, Hosts, POLL_TIMEOUT};
use crate::prelude::*;
use breakwater_sql_contract::{EngineVersion, NodeRequest, NodeResponse, Origin};
use breakwater_types::formats::INTEGRITY;
use breakwater_types::{NodeName, Zone};
use futures::future::{join_all, try_join_all};
use std::time::Duration;
use tokio::time::Instant;

const NO_CAPACITY: &str = "InsufficientDBInstanceCapacity";
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// A reachable host, with the versions that it has or can download.
struct Candidate {
    node: NodeName,
    zone: Option<Zone>,
    databases: usize,
    versions: Vec<EngineVersion>,
}

impl Candidate {
    fn origin_of(&self, engine: Engine, version: &str) -> Option<Origin> {
        self.versions.iter().find(|own| own.engine == engine && own.version == version).map(|own| own.origin)
    }
}

fn best<'c>(hosts: &'c [Candidate], engine: Engine, requested: Option<&str>) -> Option<&'c EngineVersion> {
    versions::best(hosts.iter().flat_map(|host| &host.versions), engine, requested)
}

fn no_capacity(hosts: &[Candidate], engine: Engine, version: Option<&str>, count: usize) -> AwsError {
    if let Some(version) = version
        && best(hosts, engine, None).is_some()
        && best(hosts, engine, Some(version)).is_none()
    {
        return invalid_combination(format!("Cannot find version {version} for {}", engine.name()));
    }
    let has_engine = |host: &&Candidate| versions::best(&host.versions, engine, version).is_some();
    let zones: BTreeSet<_> = hosts.iter().filter(has_engine).map(|host| &host.zone).collect();
    let message = format!(
        "The request needs {count} Availability Zones with {engine} installed, but there are {}. {}",
        zones.len(),
        rules(engine).installation
    );
    AwsError::client(NO_CAPACITY, message)
}

impl Hosts {
    /// Fails if the host finds one of the engine's programs missing or broken. Without a response, the database's events
    /// report any such failure.
    async fn check_programs(&self, node: &NodeName, engine: Engine, version: Option<&str>) -> Result<(), AwsError> {
        let request = NodeRequest::CheckPrograms { engine, version: version.map(str::to_owned) };
        match self.send(node, &request, Instant::now() + CHECK_TIMEOUT).await {
            Ok(NodeResponse::Failed(problem)) => {
                Err(AwsError::client(NO_CAPACITY, format!("The host {node} can't run {engine}: {problem}.")))
            }
            _ => Ok(()),
        }
    }

    /// Like [`no_capacity`], but names the program if a host lacks the engine because of one.
    async fn unavailable(&self, hosts: &[Candidate], engine: Engine, version: Option<&str>, count: usize) -> AwsError {
        let has_own = |own: &EngineVersion| own.engine == engine && own.origin == Origin::System;
        let check = match hosts.iter().find(|host| !host.versions.iter().any(has_own)) {
            Some(host) => self.check_programs(&host.node, engine, None).await,
            None => Ok(()),
        };
        check.err().unwrap_or_else(|| no_capacity(hosts, engine, version, count))
    }

    /// Before format 9, hosts report only their versions of PostgreSQL.
    async fn candidate(&self, host: Host) -> Option<Candidate> {
        let versions = if self.formats.active() >= INTEGRITY {
            let response = self.call(&host.node, &NodeRequest::Versions, POLL_TIMEOUT).await;
            let Ok(NodeResponse::Versions(versions)) = response else { return None };
            versions
        } else {
            let installed = |version| EngineVersion { engine: Engine::Postgres, version, origin: Origin::System };
            host.versions.into_iter().map(installed).collect()
        };
        Some(Candidate { node: host.node, zone: host.zone, databases: host.reports.len(), versions })
    }

    async fn candidates(&self) -> Vec<Candidate> {
        let hosts = self.reachable().await.into_iter().filter(|host| !host.is_draining);
        join_all(hosts.map(|host| self.candidate(host))).await.into_iter().flatten().collect()
    }

    /// Returns the versions of all reachable hosts, with repetitions.
    pub async fn versions(&self) -> Vec<EngineVersion> {
        self.candidates().await.into_iter().flat_map(|host| host.versions).collect()
    }

    /// Returns the version that serves the request, and a host with it: if possible, one that needn't download it.
    pub async fn any_with(&self, engine: Engine, requested: &str) -> Result<(NodeName, String), AwsError> {
        let hosts = self.candidates().await;
        let with_host = |best: &EngineVersion| {
            let origins = hosts.iter().filter_map(|host| Some((host.origin_of(engine, &best.version)?, &host.node)));
            origins.min().map(|(_, node)| (node.clone(), best.version.clone()))
        };
        let requested = Some(requested);
        match best(&hosts, engine, requested).and_then(with_host) {
            Some(found) => Ok(found),
            None => Err(self.unavailable(&hosts, engine, requested, 1).await),
        }
    }

    /// Chooses hosts in different zones for the copies of a database, and the version that they all have. The first
    /// host is in `first_zone` if that is given; otherwise hosts with fewer databases come first. The zones of
    /// `existing` copies are avoided.
    pub async fn choose(
        &self,
        (engine, requested): (Engine, Option<&str>),
        count: usize,
        first_zone: Option<&str>,
        existing: &[NodeName],
    ) -> Result<(Vec<NodeName>, EngineVersion), AwsError> {
        let mut hosts = self.candidates().await;
        let Some(best) = best(&hosts, engine, requested).cloned() else {
            return Err(self.unavailable(&hosts, engine, requested, count).await);
        };
        let taken: Vec<Option<Zone>> = existing.iter().map(|node| self.zone_of(node)).collect();
        hosts.retain(|host| host.origin_of(engine, &best.version).is_some() && !taken.contains(&host.zone));
        let is_first = |host: &Candidate| host.zone.as_ref().is_some_and(|zone| Some(zone.as_str()) == first_zone);
        if let Some(zone) = first_zone.filter(|_| !hosts.iter().any(is_first)) {
            return Err(invalid_parameter(format!(
                "Invalid availability zone: {zone} has no reachable host with this engine version."
            )));
        }
        hosts.sort_by_key(|host| (!is_first(host), host.databases, host.node.clone()));
        let mut chosen: Vec<&Candidate> = Vec::new();
        for host in &hosts {
            if chosen.len() < count && !chosen.iter().any(|other| other.zone == host.zone) {
                chosen.push(host);
            }
        }
        if chosen.len() < count {
            return Err(no_capacity(&hosts, engine, Some(&best.version), count));
        }
        try_join_all(chosen.iter().map(|host| self.check_programs(&host.node, engine, Some(&best.version)))).await?;
        Ok((chosen.into_iter().map(|host| host.node.clone()).collect(), best))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_engine_is_told_apart_from_a_missing_version() {
        let versions =
            vec![EngineVersion { engine: Engine::Mariadb, version: "10.11.19".to_owned(), origin: Origin::System }];
        let hosts = [Candidate { node: "sql-node-a1".parse().unwrap(), zone: None, databases: 0, versions }];
        assert_eq!(no_capacity(&hosts, Engine::Mariadb, Some("11.4"), 1).code, "InvalidParameterCombination");
        let missing = no_capacity(&hosts, Engine::Mysql, Some("8.4"), 1);
        assert_eq!(missing.code, "InsufficientDBInstanceCapacity");
        assert!(missing.message.contains("MySQL installed, but there are 0") && missing.message.contains("micromamba"));
    }
}
