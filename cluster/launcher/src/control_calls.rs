//! Calls an admin action on a control node that is able to serve it.

use crate::hosts::METRICS_PORT;
use crate::pages::AdminError;
use crate::{Host, Region};
use anyhow::{Result, bail};
use breakwater_types::NodeKind;
use serde_json::Value;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_millis(700);
/// Longer than an election of the control store.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

impl Region {
    /// Calls a control node that is ready and on the network. A paused node would run the action when it resumes, and one
    /// that is cut off would fail although the others work. If none seems healthy, each is tried.
    pub(crate) fn call_control(&self, path: &str, request: &Value) -> Result<Value> {
        let body = request.to_string();
        let controls = self.hosts.iter().filter(|host| host.kind == NodeKind::Control);
        for host in controls.filter(|host| self.is_healthy(host)) {
            match self.post_action(host, path, &body, CALL_TIMEOUT) {
                Ok(response) => return Ok(serde_json::from_str(&response)?),
                Err(AdminError::Refused(reason)) => bail!(reason),
                Err(AdminError::NoAnswer(_)) => {}
            }
        }
        self.ask_control(path, &body)
    }

    fn is_healthy(&self, host: &Host) -> bool {
        let status = || {
            let (_, page) = self.get_page(host, METRICS_PORT, "/status", PROBE_TIMEOUT).ok()?;
            serde_json::from_str::<Value>(&page).ok()
        };
        self.driver.condition(host).is_none()
            && status().is_some_and(|status| status["ready"] == true && status["cut"] != true)
    }
}
