//! Reaches the pages and admin sockets of a host, on this machine or through a control host.

use crate::hosts::AGENT_PORT;
use crate::pages::{self, AdminError};
use crate::{Host, Region};
use anyhow::{Context, Result};
use std::time::Duration;

/// For an admin action that responds at once.
pub const ACTION_TIMEOUT: Duration = Duration::from_secs(5);

impl Region {
    /// `port` selects the node's pages or the agent's. Returns the HTTP status and the body.
    pub(crate) fn get_page(&self, host: &Host, port: u16, path: &str, timeout: Duration) -> Result<(u16, String)> {
        match &self.remote {
            Some(remote) => remote.http(&host.name, port == AGENT_PORT, path, None, timeout),
            None => pages::get(self.driver.page(host, port).context("not running")?, path, timeout),
        }
    }

    /// Calls an admin action of the host's node.
    pub(crate) fn post_action(
        &self,
        host: &Host,
        path: &str,
        body: &str,
        timeout: Duration,
    ) -> Result<String, AdminError> {
        let Some(remote) = &self.remote else {
            return pages::admin_within(&host.socket(&self.root, host.kind), path, body, timeout);
        };
        match remote.http(&host.name, false, path, Some(body), timeout) {
            Ok((200, response)) => Ok(response),
            Ok((_, reason)) => Err(AdminError::Refused(reason.trim().to_owned())),
            Err(error) if breakwater_membership::Failure::is_final(&error) => {
                Err(AdminError::Refused(error.to_string()))
            }
            Err(error) => Err(AdminError::NoAnswer(error)),
        }
    }
}
