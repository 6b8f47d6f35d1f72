//! Resource events, which a service's DescribeEvents returns. Their keys are
//! `aws/ACCOUNT/REGION/SERVICE/event/TIME-RANDOM`.

use crate::api::Api;
use crate::list::{ListQuery, list};
use crate::page::Page;
use crate::store::{Store, put};
use crate::task::{Pass, Task, TaskError};
use breakwater_aws::{AwsError, Call};
use breakwater_meta::Op;
use breakwater_types::{Scope, SharedClock};
use serde::{Deserialize, Serialize};
use serde_json::Number;
use std::ops::RangeInclusive;
use std::time::Duration;

/// How far back a request looks if it has neither a start time nor a duration.
const DEFAULT_MINUTES: i64 = 60;
const RETENTION_MS: i64 = 14 * 86_400_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord {
    pub at_unix_ms: i64,
    /// The resource's name.
    pub source: String,
    /// The event's category or the resource's type, whichever the service filters by.
    pub category: String,
    pub message: String,
}

fn prefix(scope: &Scope, service: &str) -> Vec<u8> {
    format!("{}/{service}/event/", scope.key_prefix()).into_bytes()
}

/// Returns the operation that stores an event.
pub fn event(
    service: &str,
    scope: &Scope,
    at_unix_ms: i64,
    source: &str,
    (category, message): (&str, String),
) -> Result<Op, AwsError> {
    let key = format!("{at_unix_ms:014}-{:08x}", rand::random::<u32>());
    let (source, category) = (source.to_owned(), category.to_owned());
    put([prefix(scope, service), key.into_bytes()].concat(), &EventRecord { at_unix_ms, source, category, message })
}

/// The time range of a DescribeEvents request.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Period {
    /// Times are `Number`s because a fraction doesn't deserialize as `f64` when this struct is flattened.
    start_time: Option<Number>,
    end_time: Option<Number>,
    /// In minutes.
    duration: Option<i64>,
}

impl Period {
    fn range(&self, now_unix_ms: i64) -> RangeInclusive<i64> {
        let ms = |seconds: &Number| (seconds.as_f64().unwrap_or_default() * 1_000.0).round() as i64;
        let until = self.end_time.as_ref().map_or(i64::MAX, ms);
        let minutes = self.duration.unwrap_or(DEFAULT_MINUTES);
        let since = until.min(now_unix_ms).saturating_sub(minutes.saturating_mul(60_000));
        self.start_time.as_ref().map_or(since, ms)..=until
    }
}

impl Store<'_> {
    /// Returns a page of the events of the caller's account in a period that `filter` accepts, the oldest first.
    pub async fn events(
        self,
        (call, api): (&Call, &Api),
        (period, now_unix_ms): (&Period, i64),
        (token, size): (Option<&str>, Option<usize>),
        filter: impl Fn(&EventRecord) -> bool,
    ) -> Result<Page<EventRecord>, AwsError> {
        let range = period.range(now_unix_ms);
        let prefix = prefix(&call.scope, api.name);
        let query = ListQuery { prefix: &prefix, name_prefix: "", token, limit: api.page_size(size)? };
        let accepts = |event: &EventRecord| range.contains(&event.at_unix_ms) && filter(event);
        list(self, call, query, accepts).await?.ok_or_else(|| api.invalid_token())
    }
}

/// The task that deletes the expired events of all services.
pub struct ExpireEvents {
    pub clock: SharedClock,
    /// The key prefixes within a scope, such as `rds/event/`.
    pub kinds: &'static [&'static str],
}

impl Task for ExpireEvents {
    const NAME: &'static str = "events.expire";
    const INTERVAL: Duration = Duration::from_secs(600);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let oldest_unix_ms = self.clock.unix_ms() - RETENTION_MS;
        for kind in self.kinds {
            let mut events = pass.scan::<EventRecord>(kind);
            while let Some((_, event)) = events.next().await? {
                if event.record.at_unix_ms < oldest_unix_ms {
                    pass.write_if_unchanged(&event, vec![event.delete()]).await?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    struct Request {
        #[serde(flatten)]
        period: Period,
    }

    #[test]
    fn the_period_defaults_to_the_last_hour() {
        let hour = 3_600_000;
        let of = |text: &str| serde_json::from_str::<Request>(text).unwrap().period.range(10 * hour);
        assert_eq!(of("{}"), 9 * hour..=i64::MAX);
        assert_eq!(of(r#"{"EndTime": 7200, "Duration": 30}"#), 2 * hour - hour / 2..=2 * hour);
        assert_eq!(of(r#"{"StartTime": 1.512, "Duration": 30}"#), 1_512..=i64::MAX);
    }
}
