//! The stored records of imports and exports.
//!
//! They are outside of `aws/`, which every data node mirrors: progress would wake all of them. A running transfer also
//! has a small marker, so that the background task and the quotas never read finished ones.

use super::bucket::Location;
use breakwater_aws::AwsError;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, MetaError, Op, RangeRequest};
use breakwater_types::Scope;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;
use uuid::Uuid;

const RECORDS: &str = "dynamodb-transfers/records/";
pub const RUNNING: &str = "dynamodb-transfers/running/";
const PAGE_SIZE: usize = 100;

/// What differs between imports and exports.
pub trait Job: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The word in ARNs and keys.
    const KIND: &'static str;
    /// The same word in error codes.
    const NAME: &'static str;
    /// How many may run at a time in one account.
    const RUNNING_MAX: usize;
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub code: String,
    pub message: String,
}

impl Failure {
    pub fn new(code: &str, message: impl Into<String>) -> Failure {
        Failure { code: code.to_owned(), message: message.into() }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Transfer<J> {
    pub scope: Scope,
    /// The start time and a random part, for example `01658528578619-c4d4e311`.
    pub id: String,
    pub table_name: String,
    pub table_id: Uuid,
    pub client_token: Option<String>,
    /// The request's other members in JSON. Descriptions repeat them, and a retry must match them.
    pub parameters: String,
    pub location: Location,
    pub started_unix_ms: i64,
    pub ended_unix_ms: Option<i64>,
    /// It may be set while the transfer still cleans up.
    pub failure: Option<Failure>,
    /// It is last, so that it can get fields at its end.
    pub job: J,
}

/// Returns the least id of the transfers that started at this time.
pub fn first_id_at(unix_ms: i64) -> String {
    format!("{:014}", unix_ms.max(0))
}

pub fn new_id(unix_ms: i64) -> String {
    format!("{}-{:08x}", first_id_at(unix_ms), rand::random::<u32>())
}

pub fn record_key<J: Job>(scope: &Scope, id: &str) -> Vec<u8> {
    format!("{RECORDS}{}/{}/{}/{id}", scope.account, scope.region, J::KIND).into_bytes()
}

fn marker_key<J: Job>(scope: &Scope, id: &str) -> Vec<u8> {
    format!("{RUNNING}{}/{}/{}/{id}", scope.account, scope.region, J::KIND).into_bytes()
}

/// Returns the key of a marker's record, if the marker is of this kind.
pub fn key_of_marker<J: Job>(marker: &[u8]) -> Option<Vec<u8>> {
    let rest = marker.strip_prefix(RUNNING.as_bytes())?;
    (rest.split(|byte| *byte == b'/').nth(2)? == J::KIND.as_bytes()).then(|| [RECORDS.as_bytes(), rest].concat())
}

/// Whether an account has as many running transfers as it may.
pub async fn is_at_quota<J: Job>(meta: &MetaClient, scope: &Scope, deadline: Instant) -> Result<bool, MetaError> {
    let range = RangeRequest::prefix(&marker_key::<J>(scope, ""), J::RUNNING_MAX);
    Ok(meta.range(range, deadline).await?.entries.len() == J::RUNNING_MAX)
}

/// Reads up to `limit` of an account's transfers that match, oldest first, beginning at the id `start`.
pub async fn find_all<J: Job>(
    meta: &MetaClient,
    (scope, start): (&Scope, &str),
    limit: usize,
    matches: impl Fn(&Transfer<J>) -> bool,
    deadline: Instant,
) -> Result<Vec<Transfer<J>>, MetaError> {
    let (mut range, mut found) = (RangeRequest::prefix(&record_key::<J>(scope, ""), PAGE_SIZE), Vec::new());
    range.start = record_key::<J>(scope, start);
    loop {
        let page = meta.range(range.clone(), deadline).await?;
        for entry in &page.entries {
            found.extend(Some(from_stored(&entry.value).map_err(MetaError::Invalid)?).filter(&matches));
            if found.len() == limit {
                return Ok(found);
            }
        }
        let (true, Some(last)) = (page.more, page.entries.last()) else { return Ok(found) };
        range.start = [&last.key[..], &[0]].concat();
    }
}

impl<J: Job> Transfer<J> {
    pub fn table_arn(&self) -> String {
        self.scope.arn("dynamodb", &format!("table/{}", self.table_name))
    }

    pub fn arn(&self) -> String {
        format!("{}/{}/{}", self.table_arn(), J::KIND, self.id)
    }

    pub fn key(&self) -> Vec<u8> {
        record_key::<J>(&self.scope, &self.id)
    }

    pub fn status(&self) -> &'static str {
        match (self.ended_unix_ms, &self.failure) {
            (None, _) => "IN_PROGRESS",
            (Some(_), None) => "COMPLETED",
            (Some(_), Some(_)) => "FAILED",
        }
    }

    pub fn parameters(&self) -> Result<Value, AwsError> {
        serde_json::from_str(&self.parameters).map_err(AwsError::internal)
    }

    pub fn put(&self) -> Result<Op, AwsError> {
        breakwater_resources::put(self.key(), self)
    }

    pub fn put_marker(&self) -> Op {
        Op::put(marker_key::<J>(&self.scope, &self.id), Vec::new())
    }

    pub fn delete_marker(&self) -> Op {
        Op::Delete { key: marker_key::<J>(&self.scope, &self.id) }
    }
}
