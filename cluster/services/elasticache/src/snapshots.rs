//! CreateSnapshot, CopySnapshot, DescribeSnapshots, DeleteSnapshot. What is in a snapshot is a copy, which the host of the cache's
//! primary makes ([`breakwater_cache_contract::copies`]); snapshots that are copies of others share it.

use crate::prelude::*;
use crate::request::name;
use crate::shapes::word;
use breakwater_cache_contract::copies::{COPIES, CompleteCopy, CopyRecord, CopyState, copy_key};
use breakwater_resources::seconds;
use breakwater_types::Scope;
use serde::Serialize;

/// What automated ones' names begin with.
pub const AUTOMATED: &str = "automatic.";
const NAME_CHARS_MAX: usize = 255;

/// With what its cache was. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRecord {
    /// In lower case.
    pub name: String,
    /// The copy's id.
    pub copy: String,
    pub created_unix_ms: i64,
    pub is_automated: bool,
    /// Of its servers' record.
    pub cache: String,
    /// The cache's name.
    pub source: String,
    pub description: String,
    pub is_of_group: bool,
    /// The server's name.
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

impl Resource for SnapshotRecord {
    const KIND: Kind = SNAPSHOT;

    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

/// Of a cache as it is now, with the copy that it needs. `member`: the name of the server that was asked for.
pub fn snapshot(
    scope: &Scope,
    name: String,
    now_unix_ms: i64,
    (kind, set, servers): (Kind, &CacheSet, &CacheRecord),
    member: String,
) -> (SnapshotRecord, CopyRecord) {
    let copy = CopyRecord {
        id: format!("{:032x}", rand::random::<u128>()),
        cache: servers.id.clone(),
        state: CopyState::Requested,
        owners: vec![SNAPSHOT.key(scope, &name)],
    };
    let snapshot = SnapshotRecord {
        is_automated: name.starts_with(AUTOMATED),
        name,
        copy: copy.id.clone(),
        created_unix_ms: now_unix_ms,
        cache: servers.id.clone(),
        source: set.name.clone(),
        description: set.description.clone(),
        is_of_group: kind == GROUP,
        member,
        cache_created_unix_ms: set.created_unix_ms,
        node_type: set.node_type.clone(),
        version: set.version.clone(),
        port: servers.port,
        parameter_group: set.parameter_group(),
        subnet_group: set.subnet_group.clone(),
        maintenance_window: set.maintenance_window.clone(),
        snapshot_window: set.snapshot_window.clone(),
        snapshot_days: set.snapshot_days,
        auto_minor: set.auto_minor,
        automatic_failover: set.automatic_failover,
        tags: Tags::new(),
    };
    (snapshot, copy)
}

/// What writes both.
pub fn writes(scope: &Scope, snapshot: &SnapshotRecord, copy: &CopyRecord) -> Result<Vec<Op>, AwsError> {
    Ok(vec![put(SNAPSHOT.key(scope, &snapshot.name), snapshot)?, put(copy_key(&copy.id), copy)?])
}

fn status(copy: Option<&CopyRecord>) -> &'static str {
    match copy.map(|copy| &copy.state) {
        Some(CopyState::Requested) => "creating",
        Some(CopyState::Complete(_)) => "available",
        Some(CopyState::Failed(_)) | None => "failed",
    }
}

fn shown(scope: &Scope, snapshot: &SnapshotRecord, copy: Option<&CopyRecord>) -> Value {
    let bytes = match copy.map(|copy| &copy.state) {
        Some(CopyState::Complete(whole)) => whole.bytes,
        _ => 0,
    };
    let mut node = json!({
        "CacheNodeId": "0001",
        "CacheSize": format!("{} MB", bytes.div_ceil(1 << 20)),
        "CacheNodeCreateTime": seconds(snapshot.cache_created_unix_ms),
        "SnapshotCreateTime": seconds(snapshot.created_unix_ms),
    });
    let mut shown = json!({
        "SnapshotName": snapshot.name,
        "SnapshotStatus": status(copy),
        "SnapshotSource": if snapshot.is_automated { "automated" } else { "manual" },
        "CacheNodeType": snapshot.node_type,
        "Engine": word(Engine::Redis),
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
        shown["ReplicationGroupId"] = snapshot.source.as_str().into();
        shown["ReplicationGroupDescription"] = snapshot.description.as_str().into();
        shown["NumNodeGroups"] = 1.into();
        shown["AutomaticFailover"] = if snapshot.automatic_failover { "enabled" } else { "disabled" }.into();
        (node["CacheClusterId"], node["NodeGroupId"]) = (snapshot.member.as_str().into(), "0001".into());
    } else {
        shown["CacheClusterId"] = snapshot.source.as_str().into();
        shown["CacheClusterCreateTime"] = seconds(snapshot.cache_created_unix_ms);
        shown["NumCacheNodes"] = 1.into();
    }
    shown["NodeSnapshots"] = json!([node]);
    shown
}

pub fn already_exists(name: &str) -> AwsError {
    AwsError::client("SnapshotAlreadyExistsFault", format!("Snapshot {name} already exists."))
}

fn not_available(snapshot: &SnapshotRecord, copy: Option<&CopyRecord>) -> AwsError {
    let (name, status) = (&snapshot.name, status(copy));
    AwsError::client("InvalidSnapshotState", format!("Snapshot {name} is not in available state: it is {status}."))
}

impl Context {
    async fn copy_of(&self, call: &Call, snapshot: &SnapshotRecord) -> Result<Option<Versioned<CopyRecord>>, AwsError> {
        self.store().find(call, copy_key(&snapshot.copy)).await
    }

    /// For a cache that is to begin with it.
    pub async fn whole_snapshot(&self, call: &Call, named: &str) -> Result<(SnapshotRecord, CompleteCopy), AwsError> {
        let snapshot = self.existing::<SnapshotRecord>(call, named).await?.record;
        let copy = self.copy_of(call, &snapshot).await?.map(|found| found.record);
        match copy.as_ref().map(|copy| copy.state.clone()) {
            Some(CopyState::Complete(whole)) => Ok((snapshot, whole)),
            _ => Err(not_available(&snapshot, copy.as_ref())),
        }
    }

    /// The cache that a request names by its group or by a server, with the server's name.
    async fn source(
        &self,
        call: &Call,
        group: Option<&str>,
        cluster: Option<&str>,
    ) -> Result<(Kind, CacheSet, CacheRecord, String), AwsError> {
        let (kind, named) = match (group, cluster) {
            (Some(group), None) => (GROUP, group),
            (None, Some(cluster)) => (CLUSTER, cluster),
            _ => return Err(invalid_combination("One of ReplicationGroupId and CacheClusterId must be provided.")),
        };
        let name = name_of(named);
        let found = self.all(call).await?.into_iter().find_map(|(of, set, servers)| {
            let mut members = servers.members.iter().map(|member| servers.member_name(member.n));
            let member = match (kind == CLUSTER, of == kind && set.name == name) {
                (_, true) => servers.member_name(servers.group.primary),
                (true, false) => members.find(|member| *member == name)?,
                (false, false) => return None,
            };
            Some((of, set, servers, member))
        });
        match found {
            Some((_, set, ..)) if set.has_cluster_mode() => Err(AwsError::client(
                "SnapshotFeatureNotSupportedFault",
                "Snapshots of replication groups in cluster mode aren't available in this region yet.",
            )),
            found => found.ok_or_else(|| (kind.not_found)(named)),
        }
    }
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

pub struct CreateSnapshot;

impl OnResource for CreateSnapshot {
    on_resource!(CreateSnapshot, CreateRequest, Access::Write, SNAPSHOT);

    fn named(request: &CreateRequest) -> &str {
        &request.snapshot_name
    }

    fn makes(request: &CreateRequest) -> Option<(Kind, &str)> {
        let group = request.replication_group_id.as_deref().map(|group| (GROUP, group));
        group.or_else(|| Some((CLUSTER, request.cache_cluster_id.as_deref()?)))
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        if request.kms_key_id.is_some() {
            return Err(invalid_combination("A KMS key of one's own (KmsKeyId) isn't available in this region yet."));
        }
        let name = name("SnapshotName", &request.snapshot_name, NAME_CHARS_MAX)?;
        ctx.commit(call, || async {
            let (group, cluster) = (request.replication_group_id.as_deref(), request.cache_cluster_id.as_deref());
            let (kind, set, servers, member) = ctx.source(call, group, cluster).await?;
            if servers.engine != Engine::Redis {
                let message = "Snapshots are not supported for the engine memcached.";
                return Err(AwsError::client("SnapshotFeatureNotSupportedFault", message));
            }
            if ctx.resource::<SnapshotRecord>(call, &name).await?.is_some() {
                return Err(already_exists(&name));
            }
            let now = ctx.clock.unix_ms();
            let (mut snapshot, copy) = snapshot(&call.scope, name.clone(), now, (kind, &set, &servers), member);
            add_tags(&mut snapshot.tags, &request.tags)?;
            let response = json!({"Snapshot": shown(&call.scope, &snapshot, Some(&copy))});
            let compares = vec![Compare::Absent(SNAPSHOT.key(&call.scope, &name))];
            Ok(Change { compares, ops: writes(&call.scope, &snapshot, &copy)?, response })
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

impl OnResource for CopySnapshot {
    on_resource!(CopySnapshot, CopyRequest, Access::Write, SNAPSHOT);

    fn named(request: &CopyRequest) -> &str {
        &request.source_snapshot_name
    }

    fn makes(request: &CopyRequest) -> Option<(Kind, &str)> {
        Some((SNAPSHOT, &request.target_snapshot_name))
    }

    fn tags(request: &CopyRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CopyRequest) -> Result<Value, AwsError> {
        if request.target_bucket.is_some() || request.kms_key_id.is_some() {
            return Err(invalid_combination(
                "Copies to a bucket or under a KMS key (TargetBucket, KmsKeyId) aren't available in this region yet.",
            ));
        }
        let name = name("TargetSnapshotName", &request.target_snapshot_name, NAME_CHARS_MAX)?;
        ctx.commit(call, || async {
            let source = ctx.existing::<SnapshotRecord>(call, &request.source_snapshot_name).await?.record;
            let mut copy = match ctx.copy_of(call, &source).await? {
                Some(copy) if matches!(copy.record.state, CopyState::Complete(_)) => copy,
                copy => return Err(not_available(&source, copy.as_ref().map(|found| &found.record))),
            };
            if ctx.resource::<SnapshotRecord>(call, &name).await?.is_some() {
                return Err(already_exists(&name));
            }
            let at = SNAPSHOT.key(&call.scope, &name);
            let mut new = SnapshotRecord {
                name: name.clone(),
                created_unix_ms: ctx.clock.unix_ms(),
                is_automated: false,
                tags: Tags::new(),
                ..source
            };
            add_tags(&mut new.tags, &request.tags)?;
            copy.record.owners.push(at.clone());
            let response = json!({"Snapshot": shown(&call.scope, &new, Some(&copy.record))});
            let compares = vec![copy.unchanged(), Compare::Absent(at.clone())];
            Ok(Change { compares, ops: vec![put(at, &new)?, copy.put()?], response })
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
    max_records: Option<usize>,
    marker: Option<String>,
}

impl DescribeRequest {
    fn is_for(&self, snapshot: &SnapshotRecord) -> bool {
        let is = |wished: &Option<String>, name: &str| wished.as_ref().is_none_or(|wished| name_of(wished) == name);
        let source = if snapshot.is_automated { "automated" } else { "manual" };
        // As AWS's users may say it.
        let wished =
            self.snapshot_source.as_deref().map(|wished| if wished == "system" { "automated" } else { wished });
        let is_of_cluster = self.cache_cluster_id.is_none()
            || is(&self.cache_cluster_id, if snapshot.is_of_group { &snapshot.member } else { &snapshot.source });
        is(&self.snapshot_name, &snapshot.name)
            && (self.replication_group_id.is_none()
                || snapshot.is_of_group && is(&self.replication_group_id, &snapshot.source))
            && is_of_cluster
            && wished.is_none_or(|wished| matches!(wished, "user" if source == "manual") || wished == source)
    }
}

pub struct DescribeSnapshots;

impl OnResource for DescribeSnapshots {
    on_resource!(DescribeSnapshots, DescribeRequest, Access::List, SNAPSHOT);

    fn named(request: &DescribeRequest) -> &str {
        request.snapshot_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut all: Vec<SnapshotRecord> = ctx.list(call).await?;
        all.retain(|snapshot| request.is_for(snapshot));
        if let Some(named) = request.snapshot_name.as_ref().filter(|_| all.is_empty()) {
            return Err((SNAPSHOT.not_found)(named));
        }
        let copies: Vec<CopyRecord> = ctx.store().all(call, COPIES).await?;
        let copies: BTreeMap<&str, &CopyRecord> = copies.iter().map(|copy| (copy.id.as_str(), copy)).collect();
        let one = |snapshot: &SnapshotRecord| {
            let copy = copies.get(snapshot.copy.as_str()).copied();
            (snapshot.name.clone(), shown(&call.scope, snapshot, copy))
        };
        let page = page(all.iter().map(one).collect(), request.max_records, request.marker.as_deref())?;
        Ok(paged("Snapshots", page.items, page.next))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    snapshot_name: String,
}

pub struct DeleteSnapshot;

impl OnResource for DeleteSnapshot {
    on_resource!(DeleteSnapshot, DeleteRequest, Access::Write, SNAPSHOT);

    fn named(request: &DeleteRequest) -> &str {
        &request.snapshot_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let snapshot = ctx.existing::<SnapshotRecord>(call, &request.snapshot_name).await?;
            let (mut compares, mut ops) = (vec![snapshot.unchanged()], vec![snapshot.delete()]);
            let copy = ctx.copy_of(call, &snapshot.record).await?;
            if copy.as_ref().is_some_and(|copy| copy.record.state == CopyState::Requested) {
                return Err(not_available(&snapshot.record, copy.as_ref().map(|found| &found.record)));
            }
            let mut gone = shown(&call.scope, &snapshot.record, copy.as_ref().map(|found| &found.record));
            gone["SnapshotStatus"] = "deleting".into();
            if let Some(mut copy) = copy {
                copy.record.owners.retain(|owner| *owner != snapshot.key);
                compares.push(copy.unchanged());
                ops.push(if copy.record.owners.is_empty() { copy.delete() } else { copy.put()? });
            }
            Ok(Change { compares, ops, response: json!({"Snapshot": gone}) })
        })
        .await
    }
}
