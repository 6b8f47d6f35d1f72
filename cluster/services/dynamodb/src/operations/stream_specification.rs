//! `StreamSpecification` of CreateTable and UpdateTable, and how streams are named.

use super::errors::invalid;
use crate::partition::feed::View;
use crate::tables::{StreamRecord, TableRecord};
use breakwater_aws::AwsError;
use serde::Deserialize;
use time::OffsetDateTime;

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StreamSpecification {
    #[serde(default)]
    stream_enabled: bool,
    stream_view_type: Option<String>,
}

/// Returns the requested view type, or `None` if no stream is requested.
pub fn view(given: Option<&StreamSpecification>) -> Result<Option<View>, AwsError> {
    let Some(given) = given else { return Ok(None) };
    match (given.stream_enabled, given.stream_view_type.as_deref()) {
        (false, None) => Ok(None),
        (false, Some(_)) => Err(invalid(
            "One or more parameter values were invalid: StreamViewType can't be specified when StreamEnabled is false",
        )),
        (true, None) => Err(invalid(
            "One or more parameter values were invalid: StreamViewType must be specified when StreamEnabled is true",
        )),
        (true, Some(word)) => match View::ALL.into_iter().find(|view| view.word() == word) {
            Some(view) => Ok(Some(view)),
            None => Err(invalid(format!(
                "1 validation error detected: Value '{word}' at 'streamSpecification.streamViewType' failed to satisfy constraint: Member must satisfy enum value set: [NEW_IMAGE, OLD_IMAGE, NEW_AND_OLD_IMAGES, KEYS_ONLY]"
            ))),
        },
    }
}

pub fn open(table: &mut TableRecord, view: View, now_unix_ms: i64) {
    let number = table.next_number();
    // Two streams of a table never have the same label.
    let last = table.streams.last().map_or(0, |stream| stream.created_unix_ms + 1);
    let created_unix_ms = now_unix_ms.max(last);
    table.streams.push(StreamRecord { number, view, created_unix_ms, closed_unix_ms: None });
}

/// A stream stays readable for a day after it is closed.
const CLOSED_RETENTION_MS: i64 = 24 * 3_600 * 1_000;

pub fn is_readable(stream: &StreamRecord, now_unix_ms: i64) -> bool {
    stream.closed_unix_ms.is_none_or(|closed| now_unix_ms < closed + CLOSED_RETENTION_MS)
}

pub fn change(table: &mut TableRecord, given: &StreamSpecification, now_unix_ms: i64) -> Result<(), AwsError> {
    let name = &table.name;
    match (view(Some(given))?, table.stream().is_some()) {
        (Some(_), true) => Err(invalid(format!("Table already has an enabled stream: TableName: {name}"))),
        (None, false) => Err(invalid(format!("Table has no stream to disable: TableName: {name}"))),
        (Some(view), false) => {
            table.streams.retain(|stream| is_readable(stream, now_unix_ms));
            open(table, view, now_unix_ms);
            Ok(())
        }
        (None, true) => {
            table.streams.iter_mut().filter(|stream| stream.closed_unix_ms.is_none()).for_each(|stream| {
                stream.closed_unix_ms = Some(now_unix_ms);
            });
            table.feeds += 1;
            Ok(())
        }
    }
}

/// Formats the creation time, for example `2026-12-18T16:33:36.123`.
pub fn stream_label(stream: &StreamRecord) -> String {
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(stream.created_unix_ms) * 1_000_000);
    let at = at.unwrap_or(OffsetDateTime::UNIX_EPOCH);
    format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}",
        at.year(),
        u8::from(at.month()),
        at.day(),
        at.hour(),
        at.minute(),
        at.second(),
        at.millisecond()
    )
}

pub fn stream_arn(table: &TableRecord, stream: &StreamRecord) -> String {
    format!("{}/stream/{}", table.arn(), stream_label(stream))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_the_time_of_creation() {
        let stream =
            |created_unix_ms| StreamRecord { number: 1, view: View::KeysOnly, created_unix_ms, closed_unix_ms: None };
        assert_eq!(stream_label(&stream(1_514_869_445_006)), "2018-01-02T05:04:05.006");
    }

    #[test]
    fn a_view_belongs_to_a_stream_that_is_on() {
        let given = |stream_enabled, view: Option<&str>| StreamSpecification {
            stream_enabled,
            stream_view_type: view.map(str::to_owned),
        };
        assert_eq!(view(Some(&given(true, Some("OLD_IMAGE")))).unwrap(), Some(View::OldImage));
        assert_eq!((view(None).unwrap(), view(Some(&given(false, None))).unwrap()), (None, None));
        for wrong in [given(true, None), given(false, Some("KEYS_ONLY")), given(true, Some("all"))] {
            assert_eq!(view(Some(&wrong)).unwrap_err().code, "ValidationException");
        }
    }
}
