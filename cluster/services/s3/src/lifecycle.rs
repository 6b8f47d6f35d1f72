//! Lifecycle rules: when objects, earlier versions and uploads end, and when objects change their storage class.

use crate::about::{CLASSES, http_date};
use crate::errors::{absent, argument, request};
use crate::prelude::*;
use std::collections::BTreeSet;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub const LIFECYCLE: &str = "LifecycleConfiguration";
/// Which small objects keep their storage class.
pub const SIZE: &str = "TransitionDefaultMinimumObjectSize";
/// The second differs for classes that the region lacks.
const SIZES: [&str; 2] = ["all_storage_classes_128K", "varies_by_storage_class"];
const CLASS_BYTES_MIN: u64 = 128 << 10;
const DAY_MS: i64 = 86_400_000;
const RULES_MAX: usize = 1_000;
const ID_CHARS_MAX: usize = 255;

fn malformed() -> AwsError {
    let message = "The XML you provided was not well-formed or did not validate against our published schema";
    AwsError::client("MalformedXML", message)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum When {
    Days(i64),
    DateMs(i64),
}

impl When {
    /// At the midnight after so many days, as S3 has it.
    fn is_over(self, since_unix_ms: i64, now_unix_ms: i64) -> bool {
        now_unix_ms >= self.at(since_unix_ms)
    }

    fn at(self, since_unix_ms: i64) -> i64 {
        match self {
            When::Days(days) => {
                let day = since_unix_ms.div_euclid(DAY_MS).saturating_add(days).saturating_add(1);
                day.saturating_mul(DAY_MS)
            }
            When::DateMs(ms) => ms,
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Rule {
    id: String,
    prefix: String,
    tags: BTreeMap<String, String>,
    larger_than: Option<u64>,
    smaller_than: Option<u64>,
    expiration: Option<When>,
    removes_markers: bool,
    /// Days, and how many newer earlier versions stay in any case.
    noncurrent: Option<(i64, usize)>,
    uploads: Option<i64>,
    classes: Vec<(When, String)>,
    noncurrent_classes: Vec<(i64, usize, String)>,
}

/// What is to be done with a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Due {
    Nothing,
    End,
    Class(String),
}

/// An earlier version.
pub struct Earlier<'o> {
    pub object: &'o Object,
    /// When the next one was written.
    pub since_unix_ms: i64,
    /// Earlier versions of the key that are newer.
    pub newer: usize,
}

/// The enabled ones.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Rules(Vec<Rule>);

/// What is given must be readable: a filter that was dropped would end everything.
fn read<T>(value: &Value, get: impl Fn(&Value) -> Option<T>) -> Result<Option<T>, AwsError> {
    match value {
        Value::Null => Ok(None),
        value => get(value).map(Some).ok_or_else(malformed),
    }
}

fn text(value: &Value) -> Result<Option<String>, AwsError> {
    read(value, |value| value.as_str().map(str::to_owned))
}

fn list(value: &Value) -> Result<&[Value], AwsError> {
    match value {
        Value::Null => Ok(&[]),
        value => value.as_array().map(Vec::as_slice).ok_or_else(malformed),
    }
}

fn count(value: &Value) -> Result<usize, AwsError> {
    Ok(read(value, |value| usize::try_from(value.as_u64()?).ok())?.unwrap_or(0))
}

fn days(value: &Value, what: &str) -> Result<Option<i64>, AwsError> {
    match value {
        Value::Null => Ok(None),
        value => match value.as_i64().filter(|days| *days > 0) {
            Some(days) => Ok(Some(days)),
            None => Err(argument(format!("'{what} must be a positive integer"))),
        },
    }
}

/// Transitions may come on the day itself.
fn when(value: &Value, is_transition: bool, what: &str) -> Result<Option<When>, AwsError> {
    let Some(seconds) = read(&value["Date"], Value::as_f64)? else {
        let is_today = is_transition && value["Days"] == 0;
        return Ok(if is_today { Some(0) } else { days(&value["Days"], what)? }.map(When::Days));
    };
    let ms = (seconds * 1_000.0) as i64;
    match (value["Days"].is_null(), ms.rem_euclid(DAY_MS)) {
        (false, _) => Err(malformed()),
        (true, 0) => Ok(Some(When::DateMs(ms))),
        (true, _) => Err(argument("'Date' must be at midnight GMT")),
    }
}

fn class(value: &Value) -> Result<String, AwsError> {
    match value["StorageClass"].as_str() {
        Some(class @ ("GLACIER" | "DEEP_ARCHIVE")) => Err(absent(&format!("The storage class {class}"))),
        Some(class) if CLASSES.contains(&class) => Ok(class.to_owned()),
        _ => Err(malformed()),
    }
}

impl Rule {
    /// What it is about.
    fn filter(value: &Value) -> Result<Rule, AwsError> {
        let filter = &value["Filter"];
        // An older rule has only a prefix, and no filter.
        if filter.is_null() == value["Prefix"].is_null() {
            return Err(malformed());
        }
        let given = filter.as_object().map_or(0, |members| members.values().filter(|value| !value.is_null()).count());
        if given > 1 || !(filter.is_null() || filter.is_object()) {
            return Err(malformed());
        }
        let both = if filter["And"].is_null() { filter } else { &filter["And"] };
        let mut tags = BTreeMap::new();
        for tag in list(&both["Tags"])?.iter().chain(Some(&filter["Tag"]).filter(|tag| !tag.is_null())) {
            let name = text(&tag["Key"])?.ok_or_else(malformed)?;
            tags.insert(name, text(&tag["Value"])?.unwrap_or_default());
        }
        Ok(Rule {
            prefix: text(&value["Prefix"])?.or(text(&both["Prefix"])?).unwrap_or_default(),
            tags,
            larger_than: read(&both["ObjectSizeGreaterThan"], Value::as_u64)?,
            smaller_than: read(&both["ObjectSizeLessThan"], Value::as_u64)?,
            ..Rule::default()
        })
    }

    fn read(value: &Value) -> Result<Rule, AwsError> {
        let mut rule = Rule::filter(value)?;
        rule.id = text(&value["ID"])?.unwrap_or_default();
        rule.expiration = when(&value["Expiration"], false, "Days' for Expiration action")?;
        rule.removes_markers = value["Expiration"]["ExpiredObjectDeleteMarker"] == true;
        if rule.removes_markers && rule.expiration.is_some() {
            return Err(malformed());
        }
        let uploads = &value["AbortIncompleteMultipartUpload"]["DaysAfterInitiation"];
        rule.uploads = days(uploads, "DaysAfterInitiation' for AbortIncompleteMultipartUpload action")?;
        let earlier = &value["NoncurrentVersionExpiration"];
        let noncurrent = days(&earlier["NoncurrentDays"], "NoncurrentDays' for NoncurrentVersionExpiration action")?;
        let newer = count(&earlier["NewerNoncurrentVersions"])?;
        rule.noncurrent = noncurrent.map(|days| (days, newer));
        for transition in list(&value["Transitions"])? {
            let when = when(transition, true, "Days' for Transition action")?.ok_or_else(malformed)?;
            rule.classes.push((when, class(transition)?));
        }
        for transition in list(&value["NoncurrentVersionTransitions"])? {
            let days = transition["NoncurrentDays"].as_i64().filter(|days| *days >= 0).ok_or_else(malformed)?;
            let newer = count(&transition["NewerNoncurrentVersions"])?;
            rule.noncurrent_classes.push((days, newer, class(transition)?));
        }
        let acts = rule.expiration.is_some()
            || rule.removes_markers
            || rule.noncurrent.is_some()
            || rule.uploads.is_some()
            || !rule.classes.is_empty()
            || !rule.noncurrent_classes.is_empty();
        if !acts {
            return Err(request("At least one action needs to be specified in a rule."));
        }
        if rule.uploads.is_some() && (!rule.tags.is_empty() || rule.has_size()) {
            return Err(request("AbortIncompleteMultipartUpload cannot be specified with Tags or sizes of objects."));
        }
        Ok(rule)
    }

    fn has_size(&self) -> bool {
        self.larger_than.or(self.smaller_than).is_some()
    }

    fn is_about(&self, key: &str, object: &Object) -> bool {
        key.starts_with(&self.prefix)
            && self.tags.iter().all(|(name, value)| object.about.tags.get(name) == Some(value))
            && self.larger_than.is_none_or(|bytes| object.bytes > bytes)
            && self.smaller_than.is_none_or(|bytes| object.bytes < bytes)
    }

    /// Small objects keep their class, unless a rule speaks of sizes.
    fn changes_class(&self, object: &Object) -> bool {
        self.has_size() || object.bytes >= CLASS_BYTES_MIN
    }
}

/// Stacks bring dates as texts, of which some have no time.
fn dated(value: &mut Value) -> Result<(), AwsError> {
    match value {
        Value::Object(members) => {
            for (name, value) in members {
                let Some(date) = value.as_str().filter(|_| name == "Date") else {
                    dated(value)?;
                    continue;
                };
                let whole = if date.contains('T') { date.to_owned() } else { format!("{date}T00:00:00Z") };
                let date = OffsetDateTime::parse(&whole, &Rfc3339).map_err(|_| malformed())?;
                *value = json!(date.unix_timestamp());
            }
            Ok(())
        }
        Value::Array(all) => all.iter_mut().try_for_each(dated),
        _ => Ok(()),
    }
}

/// What a request wants kept: each rule gets an id.
pub fn checked(wanted: &Value, size: Option<&Value>) -> Result<Value, AwsError> {
    let mut rules = wanted["Rules"].as_array().cloned().unwrap_or_default();
    rules.iter_mut().try_for_each(dated)?;
    if rules.is_empty() || rules.len() > RULES_MAX {
        return Err(malformed());
    }
    let mut ids = BTreeSet::new();
    for value in &mut rules {
        if value["ID"].as_str().is_none_or(str::is_empty) {
            value["ID"] = json!(crate::record::random_id());
        }
        let rule = Rule::read(value)?;
        if !matches!(value["Status"].as_str(), Some("Enabled" | "Disabled")) {
            return Err(malformed());
        }
        if rule.id.chars().count() > ID_CHARS_MAX {
            return Err(argument("ID length should not exceed allowed limit of 255"));
        }
        if !ids.insert(rule.id) {
            return Err(argument("Rule ID must be unique. Found same ID for more than one rule"));
        }
    }
    let size = size.and_then(Value::as_str).unwrap_or(SIZES[0]);
    if !SIZES.contains(&size) {
        return Err(argument("TransitionDefaultMinimumObjectSize is not valid"));
    }
    Ok(json!({"Rules": rules, SIZE: size}))
}

impl Rules {
    pub fn of(bucket: &Bucket) -> Rules {
        let kept = bucket.settings.get(LIFECYCLE).and_then(|text| serde_json::from_str::<Value>(text).ok());
        let kept = kept.unwrap_or_default();
        let rules = kept["Rules"].as_array().into_iter().flatten();
        let enabled = rules.filter(|rule| rule["Status"] == "Enabled");
        Rules(enabled.filter_map(|rule| Rule::read(rule).ok()).collect())
    }

    /// The last of the classes that a version should have by now.
    fn class<'r>(object: &Object, due: impl Iterator<Item = (i64, &'r String)>) -> Due {
        let usual = |class: &str| if class == "STANDARD" { "" } else { class }.to_owned();
        match due.max_by_key(|(at, _)| *at) {
            Some((_, class)) if usual(class) != object.about.storage_class => Due::Class(usual(class)),
            _ => Due::Nothing,
        }
    }

    pub fn current(&self, key: &str, object: &Object, now_unix_ms: i64) -> Due {
        let mine = || self.0.iter().filter(|rule| rule.is_about(key, object));
        let written = object.written_unix_ms;
        if mine().filter_map(|rule| rule.expiration).any(|when| when.is_over(written, now_unix_ms)) {
            return Due::End;
        }
        let changing = mine().filter(|rule| rule.changes_class(object));
        let due = changing.flat_map(|rule| &rule.classes).filter(|(when, _)| when.is_over(written, now_unix_ms));
        Self::class(object, due.map(|(when, class)| (when.at(written), class)))
    }

    /// Whether a marker that stands for nothing any more is removed.
    pub fn ends_marker(&self, key: &str, marker: &Object, now_unix_ms: i64) -> bool {
        let is_over = |when: When| when.is_over(marker.written_unix_ms, now_unix_ms);
        let mut mine = self.0.iter().filter(|rule| rule.is_about(key, marker));
        mine.any(|rule| rule.removes_markers || rule.expiration.is_some_and(is_over))
    }

    pub fn earlier(&self, key: &str, earlier: &Earlier<'_>, now_unix_ms: i64) -> Due {
        let mine = || self.0.iter().filter(|rule| rule.is_about(key, earlier.object));
        let is_due = |days: i64, newer: usize| {
            earlier.newer >= newer && When::Days(days).is_over(earlier.since_unix_ms, now_unix_ms)
        };
        if mine().filter_map(|rule| rule.noncurrent).any(|(days, newer)| is_due(days, newer)) {
            return Due::End;
        }
        let changing = mine().filter(|rule| rule.changes_class(earlier.object));
        let due = changing.flat_map(|rule| &rule.noncurrent_classes).filter(|(days, newer, _)| is_due(*days, *newer));
        Self::class(earlier.object, due.map(|(days, _, class)| (*days, class)))
    }

    pub fn ends_upload(&self, key: &str, begun_unix_ms: i64, now_unix_ms: i64) -> bool {
        let mine = self.0.iter().filter(|rule| key.starts_with(&rule.prefix));
        mine.filter_map(|rule| rule.uploads).any(|days| When::Days(days).is_over(begun_unix_ms, now_unix_ms))
    }

    /// As the header `x-amz-expiration` has it.
    fn told(&self, key: &str, object: &Object) -> Option<String> {
        let mine = self.0.iter().filter(|rule| rule.is_about(key, object));
        let ends = mine.filter_map(|rule| Some((rule.expiration?.at(object.written_unix_ms), &rule.id)));
        let (at, id) = ends.min()?;
        Some(format!("expiry-date=\"{}\", rule-id=\"{}\"", http_date(at)?, percent(id)))
    }
}

/// Ids may have what a header can't hold.
fn percent(id: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~ ".contains(&byte);
    id.bytes().map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

/// Adds to an answer about an object when it ends.
pub fn add_end(answer: &mut Value, bucket: &Bucket, key: &str, object: &Object) {
    if bucket.settings.contains_key(LIFECYCLE)
        && let Some(told) = Rules::of(bucket).told(key, object)
    {
        answer["Expiration"] = json!(told);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::About;
    use proptest::prelude::*;

    const NOON: i64 = 1_000 * DAY_MS + DAY_MS / 2;

    fn rules(rule: Value) -> Rules {
        Rules(vec![Rule::read(&rule).unwrap()])
    }

    fn object(bytes: u64, tags: &[(&str, &str)]) -> Object {
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Object { bytes, written_unix_ms: NOON, ..Object::new(About { tags, ..About::default() }) }
    }

    #[test]
    fn objects_end_at_the_midnight_after_their_days() {
        let rules = rules(json!({"ID": "r", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 3}}));
        let (end, object) = (1_004 * DAY_MS, object(1, &[]));
        assert_eq!(rules.current("logs/a", &object, end - 1), Due::Nothing);
        assert_eq!(rules.current("logs/a", &object, end), Due::End);
        assert_eq!(rules.current("log", &object, end), Due::Nothing);
        let told = "expiry-date=\"Sun, 01 Oct 1972 00:00:00 GMT\", rule-id=\"r\"";
        assert_eq!(rules.told("logs/a", &object).as_deref(), Some(told));
    }

    #[test]
    fn filters_narrow_a_rule() {
        let filter = json!({"And": {"Prefix": "a", "Tags": [{"Key": "k", "Value": "v"}], "ObjectSizeGreaterThan": 10}});
        let rules = rules(json!({"Filter": filter, "Expiration": {"Date": 0}}));
        let due = |key: &str, object: Object| rules.current(key, &object, NOON);
        assert_eq!(due("ab", object(11, &[("k", "v"), ("l", "w")])), Due::End);
        assert_eq!(due("b", object(11, &[("k", "v")])), Due::Nothing);
        assert_eq!(due("ab", object(10, &[("k", "v")])), Due::Nothing);
        assert_eq!(due("ab", object(11, &[("k", "w")])), Due::Nothing);
    }

    #[test]
    fn the_newest_earlier_versions_may_stay() {
        let rules = rules(
            json!({"Prefix": "", "NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": 2}}),
        );
        let object = object(1, &[]);
        let due =
            |newer| rules.earlier("a", &Earlier { object: &object, since_unix_ms: NOON, newer }, NOON + 2 * DAY_MS);
        assert_eq!((due(1), due(2)), (Due::Nothing, Due::End));
    }

    #[test]
    fn the_latest_class_counts() {
        let transitions =
            json!([{"Days": 60, "StorageClass": "GLACIER_IR"}, {"Days": 0, "StorageClass": "STANDARD_IA"}]);
        let rules = rules(json!({"Prefix": "", "Transitions": transitions}));
        assert_eq!(rules.current("a", &object(1, &[]), NOON + DAY_MS), Due::Nothing);
        let mut object = object(1 << 20, &[]);
        assert_eq!(rules.current("a", &object, NOON + DAY_MS), Due::Class("STANDARD_IA".to_owned()));
        assert_eq!(rules.current("a", &object, NOON + 61 * DAY_MS), Due::Class("GLACIER_IR".to_owned()));
        object.about.storage_class = "GLACIER_IR".to_owned();
        assert_eq!(rules.current("a", &object, NOON + 61 * DAY_MS), Due::Nothing);
    }

    proptest! {
        #[test]
        fn any_numbers_make_a_rule_or_an_error(days: i64, seconds: f64, newer: u64, size: u64) {
            let rule = json!({"Status": "Enabled", "Filter": {"ObjectSizeLessThan": size}, "Expiration": {"Days": days},
                "NoncurrentVersionExpiration": {"NoncurrentDays": days, "NewerNoncurrentVersions": newer},
                "Transitions": [{"Date": seconds, "StorageClass": "STANDARD_IA"}, {"Days": days, "StorageClass": "GLACIER_IR"}]});
            let whole = json!({"Status": "Enabled", "Prefix": "", "Expiration": {"Date": (seconds / 86_400.0).floor() * 86_400.0}});
            for rule in [rule, whole] {
                if let Ok(rule) = Rule::read(&rule) {
                    let (rules, object) = (Rules(vec![rule]), object(1, &[]));
                    rules.current("a", &object, NOON);
                    rules.told("a", &object);
                    rules.earlier("a", &Earlier { object: &object, since_unix_ms: NOON, newer: 1 }, NOON);
                }
            }
        }
    }

    #[test]
    fn what_rules_cannot_say_is_refused() {
        let rule = |rule: Value| {
            let refused = checked(&json!({"Rules": [rule]}), None).err();
            refused.map(|e| e.code.into_owned()).unwrap_or_default()
        };
        let with = |name: &str, value: Value| json!({"Status": "Enabled", "Filter": {}, name: value});
        assert_eq!(rule(with("Expiration", json!({"Days": 1}))), "");
        assert_eq!(rule(with("Expiration", json!({"Days": 0}))), "InvalidArgument");
        assert_eq!(rule(with("Expiration", json!({"Date": 5}))), "InvalidArgument");
        assert_eq!(rule(with("Expiration", json!({}))), "InvalidRequest");
        assert_eq!(rule(with("Transitions", json!([{"Days": 1, "StorageClass": "GLACIER"}]))), "NotImplemented");
        assert_eq!(rule(json!({"Status": "On", "Filter": {}, "Expiration": {"Days": 1}})), "MalformedXML");
        assert_eq!(rule(json!({"Status": "Enabled", "Expiration": {"Days": 1}})), "MalformedXML");
        let named = json!({"ID": "a", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}});
        assert_eq!(checked(&json!({"Rules": [named, named]}), None).unwrap_err().code, "InvalidArgument");
        // A filter that can't be read is none that fits everything.
        let filtered = |filter: Value| rule(json!({"Status": "Enabled", "Filter": filter, "Expiration": {"Days": 1}}));
        for filter in [
            json!({"Prefix": "", "And": {"Prefix": "a"}}),
            json!({"And": {"Tags": {"Key": "a", "Value": "b"}}}),
            json!({"ObjectSizeGreaterThan": "128KB"}),
            json!("a"),
        ] {
            assert_eq!(filtered(filter), "MalformedXML");
        }
        assert_eq!(rule(with("Prefix", json!("a"))), "MalformedXML");
        assert_eq!(rule(with("Expiration", json!({"Days": 5, "Date": 0}))), "MalformedXML");
        assert_eq!(rule(with("Expiration", json!({"Date": "2030-01-01"}))), "");
        let earlier = json!({"NoncurrentDays": 1, "NewerNoncurrentVersions": -1});
        assert_eq!(rule(with("NoncurrentVersionExpiration", earlier)), "MalformedXML");
    }
}
