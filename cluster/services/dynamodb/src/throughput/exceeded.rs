//! The refusal of a request above a throughput limit, and AWS's errors for it.

use super::rules::{Limit, Usage};
use crate::tables::{Billing, TableRecord};
use breakwater_aws::{AwsError, Namespace};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Every error but ThrottlingException has its reasons in the first of these members.
pub(super) const REASON_MEMBERS: [&str; 2] = ["ThrottlingReasons", "throttlingReasons"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exceeded {
    pub limit: Limit,
    usage: Usage,
    is_index: bool,
    is_provisioned: bool,
    /// The ARN of the table or global index.
    resource: String,
}

/// Returns AWS's name for the reason of a refusal.
pub(super) fn reason(is_index: bool, usage: Usage, limit: Limit) -> String {
    format!("{}{usage:?}{}Exceeded", if is_index { "Index" } else { "Table" }, limit.word())
}

impl Exceeded {
    pub fn new(table: &TableRecord, index: Option<&str>, usage: Usage, limit: Limit) -> Exceeded {
        Exceeded {
            limit,
            usage,
            is_index: index.is_some(),
            is_provisioned: table.billing != Billing::OnDemand,
            resource: index.map_or_else(|| table.arn(), |index| format!("{}/index/{index}", table.arn())),
        }
    }

    fn message(&self) -> &'static str {
        match (self.limit, self.is_provisioned, self.is_index) {
            (Limit::OnDemandMax, ..) => {
                "Throughput exceeds the maximum OnDemandThroughput configured on table or index"
            }
            (Limit::Account, ..) => {
                "Throughput exceeds the current throughput limit for your account. Please contact AWS Support at \
                 https://aws.amazon.com/support request a limit increase"
            }
            (_, true, false) => {
                "The level of configured provisioned throughput for the table was exceeded. Consider increasing your \
                 provisioning level with the UpdateTable API."
            }
            (_, true, true) => {
                "The level of configured provisioned throughput for one or more global secondary indexes of the table \
                 was exceeded. Consider increasing your provisioning level for the under-provisioned global secondary \
                 indexes with the UpdateTable API."
            }
            (_, false, false) => {
                "Throughput exceeds the current capacity of your table or index. DynamoDB is automatically scaling \
                 your table or index so please try again shortly. If exceptions persist, check if you have a hot key: \
                 https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/bp-partition-key-design.html"
            }
            (_, false, true) => {
                "Throughput exceeds the current capacity for one or more global secondary indexes. DynamoDB is \
                 automatically scaling your index so please try again shortly."
            }
        }
    }

    fn reasons(&self) -> Value {
        json!([{"reason": reason(self.is_index, self.usage, self.limit), "resource": self.resource}])
    }

    pub fn error(&self) -> AwsError {
        let error = |code, member| AwsError::client(code, self.message()).with_extra(member, self.reasons());
        match (self.limit, self.is_provisioned) {
            (Limit::Account, _) => error("RequestLimitExceeded", REASON_MEMBERS[0]),
            (_, true) => error("ProvisionedThroughputExceededException", REASON_MEMBERS[0]),
            (_, false) => error("ThrottlingException", REASON_MEMBERS[1]).in_namespace(Namespace::Availability),
        }
    }

    /// Returns the code among the cancellation reasons of a transaction.
    pub fn cancellation_code(&self) -> &'static str {
        if self.is_provisioned { "ProvisionedThroughputExceeded" } else { "ThrottlingError" }
    }

    /// Adds the reason to a TransactionCanceledException, so that [`super::counted::Counted`] can count it.
    pub fn annotate(&self, cancelled: AwsError) -> AwsError {
        cancelled.with_extra(REASON_MEMBERS[0], self.reasons())
    }
}
