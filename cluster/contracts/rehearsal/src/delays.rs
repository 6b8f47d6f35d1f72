//! The delays that control nodes have drawn. They are stored, so that all control nodes apply the same one, a repeated
//! step draws no second one, and the timeline shows them.

use crate::{Behaviour, Rehearsal, Rehearsals};
use breakwater_build::boxed;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, MetaError, Mirror, Op, Txn};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// A key is this prefix, the account, the behaviour and the resource. Only control nodes mirror these.
pub const PREFIX: &str = "faults/delays/";
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// Further delays still apply, but aren't logged.
const BACKGROUND_WRITES_MAX: usize = 256;

#[must_use]
pub fn key(account: &AccountId, behaviour: Behaviour, resource: &str) -> Vec<u8> {
    format!("{PREFIX}{account}/{behaviour}/{resource}").into_bytes()
}

/// The latest delay of one behaviour and resource. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawnDelay {
    pub account: AccountId,
    pub behaviour: Behaviour,
    pub resource: String,
    /// What the delay is for, such as a database's id and generation.
    pub occurrence: String,
    /// Identifies the rehearsal in which it was drawn.
    pub rehearsal_unix_ms: i64,
    /// How many delays the resource had before in that rehearsal.
    pub counter: u64,
    pub started_unix_ms: i64,
    pub delay_ms: u64,
}

impl DrawnDelay {
    #[must_use]
    pub fn ends_unix_ms(&self) -> i64 {
        self.started_unix_ms.saturating_add_unsigned(self.delay_ms)
    }

    #[must_use]
    pub fn is_running(&self, now_unix_ms: i64) -> bool {
        now_unix_ms < self.ends_unix_ms()
    }
}

/// As `rds-outage of shop: 87.250 s`.
impl fmt::Display for DrawnDelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}: {:.3} s", self.behaviour, self.resource, self.delay_ms as f64 / 1e3)
    }
}

#[derive(Clone, Debug)]
pub struct DelayRequest {
    pub account: AccountId,
    pub behaviour: Behaviour,
    /// A name that the user chose, or a kind of resource.
    pub resource: String,
    /// A request with the same one as the resource's latest delay returns that delay.
    pub occurrence: String,
    pub started_unix_ms: i64,
    /// AWS's durations, before they are scaled.
    pub range: RangeInclusive<Duration>,
}

impl DelayRequest {
    fn with_delay(&self, rehearsal: &Rehearsal, counter: u64, delay: Duration) -> DrawnDelay {
        DrawnDelay {
            account: self.account.clone(),
            behaviour: self.behaviour,
            resource: self.resource.clone(),
            occurrence: self.occurrence.clone(),
            rehearsal_unix_ms: rehearsal.started_unix_ms,
            counter,
            started_unix_ms: self.started_unix_ms,
            delay_ms: delay.as_millis() as u64,
        }
    }
}

pub struct DelayLog {
    meta: MetaClient,
    rehearsals: Arc<Rehearsals>,
    background_writes: Arc<Semaphore>,
    /// Has the keys under [`PREFIX`].
    pub mirror: Arc<Mirror>,
}

impl DelayLog {
    pub fn start(meta: MetaClient, rehearsals: Arc<Rehearsals>) -> Arc<DelayLog> {
        let mirror = Mirror::start(meta.clone(), PREFIX.into());
        Arc::new(DelayLog {
            meta,
            rehearsals,
            mirror,
            background_writes: Arc::new(Semaphore::new(BACKGROUND_WRITES_MAX)),
        })
    }

    /// The resource's latest delay in the current rehearsal, which may have ended. None if the behaviour is off.
    pub fn latest(&self, account: &AccountId, behaviour: Behaviour, resource: &str) -> Option<DrawnDelay> {
        let rehearsal = self.rehearsals.active(account, behaviour)?;
        let delay: DrawnDelay = from_stored(&self.mirror.get(&key(account, behaviour, resource))?.value).ok()?;
        (delay.rehearsal_unix_ms == rehearsal.started_unix_ms).then_some(delay)
    }

    /// Draws and stores the resource's next delay, and waits until [`DelayLog::latest`] has it. It may be repeated, also
    /// by other nodes. None if the behaviour is off.
    #[boxed]
    pub async fn draw(&self, request: &DelayRequest, deadline: Instant) -> Result<Option<DrawnDelay>, MetaError> {
        let DelayRequest { behaviour, resource, range, .. } = request;
        self.store(request, &|rehearsal, counter| rehearsal.delay(*behaviour, resource, counter, range), deadline).await
    }

    /// Puts a delay on the timeline that the caller has drawn itself, without waiting. The request's range is ignored.
    pub fn log(self: &Arc<Self>, request: DelayRequest, delay: Duration) {
        let Ok(permit) = self.background_writes.clone().try_acquire_owned() else { return };
        let log = self.clone();
        tokio::spawn(async move {
            if let Err(error) = log.store(&request, &|_, _| delay, Instant::now() + BACKGROUND_TIMEOUT).await {
                tracing::warn!(%error, behaviour = %request.behaviour, "failed to log a delay, which still applies");
            }
            drop(permit);
        });
    }

    async fn store(
        &self,
        request: &DelayRequest,
        delay_of: &(dyn Fn(&Rehearsal, u64) -> Duration + Sync),
        deadline: Instant,
    ) -> Result<Option<DrawnDelay>, MetaError> {
        let key = key(&request.account, request.behaviour, &request.resource);
        loop {
            let Some(rehearsal) = self.rehearsals.active(&request.account, request.behaviour) else { return Ok(None) };
            let entry = self.meta.get(&key, deadline).await?;
            let previous = entry.as_ref().and_then(|entry| from_stored::<DrawnDelay>(&entry.value).ok());
            let previous = previous.filter(|previous| previous.rehearsal_unix_ms == rehearsal.started_unix_ms);
            let (delay, revision) = match (previous, &entry) {
                (Some(previous), Some(entry)) if previous.occurrence == request.occurrence => {
                    (previous, entry.mod_revision)
                }
                (previous, _) => {
                    let counter = previous.map_or(0, |previous| previous.counter + 1);
                    let delay = request.with_delay(&rehearsal, counter, delay_of(&rehearsal, counter));
                    let is_unchanged = match &entry {
                        Some(entry) => Compare::ModRevision(key.clone(), entry.mod_revision),
                        None => Compare::Absent(key.clone()),
                    };
                    let put = Op::put(key.clone(), to_stored(&delay).map_err(MetaError::Invalid)?);
                    let txn = Txn { compares: vec![is_unchanged], success: vec![put], ..Txn::default() };
                    let outcome = self.meta.txn(txn, deadline).await?;
                    if !outcome.succeeded {
                        continue;
                    }
                    (delay, outcome.revision)
                }
            };
            return match self.mirror.wait_for(revision, deadline).await {
                true => Ok(Some(delay)),
                false => Err(MetaError::Unknown("this node's mirror of delays is behind".to_owned())),
            };
        }
    }
}
