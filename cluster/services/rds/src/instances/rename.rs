//! Renames an instance, in one transaction with everything that refers to it by name. As on RDS, its metrics and past
//! events stay with the old name.

use crate::prelude::*;
use crate::snapshots::SnapshotRecord;
use crate::subscriptions::SubscriptionRecord;
use breakwater_build::boxed;

/// A transaction has at most 1,024 parts, and each of these records takes two.
const SNAPSHOTS_MAX: usize = 300;
const SUBSCRIPTIONS_MAX: usize = 100;

impl Context {
    /// Returns the change that moves a modified instance to the key of its new name, and reboots it.
    #[boxed]
    pub async fn rename_change(
        &self,
        call: &Call,
        (stored, mut database): (Versioned<InstanceRecord>, Versioned<DatabaseRecord>),
        old_name: &str,
    ) -> Result<Change<Value>, AwsError> {
        let (instance, name) = (&stored.record, &stored.record.name);
        self.check_absent::<InstanceRecord>(call, name).await?;
        let key = INSTANCE.key(&call.scope, name);
        database.record.owner.clone_from(&key);
        database.record.restarts += 1;
        let mut change = Change {
            compares: vec![stored.unchanged(), database.unchanged(), Compare::Absent(key.clone())],
            ops: vec![stored.delete(), put(key, instance)?, database.put()?],
            response: self.instance_response(call, instance, &database.record).await?,
        };

        let mut replicas = Vec::new();
        for replica in self.instances(call).await?.iter().filter(|other| other.is_replica_of(old_name)) {
            let update = |replica: &mut InstanceRecord| replica.source = Some(name.clone());
            self.add_update(call, &mut change, &replica.name, update).await?;
            replicas.extend((!replica.is_deleted).then(|| replica.name.clone()));
        }
        replicas.extend(database.record.external_replicas.iter().map(|replica| replica.arn.clone()));
        change.response["DBInstance"]["ReadReplicaDBInstanceIdentifiers"] = replicas.into();

        let mut snapshots: Vec<SnapshotRecord> = self.all(call).await?;
        snapshots.retain(|snapshot| snapshot.database_id == instance.id);
        snapshots.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.created_unix_ms));
        for snapshot in snapshots.iter().take(SNAPSHOTS_MAX) {
            let update = |snapshot: &mut SnapshotRecord| snapshot.instance.clone_from(name);
            self.add_update(call, &mut change, &snapshot.name, update).await?;
        }

        let subscriptions: Vec<SubscriptionRecord> = self.all(call).await?;
        for subscription in subscriptions.iter().filter(|one| one.sources.contains(old_name)).take(SUBSCRIPTIONS_MAX) {
            let update = |subscription: &mut SubscriptionRecord| {
                subscription.sources.remove(old_name);
                subscription.sources.insert(name.clone());
            };
            self.add_update(call, &mut change, &subscription.name, update).await?;
        }

        if let Some(secret) = &database.record.secret {
            let arn = INSTANCE.arn(&call.scope, name).to_string();
            if let Some((compare, op)) = self.secrets.set_managed_instance(call, secret, &arn).await? {
                change.compares.push(compare);
                change.ops.push(op);
            }
        }
        Ok(change)
    }

    /// Adds the update of a record to a change, unless the record has been deleted.
    async fn add_update<R: Record>(
        &self,
        call: &Call,
        change: &mut Change<Value>,
        name: &str,
        update: impl FnOnce(&mut R),
    ) -> Result<(), AwsError> {
        if let Some(mut stored) = self.find::<R>(call, name).await? {
            update(&mut stored.record);
            change.compares.push(stored.unchanged());
            change.ops.push(stored.put()?);
        }
        Ok(())
    }
}
