//! CreateSnapshot, CopySnapshot, DescribeSnapshots and DeleteSnapshot. CopySnapshot shares the data with its source,
//! unless it names another KMS key.

use crate::conditions;
use crate::kinds::of_kind;
use crate::prelude::*;
use crate::restore::Seed;
use crate::shards::is_resharding;
use crate::snapshot_record::{
    Copies, NewSnapshot, SnapshotRecord, Source, data_key, describe, new_copy, new_snapshot, status,
};
use crate::validation::validate_name;
use breakwater_cache_contract::copies::{CopyRecord, CopyState, copy_key};
use breakwater_cache_contract::keys::WrappedKey;
use futures::future::try_join_all;

const NAME_CHARS_MAX: usize = 255;

type StoredCopy = Option<Versioned<CopyRecord>>;

fn records(copies: &[StoredCopy]) -> Vec<Option<&CopyRecord>> {
    copies.iter().map(|copy| copy.as_ref().map(|stored| &stored.record)).collect()
}

fn not_available(snapshot: &SnapshotRecord, copies: &Copies<'_>) -> AwsError {
    let (name, status) = (&snapshot.name, status(copies));
    AwsError::client("InvalidSnapshotState", format!("Snapshot {name} is not in available state: it is {status}."))
}

impl Context {
    async fn copies_of(&self, call: &Call, snapshot: &SnapshotRecord) -> Result<Vec<StoredCopy>, AwsError> {
        let mut copies = Vec::new();
        for id in snapshot.copy_ids() {
            copies.push(self.store().find(call, copy_key(id)).await?);
        }
        Ok(copies)
    }

    /// Returns a snapshot with its copies, and fails unless all of them are complete.
    async fn available_snapshot(
        &self,
        call: &Call,
        identifier: &str,
    ) -> Result<(SnapshotRecord, Vec<StoredCopy>), AwsError> {
        let snapshot = self.get::<SnapshotRecord>(call, identifier).await?.record;
        let copies = self.copies_of(call, &snapshot).await?;
        match status(&records(&copies)) {
            "available" => Ok((snapshot, copies)),
            _ => Err(not_available(&snapshot, &records(&copies))),
        }
    }

    /// Returns what a new cache needs of a snapshot, if the caller may read it.
    pub async fn seed(&self, call: &Call, identifier: &str) -> Result<Seed, AwsError> {
        let (snapshot, copies) = self.available_snapshot(call, identifier).await?;
        let key = data_key(&records(&copies)).cloned();
        self.authorize_decryption(call, key.as_ref()).await?;
        let complete = |copy: Versioned<CopyRecord>| match copy.record.state {
            CopyState::Complete(complete) => Some(complete),
            _ => None,
        };
        Ok(Seed { snapshot, copies: copies.into_iter().flatten().filter_map(complete).collect(), key })
    }

    /// Validates a request for a snapshot, and returns the records to store. `parameter` is the member with its name.
    pub async fn manual_snapshot(
        &self,
        call: &Call,
        (parameter, name): (&str, &str),
        source: Source<'_>,
        member: Option<u8>,
    ) -> Result<NewSnapshot, AwsError> {
        let (_, config, shards) = source;
        if config.record.engine != Engine::Redis {
            let message = "Snapshots are not supported for the engine memcached.";
            return Err(AwsError::client("SnapshotFeatureNotSupportedFault", message));
        }
        let name = validate_name(parameter, name, NAME_CHARS_MAX)?;
        if self.find::<SnapshotRecord>(call, &name).await?.is_some() {
            return Err((SNAPSHOT.already_exists)(&name));
        }
        // A key that migrates could be missing from the copies of both of its shards.
        if shards.iter().any(|shard| is_resharding(&shard.record)) {
            let message =
                format!("Replication group {} is not in available state: it is resharding.", config.record.name);
            return Err(AwsError::client("InvalidReplicationGroupState", message));
        }
        if let Some(key) = shards.first().and_then(|shard| shard.record.data_key.as_ref()) {
            self.granted_key(key, call.deadline).await?;
        }
        new_snapshot(self, (&call.scope, name), source, member)
    }

    /// Generates a data key for a new snapshot if `key_id` names a KMS key other than that of its source's data key.
    async fn requested_key(
        &self,
        call: &Call,
        (name, key_id): (&str, Option<&str>),
        source_key: Option<&WrappedKey>,
    ) -> Result<Option<WrappedKey>, AwsError> {
        let Some(key_id) = key_id else { return Ok(None) };
        let key = self.resolve_key(call, Some(key_id)).await?;
        if source_key.is_some_and(|source| source.is_chosen && source.key_arn == key.arn) {
            return Ok(None);
        }
        // The source's KMS key will no longer protect the data, so its policy has to allow this.
        self.authorize_decryption(call, source_key).await?;
        self.new_data_key(call, &key, SNAPSHOT.arn(&call.scope, name).to_string()).await.map(Some)
    }
}

/// As at AWS, tags in the request replace those that a snapshot would inherit from its source.
fn replace_tags(snapshot: &mut SnapshotRecord, tags: &[Tag]) -> Result<(), AwsError> {
    if !tags.is_empty() {
        snapshot.tags = API.new_tags(tags)?;
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    snapshot_name: String,
    replication_group_id: Option<String>,
    cache_cluster_id: Option<String>,
    kms_key_id: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

impl CreateRequest {
    /// Returns the cache to take a snapshot of, and the number of the member that the request names, if it names one.
    async fn source(&self, ctx: &Context, call: &Call) -> Result<(ResourceKind, StoredGroup, Option<u8>), AwsError> {
        match (&self.replication_group_id, &self.cache_cluster_id) {
            (Some(id), None) => Ok((GROUP, ctx.group_in_any_state(call, id).await?, None)),
            (None, Some(id)) => match ctx.owning_group(call, id).await? {
                Some((group, ..)) if group.config.record.has_cluster_mode() => {
                    Err(invalid_parameter("In cluster mode a snapshot needs ReplicationGroupId, not CacheClusterId."))
                }
                Some((group, _, n)) => Ok((GROUP, group, Some(n))),
                None => {
                    let StoredCluster { config, servers } = ctx.cluster_in_any_state(call, id).await?;
                    Ok((CLUSTER, StoredGroup { config, shards: vec![servers] }, None))
                }
            },
            _ => Err(invalid_combination("One of ReplicationGroupId and CacheClusterId must be provided.")),
        }
    }
}

pub struct CreateSnapshot;

impl ResourceOperation for CreateSnapshot {
    operation!(CreateSnapshot, CreateRequest, Access::Write, SNAPSHOT);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::KMS_KEY];

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        conditions::set(keys, conditions::KMS_KEY, request.kms_key_id.as_ref());
    }

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let source = of_kind(GROUP, &request.replication_group_id).chain(of_kind(CLUSTER, &request.cache_cluster_id));
        Ok(of_kind(SNAPSHOT, [&request.snapshot_name]).chain(source).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = validate_name("SnapshotName", &request.snapshot_name, NAME_CHARS_MAX)?;
        ctx.commit(call, || async {
            let (kind, StoredGroup { config, shards }, member) = request.source(ctx, call).await?;
            let source = (kind, &config, &shards[..]);
            let mut snapshot = ctx.manual_snapshot(call, ("SnapshotName", &name), source, member).await?;
            replace_tags(&mut snapshot.record, &request.tags)?;
            let source_key = snapshot.copies.first().and_then(|copy| copy.data_key.as_ref());
            if let Some(key) = ctx.requested_key(call, (&name, request.kms_key_id.as_deref()), source_key).await? {
                snapshot.copies.iter_mut().for_each(|copy| copy.data_key = Some(key.clone()));
            }
            let mut compares = vec![Compare::Absent(SNAPSHOT.key(&call.scope, &name))];
            let mut ops = snapshot.ops(&call.scope)?;
            if config.record.has_cluster_mode() {
                // This fails a concurrent resharding, which hasn't seen the new copies.
                compares.push(config.unchanged());
                ops.push(config.put()?);
            }
            Ok(Change { compares, ops, response: json!({"Snapshot": snapshot.describe(&call.scope)}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CopyRequest {
    source_snapshot_name: String,
    target_snapshot_name: String,
    target_bucket: Option<String>,
    kms_key_id: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CopySnapshot;

impl ResourceOperation for CopySnapshot {
    operation!(CopySnapshot, CopyRequest, Access::Write, SNAPSHOT);
    const TAGS: RequestTags<CopyRequest> = RequestTags::Adds(|request| &request.tags);
    const TAGGED_RESOURCE: usize = 1;
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::KMS_KEY];

    fn conditions(request: &CopyRequest, keys: &mut ConditionKeys) {
        conditions::set(keys, conditions::KMS_KEY, request.kms_key_id.as_ref());
    }

    fn resources(request: &CopyRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(of_kind(SNAPSHOT, [&request.source_snapshot_name, &request.target_snapshot_name]).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CopyRequest) -> Result<Value, AwsError> {
        if request.target_bucket.is_some() {
            return Err(unsupported("Copying a snapshot with TargetBucket"));
        }
        let name = validate_name("TargetSnapshotName", &request.target_snapshot_name, NAME_CHARS_MAX)?;
        ctx.commit(call, || async {
            let (source, stored) = ctx.available_snapshot(call, &request.source_snapshot_name).await?;
            if ctx.find::<SnapshotRecord>(call, &name).await?.is_some() {
                return Err((SNAPSHOT.already_exists)(&name));
            }
            let key = SNAPSHOT.key(&call.scope, &name);
            let mut new = SnapshotRecord {
                name: name.clone(),
                created_unix_ms: ctx.clock.unix_ms(),
                is_automated: false,
                ..source
            };
            replace_tags(&mut new, &request.tags)?;
            let source_key = data_key(&records(&stored)).cloned();
            if let Some(source_key) = &source_key {
                ctx.enabled_key(source_key, call.deadline).await?;
            }
            let data_key = ctx.requested_key(call, (&name, request.kms_key_id.as_deref()), source_key.as_ref()).await?;
            let (mut compares, mut ops, mut copies) = (vec![Compare::Absent(key.clone())], Vec::new(), Vec::new());
            for mut copy in stored.into_iter().flatten() {
                compares.push(copy.unchanged());
                copies.push(match copy.record.state.clone() {
                    CopyState::Complete(complete) if data_key.is_some() => {
                        // This fails a concurrent garbage collection of the source, which hasn't seen the new copy.
                        ops.push(copy.put()?);
                        let source = Some((complete, source_key.clone()));
                        CopyRecord { source, ..new_copy(key.clone(), String::new(), data_key.clone()) }
                    }
                    _ => {
                        copy.record.owners.push(key.clone());
                        copy.record
                    }
                });
            }
            new.set_copies(&copies);
            let new = NewSnapshot { record: new, copies };
            let response = json!({"Snapshot": new.describe(&call.scope)});
            ops.extend(new.ops(&call.scope)?);
            Ok(Change { compares, ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    snapshot_name: Option<String>,
    replication_group_id: Option<String>,
    cache_cluster_id: Option<String>,
    snapshot_source: Option<String>,
    show_node_group_config: Option<bool>,
    max_records: Option<usize>,
    marker: Option<String>,
}

impl DescribeRequest {
    fn matches(&self, snapshot: &SnapshotRecord) -> bool {
        let accepts = |requested: &Option<String>, name: &str| {
            requested.as_ref().is_none_or(|requested| canonical_name(requested) == name)
        };
        let source = if snapshot.is_automated { "automated" } else { "manual" };
        // AWS also accepts `system` for automated snapshots, and `user` for manual ones.
        let requested = self
            .snapshot_source
            .as_deref()
            .map(|requested| if requested == "system" { "automated" } else { requested });
        let is_of_cluster = self.cache_cluster_id.is_none()
            || accepts(&self.cache_cluster_id, if snapshot.is_of_group { &snapshot.member } else { &snapshot.source })
            || snapshot.shards.iter().any(|shard| accepts(&self.cache_cluster_id, &shard.member));
        (self.replication_group_id.is_none()
            || snapshot.is_of_group && accepts(&self.replication_group_id, &snapshot.source))
            && is_of_cluster
            && requested
                .is_none_or(|requested| matches!(requested, "user" if source == "manual") || requested == source)
    }
}

pub struct DescribeSnapshots;

impl ResourceOperation for DescribeSnapshots {
    operation!(DescribeSnapshots, DescribeRequest, Access::List, SNAPSHOT);

    fn name(request: &DescribeRequest) -> &str {
        request.snapshot_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (token, size) = (request.marker.as_deref(), request.max_records);
        let page = match &request.snapshot_name {
            Some(name) => {
                let snapshot = ctx.find(call, name).await?.map(|stored| stored.record);
                let snapshot = snapshot.filter(|snapshot| request.matches(snapshot));
                API.page(
                    vec![(canonical_name(name), snapshot.ok_or_else(|| (SNAPSHOT.not_found)(name))?)],
                    token,
                    size,
                )?
            }
            None => ctx.page(call, token, size, |snapshot| request.matches(snapshot)).await?,
        };
        let mut copies =
            try_join_all(page.items.iter().map(|snapshot| ctx.copies_of(call, snapshot))).await?.into_iter();
        Ok(API.page_response("Snapshots", page, |snapshot| {
            let copies = copies.next().unwrap_or_default();
            describe(&call.scope, &snapshot, &records(&copies), request.show_node_group_config == Some(true))
        }))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    snapshot_name: String,
}

pub struct DeleteSnapshot;

impl ResourceOperation for DeleteSnapshot {
    operation!(DeleteSnapshot, DeleteRequest, Access::Write, SNAPSHOT);

    fn name(request: &DeleteRequest) -> &str {
        &request.snapshot_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let snapshot = ctx.get::<SnapshotRecord>(call, &request.snapshot_name).await?;
            let (mut compares, mut ops) = (vec![snapshot.unchanged()], vec![snapshot.delete()]);
            let copies = ctx.copies_of(call, &snapshot.record).await?;
            if status(&records(&copies)) == "creating" {
                return Err(not_available(&snapshot.record, &records(&copies)));
            }
            let mut description = describe(&call.scope, &snapshot.record, &records(&copies), false);
            description["SnapshotStatus"] = "deleting".into();
            for mut copy in copies.into_iter().flatten() {
                copy.record.owners.retain(|owner| *owner != snapshot.key);
                compares.push(copy.unchanged());
                ops.push(if copy.record.owners.is_empty() { copy.delete() } else { copy.put()? });
            }
            Ok(Change { compares, ops, response: json!({"Snapshot": description}) })
        })
        .await
    }
}
