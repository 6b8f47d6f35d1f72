//! Creates a region's keys on a workstation, and sends them to its first hosts.
//!
//! The CA's key goes to one disk only, however often `init` is repeated. Two founders would be two regions with one identity.

use super::keys::Scratch;
use super::{ADMIN_CREDENTIALS, CALL_TIMEOUT, CERTIFICATE, Contact, Remote, read_json};
use crate::admin_key::AdminKey;
use crate::backup::{Location, Source};
use crate::data_nodes::DataNodeChanges;
use crate::hosts::{Place, hosts};
use crate::region::{create_folder, host_plans, initialise, write_private};
use crate::{Host, Settings};
use anyhow::{Context, Result, anyhow, bail, ensure};
use breakwater_hosts_contract::KINDS;
use breakwater_identity::joined::{FileSet, Files};
use breakwater_identity::{Ca, RegionKeys, new_request};
use breakwater_membership::{
    Certificate, Connection, Failure, Founding, Hello, HostRecord, HostRequest, HostState, Member, Request, Roster,
    Site, Tls, Token, ZONES, ca_fingerprint,
};
use breakwater_types::{NodeKind, NodeName, SystemClock};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const FILE: &str = "founding.json";

#[derive(Serialize, Deserialize)]
pub struct Backup {
    pub location: Location,
    pub key: PathBuf,
    pub name: String,
    pub skipped: Vec<String>,
}

impl Backup {
    pub fn open(&self) -> Result<Source> {
        let mut source = Source::open(&self.location, &self.key, Some(&self.name))?;
        self.skipped.iter().try_for_each(|item| source.skip(item))?;
        Ok(source)
    }
}

/// What the workstation has between `region create` and the end of `region init`.
#[derive(Serialize, Deserialize)]
pub struct Plan {
    founding: Founding,
    /// A kms host without an entry gets any.
    root_keys: BTreeMap<NodeName, Files>,
    control_token: Token,
    /// The key of the host that may have received the CA's.
    founder: Option<String>,
    pub backup: Option<Backup>,
}

/// Also writes the folder `operator`.
fn generate_keys(folder: &Path, settings: &Settings) -> Result<RegionKeys> {
    let host = |kind: NodeKind| {
        anyhow::Ok(Host { name: kind.binary().parse()?, kind, zone: None, address: Ipv4Addr::LOCALHOST.into() })
    };
    let hosts = [host(NodeKind::Control)?, host(NodeKind::Kms)?];
    let scratch = Scratch::new(folder.join("keys"))?;
    initialise(&scratch.0, settings, &hosts, AdminKey::from_environment()?)?;
    fs::rename(scratch.0.join("operator"), folder.join("operator"))?;
    Ok(RegionKeys::read(&scratch.0, &host_plans(&hosts))?)
}

/// The hosts of a region on one machine, without its edge. `folder` has the backup's files.
fn hosts_of_one_machine(folder: &Path, settings: Settings) -> Result<BTreeMap<NodeName, HostRecord>> {
    let settings = Settings { data_nodes: DataNodeChanges::load(folder)?, ..settings };
    let record = |Host { name, kind, zone, .. }| {
        Some((
            name,
            HostRecord { kind, zone: zone?, slot: String::new(), generation: 0, key: None, state: HostState::Active },
        ))
    };
    Ok(hosts(&settings, Place::Processes)?.into_iter().filter_map(record).collect())
}

/// The folder appears complete or not at all. Tokens are valid for `token_life_s`, or until they are revoked.
/// Returns the names of the backup's hosts.
pub fn create(
    root: &Path,
    name: &str,
    site: Site,
    token_life_s: Option<i64>,
    restored: Option<(Backup, Source)>,
) -> Result<Vec<String>> {
    let staging = Scratch::new(root.with_file_name(format!(".{name}.new")))?;
    let folder = &staging.0;
    let settings = Settings {
        region: site.region.clone(),
        account: site.account.clone(),
        listen: site.address(0),
        ..Settings::new(name)
    };
    let (keys, mut hosts, backup) = match restored {
        None => (generate_keys(folder, &settings)?, BTreeMap::new(), None),
        Some((backup, source)) => {
            let description = source.manifest.description;
            description.write_files(folder)?;
            let hosts = match description.roster {
                Some(roster) => roster.hosts,
                None => hosts_of_one_machine(folder, description.settings)?,
            };
            (description.keys, hosts, Some(backup))
        }
    };
    hosts.values_mut().for_each(|host| host.key = None);
    let clock = SystemClock::shared();
    let scratch = Scratch::new(folder.join("keys"))?;
    FileSet::Control.write(&scratch.0, &keys.control)?;
    let ca = Ca::load(&scratch.0, clock.clone())?;
    fs::rename(scratch.0.join(ADMIN_CREDENTIALS), folder.join("operator").join(ADMIN_CREDENTIALS))?;
    fs::set_permissions(folder.join("operator/ca.pem"), fs::Permissions::from_mode(0o644))?;
    drop(scratch);

    let operator = Member {
        epoch: rand::random_range(1..u64::MAX),
        kind: NodeKind::Operator,
        name: "admin".parse()?,
        generation: 0,
    };
    let (key_pem, request_pem) = new_request()?;
    let certificate = Certificate { chain_pem: operator.certify(&ca, &request_pem)?, key_pem: key_pem.to_string() };
    write_private(&folder.join(CERTIFICATE), &serde_json::to_vec(&certificate)?)?;

    let fingerprint = ca_fingerprint(ca.certificate_pem())?;
    let tokens = KINDS.map(|kind| Token::generate(kind, &fingerprint));
    create_folder(&folder.join("tokens"))?;
    for token in &tokens {
        write_private(&folder.join("tokens").join(token.kind.word()), format!("{}\n", token.reveal()).as_bytes())?;
    }
    let roster = Roster {
        epoch: operator.epoch,
        version: 1,
        site,
        hosts,
        tokens: tokens
            .iter()
            .map(|token| (token.id(), token.record(token_life_s.map(|life| clock.unix_s() + life))))
            .collect(),
        candidates: BTreeMap::new(),
        operators: [(operator.name, Some(0))].into(),
    };
    let names = roster.members().map(|(name, _)| name.to_string()).collect();
    let [control_token, ..] = tokens;
    Plan {
        founding: Founding { roster, control_files: keys.control },
        root_keys: keys.kms,
        control_token,
        founder: None,
        backup,
    }
    .save(folder)?;
    write_private(&folder.join("region.json"), &serde_json::to_vec_pretty(&settings)?)?;
    Contact::default().save(folder)?;
    fs::rename(folder, root).map(|()| names).with_context(|| format!("failed to create {}", root.display()))
}

impl Plan {
    /// None once the region has been founded.
    pub fn load(root: &Path) -> Result<Option<Plan>> {
        root.join(FILE).exists().then(|| read_json(&root.join(FILE))).transpose()
    }

    fn save(&self, root: &Path) -> Result<()> {
        write_private(&root.join(FILE), &serde_json::to_vec(self)?)?;
        Ok(fs::File::open(root)?.sync_all()?)
    }

    async fn found_at(&mut self, remote: &Remote, address: SocketAddr) -> Result<()> {
        let mut connection = Connection::open(address, &Tls::new(Some(&remote.certificate), None)?).await?;
        let hello = connection.call::<Hello>(&Request::Hello, CALL_TIMEOUT).await.ok();
        let proof = self.control_token.proof(&connection.binding()?);
        let hello = hello
            .filter(|hello| hello.token_proof == proof)
            .context("it is no empty host with this region's control token")?;
        ensure!(
            *self.founder.get_or_insert(hello.key.clone()) == hello.key,
            "an earlier attempt has chosen another host"
        );
        self.save(&remote.root)?;
        connection.call(&Request::Found(Box::new(self.founding.clone())), CALL_TIMEOUT).await
    }

    /// Succeeds if a control host belongs to the region afterwards.
    pub fn found(&mut self, remote: &Remote) -> Result<()> {
        if self.founder.is_some() && remote.describe().is_ok() {
            return Ok(());
        }
        let mut errors = Vec::new();
        for address in &remote.addresses {
            match remote.runtime.block_on(self.found_at(remote, *address)) {
                Err(error) if !Failure::is_final(&error) => errors.push(format!("{address}: {error:#}")),
                result => return result,
            }
        }
        Err(anyhow!(
            "a control host ({})",
            if errors.is_empty() { "no name resolves".to_owned() } else { errors.join("; ") }
        ))
    }

    /// Fails with what it is waiting for.
    pub fn send_root_key(&self, remote: &Remote) -> Result<()> {
        let roster = remote.describe()?.view.roster;
        for zone in ZONES {
            let joined =
                roster.of_kind(NodeKind::Kms).find(|(_, host)| host.zone.as_str() == zone && host.key.is_some());
            let Some((name, _)) = joined else { bail!("a kms host in {zone}") };
            let files =
                self.root_keys.get(name).or(self.root_keys.values().next()).context("there is no root key")?.clone();
            remote.call_host::<()>(name, HostRequest::WriteRootKey { files, replaces: false })?;
        }
        Ok(())
    }

    /// Deletes the workstation's copy of the CA's key and of the root key.
    pub fn finish(self, root: &Path) -> Result<()> {
        Ok(fs::remove_file(root.join(FILE))?)
    }
}
