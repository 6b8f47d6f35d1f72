//! What the operations share: clusters with what their nodes need, and DAX's errors.

use crate::hosts::Hosts;
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_dax_contract::{self as dax, CLUSTERS_MAX, number_key};
use breakwater_meta::MetaClient;
use breakwater_resources::{Page, Store, seconds};
use breakwater_types::{Scope, SharedClock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;

/// The edge looks for new endpoints every second.
const PUBLISHED_MS: i64 = 2_000;
const NAME_CHARS_MAX: usize = 20;
const PAGE: std::ops::RangeInclusive<usize> = 20..=100;

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub hosts: Arc<Hosts>,
    /// Where clients begin: an address, and the port of the first cluster.
    pub endpoint: (String, u16),
}

/// A cluster as the API has it, and as its nodes do.
pub struct Cluster {
    pub cache: Versioned<CacheRecord>,
    pub nodes: Versioned<ClusterRecord>,
}

pub fn fault(code: &'static str, message: impl Into<String>) -> AwsError {
    AwsError::client(code, message.into())
}

pub fn invalid(message: impl Into<String>) -> AwsError {
    fault("InvalidParameterValueException", message)
}

pub fn arn_of(scope: &Scope, name: &str) -> Arn {
    Arn::new(scope, "dax", &format!("cache/{}", name.to_lowercase()))
}

/// Of a new cluster or group.
pub fn name(name: &str) -> Result<String, AwsError> {
    let is_good = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        && !name.ends_with('-')
        && !name.contains("--")
        && name.len() <= NAME_CHARS_MAX;
    match is_good {
        true => Ok(name.to_lowercase()),
        false => Err(invalid(format!(
            "A name has 1 to {NAME_CHARS_MAX} letters, digits and hyphens, begins with a letter, and has no hyphen at its end nor two \
             in a row: {name}"
        ))),
    }
}

pub fn page(
    member: &str,
    all: Vec<(String, Value)>,
    max: Option<usize>,
    token: Option<&str>,
) -> Result<Value, AwsError> {
    let max = max.unwrap_or(*PAGE.end());
    if !PAGE.contains(&max) {
        return Err(invalid("MaxResults must be between 20 and 100"));
    }
    let page = Page::of(all, token, max).ok_or_else(|| invalid("NextToken is not valid"))?;
    let mut response = json!({});
    response[member] = page.items.into();
    if let Some(next) = page.next {
        response["NextToken"] = next.into();
    }
    Ok(response)
}

fn conflict() -> AwsError {
    AwsError::new("InternalFailure", 500, "Others change the same cluster all the time. Please retry.")
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    pub async fn commit<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }

    /// None where there is no record of that kind and name.
    pub async fn find<T: Serialize + DeserializeOwned>(
        &self,
        call: &Call,
        kind: &str,
        named: &str,
    ) -> Result<Option<Versioned<T>>, AwsError> {
        self.store().find(call, key(&call.scope, kind, named)).await
    }

    #[boxed]
    pub async fn cluster(&self, call: &Call, named: &str) -> Result<Cluster, AwsError> {
        let missing = || fault("ClusterNotFoundFault", format!("Cluster {named} not found."));
        let cache: Versioned<CacheRecord> = self.find(call, CLUSTER, named).await?.ok_or_else(missing)?;
        let nodes = self.store().find(call, dax::key(&cache.record.id)).await?.ok_or_else(missing)?;
        Ok(Cluster { cache, nodes })
    }

    /// A number that no cluster has, and what takes it.
    pub async fn free_number(&self, call: &Call) -> Result<(u16, Compare, Op), AwsError> {
        let taken: Vec<u16> = self.store().all(call, b"engines/dax/numbers/").await?;
        let Some(number) = (0..CLUSTERS_MAX).find(|number| !taken.contains(number)) else {
            let message = format!("A region has at most {CLUSTERS_MAX} clusters.");
            return Err(fault("ClusterQuotaForCustomerExceededFault", message));
        };
        let at = number_key(number);
        Ok((number, Compare::Absent(at.clone()), put(at, &number)?))
    }

    /// A cluster as answers have it. `running`: the hosts whose nodes of it take connections.
    pub fn shown(
        &self,
        scope: &Scope,
        cache: &CacheRecord,
        cluster: &ClusterRecord,
        running: &[breakwater_types::NodeName],
    ) -> Value {
        let scheme = if cluster.uses_tls { "daxs" } else { "dax" };
        // Clients find it then.
        let is_published = self.clock.unix_ms() - cache.created_unix_ms >= PUBLISHED_MS;
        let running = if is_published { running } else { &[] };
        let status = |host| match running.contains(host) {
            true => "available",
            false if !is_published || self.hosts.health.lock().is_new(cluster, host) => "creating",
            false => "unavailable",
        };
        let statuses: Vec<&str> = cluster.nodes.iter().map(status).collect();
        let best = ["available", "creating"].into_iter().find(|one| statuses.contains(one)).unwrap_or("unavailable");
        let nodes: Vec<Value> = cluster
            .nodes
            .iter()
            .enumerate()
            .map(|(n, host)| {
                json!({
                    "NodeId": node_id(&cache.name, n),
                    "Endpoint": {"Address": self.hosts.address(host).map(|address| address.to_string()), "Port": cluster.port()},
                    "NodeCreateTime": seconds(cache.created_unix_ms),
                    "AvailabilityZone": self.hosts.zone_of(host).map(|zone| zone.to_string()),
                    "NodeStatus": statuses[n],
                    "ParameterGroupStatus": "in-sync",
                })
            })
            .collect();
        let active = cluster.nodes.iter().filter(|host| running.contains(host)).count();
        let (address, port) = (&self.endpoint.0, self.endpoint.1 + cluster.number);
        json!({
            "ClusterName": cache.name,
            "Description": cache.description,
            "ClusterArn": arn_of(scope, &cache.name).to_string(),
            "TotalNodes": cluster.nodes.len(),
            "ActiveNodes": active,
            "NodeType": cache.node_type,
            // With one node it serves already.
            "Status": best,
            "ClusterDiscoveryEndpoint": {"Address": address, "Port": port, "URL": format!("{scheme}://{address}:{port}")},
            "Nodes": nodes,
            "PreferredMaintenanceWindow": cache.maintenance_window,
            "SubnetGroup": cache.subnet_group,
            "SecurityGroups": [],
            "IamRoleArn": cluster.role,
            "ParameterGroup": {"ParameterGroupName": cache.parameter_group, "ParameterApplyStatus": "in-sync", "NodeIdsToReboot": []},
            "SSEDescription": {"Status": if cache.is_encrypted { "ENABLED" } else { "DISABLED" }},
            "ClusterEndpointEncryptionType": if cluster.uses_tls { "TLS" } else { "NONE" },
            "NetworkType": "ipv4",
        })
    }
}

/// As `orders-a`.
pub fn node_id(cluster: &str, n: usize) -> String {
    format!("{cluster}-{}", char::from(b'a' + (n % 26) as u8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_daxs() {
        assert_eq!(name("Orders-1").unwrap(), "orders-1");
        for bad in ["", "1a", "a-", "a--b", "a_b", "a23456789012345678901"] {
            assert!(name(bad).is_err(), "{bad}");
        }
        assert_eq!(node_id("orders", 1), "orders-b");
    }
}
