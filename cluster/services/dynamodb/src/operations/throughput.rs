//! `OnDemandThroughput` and `WarmThroughput` of tables and global indexes, in requests and descriptions.

use super::errors::invalid;
use super::global_indexes::check_for;
use super::table_schema::Throughput;
use crate::node::Context;
use crate::tables::Billing;
use crate::tables::limits::ThroughputLimits;
use breakwater_aws::AwsError;
use breakwater_types::formats;
use serde::Deserialize;
use serde_json::{Value, json};

const INVALID: &str = "One or more parameter values were invalid: ";
/// The warm throughput that AWS gives every on-demand table to begin with.
const ON_DEMAND_WARM_UNITS: [u64; 2] = [12_000, 4_000];
/// AWS's default quota for a table, as in DescribeLimits.
const TABLE_UNITS_MAX: u64 = 40_000;
const UNITS_MAX: i64 = 1_000_000_000_000;
/// In UpdateTable, this value removes a maximum.
const REMOVE: i64 = -1;
const USAGES: [&str; 2] = ["Read", "Write"];

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OnDemandThroughput {
    max_read_request_units: Option<i64>,
    max_write_request_units: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WarmThroughput {
    read_units_per_second: Option<i64>,
    write_units_per_second: Option<i64>,
}

/// The two members of a request, for a table or for one global index.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestedLimits {
    pub on_demand: Option<OnDemandThroughput>,
    pub warm: Option<WarmThroughput>,
}

/// Returns the read and the write units that the billing mode alone keeps warm.
fn initial_warm_units(billing: Billing) -> [u64; 2] {
    match billing {
        Billing::OnDemand => ON_DEMAND_WARM_UNITS,
        Billing::Provisioned { read_units, write_units } => [read_units, write_units],
    }
}

fn above_quota(member: &str, usage: &str) -> AwsError {
    AwsError::client(
        "LimitExceededException",
        format!("Subscriber limit exceeded: Requested {member} exceeds TableMax{usage}CapacityUnits of the account"),
    )
}

pub fn billing(mode: Option<&str>, throughput: Option<Throughput>) -> Result<Billing, AwsError> {
    match (mode, throughput) {
        (Some("PAY_PER_REQUEST"), None) => Ok(Billing::OnDemand),
        (Some("PAY_PER_REQUEST"), Some(_)) => Err(invalid(
            "One or more parameter values were invalid: Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST",
        )),
        (_, Some(Throughput { read_capacity_units: units, .. })) if units > UNITS_MAX => {
            Err(invalid(format!("Given value {units} for ReadCapacityUnits is out of bounds")))
        }
        (_, Some(Throughput { write_capacity_units: units, .. })) if units > UNITS_MAX => {
            Err(invalid(format!("Given value {units} for WriteCapacityUnits is out of bounds")))
        }
        (_, Some(throughput)) => Ok(Billing::Provisioned {
            read_units: throughput.read_capacity_units.unsigned_abs(),
            write_units: throughput.write_capacity_units.unsigned_abs(),
        }),
        (_, None) => Err(invalid(
            "One or more parameter values were invalid: ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED",
        )),
    }
}

impl RequestedLimits {
    pub fn is_empty(&self) -> bool {
        self.on_demand.is_none() && self.warm.is_none()
    }

    /// Rejects the members until every node of the region can store them.
    pub fn check_format(&self, ctx: &Context) -> Result<(), AwsError> {
        match self {
            RequestedLimits { on_demand: Some(_), .. } => check_for(ctx, "OnDemandThroughput", formats::SPLITS),
            RequestedLimits { warm: Some(_), .. } => check_for(ctx, "WarmThroughput", formats::SPLITS),
            _ => Ok(()),
        }
    }

    /// Returns the limits of a new table, or of the new global index with this name. A restored one starts from
    /// [`ThroughputLimits::restored`], and any other from the default.
    pub fn create(
        &self,
        mut limits: ThroughputLimits,
        billing: Billing,
        index: Option<&str>,
    ) -> Result<ThroughputLimits, AwsError> {
        self.apply(&mut limits, billing, index, false).map(|()| limits)
    }

    /// Applies the members of UpdateTable. Values that they don't name stay as they are.
    pub fn update(&self, limits: &mut ThroughputLimits, billing: Billing, index: Option<&str>) -> Result<(), AwsError> {
        self.apply(limits, billing, index, true)
    }

    fn apply(
        &self,
        limits: &mut ThroughputLimits,
        billing: Billing,
        index: Option<&str>,
        is_update: bool,
    ) -> Result<(), AwsError> {
        let OnDemandThroughput { max_read_request_units, max_write_request_units } = self.on_demand.unwrap_or_default();
        let maximums = [
            (max_read_request_units, &mut limits.read_units_max),
            (max_write_request_units, &mut limits.write_units_max),
        ];
        for (usage, (requested, stored)) in USAGES.into_iter().zip(maximums) {
            let Some(requested) = requested else { continue };
            let member = format!("Max{usage}RequestUnits for OnDemandThroughput");
            if billing != Billing::OnDemand {
                return Err(invalid(format!(
                    "{INVALID}{member} cannot be specified when the table BillingMode is PROVISIONED"
                )));
            }
            let member = format!("{member} for {}", index.map_or("table".to_owned(), |name| format!("index : {name}")));
            *stored = match requested {
                REMOVE if is_update => None,
                ..=0 => return Err(invalid(format!("{INVALID}Requested {member} is outside of valid range"))),
                units if units.unsigned_abs() > TABLE_UNITS_MAX => return Err(above_quota(&member, usage)),
                units => Some(units.unsigned_abs()),
            };
            limits.is_advisory = false;
        }

        let WarmThroughput { read_units_per_second, write_units_per_second } = self.warm.unwrap_or_default();
        let warm = [
            (read_units_per_second, &mut limits.warm_read_units),
            (write_units_per_second, &mut limits.warm_write_units),
        ];
        for ((usage, initial), (requested, stored)) in USAGES.into_iter().zip(initial_warm_units(billing)).zip(warm) {
            let Some(requested) = requested else { continue };
            let subject = index.map_or("table".to_owned(), |name| format!("index {name}"));
            let member = format!("{usage}UnitsPerSecond for WarmThroughput for {subject}");
            let (requested, current) = (u64::try_from(requested).unwrap_or(0), initial.max(stored.unwrap_or(0)));
            if requested < current {
                let floor = match (is_update, billing) {
                    (true, _) => "current WarmThroughput, decreasing WarmThroughput is not supported".to_owned(),
                    (false, Billing::OnDemand) => "initial throughput for OnDemand".to_owned(),
                    (false, Billing::Provisioned { .. }) => format!("{usage}CapacityUnits of ProvisionedThroughput"),
                };
                return Err(invalid(format!("{INVALID}Requested {member} is lower than {floor}")));
            }
            if requested > TABLE_UNITS_MAX.max(current) {
                return Err(above_quota(&member, usage));
            }
            *stored = Some(requested);
        }
        Ok(())
    }
}

/// Removes the on-demand maximums when a table changes to provisioned capacity, as AWS does.
pub fn follow_billing(limits: &mut ThroughputLimits, billing: Billing) {
    if billing != Billing::OnDemand {
        (limits.read_units_max, limits.write_units_max, limits.is_advisory) = (None, None, false);
    }
}

/// Returns the `WarmThroughput` of a description. Its partitions are added by splits, which clients don't wait for.
pub fn warm_description(billing: Billing, limits: &ThroughputLimits) -> Value {
    let [read, write] = initial_warm_units(billing);
    json!({
        "ReadUnitsPerSecond": read.max(limits.warm_read_units.unwrap_or(0)),
        "WriteUnitsPerSecond": write.max(limits.warm_write_units.unwrap_or(0)),
        "Status": "ACTIVE",
    })
}

/// Adds the members that requests have set to the description of a table or global index.
pub fn describe(description: &mut Value, billing: Billing, limits: &ThroughputLimits) {
    for (usage, max) in USAGES.into_iter().zip([limits.read_units_max, limits.write_units_max]) {
        if let Some(max) = max {
            description["OnDemandThroughput"][format!("Max{usage}RequestUnits")] = max.into();
        }
    }
    if limits.warm_read_units.or(limits.warm_write_units).is_some() {
        description["WarmThroughput"] = warm_description(billing, limits);
    }
}
