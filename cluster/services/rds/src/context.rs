//! What the operations share: instances with their databases, and changes of both.

use crate::hosts::Hosts;
use crate::record::{InstanceRecord, instance_key};
use crate::shapes::{Around, description, invalid_state, not_found, status};
use crate::subnet_groups::SubnetGroupRecord;
use breakwater_aws::{AwsError, Call};
use breakwater_blobs::Blobs;
use breakwater_build::boxed;
use breakwater_meta::{Compare, MetaClient, Op};
use breakwater_resources::Resources as _;
use breakwater_resources::{Versioned, put};
use breakwater_sql_contract::{ARCHIVES, ArchiveRecord, DATABASES_MAX, DatabaseRecord, PREFIX, key, number_key};
use breakwater_types::{Formats, SharedClock};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub hosts: Arc<Hosts>,
    /// Where clients reach databases: an address, and the port of the first one.
    pub endpoint: (String, u16),
    /// With backups, and what databases have written.
    pub blobs: Arc<Blobs>,
    /// What tells topics of events.
    pub sns: Arc<breakwater_sns::Context>,
    /// Where master passwords are kept.
    pub secrets: Arc<breakwater_secretsmanager::Context>,
    pub formats: Arc<Formats>,
}

/// An instance and its database, each as it was read.
pub struct Instance {
    pub instance: Versioned<InstanceRecord>,
    pub database: Option<Versioned<DatabaseRecord>>,
}

impl Instance {
    /// As [`Instance::available`], but also in the states that a modification or a reboot may have to end.
    pub fn repairable(self) -> Result<(Versioned<InstanceRecord>, Versioned<DatabaseRecord>), AwsError> {
        let needs_repair =
            |its: &DatabaseRecord| its.restore_failed || !its.is_stopped && (its.is_full || its.fault.is_some());
        match self.database {
            Some(database) if needs_repair(&database.record) && !self.instance.record.is_deleted => {
                Ok((self.instance, database))
            }
            database => Instance { instance: self.instance, database }.available(),
        }
    }

    /// Both, unless somebody has asked for their end, or they aren't whole yet.
    pub fn available(self) -> Result<(Versioned<InstanceRecord>, Versioned<DatabaseRecord>), AwsError> {
        let status = status(&self.instance.record, self.database.as_ref().map(|found| &found.record));
        match (self.database, status) {
            (Some(database), "available") => Ok((self.instance, database)),
            _ => {
                let name = &self.instance.record.name;
                Err(invalid_state(format!("Instance {name} is not in available state: it is {status}.")))
            }
        }
    }
}

impl Context {
    #[boxed]
    pub async fn instance(&self, call: &Call, named: &str) -> Result<Option<Versioned<InstanceRecord>>, AwsError> {
        self.store().find(call, instance_key(&call.scope, named)).await
    }

    #[boxed]
    pub async fn named(&self, call: &Call, named: &str) -> Result<Instance, AwsError> {
        let instance = self.instance(call, named).await?.ok_or_else(|| not_found(named))?;
        let database = self.store().find::<DatabaseRecord>(call, key(&instance.record.id)).await?;
        Ok(Instance { instance, database })
    }

    #[boxed]
    pub async fn all(&self, call: &Call) -> Result<Vec<InstanceRecord>, AwsError> {
        self.list(call).await
    }

    /// What answers about instances have beside the instances themselves.
    #[boxed]
    pub async fn around(&self, call: &Call) -> Result<Around, AwsError> {
        let archives = self.store().all_with_names::<ArchiveRecord>(call, ARCHIVES).await?;
        Ok(Around {
            instances: self.all(call).await?,
            restorable: archives.into_iter().map(|(id, archive)| (id, archive.until_unix_ms)).collect(),
            subnet_groups: self.list::<SubnetGroupRecord>(call).await?,
        })
    }

    #[boxed]
    pub async fn databases(&self, call: &Call) -> Result<BTreeMap<String, DatabaseRecord>, AwsError> {
        let all: Vec<DatabaseRecord> = self.store().all(call, PREFIX).await?;
        Ok(all.into_iter().map(|database| (database.id.clone(), database)).collect())
    }

    /// An instance as answers have it.
    #[boxed]
    pub async fn shown(
        &self,
        call: &Call,
        instance: &InstanceRecord,
        database: &DatabaseRecord,
    ) -> Result<Value, AwsError> {
        let around = self.around(call).await?;
        Ok(json!({"DBInstance": description(self, &call.scope, instance, Some(database), &around)}))
    }

    /// A number that no database has, and what takes it.
    pub async fn free_number(&self, call: &Call) -> Result<(u16, Compare, Op), AwsError> {
        let taken: Vec<u16> = self.store().all(call, b"engines/sql-numbers/").await?;
        let Some(number) = (0..DATABASES_MAX).find(|number| !taken.contains(number)) else {
            let message = format!("Cannot create more than {DATABASES_MAX} DB instances in this region.");
            return Err(AwsError::client("InstanceQuotaExceeded", message));
        };
        let at = number_key(number);
        Ok((number, Compare::Absent(at.clone()), put(at, &number)?))
    }
}
