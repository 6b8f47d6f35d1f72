//! Collects the replicas that control nodes and data nodes have. It needs no quorum.

use crate::hosts::METRICS_PORT;
use crate::{Host, Region};
use anyhow::{Context, Result, bail, ensure};
use breakwater_backup_contract::{BACKUP_SOCKET, Client, Inventory, NodeReplicas, Replica, Request};
use breakwater_runtime::load;
use breakwater_types::{GroupId, NodeKind, NodeName};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PAGE_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const SCAN_TIMEOUT: Duration = Duration::from_secs(3_600);

impl Region {
    pub(crate) fn host(&self, name: &str) -> Result<&Host> {
        let host = self.hosts.iter().find(|host| host.name.as_str() == name);
        host.with_context(|| format!("there is no host {name:?}: {} lists them", self.hints.command("status")))
    }

    /// None unless the host's node responds.
    pub(crate) fn node_status(&self, host: &Host) -> Option<Value> {
        let is_running = !self.driver.is_down(host) && self.driver.condition(host).is_none();
        serde_json::from_str(&is_running.then(|| self.get_page(host, METRICS_PORT, "/status", PAGE_TIMEOUT))?.ok()?.1)
            .ok()
    }

    pub(crate) fn backup_client(&self, host: &Host) -> Result<Client> {
        let status = self.node_status(host).with_context(|| format!("{} doesn't respond", host.name))?;
        let client = match &self.remote {
            Some(remote) => remote.open_backup(&host.name).map(Client::new),
            None => Client::connect(&host.dir(&self.root).join("run").join(BACKUP_SOCKET)).map_err(Into::into),
        };
        match (client, status["reason"].as_str().or(status["unavailable"].as_str())) {
            (Ok(client), _) => Ok(client),
            (Err(_), Some(reason)) => bail!("{} isn't ready: {reason}", host.name),
            (Err(error), None) if self.remote.is_some() => Err(error),
            (Err(_), None) => {
                bail!("{} runs an earlier build: {} restarts it", host.name, self.hints.command("upgrade"))
            }
        }
    }
}

pub struct Group<'a> {
    /// The most recent replica, and its host.
    pub replica: &'a Replica,
    pub host: &'a NodeName,
    present: BTreeSet<u64>,
}

impl Group<'_> {
    pub fn has_quorum(&self) -> bool {
        let present = |voters: &BTreeMap<u64, NodeName>| voters.keys().filter(|id| self.present.contains(id)).count();
        self.replica.voters.iter().all(|voters| present(voters) * 2 > voters.len())
    }
}

pub type Reports = BTreeMap<NodeName, NodeReplicas>;

pub fn groups(reports: &Reports) -> BTreeMap<u64, Group<'_>> {
    let mut groups = BTreeMap::new();
    for (host, replica) in reports.iter().flat_map(|(host, node)| node.replicas.iter().map(move |it| (host, it))) {
        let group = groups.entry(replica.group).or_insert(Group { replica, host, present: BTreeSet::new() });
        group.present.insert(replica.member);
        if replica.last_entry > group.replica.last_entry {
            (group.replica, group.host) = (replica, host);
        }
    }
    groups
}

/// The groups that must exist, by a description of what they store.
pub fn stores(inventory: &Inventory) -> Vec<(String, BTreeSet<u64>)> {
    let describe = |name: &str| match name {
        "meta" => "the control store (IAM, keys, secrets, S3 objects and all other resources)".to_owned(),
        other => format!("the store of {}", if other == "audit" { "audit events" } else { other }),
    };
    let control = GroupId::CONTROL.iter().map(|(id, name)| (describe(name), BTreeSet::from([id.0])));
    control
        .chain(inventory.tables.iter().map(|table| (table.description.clone(), table.groups.keys().copied().collect())))
        .collect()
}

pub struct Survey {
    clients: BTreeMap<NodeName, Client>,
    /// The other control and data hosts, each with the reason.
    pub absent: BTreeMap<NodeName, String>,
    pub reports: Reports,
}

impl Survey {
    pub fn connect(region: &Region, excluded: &[&Host]) -> Survey {
        let mut survey = Survey { clients: BTreeMap::new(), absent: BTreeMap::new(), reports: Reports::new() };
        let hosts = region.hosts.iter().filter(|host| matches!(host.kind, NodeKind::Control | NodeKind::Dynamo));
        for host in hosts.filter(|host| !excluded.contains(host)) {
            match region.backup_client(host) {
                Ok(client) => drop(survey.clients.insert(host.name.clone(), client)),
                Err(error) => drop(survey.absent.insert(host.name.clone(), error.to_string())),
            }
        }
        survey
    }

    pub fn take(region: &Region, excluded: &[&Host]) -> Result<Survey> {
        let mut survey = Survey::connect(region, excluded);
        survey.reports = survey.call_all(&Request::Survey)?;
        Ok(survey)
    }

    /// All nodes work on the request at once.
    pub fn call_each<T: DeserializeOwned>(&mut self, request: &Request) -> BTreeMap<NodeName, Result<T>> {
        let timeout = load::stretch(CALL_TIMEOUT);
        let sent = Vec::from_iter(self.clients.values_mut().map(|client| client.send(request, timeout)));
        let responses = self.clients.iter_mut().zip(sent).map(|((host, client), sent)| {
            (host.clone(), sent.map_err(anyhow::Error::from).and_then(|()| client.receive()).context(host.clone()))
        });
        responses.collect()
    }

    pub fn call_all<T: DeserializeOwned>(&mut self, request: &Request) -> Result<BTreeMap<NodeName, T>> {
        self.call_each(request).into_iter().map(|(host, response)| Ok((host, response?))).collect()
    }

    pub fn client(&mut self, host: &NodeName) -> Result<&mut Client> {
        self.clients.get_mut(host).with_context(|| format!("{host} doesn't respond"))
    }

    /// The host with the most recent replica of the control store.
    pub fn control_host(&self) -> Result<NodeName> {
        let reasons = || Vec::from_iter(self.absent.values().cloned()).join("; ");
        let host = groups(&self.reports).get(&GroupId::META.0).map(|group| group.host.clone());
        host.with_context(|| format!("no node has the control store ({})", reasons()))
    }

    pub fn inventory(&mut self) -> Result<Inventory> {
        let inventory: Inventory = self.client(&self.control_host()?)?.call(&Request::Inventory, SCAN_TIMEOUT)?;
        ensure!(
            inventory.format >= breakwater_types::formats::INTEGRITY,
            "the region's upgrade must be finished first"
        );
        Ok(inventory)
    }

    /// Describes the objects from before that time of which a control host lacks a part.
    pub fn missing_blobs(&mut self, host: &NodeName, before_unix_ms: i64) -> Result<BTreeSet<String>> {
        self.client(host)?.call(&Request::MissingBlobs { before_unix_ms }, SCAN_TIMEOUT)
    }
}
