//! Automation: executions of runbooks.

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

pub struct State {
    /// The executions that haven't ended.
    active: Arc<breakwater_meta::Mirror>,
}

impl State {
    pub fn new(platform: &breakwater_resources::Platform) -> State {
        State { active: platform.mirror(b"ssm/automation/") }
    }
}

pub fn start(_ctx: &Arc<Context>) {}

/// Checks the steps of a runbook that is being stored. The message names the step.
pub fn validate(_document: &breakwater_documents::Document) -> Result<(), String> {
    Ok(())
}

/// Returns `AutomationExecutionStatus`, whether it is final, and the failure's message. None if it doesn't exist.
pub async fn progress(_ctx: &Context, _scope: &Scope, _execution_id: &str) -> Result<Option<Progress>, AwsError> {
    todo!()
}

pub struct Progress {
    pub status: &'static str,
    pub has_ended: bool,
    pub failure_message: Option<String>,
}
