//! The filters and pages of the Describe operations.

use crate::prelude::*;
use breakwater_resources::Page;

/// How long a description of a single resource waits for its creation or deletion to finish. Clients' waiters poll only
/// every 30 seconds.
const TRANSITION_TIMEOUT: Duration = Duration::from_secs(6);
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    pub name: String,
    #[serde(default)]
    values: Vec<String>,
}

impl Filter {
    pub fn has(&self, value: &str) -> bool {
        self.values.iter().any(|candidate| candidate == value)
    }

    /// Like [`Filter::has`], for values that are names or ARNs.
    pub fn has_name(&self, name: &str) -> bool {
        self.values.iter().any(|candidate| canonical_name(candidate) == name)
    }
}

pub fn check_filters(filters: &[Filter], supported: &[&str]) -> Result<(), AwsError> {
    match filters.iter().find(|filter| !supported.contains(&filter.name.as_str())) {
        Some(filter) => Err(invalid_parameter(format!("Unrecognized filter name: {}", filter.name))),
        None => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PageRequest {
    pub max_records: Option<usize>,
    pub marker: Option<String>,
}

impl PageRequest {
    /// Builds the response for a computed list. Each item has the name by which it is sorted.
    pub fn response(&self, member: &str, items: impl IntoIterator<Item = (String, Value)>) -> Result<Value, AwsError> {
        let page = API.page(items.into_iter().collect(), self.marker.as_deref(), self.max_records)?;
        Ok(API.page_response(member, page, std::convert::identity))
    }

    /// Reads the record that the request names, or else a page of all records.
    pub async fn read<R: Record>(
        &self,
        ctx: &Context,
        call: &Call,
        name: Option<&str>,
        filter: impl Fn(&R) -> bool + Send,
    ) -> Result<Page<R>, AwsError> {
        let Some(name) = name else { return ctx.page(call, self.marker.as_deref(), self.max_records, filter).await };
        let record = Some(ctx.get::<R>(call, name).await?.record).filter(filter);
        let items = record.map(|record| (record.name().to_owned(), record)).into_iter().collect();
        API.page(items, self.marker.as_deref(), self.max_records)
    }

    /// Whether to read again, because the result is a single resource that is about to change its status.
    pub fn should_wait<R>(&self, started: Instant, page: &Page<R>, is_in_transition: impl Fn(&R) -> bool) -> bool {
        let is_single = matches!(&page.items[..], [record] if is_in_transition(record));
        is_single && self.marker.is_none() && started.elapsed() < TRANSITION_TIMEOUT
    }
}
