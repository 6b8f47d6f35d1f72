//! The requests that only a control host serves.

use super::host::{Host, Mark};
use super::http::status_at;
use super::registry::Registry;
use anyhow::{Context, Result, bail, ensure};
use breakwater_hosts_contract::{Command, Port, Work};
use breakwater_identity::Ca;
use breakwater_identity::joined::FileSet;
use breakwater_membership::{
    Admission, Change, Connection, Description, Failure, Grant, HostRequest, HostState, JoinRequest, Location, Member,
    Observed, Presence, Request, View, is_one_per_zone,
};
use breakwater_types::{NodeKind, NodeName, SystemClock};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// How long a report waits for a change of the view.
const SYNC_WAIT: Duration = Duration::from_secs(3);

pub fn grant(identity_dir: &Path, view: View, name: &NodeName, request_pem: &str) -> Result<Grant> {
    let host = view.roster.host(name)?;
    let member = Member { epoch: view.roster.epoch, kind: host.kind, name: name.clone(), generation: host.generation };
    let certificate_pem = member.certify(&Ca::load(identity_dir, SystemClock::shared())?, request_pem)?;
    let files = if host.kind == NodeKind::Control { FileSet::Control } else { FileSet::Public };
    Ok(Grant { certificate_pem, files: files.read(identity_dir)?, view })
}

pub async fn join(host: &Host, registry: &Registry, request: JoinRequest) -> Result<Value> {
    ensure!(request.is_signed(), Failure::Refused("the request isn't signed with the host's key".to_owned()));
    let applicant = &request.applicant;
    let roster = registry.current(host).await?;
    let sole_copies = match roster.predecessor(applicant, SystemClock::shared().unix_s()).map_err(Failure::refused)? {
        Some(name) if !host.has(Mark::OwnsRoster) => host.command::<Work>(&Command::Work(name)).await?.sole_copies,
        _ => Vec::new(),
    };
    let decided = registry.change(host, |roster| {
        let observed = Observed { sole_copies: sole_copies.clone(), ..registry.observe(roster) };
        Ok((roster.admit(applicant, &observed)?, roster.clone()))
    });
    let (name, roster) = match decided.await? {
        (Admission::Admitted(name), roster) => (name, roster),
        (Admission::Waiting(reason), _) => {
            return Err(Failure::refused(format!("{reason}. Its id is {}", applicant.id())));
        }
    };
    let generation = roster.host(&name)?.generation;
    tracing::info!(%name, generation, slot = applicant.slot, token = applicant.token.id(), "a host has joined");
    // Until its first report, another host with the same slot mustn't take it for silent.
    registry.record(&name, generation, Presence { unsettled: Some("joining".to_owned()), ..Presence::default() });
    let mut view = View { roster, locations: host.view().locations.clone() };
    view.locate(&name, Location { generation, moves: 0, address: applicant.address });
    Ok(json!(grant(&host.settings.identity_dir(), view, &name, &request.request_pem)?))
}

async fn data_nodes(host: &Host, action: &str, name: &NodeName) -> Result<Option<u64>> {
    let listed: Value = host.action("/dynamodb/nodes", &json!({"action": action, "node": name}).to_string()).await?;
    Ok(listed["nodes"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|it| it["node"] == name.as_str())
        .and_then(|it| it["replicas"].as_u64()))
}

/// A blob host that is down has nothing left once all others have their copies.
async fn chunks_left(view: &View, name: &NodeName) -> Option<String> {
    let status = async |name: &NodeName| {
        status_at(view.address(name, Port::Status)?).await.ok().filter(|it| it["name"] == name.as_str())
    };
    let is_settled = |status: &Value| {
        status["is_settled"] == true && status["holders"].as_array().is_some_and(|all| !all.contains(&json!(name)))
    };
    if let Some(own) = status(name).await.filter(|own| own["ready"] == true) {
        return (own["chunks"] != 0 || !is_settled(&own)).then(|| format!("{} chunks of objects", own["chunks"]));
    }
    let active = view.roster.of_kind(NodeKind::Blob).filter(|(_, it)| it.state == HostState::Active);
    for other in Vec::from_iter(active.map(|(name, _)| name)) {
        if status(other).await.is_none_or(|it| !is_settled(&it)) {
            return Some(format!("the chunks that {other} lacks"));
        }
    }
    None
}

async fn work(host: &Host, name: &NodeName) -> Result<Work> {
    let view = host.view();
    let left = match view.roster.host(name)?.kind {
        NodeKind::Dynamo => data_nodes(host, "list", name)
            .await?
            .filter(|count| *count > 0)
            .map(|it| format!("{it} replicas of partitions")),
        NodeKind::Blob => chunks_left(&view, name).await,
        _ => return host.command(&Command::Work(name.clone())).await,
    };
    Ok(Work { all: Vec::from_iter(left), ..Work::default() })
}

/// Makes the records of nodes agree with a host's state.
async fn update_node(host: &Host, name: &NodeName, state: HostState) -> Result<()> {
    match (host.view().roster.host(name)?.kind, state) {
        (kind, _) if is_one_per_zone(kind) => Ok(()),
        (NodeKind::Dynamo, _) if data_nodes(host, "list", name).await?.is_some() => {
            let action = match state {
                HostState::Active => "add",
                HostState::Draining => "drain",
                HostState::Removed => "remove",
            };
            data_nodes(host, action, name).await.map(drop)
        }
        (_, HostState::Removed) => host.command(&Command::Deregister(name.clone())).await,
        _ => host.command(&Command::SetDraining(name.clone(), state == HostState::Draining)).await,
    }
}

/// An interrupted change of a host's state is completed by repeating it.
async fn apply(host: &Host, registry: &Registry, change: Change) -> Result<Value> {
    if let Change::SetState(name, HostState::Removed) = &change
        && registry.current(host).await?.host(name)?.state != HostState::Removed
        && let Some(left) = work(host, name).await?.all.first()
    {
        return Err(Failure::refused(format!("{name} isn't drained yet: {left}")));
    }
    let roster = registry.change(host, |roster| roster.apply(&change).map(|()| roster.clone())).await?;
    match change {
        Change::SetState(name, state) => update_node(host, &name, state).await.map(|()| Value::Null),
        Change::AddOperator { name, request_pem } => {
            let generation = roster.operators.get(&name).copied().flatten().context("the operator was revoked")?;
            let operator = Member { epoch: roster.epoch, kind: NodeKind::Operator, name, generation };
            Ok(operator.certify(&Ca::load(&host.settings.identity_dir(), SystemClock::shared())?, &request_pem)?.into())
        }
        _ => Ok(Value::Null),
    }
}

pub async fn handle(host: &Host, registry: &Registry, peer: &Member, request: Request) -> Result<Value> {
    match request {
        Request::Sync { location, presence, tag } => {
            registry.record(&peer.name, peer.generation, presence);
            let location = Location { generation: peer.generation, ..location };
            if host.view().locations.get(&peer.name) < Some(&location) {
                host.update(|stored| stored.view.locate(&peer.name, location))?;
            }
            let mut published = host.published.subscribe();
            let changed = tokio::time::timeout(SYNC_WAIT, published.wait_for(|(current, _)| *current != tag)).await;
            Ok(if let Ok(Ok(current)) = changed { json!((current.0, &*current.1)) } else { Value::Null })
        }
        Request::Work(name) => Ok(json!(work(host, &name).await?)),
        Request::Describe => {
            let view = View::clone(&host.view());
            Ok(json!(Description { present: registry.present(&view.roster), view }))
        }
        Request::Change(change) => apply(host, registry, change).await,
        Request::Formats { finalizes } => host.command(&Command::Formats { finalizes }).await,
        Request::Hello | Request::Found(_) | Request::Join(_) | Request::Host(..) => bail!("unexpected request"),
    }
}

/// The other host takes no further request on the connection, so none can bypass the audit.
pub async fn relay(host: &Host, mut operator: Connection, name: NodeName, request: HostRequest) -> Result<()> {
    let mut target = match host.connect_to(&name).await {
        Ok(target) => target,
        Err(error) => return operator.respond(Err(error)).await,
    };
    target.send(&Request::Host(name, request)).await?;
    tokio::io::copy_bidirectional(&mut operator.stream, &mut target.stream).await?;
    Ok(())
}
