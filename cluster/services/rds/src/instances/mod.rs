//! DB instances. An instance has two records: [`InstanceRecord`] under `aws/ACCOUNT/REGION/rds/db/NAME`, and the
//! [`DatabaseRecord`] that sql-nodes read.

pub mod conditions;
pub mod create;
pub mod delete;
pub mod describe;
mod details;
pub mod external_replica;
pub mod external_source;
pub mod modify;
mod options;
pub mod pending;
pub mod power;
mod rename;
pub mod replicas;
pub mod resize;
pub mod restore;

use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_sql_contract::{FaultKind, KeyState, Master, Secret, key};
use breakwater_types::NodeName;

const INTERNAL_SECRET_CHARS: usize = 64;

/// New fields go at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRecord {
    /// In lower case.
    pub name: String,
    /// The id of its database.
    pub id: String,
    pub class: String,
    pub storage_gb: u32,
    pub storage_type: String,
    pub created_unix_ms: i64,
    pub multi_az: bool,
    pub deletion_protection: bool,
    pub backup_days: u32,
    pub backup_window: String,
    pub maintenance_window: String,
    pub auto_minor_upgrade: bool,
    pub copies_tags: bool,
    pub is_public: bool,
    /// The name of the instance that it is a read replica of, or its ARN if that is in another account or Region.
    pub source: Option<String>,
    pub tags: Tags,
    /// Its deletion has been requested.
    pub is_deleted: bool,
    /// Empty for the default group.
    pub parameter_group: String,
    /// Some parameters take effect only at the next reboot.
    pub has_pending_parameters: bool,
    pub subnet_group: String,
    /// Further members of its description, each as JSON. Set from format 8 on.
    pub details: BTreeMap<String, String>,
    /// It was created with a zone such as `us-east-1a`. Only builds of format 8 read this.
    pub uses_aws_zone_names: bool,
    /// Empty for the default group of its VPC. Set from format 8 on.
    pub security_groups: Vec<String>,
    /// The ARN of the KMS key of its storage. Set from format 8 on.
    pub kms_key: Option<String>,
    /// The ARN of the KMS key of its managed secret, unless that is the default. Set from format 8 on.
    pub secret_key: Option<String>,
    /// Its class takes effect: it was created, or its class was changed, from format 8 on.
    pub is_sized: bool,
    /// Set from format 8 on.
    pub pending: pending::PendingChanges,
    /// The engine of its database. Engines other than PostgreSQL need format 9.
    pub engine: Engine,
    /// Empty for the default group. Set from format 9 on.
    pub option_group: String,
    /// It got its engine's port without requesting a port. Set from format 9 on.
    pub has_default_port: bool,
}

impl Record for InstanceRecord {
    const KIND: ResourceKind = INSTANCE;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for InstanceRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }

    fn attributes(&self) -> Vec<(&'static str, String)> {
        conditions::of_stored(self)
    }
}

/// Returns an id that is never reused, as `db-XMRXKTWTYQMU6VBQ3HOYW4BKGI`.
fn new_id() -> String {
    const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
    let random = rand::random::<[u8; 26]>().map(|byte| char::from(ALPHABET[usize::from(byte % 32)]));
    format!("db-{}", String::from_iter(random))
}

/// Returns this many random hexadecimal digits.
fn new_secret(chars: usize) -> Secret {
    Secret((0..chars).map(|_| format!("{:x}", rand::random::<u8>() % 16)).collect())
}

impl InstanceRecord {
    pub fn new(name: &str, now_unix_ms: i64) -> Self {
        InstanceRecord {
            name: canonical_name(name),
            id: new_id(),
            storage_type: "gp2".to_owned(),
            created_unix_ms: now_unix_ms,
            backup_days: 1,
            backup_window: "03:00-03:30".to_owned(),
            maintenance_window: "sun:04:00-sun:04:30".to_owned(),
            auto_minor_upgrade: true,
            ..InstanceRecord::default()
        }
    }

    pub fn is_replica_of(&self, name: &str) -> bool {
        self.source.as_deref() == Some(name)
    }
}

/// Returns an empty database with default settings, whose only copy is on `primary`.
pub fn new_database(id: &str, primary: NodeName, engine: Engine, version: String, master: Master) -> DatabaseRecord {
    let internal_secret = (engine != Engine::Postgres).then(|| new_secret(INTERNAL_SECRET_CHARS));
    DatabaseRecord { internal_secret, ..DatabaseRecord::new(id, primary, engine, version, master) }
}

/// Returns a Multi-AZ database that is being created on sql-node-a1 and sql-node-b1.
#[cfg(test)]
pub fn test_database() -> DatabaseRecord {
    let nodes = ["sql-node-a1", "sql-node-b1"].map(|name| name.parse::<NodeName>().unwrap());
    let master = Master { name: "app".to_owned(), verifier: String::new() };
    DatabaseRecord {
        nodes: nodes.to_vec(),
        ..new_database("db-A", nodes[0].clone(), Engine::Postgres, "15.18".to_owned(), master)
    }
}

/// Returns the scope and the name of the instance that a database belongs to.
pub fn owner_of(database: &DatabaseRecord) -> Option<(Scope, &str)> {
    let mut parts = std::str::from_utf8(&database.owner).ok()?.splitn(6, '/').skip(1);
    let scope = Scope::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some((scope, parts.nth(2)?))
}

pub fn is_creating(database: &DatabaseRecord) -> bool {
    database.group.is_promoting && database.group.generation == 1
}

pub fn status(instance: &InstanceRecord, database: Option<&DatabaseRecord>) -> &'static str {
    let Some(database) = database.filter(|database| !database.is_deleted && !instance.is_deleted) else {
        return "deleting";
    };
    match database.fault.as_ref().map(|fault| fault.kind) {
        _ if database.key_state == KeyState::Deleted => "inaccessible-encryption-credentials",
        _ if database.key_state == KeyState::Inaccessible => "inaccessible-encryption-credentials-recoverable",
        _ if database.restore_failed => "incompatible-restore",
        _ if database.is_stopped => "stopped",
        Some(FaultKind::IncompatibleParameters) => "incompatible-parameters",
        Some(FaultKind::Failed) if !database.is_full => "failed",
        _ if is_creating(database) => "creating",
        _ if database.group.is_promoting => "modifying",
        _ if database.is_full => "storage-full",
        Some(FaultKind::Down) => "rebooting",
        _ if database.resize.is_some() => "modifying",
        _ if database.restarted != database.restarts || database.failover_requested => "rebooting",
        _ => "available",
    }
}

/// Both records of an instance, with the revisions at which they were read.
pub struct Instance {
    pub instance: Versioned<InstanceRecord>,
    pub database: Option<Versioned<DatabaseRecord>>,
    /// In rehearsal mode, the API still reports a failover or a reboot.
    is_in_outage: bool,
}

type BothRecords = (Versioned<InstanceRecord>, Versioned<DatabaseRecord>);

impl Instance {
    pub fn status(&self) -> &'static str {
        match status(&self.instance.record, self.database.as_ref().map(|stored| &stored.record)) {
            "available" if self.is_in_outage => "rebooting",
            status => status,
        }
    }

    /// Fails unless the status is `available`. A change of the class is no obstacle, except during its failover.
    pub fn available(self) -> Result<BothRecords, AwsError> {
        let (status, instance) = (self.status(), self.instance);
        let is_available = |database: &DatabaseRecord| {
            self::status(&instance.record, Some(&DatabaseRecord { resize: None, ..database.clone() })) == "available"
        };
        match self.database {
            Some(database) if is_available(&database.record) && !self.is_in_outage => Ok((instance, database)),
            _ => {
                let name = &instance.record.name;
                Err(invalid_state(format!("Instance {name} is not in available state: it is {status}.")))
            }
        }
    }

    /// Like [`Instance::available`], but also accepts the states that a modification or a reboot may repair.
    pub fn repairable(self) -> Result<BothRecords, AwsError> {
        let needs_repair = |database: &DatabaseRecord| {
            database.restore_failed
                || !database.key_state.is_accessible()
                || !database.is_stopped && (database.is_full || database.fault.is_some())
        };
        match self.database {
            Some(database) if needs_repair(&database.record) && !self.instance.record.is_deleted => {
                Ok((self.instance, database))
            }
            database => Instance { database, ..self }.available(),
        }
    }
}

impl Context {
    #[boxed]
    pub async fn instance(&self, call: &Call, name: &str) -> Result<Instance, AwsError> {
        let instance = self.get::<InstanceRecord>(call, name).await?;
        let database = self.store().find::<DatabaseRecord>(call, key(&instance.record.id)).await?;
        let is_in_outage = match &database {
            Some(database) => self.is_in_outage(&database.record).await?,
            None => false,
        };
        Ok(Instance { instance, database, is_in_outage })
    }

    /// Returns the instances of the caller's account.
    #[boxed]
    pub async fn instances(&self, call: &Call) -> Result<Vec<InstanceRecord>, AwsError> {
        self.all(call).await
    }

    /// Returns the change that writes both records and responds with the instance's description.
    #[boxed]
    async fn instance_change(
        &self,
        call: &Call,
        instance: &Versioned<InstanceRecord>,
        database: &Versioned<DatabaseRecord>,
    ) -> Result<Change<Value>, AwsError> {
        let response = self.instance_response(call, &instance.record, &database.record).await?;
        let compares = vec![instance.unchanged(), database.unchanged()];
        Ok(Change { compares, ops: vec![instance.put()?, database.put()?], response })
    }
}
