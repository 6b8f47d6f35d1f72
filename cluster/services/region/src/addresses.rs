//! The action `replace-addresses` of InjectFault. It takes effect at once, and leaves nothing to end.

use crate::access::Subject;
use crate::{Context, conflict, not_found, seconds, wait_deadline};
use breakwater_aws::{AwsError, Call};
use breakwater_balancer_contract::balancers::LoadBalancer;
use breakwater_balancer_contract::node_addresses::{AddressHistory, Replacement};
use breakwater_compute_contract::{Resource, prefix};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Op, RangeRequest, Txn};
use breakwater_rehearsal::{Behaviour, DelayRequest, Rehearsal};
use breakwater_types::AccountId;
use serde_json::{Value, json};
use std::time::Duration;

pub const ACTION: &str = "replace-addresses";
/// The region has no more DNS names.
const BALANCERS_MAX: usize = 1_024;

pub struct ReplaceAddresses {
    pub id: String,
    pub account: AccountId,
    /// The load balancer's name.
    pub name: String,
}

impl ReplaceAddresses {
    pub fn subject(&self) -> Subject {
        Subject::LoadBalancer { account: self.account.clone(), name: self.name.clone() }
    }

    /// Returns the response of InjectFault.
    pub async fn apply(&self, ctx: &Context, call: &Call) -> Result<Value, AwsError> {
        let ReplaceAddresses { id, account, name } = self;
        let balancer_id = self.find_balancer(ctx, call).await?;
        let rehearsal = ctx.platform.rehearsals.active(account, Behaviour::AlbAddresses).ok_or_else(|| {
            conflict(format!("The address of {name} is constant: switch on the behaviour alb-addresses first."))
        })?;
        let Replacement { started_unix_ms, silent_unix_ms, .. } =
            self.store(ctx, call, balancer_id, &rehearsal).await?;
        let grace = Duration::from_millis(silent_unix_ms.abs_diff(started_unix_ms));
        let delay = DelayRequest {
            account: account.clone(),
            behaviour: Behaviour::AlbAddresses,
            resource: name.clone(),
            occurrence: id.clone(),
            started_unix_ms,
            range: grace..=grace,
        };
        ctx.platform.delays.log(delay, grace);
        Ok(json!({"Fault": {
            "Id": id,
            "Action": ACTION,
            "Target": name,
            "Account": account,
            "Hosts": [],
            "State": "ended",
            "Source": call.principal.arn,
            "StartTime": seconds(started_unix_ms),
            "SilentTime": seconds(silent_unix_ms),
        }}))
    }

    async fn find_balancer(&self, ctx: &Context, call: &Call) -> Result<String, AwsError> {
        let range = RangeRequest::prefix(&prefix(LoadBalancer::KIND, Some(&self.account)), BALANCERS_MAX);
        let response = ctx.platform.meta.range(range, call.deadline).await.map_err(AwsError::unavailable)?;
        let mut all = response.entries.iter().filter_map(|entry| from_stored::<LoadBalancer>(&entry.value).ok());
        let missing = || not_found(format!("The account {} has no load balancer {}.", self.account, self.name));
        all.find(|balancer| balancer.name == self.name).map(|balancer| balancer.id).ok_or_else(missing)
    }

    /// A repeated request returns the replacement of its first attempt.
    async fn store(
        &self,
        ctx: &Context,
        call: &Call,
        balancer_id: String,
        rehearsal: &Rehearsal,
    ) -> Result<Replacement, AwsError> {
        let meta = &ctx.platform.meta;
        let key = AddressHistory::key(&self.account, &balancer_id).into_bytes();
        let empty = AddressHistory { account: self.account.clone(), balancer_id, replacements: Vec::new() };
        let deadline = wait_deadline(call);
        loop {
            let (mut history, is_unchanged): (AddressHistory, _) =
                match meta.get(&key, deadline).await.map_err(AwsError::unavailable)? {
                    Some(entry) => (
                        from_stored(&entry.value).map_err(AwsError::internal)?,
                        Compare::ModRevision(key.clone(), entry.mod_revision),
                    ),
                    None => (empty.clone(), Compare::Absent(key.clone())),
                };
            if let Some(existing) = history.replacements.iter().find(|earlier| earlier.fault_id == self.id) {
                return Ok(existing.clone());
            }
            let replacement = history.replace(self.id.clone(), rehearsal, ctx.platform.clock.unix_ms());
            let put = Op::put(key.clone(), to_stored(&history).map_err(AwsError::internal)?);
            let txn = Txn { compares: vec![is_unchanged], success: vec![put], ..Txn::default() };
            if meta.txn(txn, deadline).await.map_err(AwsError::unavailable)?.succeeded {
                return Ok(replacement);
            }
        }
    }
}
