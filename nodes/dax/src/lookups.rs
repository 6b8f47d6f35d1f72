//! What messages refer to: keys of tables, and lists of attributes' names. Lists have their numbers as long as the cluster lives, in the
//! control store: clients remember them as long as they run.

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

const PATIENCE: Duration = Duration::from_secs(3);
/// Of a cluster. Each is in the control store.
const LISTS_MAX: usize = 20_000;
const LIST_BYTES_MAX: usize = 16 << 10;
/// Lists whose numbers meet.
const ATTEMPTS: u32 = 8;

pub struct Lists {
    cluster: String,
    meta: MetaClient,
    /// Of all clusters' lists.
    mirror: Arc<Mirror>,
    /// Those that somebody has asked for, both ways.
    names: RwLock<HashMap<u64, Arc<[String]>>>,
    ids: RwLock<HashMap<Vec<String>, u64>>,
}

impl Lists {
    pub fn new(cluster: String, meta: MetaClient, mirror: Arc<Mirror>) -> Self {
        Lists { cluster, meta, mirror, names: RwLock::default(), ids: RwLock::default() }
    }

    fn remember(&self, id: u64, names: Vec<String>) -> Arc<[String]> {
        let shared: Arc<[String]> = names.as_slice().into();
        self.ids.write().insert(names, id);
        self.names.write().insert(id, shared.clone());
        shared
    }

    /// As far as this node has heard.
    pub fn names(&self, id: u64) -> Option<Arc<[String]>> {
        if let Some(names) = self.names.read().get(&id) {
            return Some(names.clone());
        }
        let entry = self.mirror.get(&list_key(&self.cluster, id))?;
        from_stored(&entry.value).ok().map(|names| self.remember(id, names))
    }

    /// The same, asking the control store where it isn't known here.
    pub async fn names_now(&self, id: u64) -> Result<Option<Arc<[String]>>, String> {
        if let Some(names) = self.names(id) {
            return Ok(Some(names));
        }
        let found = self.meta.get(&list_key(&self.cluster, id), Instant::now() + PATIENCE).await;
        let found = found.map_err(|e| e.to_string())?;
        found.map(|entry| Ok(self.remember(id, from_stored(&entry.value)?))).transpose()
    }

    pub fn id(&self, names: &[String]) -> Option<u64> {
        self.ids.read().get(names).copied()
    }

    /// The number of a list, which gets one now if it has none.
    pub async fn define(&self, names: &[String]) -> Result<u64, String> {
        if let Some(id) = self.id(names) {
            return Ok(id);
        }
        if names.iter().map(|name| name.len() + 1).sum::<usize>() > LIST_BYTES_MAX {
            return Err("the names of the item's attributes are too long".to_owned());
        }
        for attempt in 0..ATTEMPTS {
            let id = attribute_list_id(names, attempt);
            let known = match self.names_now(id).await? {
                Some(known) => known,
                None if self.mirror.count_prefix(&lists_prefix(&self.cluster)) >= LISTS_MAX => {
                    return Err(format!("there are {LISTS_MAX} different sets of attributes already"));
                }
                None => self.store(id, names).await?,
            };
            if *known == *names {
                return Ok(id);
            }
        }
        Err("no number is free for a list of names".to_owned())
    }

    /// What has the number then: somebody else may have been faster.
    async fn store(&self, id: u64, names: &[String]) -> Result<Arc<[String]>, String> {
        let key = list_key(&self.cluster, id);
        let txn = Txn {
            compares: vec![Compare::Absent(key.clone())],
            success: vec![Op::put(key.clone(), to_stored(&names)?)],
            failure: vec![Op::Get { key }],
        };
        let done = self.meta.txn(txn, Instant::now() + PATIENCE).await.map_err(|e| e.to_string())?;
        match done.responses.into_iter().next() {
            _ if done.succeeded => Ok(self.remember(id, names.to_vec())),
            Some(OpResponse::Entry(Some(entry))) => Ok(self.remember(id, from_stored(&entry.value)?)),
            _ => Err("a list of names is there and isn't".to_owned()),
        }
    }
}

/// For one message.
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
