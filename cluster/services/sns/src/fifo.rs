//! FIFO topics. The messages of a group reach each subscriber in order, and a duplicate within five minutes is dropped.

use crate::prelude::*;
use crate::record::{Message, Order, deduplication};
use aws_lc_rs::digest;
use breakwater_resources::Store;

pub const SUFFIX: &str = ".fifo";
/// The deduplication interval.
pub const DEDUPLICATION_MS: i64 = 300_000;
const ID_CHARS_MAX: usize = 128;
/// Sequence numbers have twenty digits.
const SEQUENCE_BASE: u128 = 10_000_000_000_000_000_000;

pub fn is_fifo(topic: &str) -> bool {
    topic.ends_with(SUFFIX)
}

pub fn sequence_number(sequence: u64) -> String {
    (SEQUENCE_BASE + u128::from(sequence)).to_string()
}

/// A restore or a lost majority sets a topic's counter back. The time in microseconds is a lower bound, so that no
/// number is used again.
fn sequence_after(last: u64, unix_ms: i64) -> u64 {
    (last + 1).max(u64::try_from(unix_ms).unwrap_or(0) * 1_000)
}

/// The deduplication record of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentMessage {
    pub id: String,
    pub sequence: u64,
    pub unix_ms: i64,
}

fn is_id(text: &str) -> bool {
    !text.is_empty() && text.len() <= ID_CHARS_MAX && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn sha256(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

/// Returns the group id and the deduplication id of a message, or None in a standard topic.
pub fn ids(
    topic: &Topic,
    group: Option<&str>,
    id: Option<&str>,
    text: &str,
) -> Result<Option<(String, String)>, AwsError> {
    if !is_fifo(&topic.name) {
        return match id {
            Some(_) => Err(invalid(
                "MessageDeduplicationId Reason: The request includes MessageDeduplicationId parameter that is not valid for this topic type",
            )),
            // In a standard topic the group is for fair queues, and doesn't order messages.
            None => Ok(None),
        };
    }
    let group = group.ok_or_else(|| invalid("The MessageGroupId parameter is required for FIFO topics"))?;
    let by_content = topic.attributes.get("ContentBasedDeduplication").is_some_and(|on| on == "true");
    let id = match id {
        Some(id) => id.to_owned(),
        None if by_content => sha256(text),
        None => {
            return Err(invalid(
                "The topic should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided explicitly",
            ));
        }
    };
    for (name, value) in [("MessageGroupId", group), ("MessageDeduplicationId", &id)] {
        if !is_id(value) {
            return Err(invalid(format!(
                "{name} Reason: it must have 1 to {ID_CHARS_MAX} letters, digits and punctuation marks"
            )));
        }
    }
    Ok(Some((group.to_owned(), id)))
}

/// Whether a published message is a duplicate. A new one comes with its position, and with the comparisons and writes
/// of its transaction.
pub enum Next {
    Duplicate(RecentMessage),
    New(Order, Vec<Compare>, Vec<Op>),
}

pub async fn next(
    store: Store<'_>,
    call: &Call,
    topic: &Topic,
    (group, id): &(String, String),
    message: &Message,
) -> Result<Next, AwsError> {
    let Message { scope, unix_ms, .. } = message;
    let by_group = topic.attributes.get("FifoThroughputScope").is_some_and(|scope| scope == "MessageGroup");
    // Neither can contain a space.
    let unique = if by_group { format!("{group} {id}") } else { id.clone() };
    let recent_key = [deduplication(scope, &topic.name), sha256(&unique).into_bytes()].concat();
    let recent = store.find::<RecentMessage>(call, recent_key.clone()).await?;
    if let Some(recent) = recent.as_ref().filter(|recent| unix_ms - recent.record.unix_ms < DEDUPLICATION_MS) {
        return Ok(Next::Duplicate(recent.record.clone()));
    }
    let counter_key = Namespace(scope).sequence(&topic.name);
    let counter = store.find::<u64>(call, counter_key.clone()).await?;
    let sequence = sequence_after(counter.as_ref().map_or(0, |counter| counter.record), *unix_ms);
    let unchanged = |found: Option<Compare>, key: &[u8]| found.unwrap_or_else(|| Compare::Absent(key.to_vec()));
    let compares = vec![
        unchanged(recent.map(|stored| stored.unchanged()), &recent_key),
        unchanged(counter.map(|stored| stored.unchanged()), &counter_key),
    ];
    let recent = RecentMessage { id: message.id.clone(), sequence, unix_ms: *unix_ms };
    let order = Order { group: group.clone(), deduplication: id.clone(), sequence };
    Ok(Next::New(order, compares, vec![put(recent_key, &recent)?, put(counter_key, &sequence)?]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequence_numbers_ascend_although_the_counter_or_the_clock_goes_back() {
        let backed_up = sequence_after(0, 5_000);
        let lost = sequence_after(sequence_after(backed_up, 6_000), 6_000);
        assert!(sequence_after(backed_up, 6_001) > lost);
        assert_eq!(sequence_after(lost, 1_000), lost + 1);
    }

    #[test]
    fn only_messages_of_fifo_topics_have_ids() {
        let topic = |name: &str, by_content: bool| Topic {
            name: name.to_owned(),
            attributes: BTreeMap::from([("ContentBasedDeduplication".to_owned(), by_content.to_string())]),
            tags: BTreeMap::new(),
            created_unix_ms: 0,
            principal_ids: Default::default(),
        };
        let ids_of = |name, by_content, group, id| {
            ids(&topic(name, by_content), group, id, "hi").map_err(|e| e.message.into_owned())
        };
        assert_eq!(ids_of("a", false, Some("g"), None), Ok(None));
        assert!(ids_of("a", false, None, Some("i")).is_err());
        assert_eq!(ids_of("a.fifo", false, Some("g"), Some("i")), Ok(Some(("g".to_owned(), "i".to_owned()))));
        let by_content = ids_of("a.fifo", true, Some("g"), None).unwrap().unwrap();
        assert_eq!(by_content.1, "8f434346648f6b96df89dda901c5176b10a6d83961dd3c1ac88b59b2dc327aa4");
        for (by_content, group, id) in
            [(true, None, None), (false, Some("g"), None), (true, Some(""), None), (true, Some("a b"), None)]
        {
            assert!(ids_of("a.fifo", by_content, group, id).is_err());
        }
        assert_eq!(sequence_number(1), "10000000000000000001");
    }
}
