//! AWS Config: what the resources of an account were like at any time, and whether they are as rules want them.
//!
//! Start reading at [`record`], then `keeper`.

mod checks;
mod context;
mod delivery;
mod discovery;
mod items;
mod keeper;
mod kinds;
mod on_rule;
mod prelude;
pub mod record;
mod recorder;
mod rules;
mod start;
mod verdicts;

pub use context::{Context, News, Region};
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};

pub static SERVICE: Service<Context> = Service {
    name: "config",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("config"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<items::BatchGetResourceConfig>(),
    entry::<rules::DeleteConfigRule>(),
    entry::<recorder::DeleteConfigurationRecorder>(),
    entry::<recorder::DeleteDeliveryChannel>(),
    entry::<rules::DeleteEvaluationResults>(),
    entry::<recorder::DeliverConfigSnapshot>(),
    entry::<rules::DescribeComplianceByConfigRule>(),
    entry::<rules::DescribeComplianceByResource>(),
    entry::<rules::DescribeConfigRuleEvaluationStatus>(),
    entry::<rules::DescribeConfigRules>(),
    entry::<recorder::DescribeConfigurationRecorderStatus>(),
    entry::<recorder::DescribeConfigurationRecorders>(),
    entry::<recorder::DescribeDeliveryChannelStatus>(),
    entry::<recorder::DescribeDeliveryChannels>(),
    entry::<rules::GetComplianceDetailsByConfigRule>(),
    entry::<rules::GetComplianceDetailsByResource>(),
    entry::<rules::GetComplianceSummaryByConfigRule>(),
    entry::<items::GetDiscoveredResourceCounts>(),
    entry::<items::GetResourceConfigHistory>(),
    entry::<items::ListDiscoveredResources>(),
    entry::<rules::ListTagsForResource>(),
    entry::<rules::PutConfigRule>(),
    entry::<recorder::PutConfigurationRecorder>(),
    entry::<recorder::PutDeliveryChannel>(),
    entry::<rules::StartConfigRulesEvaluation>(),
    entry::<recorder::StartConfigurationRecorder>(),
    entry::<recorder::StopConfigurationRecorder>(),
    entry::<rules::TagResource>(),
    entry::<rules::UntagResource>(),
];
