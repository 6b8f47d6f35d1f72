//! Checks changes to instances and manual snapshots against the enforced rules of AWS Config.

use crate::api::{INSTANCE, SNAPSHOT};
use crate::context::Context;
use crate::instances::InstanceRecord;
use crate::snapshots::SnapshotRecord;
use breakwater_aws::{AwsError, Call, Deferred, EnforcedRules, Proposed};
use breakwater_descriptions::proposal::Overlay;
use breakwater_resources::{ServiceContext, Tags};
use breakwater_sql_contract::DatabaseRecord;

pub const INSTANCE_TYPE: &str = "AWS::RDS::DBInstance";

const BACKUPS: Deferred = Deferred { rules: &["DB_INSTANCE_BACKUP_ENABLED"], names: &["backupRetentionPeriod"] };
const MONITORING: Deferred =
    Deferred { rules: &["RDS_ENHANCED_MONITORING_ENABLED"], names: &["monitoringInterval", "monitoringRoleArn"] };
const MANAGED_PASSWORD: Deferred = Deferred { rules: &[], names: &["masterUserSecret"] };
const STANDBY: Deferred = Deferred { rules: &["RDS_MULTI_AZ_SUPPORT"], names: &["multiAZ"] };
pub const AFTER_REPLICA: &[Deferred] = &[BACKUPS, MANAGED_PASSWORD, STANDBY];
/// The way to encrypt a database is to copy its unencrypted snapshot.
pub const AFTER_SNAPSHOT: &[Deferred] =
    &[Deferred { rules: &["RDS_SNAPSHOT_ENCRYPTED"], names: &["encrypted", "kmsKeyId"] }];

/// Older clients have no parameter for the retention of backups, and set it afterwards.
pub fn after_restore(sets_backups: bool) -> &'static [Deferred] {
    if sets_backups { &[MANAGED_PASSWORD, MONITORING] } else { &[BACKUPS, MANAGED_PASSWORD, MONITORING] }
}

type Records<'r> = (&'r InstanceRecord, &'r DatabaseRecord);

pub async fn rules(call: &Call) -> Result<Option<Box<dyn EnforcedRules>>, AwsError> {
    call.enforced_rules(&call.scope.account, "rds").await
}

fn propose_snapshot(call: &Call, snapshot: &SnapshotRecord) -> Proposed {
    let mut proposed = Proposed::new("AWS::RDS::DBSnapshot", snapshot.describe(&call.scope, None));
    proposed.description["Status"] = "available".into();
    proposed.settings.insert("DescribeDBSnapshotAttributes", snapshot.attributes_response());
    proposed.with_tags(&snapshot.tags)
}

/// `before` is None for a new snapshot.
pub async fn admit_snapshot(
    call: &Call,
    before: Option<&SnapshotRecord>,
    after: &SnapshotRecord,
    deferred: &[Deferred],
) -> Result<(), AwsError> {
    let Some(rules) = rules(call).await? else { return Ok(()) };
    rules.check(before.map(|before| propose_snapshot(call, before)), propose_snapshot(call, after), deferred).await
}

impl Context {
    /// Changes that wait for the maintenance window count as applied, because no call applies them.
    async fn propose(&self, call: &Call, (instance, database): Records<'_>) -> Result<Proposed, AwsError> {
        let mut description = self.instance_response(call, instance, database).await?["DBInstance"].take();
        description.overlay(&instance.pending.describe());
        description["DBInstanceStatus"] = "available".into();
        Ok(Proposed::new(INSTANCE_TYPE, description).with_tags(&instance.tags))
    }

    /// `before` is None for a new instance.
    pub async fn admit_instance(
        &self,
        call: &Call,
        before: Option<Records<'_>>,
        after: Records<'_>,
        deferred: &[Deferred],
    ) -> Result<(), AwsError> {
        let Some(rules) = rules(call).await? else { return Ok(()) };
        let before = match before {
            Some(before) => Some(self.propose(call, before).await?),
            None => None,
        };
        rules.check(before, self.propose(call, after).await?, deferred).await
    }

    pub async fn admit_new_tags(&self, call: &Call, arn: &str, tags: &Tags) -> Result<(), AwsError> {
        if !INSTANCE.matches(arn) && !SNAPSHOT.matches(arn) {
            return Ok(());
        }
        let Some(rules) = rules(call).await? else { return Ok(()) };
        let before = if INSTANCE.matches(arn) {
            let stored = self.instance(call, arn).await?;
            let Some(database) = stored.database else { return Ok(()) };
            self.propose(call, (&stored.instance.record, &database.record)).await?
        } else {
            propose_snapshot(call, &self.get(call, arn).await?.record)
        };
        rules.check(Some(before.clone()), before.with_tags(tags), &[]).await
    }
}

/// Chooses the error for a call whose source or target isn't ready. `attempt` is the result of checking the call
/// regardless. A refusal comes first, because waiting would not help.
pub fn refusal_or<T>(attempt: Result<T, AwsError>, not_ready: AwsError) -> AwsError {
    attempt.err().filter(|error| error.code == AwsError::access_denied("").code).unwrap_or(not_ready)
}
