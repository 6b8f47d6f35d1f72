//! What RDS has: instances, and what belongs to them.

use crate::context::Context;
use crate::parameter_groups::ParameterGroupRecord;
use crate::record::InstanceRecord;
use crate::shapes::not_found;
use crate::snapshots::SnapshotRecord;
use crate::subnet_groups::SubnetGroupRecord;
use crate::subscriptions::SubscriptionRecord;
use breakwater_aws::{AwsError, Call};
use breakwater_resources::Store;
use breakwater_resources::{Kind, Resources, Tags};
use futures::future::BoxFuture;

const fn kind(word: &'static str, not_found: fn(&str) -> AwsError) -> Kind {
    Kind { service: "rds", word, not_found }
}

fn missing(code: &'static str, what: &str, named: &str) -> AwsError {
    AwsError::new(code, 404, format!("{what} not found: {named}"))
}

pub const INSTANCE: Kind = kind("db", not_found);
pub const SNAPSHOT: Kind = kind("snapshot", |named| missing("DBSnapshotNotFound", "DBSnapshot", named));
pub const PARAMETER_GROUP: Kind = kind("pg", |named| missing("DBParameterGroupNotFound", "DBParameterGroup", named));
pub const SUBNET_GROUP: Kind = kind("subgrp", |named| {
    AwsError::new("DBSubnetGroupNotFoundFault", 404, format!("DB subnet group '{named}' does not exist."))
});

pub const SUBSCRIPTION: Kind =
    kind("es", |named| AwsError::new("SubscriptionNotFound", 404, format!("Subscription {named} does not exist.")));

fn conflict() -> AwsError {
    AwsError::new("InternalFailure", 500, "Others change the same instance all the time. Please retry.")
}

impl Resources for Context {
    const KINDS: &'static [Kind] = &[INSTANCE, SNAPSHOT, PARAMETER_GROUP, SUBNET_GROUP, SUBSCRIPTION];

    fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    fn tags<'c>(&'c self, call: &'c Call, kind: Kind, named: &'c str) -> BoxFuture<'c, Result<Option<Tags>, AwsError>> {
        match kind.word {
            "snapshot" => Box::pin(self.tags_as::<SnapshotRecord>(call, named)),
            "pg" => Box::pin(self.tags_as::<ParameterGroupRecord>(call, named)),
            "subgrp" => Box::pin(self.tags_as::<SubnetGroupRecord>(call, named)),
            "es" => Box::pin(self.tags_as::<SubscriptionRecord>(call, named)),
            _ => Box::pin(self.tags_as::<InstanceRecord>(call, named)),
        }
    }
}
