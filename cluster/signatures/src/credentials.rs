//! Sources of signing keys. Control nodes hold the secrets; data nodes hold only keys derived from them.

use crate::key::{SigningKey, derive_signing_key};
use crate::key_parts::{KEY_PARTS, part_of};
use crate::legacy::hmac_sha1;
use crate::sessions::SessionKeys;
use arc_swap::ArcSwap;
use breakwater_aws::call::Principal;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use zeroize::Zeroizing;

/// A signing key and the principal that owns it.
#[derive(Clone, Debug)]
pub struct PrincipalKey {
    pub key: Arc<SigningKey>,
    pub principal: Arc<Principal>,
}

/// The reason that no signing key was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// No such access key, or it is not active.
    #[error("unknown access key")]
    Unknown,
    /// The access key exists, but this node holds no signing key for that day, region and service.
    #[error("this node has no signing key for that day and service")]
    NotOnThisNode,
}

/// Looks up signing keys in memory.
pub trait Credentials: Send + Sync + 'static {
    /// The keys that decrypt session tokens.
    fn sessions(&self) -> &SessionKeys;
    /// `date` is `YYYYMMDD`.
    fn signing_key(
        &self,
        access_key_id: &str,
        date: &str,
        region: &str,
        service: &str,
    ) -> Result<PrincipalKey, LookupError>;
    /// Signs a text as version 2 does, with the secret itself.
    fn legacy_signature(&self, _access_key_id: &str, _text: &[u8]) -> Result<([u8; 20], Arc<Principal>), LookupError> {
        Err(LookupError::NotOnThisNode)
    }
}

/// An access key with its secret, as held by a control node.
#[derive(Clone)]
pub struct SecretKey {
    pub secret: Zeroizing<String>,
    pub principal: Arc<Principal>,
}

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecretKey").field("principal", &self.principal).finish_non_exhaustive()
    }
}

#[derive(Clone)]
struct Cached {
    date: [u8; 8],
    region: Box<str>,
    service: Box<str>,
    key: Arc<SigningKey>,
}

struct SecretEntry {
    secret: SecretKey,
    /// This stays small: the verifier requests only current dates, its own region and its mounted services.
    derived: RwLock<Vec<Cached>>,
}

/// The number of derived keys cached for each access key. The oldest is evicted first.
const DERIVED_MAX: usize = 64;

/// Holds the secrets, and derives and caches signing keys.
#[derive(Default)]
pub struct SecretKeys {
    keys: ArcSwap<HashMap<String, Arc<SecretEntry>>>,
    sessions: SessionKeys,
}

impl std::fmt::Debug for SecretKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SecretKeys({} keys)", self.keys.load().len())
    }
}

impl SecretKeys {
    pub fn new(keys: impl IntoIterator<Item = SecretKey>) -> Self {
        let this = SecretKeys::default();
        this.replace(keys);
        this
    }

    /// Replaces the set of active access keys.
    pub fn replace(&self, keys: impl IntoIterator<Item = SecretKey>) {
        let map = keys
            .into_iter()
            .map(|secret| {
                let id = secret.principal.access_key_id.clone();
                (id, Arc::new(SecretEntry { secret, derived: RwLock::default() }))
            })
            .collect();
        self.keys.store(Arc::new(map));
    }
}

impl Credentials for SecretKeys {
    fn sessions(&self) -> &SessionKeys {
        &self.sessions
    }
    fn signing_key(
        &self,
        access_key_id: &str,
        date: &str,
        region: &str,
        service: &str,
    ) -> Result<PrincipalKey, LookupError> {
        let keys = self.keys.load();
        let entry = keys.get(access_key_id).ok_or(LookupError::Unknown)?;
        let date8: [u8; 8] = date.as_bytes().try_into().map_err(|_| LookupError::NotOnThisNode)?;
        let is = |c: &Cached| c.date == date8 && &*c.region == region && &*c.service == service;
        if let Some(cached) = entry.derived.read().iter().find(|c| is(c)) {
            return Ok(PrincipalKey { key: cached.key.clone(), principal: entry.secret.principal.clone() });
        }
        let key = Arc::new(derive_signing_key(&entry.secret.secret, date, region, service));
        let mut derived = entry.derived.write();
        if derived.len() >= DERIVED_MAX {
            derived.remove(0);
        }
        derived.push(Cached { date: date8, region: region.into(), service: service.into(), key: key.clone() });
        Ok(PrincipalKey { key, principal: entry.secret.principal.clone() })
    }
    fn legacy_signature(&self, access_key_id: &str, text: &[u8]) -> Result<([u8; 20], Arc<Principal>), LookupError> {
        let keys = self.keys.load();
        let SecretKey { secret, principal } = &keys.get(access_key_id).ok_or(LookupError::Unknown)?.secret;
        Ok((hmac_sha1(secret, text), principal.clone()))
    }
}

/// One row of a data node's table.
#[derive(Clone, Debug)]
pub(super) struct DerivedKey {
    pub principal: Arc<Principal>,
    /// `YYYYMMDD`.
    pub date: String,
    pub region: String,
    pub service: String,
    pub key: Arc<SigningKey>,
}

#[derive(Debug, Default)]
struct Derived {
    rows: HashMap<String, Vec<DerivedKey>>,
    /// None until the first update arrives.
    last_date: Option<String>,
}

/// Holds only signing keys, which stay valid for the days that they cover even without further updates.
#[derive(Debug)]
pub struct DerivedKeys {
    /// One entry for each of the [`KEY_PARTS`] partitions.
    parts: Vec<ArcSwap<Derived>>,
    sessions: SessionKeys,
}

impl Default for DerivedKeys {
    fn default() -> Self {
        DerivedKeys { parts: (0..KEY_PARTS).map(|_| ArcSwap::default()).collect(), sessions: SessionKeys::default() }
    }
}

impl DerivedKeys {
    /// Replaces one partition. If `rows` is empty, all of its access keys become unknown.
    pub(super) fn replace(&self, part: usize, rows: Vec<DerivedKey>, last_date: Option<String>) {
        let mut map: HashMap<String, Vec<DerivedKey>> = HashMap::new();
        for row in rows {
            map.entry(row.principal.access_key_id.clone()).or_default().push(row);
        }
        self.parts[part].store(Arc::new(Derived { rows: map, last_date }));
    }

    /// The last day (`YYYYMMDD`) that all partitions cover. The node can work until then without updates.
    pub fn last_date(&self) -> Option<String> {
        // None sorts first, so a partition that was never received yields None.
        self.parts.iter().map(|part| part.load().last_date.clone()).min().flatten()
    }
}

impl Credentials for DerivedKeys {
    fn sessions(&self) -> &SessionKeys {
        &self.sessions
    }
    fn signing_key(
        &self,
        access_key_id: &str,
        date: &str,
        region: &str,
        service: &str,
    ) -> Result<PrincipalKey, LookupError> {
        let derived = self.parts[part_of(access_key_id.as_bytes())].load();
        // Until the partition has been received, the node cannot know whether the key exists.
        if derived.last_date.is_none() {
            return Err(LookupError::NotOnThisNode);
        }
        let of_key = derived.rows.get(access_key_id).ok_or(LookupError::Unknown)?;
        of_key
            .iter()
            .find(|r| r.date == date && r.region == region && r.service == service)
            .map(|r| PrincipalKey { key: r.key.clone(), principal: r.principal.clone() })
            .ok_or(LookupError::NotOnThisNode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{KeySet, SESSIONS_PART};
    use breakwater_types::AccountId;

    fn secret_key(id: &str) -> SecretKey {
        SecretKey {
            secret: Zeroizing::new("s3cr3t".to_owned()),
            principal: Arc::new(Principal {
                access_key_id: id.to_owned(),
                account: AccountId::new("111122223333").unwrap(),
                arn: format!("arn:aws:iam::111122223333:user/{id}"),
                identity: breakwater_aws::call::Identity::User(id.to_owned()),
                session: None,
            }),
        }
    }

    #[test]
    fn derived_keys_cover_only_the_installed_scope() {
        let secrets = SecretKeys::new([secret_key("AKIAONE")]);
        let derived = DerivedKeys::default();
        assert_eq!(
            derived.signing_key("AKIAONE", "20261123", "r", "dynamodb").unwrap_err(),
            LookupError::NotOnThisNode
        );
        let days = vec!["20261123".to_owned(), "20261124".to_owned()];
        KeySet::derive(&[secret_key("AKIAONE")], "r", "dynamodb", days.clone(), &[]).install(&derived);
        let found = derived.signing_key("AKIAONE", "20261124", "r", "dynamodb").unwrap();
        let of_secret = secrets.signing_key("AKIAONE", "20261124", "r", "dynamodb").unwrap();
        assert_eq!(found.key.expose(), of_secret.key.expose());
        assert_eq!(derived.signing_key("AKIATWO", "20261123", "r", "dynamodb").unwrap_err(), LookupError::Unknown);
        assert_eq!(
            derived.signing_key("AKIAONE", "20261125", "r", "dynamodb").unwrap_err(),
            LookupError::NotOnThisNode
        );
        assert_eq!(derived.signing_key("AKIAONE", "20261123", "r", "iam").unwrap_err(), LookupError::NotOnThisNode);
        assert_eq!(derived.last_date().as_deref(), Some("20261124"));
        KeySet::derive(&[], "r", "dynamodb", days, &[]).install(&derived);
        assert_eq!(derived.signing_key("AKIAONE", "20261124", "r", "dynamodb").unwrap_err(), LookupError::Unknown);
    }

    #[test]
    fn partitions_are_independent_and_unavailable_until_received() {
        let derived = DerivedKeys::default();
        let days = || vec!["20261123".to_owned()];
        let (one, two) = (part_of(b"AKIAONE"), part_of(b"AKIATWO"));
        assert_ne!(one, two);
        let found = |id| derived.signing_key(id, "20261123", "r", "dynamodb").map(|_| ());
        let set = KeySet::derive(&[secret_key("AKIAONE")], "r", "dynamodb", days(), &[]);
        set.install_part(one, &derived).unwrap();
        assert_eq!((found("AKIAONE"), found("AKIATWO")), (Ok(()), Err(LookupError::NotOnThisNode)));
        assert_eq!(derived.last_date(), None);
        assert!(set.install_part(two, &derived).is_err() && set.install_part(SESSIONS_PART + 1, &derived).is_err());
        let none = KeySet::derive(&[], "r", "dynamodb", days(), &[]);
        for part in (0..KEY_PARTS).filter(|part| *part != one) {
            none.install_part(part, &derived).unwrap();
        }
        assert_eq!((found("AKIAONE"), found("AKIATWO")), (Ok(()), Err(LookupError::Unknown)));
        assert_eq!(derived.last_date().as_deref(), Some("20261123"));
        none.install_part(one, &derived).unwrap();
        assert_eq!(found("AKIAONE"), Err(LookupError::Unknown));
    }

    #[test]
    fn a_removed_key_is_unknown_and_the_cache_stays_bounded() {
        let secrets = SecretKeys::new([secret_key("AKIAONE")]);
        for i in 0..1_000 {
            secrets.signing_key("AKIAONE", "20261123", &format!("r{i}"), "dynamodb").unwrap();
        }
        assert!(secrets.keys.load()["AKIAONE"].derived.read().len() <= DERIVED_MAX);
        secrets.replace([]);
        assert_eq!(secrets.signing_key("AKIAONE", "20261123", "r1", "dynamodb").unwrap_err(), LookupError::Unknown);
    }

    #[test]
    fn debug_output_holds_no_secret() {
        let key = secret_key("AKIAONE");
        let keys = SecretKeys::new([key.clone()]);
        let derived = DerivedKeys::default();
        let set = KeySet::derive(std::slice::from_ref(&key), "r", "dynamodb", vec!["20261123".to_owned()], &[]);
        set.install(&derived);
        let signing = derived.signing_key("AKIAONE", "20261123", "r", "dynamodb").unwrap();
        let text = format!("{key:?} {keys:?} {set:?} {derived:?} {signing:?}");
        assert!(!text.contains("s3cr3t"));
        assert!(!text.contains(&hex::encode(signing.key.expose())));
    }
}
