//! By how much replicas lag in rehearsal mode.
//!
//! This crate must not: apply a lag. The nodes that hold the replicas do that.
//!
//! Invariant: a lag depends only on the account's switch and on a name. So each node computes the same one without
//! storing it, and control nodes put it on the timeline.

use breakwater_rehearsal::{Behaviour, DelayLog, DelayRequest, Rehearsals};
use breakwater_types::{AccountId, SharedClock};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

const DATABASE_LAGS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(5);
const CACHE_LAGS: RangeInclusive<Duration> = Duration::from_millis(200)..=Duration::from_millis(800);
/// A Redis replica drops a link that is silent for 5 s.
const CACHE_LAG_MAX: Duration = Duration::from_secs(2);
/// At AWS, DynamoDB's replicas are usually less than a second behind.
const TABLE_LAGS: RangeInclusive<Duration> = Duration::from_millis(200)..=Duration::from_millis(800);
const LOG_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lag {
    pub account: AccountId,
    pub behaviour: Behaviour,
    pub resource: String,
    /// It is scaled already.
    pub duration: Duration,
}

/// Each function returns None if the account has the behaviour off.
impl Lag {
    /// The lag of the PostgreSQL read replica with this name.
    pub fn of_database(rehearsals: &Rehearsals, account: &AccountId, name: &str) -> Option<Lag> {
        Lag::draw(rehearsals, account, Behaviour::ReplicaLag, name, &DATABASE_LAGS)
    }

    /// The lag of a cache's replicas. A lost node takes recent writes with it only if they lag.
    pub fn of_cache(rehearsals: &Rehearsals, account: &AccountId, name: &str) -> Option<Lag> {
        // A database may have the same name.
        let resource = format!("cache {name}");
        let draw = |behaviour| Lag::draw(rehearsals, account, behaviour, &resource, &CACHE_LAGS);
        let lag = draw(Behaviour::ReplicaLag).or_else(|| draw(Behaviour::CacheNodeLoss))?;
        Some(Lag { duration: lag.duration.min(CACHE_LAG_MAX), ..lag })
    }

    /// The lag of eventually consistent reads and global indexes, in all tables of the account.
    pub fn of_tables(rehearsals: &Rehearsals, account: &AccountId) -> Option<Lag> {
        Lag::draw(rehearsals, account, Behaviour::DynamodbReads, "tables", &TABLE_LAGS)
    }

    fn draw(
        rehearsals: &Rehearsals,
        account: &AccountId,
        behaviour: Behaviour,
        resource: &str,
        range: &RangeInclusive<Duration>,
    ) -> Option<Lag> {
        let duration = rehearsals.active(account, behaviour)?.delay(behaviour, resource, 0, range);
        Some(Lag { account: account.clone(), behaviour, resource: resource.to_owned(), duration })
    }
}

/// The behaviours under which a cache's replicas lag.
pub const CACHE_BEHAVIOURS: &[Behaviour] = &[Behaviour::ReplicaLag, Behaviour::CacheNodeLoss];

/// Puts lags on the timeline. Each control node runs one for each service.
pub struct LagLogger {
    pub rehearsals: Arc<Rehearsals>,
    pub delays: Arc<DelayLog>,
    pub clock: SharedClock,
}

impl LagLogger {
    /// Logs what `current` returns. It is called only while some account has one of the behaviours on.
    pub fn spawn(self, behaviours: &'static [Behaviour], current: impl Fn(&Rehearsals) -> Vec<Lag> + Send + 'static) {
        tokio::spawn(async move {
            let mut changed = self.rehearsals.changed();
            loop {
                if behaviours.iter().any(|behaviour| self.rehearsals.is_on_anywhere(*behaviour)) {
                    current(&self.rehearsals).into_iter().for_each(|lag| self.log(lag));
                    tokio::time::sleep(LOG_INTERVAL).await;
                } else if changed.changed().await.is_err() {
                    return;
                }
            }
        });
    }

    fn log(&self, Lag { account, behaviour, resource, duration }: Lag) {
        // A new scale changes the lag, which is then logged again.
        let occurrence = format!("lag of {} ms", duration.as_millis());
        if self.delays.latest(&account, behaviour, &resource).is_some_and(|logged| logged.occurrence == occurrence) {
            return;
        }
        let started_unix_ms = self.clock.unix_ms();
        let range = duration..=duration;
        self.delays.log(DelayRequest { account, behaviour, resource, occurrence, started_unix_ms, range }, duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_rehearsal::Rehearsal;

    fn account(digit: char) -> AccountId {
        AccountId::new(digit.to_string().repeat(12)).unwrap()
    }

    fn rehearsals(behaviour: Behaviour, scale: f64) -> Rehearsals {
        let rehearsals = Rehearsals::default();
        rehearsals.replace(vec![Rehearsal {
            account: Some(account('1')),
            behaviours: behaviour.into(),
            scale,
            seed: 7,
            started_unix_ms: 0,
            changed_unix_ms: 0,
            source: String::new(),
        }]);
        rehearsals
    }

    #[test]
    fn a_lag_follows_the_scale_and_spares_other_accounts() {
        let lag = |scale, digit| Lag::of_database(&rehearsals(Behaviour::ReplicaLag, scale), &account(digit), "shop");
        let full = lag(1.0, '1').unwrap().duration;
        assert!(DATABASE_LAGS.contains(&full));
        assert_eq!(lag(0.5, '1').unwrap().duration, full.mul_f64(0.5));
        assert_eq!(lag(1.0, '2'), None);
    }

    #[test]
    fn a_cache_lags_under_either_behaviour_but_never_until_its_link_times_out() {
        for behaviour in CACHE_BEHAVIOURS {
            let lag = Lag::of_cache(&rehearsals(*behaviour, 10.0), &account('1'), "sessions").unwrap();
            assert_eq!((lag.behaviour, lag.duration), (*behaviour, CACHE_LAG_MAX));
        }
        assert_eq!(Lag::of_database(&rehearsals(Behaviour::CacheNodeLoss, 1.0), &account('1'), "shop"), None);
    }
}
