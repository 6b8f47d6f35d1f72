//! Carries out an operator's request on this host.

use super::host::{Host, Mark};
use super::{Agent, CALL_TIMEOUT, RETRY_DELAY, faults};
use anyhow::{Context, Result, bail, ensure};
use breakwater_backup_contract::{BACKUP_SOCKET, RESTORE_SOCKET};
use breakwater_identity::joined::{FileSet, Files};
use breakwater_membership::{Connection, HostRequest, Request};
use breakwater_types::NodeKind;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::OnceCell;

/// Operators' own timeouts are shorter.
const ACTION_TIMEOUT: Duration = Duration::from_secs(600);
/// It opens only with the PKCS#11 token of the host that has sealed it.
const SEALED_BY_TOKEN: &str = "root.key.token";

/// Where the node requests its data during a restore.
#[derive(Default)]
pub struct Imports(OnceCell<UnixListener>);

impl Imports {
    pub async fn listener(&self, host: &Host) -> Result<&UnixListener> {
        let path = host.settings.run_dir().join(RESTORE_SOCKET);
        self.0.get_or_try_init(async || Ok(UnixListener::from_std(breakwater_backup_contract::bind(&path)?)?)).await
    }
}

fn write_root_key(host: &Host, files: &Files) -> Result<()> {
    ensure!(host.me.kind == NodeKind::Kms, "this is no kms host");
    let dir = host.settings.identity_dir();
    FileSet::RootKey.write(&dir, files)?;
    // The unseal key sorts last, and must not outlast what it unseals.
    for name in FileSet::RootKey.read(&dir)?.keys().rev().filter(|name| !files.contains_key(*name)) {
        std::fs::remove_file(dir.join(name))?;
    }
    std::fs::File::open(&dir)?.sync_all()?;
    host.clear(Mark::NeedsRootKey)
}

/// Copies the root key from another kms host, sealed as it is there.
pub async fn fetch_root_key(host: &Host) -> Result<()> {
    let peers = Vec::from_iter(host.view().roster.of_kind(NodeKind::Kms).map(|(name, _)| name.clone()));
    for name in peers {
        let request = Request::Host(name.clone(), HostRequest::ReadKeys);
        if let Ok(mut files) = async { host.connect_to(&name).await?.call::<Files>(&request, CALL_TIMEOUT).await }.await
        {
            files.remove(SEALED_BY_TOKEN);
            return if host.has(Mark::NeedsRootKey) { write_root_key(host, &files) } else { Ok(()) };
        }
    }
    bail!("waiting for the root key from another kms host, or from `breakwater region init`")
}

/// `socket` gets what the connection is joined to after the response, if anything.
async fn handle(agent: &Agent, request: HostRequest, socket: &mut Option<UnixStream>) -> Result<Value> {
    let host = &agent.host;
    let dir = host.settings.identity_dir();
    Ok(match request {
        HostRequest::Http { to_agent, path, body } => {
            // It would carry out the action when it resumes.
            ensure!(to_agent || agent.faults.interruption().is_none(), "{} is paused or down", host.me.name);
            let program = if to_agent { NodeKind::Agent } else { host.me.kind };
            json!(host.request(program, &path, body.as_deref(), ACTION_TIMEOUT).await?)
        }
        HostRequest::Interruption => json!(agent.faults.interruption()),
        HostRequest::Fault(fault) => json!(faults::apply(agent, fault).await?),
        HostRequest::ReadKeys => match host.me.kind {
            NodeKind::Control => json!(FileSet::Control.read(&dir)?),
            NodeKind::Kms if !host.has(Mark::NeedsRootKey) => json!(FileSet::RootKey.read(&dir)?),
            _ => bail!("{} has no keys", host.me.name),
        },
        HostRequest::WriteRootKey { files, replaces } if replaces || host.has(Mark::NeedsRootKey) => {
            json!(write_root_key(host, &files)?)
        }
        HostRequest::WriteRootKey { .. } => Value::Null,
        HostRequest::OpenBackup => {
            *socket = Some(
                UnixStream::connect(host.settings.run_dir().join(BACKUP_SOCKET))
                    .await
                    .context("its node isn't ready")?,
            );
            Value::Null
        }
        HostRequest::Restore(items) => {
            if host.has(Mark::NeedsRestoreOrder) {
                ensure!(
                    items.iter().all(|pending| !pending.item.to_string().contains('/')),
                    "an item has an invalid name"
                );
                host.restore().begin(&items)?;
                rustix::fs::syncfs(std::fs::File::open(&host.settings.dir)?)?;
                host.clear(Mark::NeedsRestoreOrder)?;
            }
            json!(host.restore().all()?)
        }
        HostRequest::AcceptImport => {
            let accepted = tokio::time::timeout(RETRY_DELAY, agent.imports.listener(host).await?.accept()).await;
            *socket = accepted.ok().transpose()?.map(|(stream, _)| stream);
            socket.is_some().into()
        }
    })
}

pub async fn serve(agent: &Agent, mut connection: Connection, request: HostRequest) -> Result<()> {
    let mut socket = None;
    connection.respond(handle(agent, request, &mut socket).await).await?;
    match socket {
        Some(mut socket) => _ = tokio::io::copy_bidirectional(&mut connection.stream, &mut socket).await?,
        None => connection.stream.shutdown().await?,
    }
    Ok(())
}
