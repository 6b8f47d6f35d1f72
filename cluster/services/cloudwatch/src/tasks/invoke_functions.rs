//! Hands alarms' Lambda actions to Lambda, and records each result in the history. A failover may repeat an action.

use crate::alarms::function_actions::{FunctionAction, PENDING};
use crate::alarms::history::action_item;
use crate::context::Context;
use breakwater_aws::AwsError;
use breakwater_meta::Op;
use breakwater_resources::functions::{Functions, Invocation, InvocationType, Invoker};
use breakwater_resources::queues::Source;
use breakwater_resources::{Delivered, Delivery, Envelope, Versioned};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PRINCIPAL: &str = "lambda.alarms.cloudwatch.amazonaws.com";
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct InvokeFunctions {
    pub ctx: Arc<Context>,
    pub functions: Arc<Functions>,
}

impl InvokeFunctions {
    fn history(&self, FunctionAction { function_arn, alarm, .. }: &FunctionAction, error: Option<&str>) -> Vec<Op> {
        Vec::from_iter(action_item(alarm, self.ctx.clock.unix_ms(), function_arn, alarm.state, error).op(&alarm.scope))
    }
}

impl Delivery for InvokeFunctions {
    const TASK: &'static str = "cloudwatch.invoke_functions";
    const FAULT_POINT: &'static str = "task.function_action";
    const SERVICE: &'static str = "cloudwatch";
    const PREFIX: &'static [u8] = PENDING.as_bytes();
    const SORTS_BY_REVISION: bool = true;
    type Record = FunctionAction;

    fn envelope(&self, Versioned { record, .. }: &Versioned<FunctionAction>) -> Option<Envelope> {
        let account = record.alarm.scope.account.clone();
        Some(Envelope { account, lane: record.function_arn.clone(), created_unix_ms: record.created_unix_ms })
    }

    async fn deliver(&self, batch: &[Versioned<FunctionAction>]) -> Result<Delivered, AwsError> {
        let action @ FunctionAction { function_arn, payload, trace_header, alarm, .. } = &batch[0].record;
        let source = Source { service: PRINCIPAL, arn: &alarm.arn(), account: &alarm.scope.account };
        let invocation = Invocation {
            trace_header: trace_header.as_deref(),
            ..Invocation::new(Invoker::Service(source), function_arn, InvocationType::Event, payload.clone())
        };
        self.functions.invoke(invocation, Instant::now() + TIMEOUT).await?;
        Ok(Delivered { count: 1, ops: self.history(action, None) })
    }

    fn on_drop(&self, action: &FunctionAction, error: &AwsError) -> Vec<Op> {
        self.history(action, Some(&error.message))
    }
}
