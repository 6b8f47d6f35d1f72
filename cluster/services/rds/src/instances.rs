//! CreateDBInstance, DescribeDBInstances, DeleteDBInstance.

use crate::parameters::{self, Filter, Further};
use crate::passwords::verifier;
use crate::prelude::*;
use crate::shapes::{description, status};
use crate::snapshots::first_backup;
use breakwater_failover::Group;
use breakwater_meta::Op;
use breakwater_sql_contract::{Master, key};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const USER_CHARS_MAX: usize = 16;
const DATABASE_CHARS_MAX: usize = 63;
/// A question about one instance that is being made or deleted is answered when that is done, or after so long: clients ask again
/// only after half a minute.
const NEWS_MAX: Duration = Duration::from_secs(6);
const NEWS_EVERY: Duration = Duration::from_millis(200);

/// Unique for ever, as `db-XMRXKTWTYQMU6VBQ3HOYW4BKGI`.
pub fn new_id() -> String {
    const SIGNS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let random: [u8; 26] = rand::random();
    let signs = random.map(|byte| char::from(SIGNS[usize::from(byte % 32)]));
    format!("db-{}", signs.iter().collect::<String>())
}

pub fn both_passwords() -> AwsError {
    invalid_combination("You can't specify MasterUserPassword when you turn on ManageMasterUserPassword.")
}

pub fn already_exists() -> AwsError {
    AwsError::client("DBInstanceAlreadyExists", "DB instance already exists")
}

/// What requests to make and to change an instance share.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Wishes {
    pub allocated_storage: Option<u32>,
    pub storage_type: Option<String>,
    #[serde(rename = "DBInstanceClass")]
    pub class: Option<String>,
    pub master_user_password: Option<String>,
    pub backup_retention_period: Option<u32>,
    pub preferred_backup_window: Option<String>,
    pub preferred_maintenance_window: Option<String>,
    #[serde(rename = "MultiAZ")]
    pub multi_az: Option<bool>,
    pub auto_minor_version_upgrade: Option<bool>,
    pub publicly_accessible: Option<bool>,
    pub copy_tags_to_snapshot: Option<bool>,
    pub deletion_protection: Option<bool>,
}

fn set<T: Clone>(to: &mut T, wished: Option<&T>) {
    if let Some(wished) = wished {
        to.clone_from(wished);
    }
}

impl Wishes {
    pub fn check(&self) -> Result<(), AwsError> {
        self.class.as_deref().map_or(Ok(()), parameters::class)?;
        self.allocated_storage.map_or(Ok(()), parameters::storage)?;
        self.storage_type.as_deref().map_or(Ok(()), parameters::storage_type)?;
        self.backup_retention_period.map_or(Ok(()), parameters::backup_days)?;
        self.master_user_password.as_deref().map_or(Ok(()), parameters::password)
    }

    /// What stands in the instance's own record.
    pub fn apply(&self, to: &mut InstanceRecord) {
        set(&mut to.storage_gb, self.allocated_storage.as_ref());
        set(&mut to.storage_type, self.storage_type.as_ref());
        set(&mut to.class, self.class.as_ref());
        set(&mut to.backup_days, self.backup_retention_period.as_ref());
        set(&mut to.backup_window, self.preferred_backup_window.as_ref());
        set(&mut to.maintenance_window, self.preferred_maintenance_window.as_ref());
        set(&mut to.multi_az, self.multi_az.as_ref());
        set(&mut to.auto_minor, self.auto_minor_version_upgrade.as_ref());
        set(&mut to.is_public, self.publicly_accessible.as_ref());
        set(&mut to.copies_tags, self.copy_tags_to_snapshot.as_ref());
        set(&mut to.deletion_protection, self.deletion_protection.as_ref());
    }
}

impl InstanceRecord {
    pub fn new(name: &str, now_unix_ms: i64) -> Self {
        InstanceRecord {
            name: name.to_owned(),
            id: new_id(),
            class: String::new(),
            storage_gb: 0,
            storage_type: "gp2".to_owned(),
            created_unix_ms: now_unix_ms,
            multi_az: false,
            deletion_protection: false,
            backup_days: 1,
            backup_window: "03:00-03:30".to_owned(),
            maintenance_window: "sun:04:00-sun:04:30".to_owned(),
            auto_minor: true,
            copies_tags: false,
            is_public: false,
            source: None,
            tags: BTreeMap::new(),
            is_deleted: false,
            parameter_group: String::new(),
            has_pending: false,
            subnet_group: String::new(),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    engine: String,
    engine_version: Option<String>,
    #[serde(rename = "DBName")]
    database: Option<String>,
    master_username: Option<String>,
    availability_zone: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(flatten)]
    wishes: Wishes,
    #[serde(flatten)]
    further: Further,
}

pub struct CreateDBInstance;

impl Operation for CreateDBInstance {
    type Context = Context;
    type Request = CreateRequest;
    type Response = Value;
    const NAME: &'static str = "CreateDBInstance";
    const ACTION: &'static str = "rds:CreateDBInstance";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "db";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["rds:AddTagsToResource", parameters::CREATE_SECRET];

    fn validate(_call: &Call, request: &CreateRequest) -> Result<(), AwsError> {
        parameters::name("DBInstanceIdentifier", &request.name)?;
        if request.engine != "postgres" {
            return Err(invalid_parameter(format!("Invalid DB engine: {}", request.engine)));
        }
        let wishes = &request.wishes;
        wishes.check()?;
        let missing = |what: &str| {
            Err(invalid_parameter(format!("The parameter {what} must be provided and must not be blank.")))
        };
        if wishes.class.is_none() {
            return missing("DBInstanceClass");
        }
        if wishes.allocated_storage.is_none() {
            return missing("AllocatedStorage");
        }
        let Some(user) = &request.master_username else { return missing("MasterUsername") };
        parameters::sql_name("MasterUsername", user, USER_CHARS_MAX)?;
        request.further.check()?;
        let is_managed = request.further.manages_password == Some(true);
        if wishes.master_user_password.is_none() && !is_managed {
            return missing("MasterUserPassword");
        }
        if wishes.master_user_password.is_some() && is_managed {
            return Err(both_passwords());
        }
        request.database.as_deref().map_or(Ok(()), |name| parameters::sql_name("DBName", name, DATABASE_CHARS_MAX))?;
        if wishes.multi_az == Some(true) && request.availability_zone.is_some() {
            return Err(invalid_combination(
                "Requesting a specific availability zone is not valid for Multi-AZ instances.",
            ));
        }
        add_tags(&mut BTreeMap::new(), &request.tags)
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &CreateRequest, keys: &mut ConditionKeys) {
        request_tags(keys, Some(&request.tags));
    }

    fn further_actions(request: &CreateRequest) -> Vec<&'static str> {
        tagging("rds:AddTagsToResource", Some(&request.tags))
    }

    fn further_grants(_ctx: &Context, call: &Call, request: &CreateRequest) -> Vec<(&'static str, Arn)> {
        request.further.secret_grant(call)
    }

    fn resources(_ctx: &Context, call: &Call, request: &CreateRequest) -> Vec<Arn> {
        vec![arn_of(&call.scope, &request.name)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let wishes = &request.wishes;
        if ctx.instance(call, &request.name).await?.is_some() {
            return Err(already_exists());
        }
        let copies = if wishes.multi_az == Some(true) { 2 } else { 1 };
        let zone = request.availability_zone.as_deref();
        let (nodes, version) = ctx.hosts.choose(request.engine_version.as_deref(), copies, zone, &[]).await?;
        let primary = nodes.first().cloned().ok_or_else(|| AwsError::internal("no host was chosen"))?;
        let mut instance = InstanceRecord::new(&request.name.to_lowercase(), ctx.clock.unix_ms());
        wishes.apply(&mut instance);
        add_tags(&mut instance.tags, &request.tags)?;
        let settings = ctx.join_groups(call, &mut instance, &request.further, &version).await?;
        let at = instance_key(&call.scope, &instance.name);
        let name = request.master_username.clone().unwrap_or_default();
        let (password, secret, kept) = match &wishes.master_user_password {
            Some(password) => (password.clone(), None, vec![]),
            None => {
                let arn = arn_of(&call.scope, &instance.name).to_string();
                let owned = ctx.secrets.create_managed(call, &name, &arn).await?;
                (owned.password, Some(owned.arn), owned.ops)
            }
        };
        let database = DatabaseRecord {
            id: instance.id.clone(),
            number: 0,
            version,
            group: Group::new(primary),
            nodes,
            source: None,
            master: Master { name, verifier: verifier(&password) },
            database: request.database.clone(),
            settings,
            is_stopped: false,
            is_deleted: false,
            restarts: 0,
            restarted: 0,
            failover_requested: false,
            owner: at,
            is_archived: instance.backup_days > 0,
            restore: None,
            restore_failed: false,
            final_backup: None,
            iam_auth_enabled: request.further.iam == Some(true),
            secret,
            is_full: false,
            fault: None,
        };
        ctx.create(call, &instance, &database, &kept).await
    }
}

impl Context {
    /// Writes both and what else they need, and takes a port for them.
    #[breakwater_build::boxed]
    pub async fn create(
        &self,
        call: &Call,
        instance: &InstanceRecord,
        database: &DatabaseRecord,
        more: &[Op],
    ) -> Result<Value, AwsError> {
        self.commit(call, || async {
            if self.instance(call, &instance.name).await?.is_some() {
                return Err(already_exists());
            }
            let (number, is_free, takes) = self.free_number(call).await?;
            let database = DatabaseRecord { number, ..database.clone() };
            let response = self.shown(call, instance, &database).await?;
            let at = database.owner.clone();
            let compares = vec![breakwater_meta::Compare::Absent(at.clone()), is_free];
            let mut ops = vec![put(at, instance)?, put(key(&database.id), &database)?, takes];
            ops.extend(more.iter().cloned());
            if database.is_archived {
                ops.extend(first_backup(&call.scope, self.clock.unix_ms(), instance, &database)?);
            }
            Ok(Change { compares, ops, response })
        })
        .await
    }
}

fn matches(filter: &Filter, instance: &InstanceRecord) -> bool {
    match filter.name.as_str() {
        "db-instance-id" => filter.has_name(&instance.name),
        "dbi-resource-id" => filter.has(&instance.id),
        "engine" => filter.has("postgres"),
        // No instance is in a cluster or a domain.
        _ => false,
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: Option<String>,
    #[serde(default)]
    filters: Vec<Filter>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeDBInstances;

impl DescribeDBInstances {
    async fn chosen(ctx: &Context, call: &Call, request: &DescribeRequest) -> Result<Vec<InstanceRecord>, AwsError> {
        let mut found = match &request.name {
            Some(name) => vec![ctx.instance(call, name).await?.ok_or_else(|| not_found(name))?.record],
            None => ctx.all(call).await?,
        };
        found.retain(|instance| request.filters.iter().all(|filter| matches(filter, instance)));
        Ok(found)
    }
}

impl OnResource for DescribeDBInstances {
    on_resource!(DescribeDBInstances, DescribeRequest, Access::List, INSTANCE);

    fn named(request: &DescribeRequest) -> &str {
        request.name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let known = ["db-cluster-id", "db-instance-id", "dbi-resource-id", "domain", "engine"];
        parameters::known_filters(&request.filters, &known)?;
        let until = Instant::now() + NEWS_MAX;
        let (chosen, databases) = loop {
            let chosen = Self::chosen(ctx, call, &request).await?;
            let databases = ctx.databases(call).await?;
            let changes = |one: &InstanceRecord| matches!(status(one, databases.get(&one.id)), "creating" | "deleting");
            if !matches!(&chosen[..], [one] if changes(one)) || Instant::now() > until {
                break (chosen, databases);
            }
            tokio::time::sleep(NEWS_EVERY).await;
        };
        let around = ctx.around(call).await?;
        let named = chosen.into_iter().map(|instance| (instance.name.clone(), instance)).collect();
        let page = page(named, request.max_records, request.marker.as_deref())?;
        let shown = page
            .items
            .iter()
            .map(|instance| description(ctx, &call.scope, instance, databases.get(&instance.id), &around));
        Ok(paged("DBInstances", shown.collect(), page.next))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    skip_final_snapshot: Option<bool>,
    #[serde(rename = "FinalDBSnapshotIdentifier")]
    final_snapshot: Option<String>,
}

pub struct DeleteDBInstance;

impl OnResource for DeleteDBInstance {
    type Context = Context;
    type Request = DeleteRequest;
    const NAME: &'static str = "DeleteDBInstance";
    const ACTION: &'static str = "rds:DeleteDBInstance";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn named(request: &DeleteRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let skips = request.skip_final_snapshot == Some(true);
        ctx.commit(call, || async {
            let Instance { mut instance, database } = ctx.named(call, &request.name).await?;
            let name = instance.record.name.clone();
            let status = status(&instance.record, database.as_ref().map(|found| &found.record));
            if instance.record.deletion_protection {
                return Err(invalid_combination(
                    "Cannot delete protected DB Instance, please disable deletion protection and try again.",
                ));
            }
            match (&request.final_snapshot, skips || instance.record.source.is_some()) {
                (None, false) => {
                    return Err(invalid_combination(
                        "FinalDBSnapshotIdentifier is required unless SkipFinalSnapshot is specified.",
                    ));
                }
                (Some(_), true) => {
                    return Err(invalid_combination(
                        "FinalDBSnapshotIdentifier can not be specified when deleting a replica instance, nor together with \
                         SkipFinalSnapshot.",
                    ));
                }
                (Some(name), false) => drop(parameters::name("FinalDBSnapshotIdentifier", name)?),
                (None, true) => {}
            }
            // A final snapshot that waits for a server which is down can be given up.
            let may_delete = |its: &DatabaseRecord| !instance.record.is_deleted || skips && its.fault.is_some();
            let Some(mut database) = database.filter(|found| !found.record.is_deleted && may_delete(&found.record)) else {
                return Err(invalid_state(format!("Instance {name} is already being deleted.")));
            };
            let (mut compares, mut ops) = (vec![], vec![]);
            // Its replicas become instances of their own, with what they have.
            for replica in ctx.all(call).await?.iter().filter(|other| other.source.as_ref() == Some(&name)) {
                let found = ctx.named(call, &replica.name).await?;
                let Some(mut database) = found.database else { continue };
                let mut instance = found.instance;
                crate::replicas::make_independent(&mut instance.record, &mut database.record);
                compares.extend([instance.unchanged(), database.unchanged()]);
                ops.extend([instance.put()?, database.put()?]);
            }
            instance.record.is_deleted = true;
            match &request.final_snapshot {
                Some(name) => {
                    if status != "available" {
                        return Err(invalid_state(format!("A final snapshot of {name} can't be made: it is {status}.")));
                    }
                    // It ends when that is whole.
                    let planned = ctx.plan_snapshot(call, name, None, &instance.record, &database.record).await?;
                    let (_, backup, is_new, writes) = planned;
                    database.record.final_backup = Some(backup.id);
                    compares.push(is_new);
                    ops.extend(writes);
                }
                None => {
                    // A snapshot that is being created needs the server until it is complete.
                    let pending = ctx.pending_backup(call, &database.record.id).await?;
                    database.record.final_backup = pending.filter(|_| status == "available");
                    database.record.is_deleted = database.record.final_backup.is_none();
                }
            }
            compares.extend([instance.unchanged(), database.unchanged()]);
            ops.extend([instance.put()?, database.put()?]);
            let response = ctx.shown(call, &instance.record, &database.record).await?;
            Ok(Change { compares, ops, response })
        })
        .await
    }
}
