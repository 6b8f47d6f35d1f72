//! Serves the launcher's requests for images of replicas.

use crate::watermarks::Watermarks;
use anyhow::{Context, Result, bail, ensure};
use breakwater_backup_contract::{Export, Item, NodeReplicas, Replica, Request};
use breakwater_consensus::{Groups, Image, Member};
use breakwater_node::Common;
use breakwater_runtime::slowdown;
use breakwater_transport::Transport;
use breakwater_types::GroupId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Writes wait during a pause, so a launcher that hangs must not prolong it.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(2);
const SPOOL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct Exporter {
    member: Member,
    groups: Arc<Groups>,
    watermarks: Arc<Watermarks>,
}

impl Exporter {
    pub fn start(common: &Common, member: &Member, groups: &Arc<Groups>, transport: &Arc<Transport>) -> Exporter {
        let watermarks = Watermarks::start(common, groups.clone(), transport.clone());
        Exporter { member: member.clone(), groups: groups.clone(), watermarks }
    }

    pub fn session(&self) -> Session {
        Session { node: self.clone(), images: BTreeMap::new(), resume: None }
    }
}

/// The state of one connection. Its methods block.
pub struct Session {
    node: Exporter,
    images: BTreeMap<GroupId, Image>,
    resume: Option<oneshot::Sender<()>>,
}

impl Session {
    pub fn image(&self, group: GroupId) -> Result<&Image> {
        self.images.get(&group).with_context(|| format!("this node has no replica of the group {group}"))
    }

    pub fn handle(&mut self, request: Request, output: &mut dyn Write) -> Result<Value> {
        match request {
            Request::Prepare => self.wait_for_spools().map(|()| Value::Null),
            Request::Survey => self.take_images(),
            Request::Pause => self.pause().and_then(|()| self.take_images()),
            Request::Resume => {
                ensure!(self.resume.take().is_some_and(|resume| resume.send(()).is_ok()), "the pause has timed out");
                Ok(Value::Null)
            }
            Request::Read(Item::Group(group)) => {
                self.image(GroupId(group))?.write(output)?;
                Ok(json!(Export::sent("")))
            }
            Request::Inventory | Request::MissingBlobs { .. } | Request::Read(_) => bail!("unsupported request"),
        }
    }

    fn wait_for_spools(&self) -> Result<()> {
        let deadline = Instant::now() + SPOOL_TIMEOUT + slowdown::grace();
        let log = &self.node.member.log;
        for (spool, last) in [GroupId::SPOOL, GroupId::DATA_SPOOL].map(|spool| (spool, log.bounds(spool).last)) {
            while log.bounds(spool).first.is_some_and(|first| Some(first) <= last) {
                ensure!(Instant::now() < deadline, "timed out delivering its audit events");
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    fn pause(&mut self) -> Result<()> {
        let deadline = tokio::time::Instant::now() + PAUSE_TIMEOUT + slowdown::grace();
        let paused = Handle::current().block_on(tokio::time::timeout_at(deadline, self.node.groups.pause()));
        let paused = paused.context("timed out waiting for the store")?;
        let (resume, resumed) = oneshot::channel();
        tokio::spawn(async move {
            // The receiver is dropped first, so a send succeeds only during the pause.
            let _ = tokio::time::timeout_at(deadline, resumed).await;
            drop(paused);
        });
        self.resume = Some(resume);
        Ok(())
    }

    fn take_images(&mut self) -> Result<Value> {
        let watermarks = self.node.watermarks.current();
        self.images = self.node.groups.images()?.into_iter().map(|image| (image.group, image)).collect();
        // A backup has the blobs and resources that the control store's applied state names.
        if let Some(control_store) = self.images.get_mut(&GroupId::META).filter(|_| self.resume.is_some()) {
            control_store.discard_unapplied();
        }
        let replicas = self.images.values().map(|image| Replica {
            group: image.group.0,
            member: image.member,
            last_entry: image.last_entry(),
            voters: image.voters(),
            complete_unix_ms: watermarks.get(&(image.group.0, image.member)).copied(),
        });
        Ok(json!(NodeReplicas { disk: self.node.member.raft_id, replicas: replicas.collect() }))
    }
}
