//! Resolves the key schemas and attribute lists that messages refer to. A list's id stays in the control store for the
//! life of the cluster, because clients cache it for as long as they run.

use breakwater_dax_contract::{list_key, lists_prefix};
use breakwater_dax_protocol::{Lookups, attribute_list_id};
use breakwater_items::KeySchema;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, Mirror, Op, OpResponse, Txn};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(3);
/// The limit per cluster. Each list is a record in the control store.
const LISTS_MAX: usize = 20_000;
const LIST_BYTES_MAX: usize = 16 << 10;
/// The number of ids that are tried if they collide with other lists.
const ID_ATTEMPTS_MAX: u32 = 8;

pub struct Lists {
    cluster: String,
    meta: MetaClient,
    /// A mirror of all clusters' lists.
    mirror: Arc<Mirror>,
    /// The lists that have been used on this node, by id and by names.
    names: RwLock<HashMap<u64, Arc<[String]>>>,
    ids: RwLock<HashMap<Vec<String>, u64>>,
}

impl Lists {
    pub fn new(cluster: String, meta: MetaClient, mirror: Arc<Mirror>) -> Self {
        Lists { cluster, meta, mirror, names: RwLock::default(), ids: RwLock::default() }
    }

    fn cache(&self, id: u64, names: Vec<String>) -> Arc<[String]> {
        let shared: Arc<[String]> = names.as_slice().into();
        self.ids.write().insert(names, id);
        self.names.write().insert(id, shared.clone());
        shared
    }

    /// Returns a list from this node's cache or mirror.
    pub fn names(&self, id: u64) -> Option<Arc<[String]>> {
        if let Some(names) = self.names.read().get(&id) {
            return Some(names.clone());
        }
        let entry = self.mirror.get(&list_key(&self.cluster, id))?;
        from_stored(&entry.value).ok().map(|names| self.cache(id, names))
    }

    /// Like [`Lists::names`], but falls back to the control store.
    pub async fn names_now(&self, id: u64) -> Result<Option<Arc<[String]>>, String> {
        if let Some(names) = self.names(id) {
            return Ok(Some(names));
        }
        let found = self.meta.get(&list_key(&self.cluster, id), Instant::now() + STORE_TIMEOUT).await;
        let found = found.map_err(|e| e.to_string())?;
        found.map(|entry| Ok(self.cache(id, from_stored(&entry.value)?))).transpose()
    }

    pub fn id(&self, names: &[String]) -> Option<u64> {
        self.ids.read().get(names).copied()
    }

    /// Returns the id of a list, and assigns one if necessary.
    pub async fn define(&self, names: &[String]) -> Result<u64, String> {
        if let Some(id) = self.id(names) {
            return Ok(id);
        }
        if names.iter().map(|name| name.len() + 1).sum::<usize>() > LIST_BYTES_MAX {
            return Err("the item's attribute names are too long".to_owned());
        }
        for attempt in 0..ID_ATTEMPTS_MAX {
            let id = attribute_list_id(names, attempt);
            let existing = match self.names_now(id).await? {
                Some(existing) => existing,
                None if self.mirror.count_prefix(&lists_prefix(&self.cluster)) >= LISTS_MAX => {
                    return Err(format!(
                        "the cluster has reached its limit of {LISTS_MAX} distinct sets of attribute names"
                    ));
                }
                None => self.store(id, names).await?,
            };
            if *existing == *names {
                return Ok(id);
            }
        }
        Err("no free id for the attribute list".to_owned())
    }

    /// Stores a list under an id, and returns the list that then has the id. Another node may have stored one first.
    async fn store(&self, id: u64, names: &[String]) -> Result<Arc<[String]>, String> {
        let key = list_key(&self.cluster, id);
        let txn = Txn {
            compares: vec![Compare::Absent(key.clone())],
            success: vec![Op::put(key.clone(), to_stored(&names)?)],
            failure: vec![Op::Get { key }],
        };
        let done = self.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
        match done.responses.into_iter().next() {
            _ if done.succeeded => Ok(self.cache(id, names.to_vec())),
            Some(OpResponse::Entry(Some(entry))) => Ok(self.cache(id, from_stored(&entry.value)?)),
            _ => Err("the attribute list was deleted concurrently".to_owned()),
        }
    }
}

/// The lookups for one message.
pub struct View<'a> {
    pub lists: &'a Lists,
    pub schemas: HashMap<String, Arc<KeySchema>>,
}

impl Lookups for View<'_> {
    fn key_schema(&self, table: &str) -> Option<Arc<KeySchema>> {
        self.schemas.get(table).cloned()
    }

    fn attribute_names(&self, list: u64) -> Option<Arc<[String]>> {
        self.lists.names(list)
    }

    fn attribute_list(&self, names: &[String]) -> Option<u64> {
        self.lists.id(names)
    }
}
