//! Turns a request for a scenario into its fault.

use super::{DURATION_S_MAX, Members, TARGET_BYTES_MAX, TOKEN_BYTES_MAX, check_text, fault_id, within};
use crate::fault::{ALL, Fault};
use crate::{Context, invalid};
use breakwater_aws::AwsError;
use breakwater_faults_contract::api::{ApiFault, DELAY_MS_MAX, Effect};
use breakwater_faults_contract::hosts::SLOW_MS_MAX;
use breakwater_faults_contract::impairments::{Impairment, ImpairmentRecord};
use breakwater_faults_contract::scenarios::{
    self, API_OUTAGE, DEFAULT_SERVICES, DURATION_MS, HANG_MS, NO_ADDRESSES, POWER_INTERRUPTION, SLOW_DELAY_MS,
    SLOW_LOSS_PERCENT, SLOW_ZONE, power_interruption, scaled_ms,
};
use breakwater_resources::zones;
use breakwater_types::AccountId;

impl Members {
    pub fn is_scenario(&self) -> bool {
        scenarios::ALL.contains(&self.action.as_str())
    }

    /// The fault starts at time 0. A power interruption has no volume yet.
    pub fn plan_scenario(mut self, ctx: &Context, caller: &AccountId, source: &str) -> Result<Fault, AwsError> {
        check_text("Target", &self.target, TARGET_BYTES_MAX)?;
        self.client_token.iter().try_for_each(|token| check_text("ClientToken", token, TOKEN_BYTES_MAX))?;
        let id = fault_id(source, self.client_token.as_deref());
        let account = self.account(caller)?;
        let scale = ctx.platform.rehearsals.of(&account).map(|rehearsal| rehearsal.scale);
        let duration_ms = self.take_duration_ms()?.unwrap_or_else(|| scaled_ms(DURATION_MS, scale));
        let record = |impairment, total_ms: u64| {
            Fault::Impairment(ImpairmentRecord {
                id: id.clone(),
                account: Some(account.clone()),
                impairment,
                started_unix_ms: 0,
                ends_unix_ms: Some(total_ms.cast_signed()),
                source: source.to_owned(),
            })
        };
        let fault = match self.action.clone().as_str() {
            POWER_INTERRUPTION => {
                let recovery_ms = self.take_recovery_ms()?.unwrap_or(duration_ms);
                record(power_interruption(self.zone(ctx)?, duration_ms, scale, None), duration_ms + recovery_ms)
            }
            SLOW_ZONE => record(self.slow_zone(ctx)?, duration_ms),
            NO_ADDRESSES => record(Impairment::NoAddresses { services: self.service_names(ctx)? }, duration_ms),
            API_OUTAGE => {
                let hang_ms = self.milliseconds.take().unwrap_or_else(|| scaled_ms(HANG_MS, scale).min(DELAY_MS_MAX));
                Fault::Api(ApiFault {
                    id: id.clone(),
                    account: Some(account.clone()),
                    services: if self.target == DEFAULT_SERVICES { Vec::new() } else { self.service_patterns() },
                    operations: Vec::new(),
                    resources: Vec::new(),
                    principals: Vec::new(),
                    percent: self.take_percent()?,
                    effect: Effect::Outage { hang_ms: within("Milliseconds", hang_ms, 0..=DELAY_MS_MAX)? },
                    started_unix_ms: 0,
                    ends_unix_ms: Some(duration_ms.cast_signed()),
                    source: source.to_owned(),
                })
            }
            _ => return Err(invalid(format!("The scenarios are {}.", scenarios::ALL.join(", ")))),
        };
        match self.unused() {
            Some(member) => Err(invalid(format!("{member} doesn't apply to the action {}.", self.action))),
            None => Ok(fault),
        }
    }

    fn take_recovery_ms(&mut self) -> Result<Option<u64>, AwsError> {
        match self.recovery_seconds.take() {
            Some(seconds) if (0.0..=DURATION_S_MAX).contains(&seconds) => Ok(Some((seconds * 1e3).ceil() as u64)),
            Some(_) => Err(invalid(format!("RecoverySeconds must be between 0 and {DURATION_S_MAX}."))),
            None => Ok(None),
        }
    }

    fn zone(&self, ctx: &Context) -> Result<String, AwsError> {
        let zone = zones::own_name(&ctx.platform.region, &self.target);
        let all: Vec<String> = zones::all(&ctx.platform.nodes).iter().map(ToString::to_string).collect();
        if !all.contains(&zone) {
            return Err(invalid(format!("no zone {zone:?}: the zones are {}", all.join(", "))));
        }
        Ok(zone)
    }

    fn slow_zone(&mut self, ctx: &Context) -> Result<Impairment, AwsError> {
        let delay_ms = within("Milliseconds", self.milliseconds.take().unwrap_or(SLOW_DELAY_MS), 0..=SLOW_MS_MAX)?;
        let loss_percent = self.percent.take().unwrap_or(SLOW_LOSS_PERCENT.into());
        if !(0.0..=100.0).contains(&loss_percent) {
            return Err(invalid("Percent must be between 0 and 100."));
        }
        if delay_ms == 0 && loss_percent == 0.0 {
            return Err(invalid("A slow zone needs a delay or a loss above 0."));
        }
        Ok(Impairment::SlowZone { zone: self.zone(ctx)?, delay_ms, loss_percent })
    }

    fn service_patterns(&self) -> Vec<String> {
        let patterns = if self.target == ALL { "*" } else { &self.target };
        patterns.split(',').map(|name| name.trim().to_owned()).collect()
    }

    fn service_names(&self, ctx: &Context) -> Result<Vec<String>, AwsError> {
        let patterns = self.service_patterns();
        ctx.check_services(&patterns)?;
        Ok(ctx.service_names(&patterns).into_iter().map(str::to_owned).collect())
    }
}
