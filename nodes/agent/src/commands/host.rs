//! The agent on a host of the region.

use super::link::Link;
use super::{Agent, NodeType, facts};
use breakwater_node::{Common, Pages, Source};
use breakwater_transport::Transport;
use serde_json::json;
use std::sync::Arc;
use tokio::sync::watch;

pub struct HostCommands {
    is_allowed: watch::Sender<bool>,
    may_run_apt: bool,
}

impl HostCommands {
    pub fn read(source: &mut Source) -> HostCommands {
        let is_allowed = source.or("host_commands", false, "whether Systems Manager may run commands on this host");
        let may_run_apt = source.or("host_apt", false, "whether the agent may update apt's lists, for Inspector");
        HostCommands { is_allowed: watch::Sender::new(is_allowed), may_run_apt }
    }

    /// Lets the launcher change the setting of an agent that is running.
    pub fn register(&self, pages: &Pages) {
        for (path, is_allowed) in [("/commands/allow", true), ("/commands/refuse", false)] {
            let setting = self.is_allowed.clone();
            pages.action(path, move |_| {
                setting.send_if_modified(|current| std::mem::replace(current, is_allowed) != is_allowed);
                std::future::ready(Ok(json!({"host_commands": is_allowed})))
            });
        }
    }

    /// Never returns.
    pub async fn run(self, common: Common, transport: Arc<Transport>) {
        let link = Link::direct(transport, common.control.iter().map(|node| node.name.clone()).collect());
        let facts = facts::read(common.name.to_string(), common.address.to_string());
        let journal = common.data_dir.join("commands");
        Agent::new(NodeType::Host, link, journal, facts, self.is_allowed.subscribe()).run(self.may_run_apt).await;
    }
}
