//! Passwords of databases' users, for secrets that are rotated.

use crate::passwords::{is_of, verifier};
use crate::prelude::*;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, Op, Txn};
use breakwater_secretsmanager::{Databases, Login};
use breakwater_sql_contract::{NodeRequest, NodeResponse, PREFIX};
use breakwater_types::Scope;
use futures::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(5);

pub struct Credentials(pub Arc<Context>);

impl Credentials {
    /// The database that a login is for, with its record as it is stored. It must be the account's own.
    fn database(&self, scope: &Scope, login: &Login) -> Result<(Arc<Entry>, DatabaseRecord), String> {
        let (its, first_port) = (INSTANCE.prefix(scope), self.0.endpoint.1);
        let entries = self.0.hosts.databases.scan_prefix(PREFIX);
        let mut all = entries.into_iter().filter_map(|entry| {
            let record: DatabaseRecord = from_stored(&entry.value).ok()?;
            record.owner.starts_with(&its).then_some((entry, record))
        });
        let found = all.find(|(_, record)| match &login.owned {
            Some(secret) => record.secret.as_ref() == Some(secret),
            None => login.port == Some(first_port + record.number),
        });
        found.ok_or_else(|| "the secret names no endpoint of a database of its account (port)".to_owned())
    }

    async fn ask(&self, record: &DatabaseRecord, question: NodeRequest) -> Result<NodeResponse, String> {
        self.0.hosts.ask(&record.group.primary, &question, PATIENCE).await
    }
}

impl Databases for Credentials {
    fn accepts<'d>(&'d self, scope: &'d Scope, login: &'d Login) -> BoxFuture<'d, Result<bool, String>> {
        Box::pin(async move {
            let (_, record) = self.database(scope, login)?;
            let question = NodeRequest::Verifier { id: record.id.clone(), user: login.user.clone() };
            match self.ask(&record, question).await? {
                NodeResponse::Verifier(found) => Ok(found.is_some_and(|verifier| is_of(&verifier, &login.password))),
                _ => Err("an answer to another question".to_owned()),
            }
        })
    }

    fn change<'d>(&'d self, scope: &'d Scope, login: &'d Login, next: &'d str) -> BoxFuture<'d, Result<(), String>> {
        Box::pin(async move {
            let (entry, mut record) = self.database(scope, login)?;
            let verifier = verifier(next);
            if login.user != record.master.name {
                let question = NodeRequest::SetVerifier { id: record.id.clone(), user: login.user.clone(), verifier };
                return self.ask(&record, question).await.map(|_| ());
            }
            // Its servers take it from there.
            record.master.verifier = verifier;
            let key = entry.key.to_vec();
            let compares = vec![Compare::ModRevision(key.clone(), entry.mod_revision)];
            let txn = Txn { compares, success: vec![Op::put(key, to_stored(&record)?)], failure: vec![] };
            match self.0.meta.txn(txn, Instant::now() + PATIENCE).await {
                Ok(done) if done.succeeded => Ok(()),
                Ok(_) => Err("the database has changed meanwhile".to_owned()),
                Err(e) => Err(e.to_string()),
            }
        })
    }
}
