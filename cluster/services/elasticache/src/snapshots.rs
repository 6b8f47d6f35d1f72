//! CreateSnapshot, CopySnapshot, DescribeSnapshots and DeleteSnapshot. A snapshot's data is a copy that the primary's
//! host creates ([`breakwater_cache_contract::copies`]). CopySnapshot shares that data with its source, unless it
//! names another KMS key.

use crate::conditions;
use crate::describe::engine_name;
use crate::encryption::describe_key;
use crate::kinds::of_kind;
use crate::prelude::*;
use crate::validation::validate_name;
use breakwater_cache_contract::copies::{CompleteCopy, CopyRecord, CopyState, copy_key};
use breakwater_cache_contract::keys::WrappedKey;
use breakwater_resources::seconds;
use breakwater_types::Scope;
use futures::future::try_join_all;
use serde::Serialize;

/// The prefix of the names of automated snapshots.
pub const AUTOMATED_PREFIX: &str = "automatic.";
const NAME_CHARS_MAX: usize = 255;

/// A snapshot, with the configuration that its cache had. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRecord {
    /// The name is in lower case.
    pub name: String,
    /// The copy's id.
    pub copy: String,
    pub created_unix_ms: i64,
    pub is_automated: bool,
    /// The id of the source cache.
    pub cache: String,
    /// The cache's name.
    pub source: String,
    pub description: String,
    pub is_of_group: bool,
    /// The name of the member that the request named, else of the primary.
    pub member: String,
    pub cache_created_unix_ms: i64,
    pub node_type: String,
    pub version: String,
    pub port: u16,
    pub parameter_group: String,
    pub subnet_group: String,
    pub maintenance_window: String,
    pub snapshot_window: String,
    pub snapshot_days: u32,
    pub auto_minor: bool,
    pub automatic_failover: bool,
    pub tags: Tags,
}

impl Record for SnapshotRecord {
    const KIND: ResourceKind = SNAPSHOT;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for SnapshotRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

/// Returns the request for the data of a snapshot.
fn new_copy(owner: Vec<u8>, cache: String, data_key: Option<WrappedKey>) -> CopyRecord {
    let id = format!("{:032x}", rand::random::<u128>());
    CopyRecord { id, cache, state: CopyState::Requested, owners: vec![owner], data_key, source: None }
}

/// Returns a new snapshot of a cache, and the request for its data. It inherits the cache's tags and data key.
pub fn new_snapshot(
    scope: &Scope,
    name: String,
    now_unix_ms: i64,
    (kind, config, servers): (ResourceKind, &CacheConfig, &CacheRecord),
    member: u8,
) -> (SnapshotRecord, CopyRecord) {
    let copy = new_copy(SNAPSHOT.key(scope, &name), servers.id.clone(), servers.data_key.clone());
    let snapshot = SnapshotRecord {
        is_automated: name.starts_with(AUTOMATED_PREFIX),
        name,
        copy: copy.id.clone(),
        created_unix_ms: now_unix_ms,
        cache: servers.id.clone(),
        source: config.name.clone(),
        description: config.description.clone(),
        is_of_group: kind == GROUP,
        member: servers.member_name(member),
        cache_created_unix_ms: config.created_unix_ms,
        node_type: config.node_type.clone(),
        version: config.version.clone(),
        port: servers.port,
        parameter_group: config.parameter_group(),
        subnet_group: config.subnet_group.clone(),
        maintenance_window: config.maintenance_window.clone(),
        snapshot_window: config.snapshot_window.clone(),
        snapshot_days: config.snapshot_days,
        auto_minor: config.auto_minor,
        automatic_failover: config.automatic_failover,
        tags: config.tags.clone(),
    };
    (snapshot, copy)
}

/// Returns the writes of both records.
pub fn snapshot_ops(scope: &Scope, snapshot: &SnapshotRecord, copy: &CopyRecord) -> Result<Vec<Op>, AwsError> {
    Ok(vec![put(SNAPSHOT.key(scope, &snapshot.name), snapshot)?, put(copy_key(&copy.id), copy)?])
}

fn status(copy: Option<&CopyRecord>) -> &'static str {
    match copy.map(|copy| &copy.state) {
        Some(CopyState::Requested) => "creating",
        Some(CopyState::Complete(_)) => "available",
        Some(CopyState::Failed(_)) | None => "failed",
    }
}

fn describe(scope: &Scope, snapshot: &SnapshotRecord, copy: Option<&CopyRecord>) -> Value {
    let bytes = match copy.map(|copy| &copy.state) {
        Some(CopyState::Complete(complete)) => complete.bytes,
        _ => 0,
    };
    let mut node = json!({
        "CacheNodeId": "0001",
        "CacheSize": format!("{} MB", bytes.div_ceil(1 << 20)),
        "CacheNodeCreateTime": seconds(snapshot.cache_created_unix_ms),
        "SnapshotCreateTime": seconds(snapshot.created_unix_ms),
    });
    let mut description = json!({
        "SnapshotName": snapshot.name,
        "SnapshotStatus": status(copy),
        "SnapshotSource": if snapshot.is_automated { "automated" } else { "manual" },
        "CacheNodeType": snapshot.node_type,
        "Engine": engine_name(Engine::Redis),
        "EngineVersion": snapshot.version,
        "PreferredMaintenanceWindow": snapshot.maintenance_window,
        "Port": snapshot.port,
        "CacheParameterGroupName": snapshot.parameter_group,
        "CacheSubnetGroupName": if snapshot.subnet_group.is_empty() { "default" } else { &snapshot.subnet_group },
        "AutoMinorVersionUpgrade": snapshot.auto_minor,
        "SnapshotRetentionLimit": snapshot.snapshot_days,
        "SnapshotWindow": snapshot.snapshot_window,
        "ARN": SNAPSHOT.arn(scope, &snapshot.name).to_string(),
        "DataTiering": "disabled",
    });
    if snapshot.is_of_group {
        description["ReplicationGroupId"] = snapshot.source.as_str().into();
        description["ReplicationGroupDescription"] = snapshot.description.as_str().into();
        description["NumNodeGroups"] = 1.into();
        description["AutomaticFailover"] = if snapshot.automatic_failover { "enabled" } else { "disabled" }.into();
        (node["CacheClusterId"], node["NodeGroupId"]) = (snapshot.member.as_str().into(), "0001".into());
    } else {
        description["CacheClusterId"] = snapshot.source.as_str().into();
        description["CacheClusterCreateTime"] = seconds(snapshot.cache_created_unix_ms);
        description["NumCacheNodes"] = 1.into();
    }
    description["NodeSnapshots"] = json!([node]);
    describe_key(&mut description, copy.and_then(|copy| copy.data_key.as_ref()));
    description
}

fn not_available(snapshot: &SnapshotRecord, copy: Option<&CopyRecord>) -> AwsError {
    let (name, status) = (&snapshot.name, status(copy));
    AwsError::client("InvalidSnapshotState", format!("Snapshot {name} is not in available state: it is {status}."))
}

impl Context {
    async fn copy_of(&self, call: &Call, snapshot: &SnapshotRecord) -> Result<Option<Versioned<CopyRecord>>, AwsError> {
        self.store().find(call, copy_key(&snapshot.copy)).await
    }

    /// Returns a snapshot that can be restored, with its data and the key of that.
    pub async fn complete_snapshot(
        &self,
        call: &Call,
        identifier: &str,
    ) -> Result<(SnapshotRecord, CompleteCopy, Option<WrappedKey>), AwsError> {
        let snapshot = self.get::<SnapshotRecord>(call, identifier).await?.record;
        let copy = self.copy_of(call, &snapshot).await?.map(|stored| stored.record);
        match copy.as_ref().map(|copy| copy.state.clone()) {
            Some(CopyState::Complete(complete)) => Ok((snapshot, complete, copy.and_then(|copy| copy.data_key))),
            _ => Err(not_available(&snapshot, copy.as_ref())),
        }
    }

    /// Validates a request for a snapshot, and returns the records to store. `parameter` is the member with its name.
    pub async fn manual_snapshot(
        &self,
        call: &Call,
        (parameter, name): (&str, &str),
        source: (ResourceKind, &CacheConfig, &CacheRecord),
        member: u8,
    ) -> Result<(SnapshotRecord, CopyRecord), AwsError> {
        if source.1.engine != Engine::Redis {
            let message = "Snapshots are not supported for the engine memcached.";
            return Err(AwsError::client("SnapshotFeatureNotSupportedFault", message));
        }
        let name = validate_name(parameter, name, NAME_CHARS_MAX)?;
        if self.find::<SnapshotRecord>(call, &name).await?.is_some() {
            return Err((SNAPSHOT.already_exists)(&name));
        }
        if let Some(key) = &source.2.data_key {
            self.granted_key(key, call.deadline).await?;
        }
        Ok(new_snapshot(&call.scope, name, self.clock.unix_ms(), source, member))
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
            let Some(servers) = shards.first().filter(|_| !config.record.has_cluster_mode()) else {
                let message = "Snapshots are not supported for replication groups in cluster mode.";
                return Err(AwsError::client("SnapshotFeatureNotSupportedFault", message));
            };
            let (source, member) =
                ((kind, &config.record, &servers.record), member.unwrap_or(servers.record.group.primary));
            let (mut snapshot, mut copy) = ctx.manual_snapshot(call, ("SnapshotName", &name), source, member).await?;
            replace_tags(&mut snapshot, &request.tags)?;
            let requested = (name.as_str(), request.kms_key_id.as_deref());
            if let Some(key) = ctx.requested_key(call, requested, copy.data_key.as_ref()).await? {
                copy.data_key = Some(key);
            }
            let response = json!({"Snapshot": describe(&call.scope, &snapshot, Some(&copy))});
            let compares = vec![Compare::Absent(SNAPSHOT.key(&call.scope, &name))];
            Ok(Change { compares, ops: snapshot_ops(&call.scope, &snapshot, &copy)?, response })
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
            let source = ctx.get::<SnapshotRecord>(call, &request.source_snapshot_name).await?.record;
            let mut copy = match ctx.copy_of(call, &source).await? {
                Some(copy) if matches!(copy.record.state, CopyState::Complete(_)) => copy,
                copy => return Err(not_available(&source, copy.as_ref().map(|stored| &stored.record))),
            };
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
            let (compares, source_key) =
                (vec![copy.unchanged(), Compare::Absent(key.clone())], copy.record.data_key.clone());
            if let Some(source_key) = &source_key {
                ctx.enabled_key(source_key, call.deadline).await?;
            }
            let data_key = ctx.requested_key(call, (&name, request.kms_key_id.as_deref()), source_key.as_ref()).await?;
            let mut ops = Vec::new();
            let copy = match copy.record.state.clone() {
                CopyState::Complete(complete) if data_key.is_some() => {
                    // This fails a concurrent garbage collection of the source, which hasn't seen the new copy.
                    ops.push(copy.put()?);
                    CopyRecord { source: Some((complete, source_key)), ..new_copy(key, String::new(), data_key) }
                }
                _ => {
                    copy.record.owners.push(key);
                    copy.record
                }
            };
            new.copy.clone_from(&copy.id);
            let response = json!({"Snapshot": describe(&call.scope, &new, Some(&copy))});
            ops.extend(snapshot_ops(&call.scope, &new, &copy)?);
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
            || accepts(&self.cache_cluster_id, if snapshot.is_of_group { &snapshot.member } else { &snapshot.source });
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
        let mut copies = try_join_all(page.items.iter().map(|snapshot| ctx.copy_of(call, snapshot))).await?.into_iter();
        Ok(API.page_response("Snapshots", page, |snapshot| {
            let copy = copies.next().flatten().map(|copy| copy.record);
            let mut description = describe(&call.scope, &snapshot, copy.as_ref());
            if request.show_node_group_config == Some(true) && snapshot.is_of_group {
                // Only groups without cluster mode have snapshots, and their one shard has all slots.
                description["NodeSnapshots"][0]["NodeGroupConfiguration"] =
                    json!({"NodeGroupId": "0001", "Slots": "0-16383"});
            }
            description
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
            let copy = ctx.copy_of(call, &snapshot.record).await?;
            if copy.as_ref().is_some_and(|copy| copy.record.state == CopyState::Requested) {
                return Err(not_available(&snapshot.record, copy.as_ref().map(|stored| &stored.record)));
            }
            let mut description = describe(&call.scope, &snapshot.record, copy.as_ref().map(|stored| &stored.record));
            description["SnapshotStatus"] = "deleting".into();
            if let Some(mut copy) = copy {
                copy.record.owners.retain(|owner| *owner != snapshot.key);
                compares.push(copy.unchanged());
                ops.push(if copy.record.owners.is_empty() { copy.delete() } else { copy.put()? });
            }
            Ok(Change { compares, ops, response: json!({"Snapshot": description}) })
        })
        .await
    }
}
