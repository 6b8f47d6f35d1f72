//! Run Command.

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

pub struct State {}

impl State {
    pub fn new(_platform: &breakwater_resources::Platform) -> State {
        State {}
    }
}

pub fn start(_ctx: &Arc<Context>) {}

/// A command's state, for the tasks that sent it with `Client::call_once`. It reads the control store, so polling leaves
/// no audit events. None if the command doesn't exist.
pub async fn progress(_ctx: &Context, _scope: &Scope, _command_id: &str) -> Result<Option<Progress>, AwsError> {
    todo!()
}

pub struct Progress {
    /// `Status` and `StatusDetails`, as ListCommands has them.
    pub status: &'static str,
    pub details: &'static str,
    pub has_ended: bool,
    pub invocations: Vec<InvocationProgress>,
}

pub struct InvocationProgress {
    pub node_id: String,
    pub status: &'static str,
    pub details: &'static str,
    pub has_ended: bool,
    pub response_code: i32,
    /// The steps' output, as `CommandPlugin.Output` has it.
    pub output: String,
}
