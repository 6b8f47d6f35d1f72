//! The parameters of actions and targets: their formats, and typed access to their values.

use crate::prelude::*;
use crate::validation::models_of;
use breakwater_resources::zones;
use breakwater_types::Region;

pub const DURATION_MS_MAX: i64 = 12 * 3_600_000;
/// It follows the action's `duration`.
pub const RECOVERY_DURATION: &str = "recoveryDuration";
const ALARMS_MAX: usize = 5;

#[derive(Clone, Copy)]
pub enum Format {
    Text,
    Duration,
    Boolean,
    /// From 1 to this number.
    Number(u64),
    NumberOrZero(u64),
    /// Prefixes of IAM actions, separated by commas.
    Services,
    OneOf(&'static [&'static str]),
    /// Separated by commas.
    SomeOf(&'static [&'static str]),
    AlarmArns,
    DocumentParameters,
}

pub struct Parameter {
    pub name: &'static str,
    pub format: Format,
    pub is_required: bool,
    pub description: &'static str,
}

pub const fn required(name: &'static str, format: Format, description: &'static str) -> Parameter {
    Parameter { name, format, is_required: true, description }
}

pub const fn optional(name: &'static str, format: Format, description: &'static str) -> Parameter {
    Parameter { name, format, is_required: false, description }
}

/// Parses hours, minutes and seconds of ISO 8601, as `PT1H30M`.
pub fn parse_duration_ms(text: &str) -> Option<i64> {
    let (mut rest, mut total) = (text.strip_prefix("PT")?, 0);
    for (unit, unit_ms) in [('H', 3_600_000), ('M', 60_000), ('S', 1_000)] {
        if let Some((number, after)) = rest.split_once(unit) {
            total += i64::from(number.parse::<u32>().ok()?) * unit_ms;
            rest = after;
        }
    }
    (rest.is_empty() && (1..=DURATION_MS_MAX).contains(&total)).then_some(total)
}

/// Parses a JSON object whose values are strings or lists of them into the form that Systems Manager takes.
pub fn parse_document_parameters(text: &str) -> Option<Value> {
    let as_list = |(name, value): (String, Value)| match value {
        Value::String(_) => Some((name, json!([value]))),
        Value::Number(_) | Value::Bool(_) => Some((name, json!([value.to_string()]))),
        Value::Array(ref items) if items.iter().all(Value::is_string) => Some((name, value)),
        Value::Array(_) | Value::Object(_) | Value::Null => None,
    };
    serde_json::from_str::<BTreeMap<String, Value>>(text).ok()?.into_iter().map(as_list).collect()
}

pub fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

/// Returns the name of an alarm of the account.
pub fn alarm_name<'a>(scope: &Scope, arn: &'a str) -> Option<&'a str> {
    arn.strip_prefix(Arn::new(scope, "cloudwatch", "alarm:").as_str()).filter(|name| !name.is_empty())
}

/// Returns our name of a zone that is given as `us-east-1a`, `use1-az1` or `az-a`.
pub fn zone_name(region: &Region, identifier: &str) -> String {
    match identifier.rsplit_once("-az").map(|(_, number)| number.parse::<u8>()) {
        Some(Ok(number @ 1..=26)) => format!("az-{}", char::from(b'a' + number - 1)),
        _ => zones::own_name(region, identifier),
    }
}

impl Format {
    /// The error describes the values that are allowed.
    fn check(self, scope: &Scope, value: &str) -> Result<(), String> {
        let (is_valid, allowed) = match self {
            Format::Text => (!value.is_empty(), "not empty".to_owned()),
            Format::Duration => (parse_duration_ms(value).is_some(), "an ISO 8601 duration from PT1S to PT12H".into()),
            Format::Boolean => (value.to_lowercase().parse::<bool>().is_ok(), "true or false".to_owned()),
            Format::Number(max) => {
                (value.parse().is_ok_and(|number| (1..=max).contains(&number)), format!("a number from 1 to {max}"))
            }
            Format::NumberOrZero(max) => {
                (value.parse().is_ok_and(|number: u64| number <= max), format!("a number from 0 to {max}"))
            }
            Format::Services => (
                split(value).all(|service| !models_of(service).is_empty()),
                "a list of services, as ec2,sts".to_owned(),
            ),
            Format::OneOf(values) => (values.contains(&value), format!("one of {}", values.join(", "))),
            Format::SomeOf(values) => {
                (split(value).all(|item| values.contains(&item)), format!("a list of {}", values.join(", ")))
            }
            Format::AlarmArns => (
                split(value).count() <= ALARMS_MAX && split(value).all(|arn| alarm_name(scope, arn).is_some()),
                format!("up to {ALARMS_MAX} ARNs of this account's alarms"),
            ),
            Format::DocumentParameters => (
                value.is_empty() || parse_document_parameters(value).is_some(),
                "a JSON object of strings and lists of strings".to_owned(),
            ),
        };
        if is_valid { Ok(()) } else { Err(allowed) }
    }
}

pub fn validate(scope: &Scope, known: &[Parameter], given: &BTreeMap<String, String>) -> Result<(), String> {
    for (name, value) in given {
        let parameter = known.iter().find(|known| known.name == name);
        let parameter = parameter.ok_or_else(|| format!("Unexpected parameter \"{name}\"."))?;
        parameter
            .format
            .check(scope, value)
            .map_err(|allowed| format!("The parameter \"{name}\" must be {allowed}."))?;
    }
    match known.iter().find(|known| known.is_required && !given.contains_key(known.name)) {
        Some(missing) => Err(format!("Missing value for required parameter \"{}\".", missing.name)),
        None => Ok(()),
    }
}

/// The values of parameters that have been validated.
#[derive(Clone, Copy)]
pub struct Values<'a>(pub &'a BTreeMap<String, String>);

impl<'a> Values<'a> {
    /// Returns None for an empty value too.
    pub fn text(self, name: &str) -> Option<&'a str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn list(self, name: &str) -> Vec<String> {
        self.text(name).into_iter().flat_map(split).map(str::to_owned).collect()
    }

    pub fn flag(self, name: &str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub fn number(self, name: &str) -> Option<u32> {
        self.text(name)?.parse().ok()
    }

    /// An action has at most one of these parameters. The result includes the time of a recovery.
    pub fn duration_ms(self) -> Option<i64> {
        let names = ["duration", "maxDuration", "startInstancesAfterDuration"];
        let recovery_ms = self.text(RECOVERY_DURATION).and_then(parse_duration_ms).unwrap_or(0);
        names.into_iter().find_map(|name| parse_duration_ms(self.text(name)?)).map(|ms| ms + recovery_ms)
    }
}

/// A target of `tests/fuzz`, for the values of an action's parameters.
pub fn fuzz_action_parameter(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Some(duration_ms) = parse_duration_ms(&text) {
        assert_eq!(parse_duration_ms(&format!("PT{}S", duration_ms / 1_000)), Some(duration_ms));
    }
    if let Some(parameters) = parse_document_parameters(&text) {
        assert_eq!(parse_document_parameters(&parameters.to_string()), Some(parameters));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    #[test]
    fn durations_have_hours_minutes_and_seconds_in_order() {
        let valid = ["PT1S", "PT90S", "PT1H30M", "PT12H"].map(parse_duration_ms);
        assert_eq!(valid, [1_000, 90_000, 5_400_000, DURATION_MS_MAX].map(Some));
        for text in ["", "PT", "PT0S", "P1D", "PT1S1M", "PT12H1S", "PT-1M", "PT1.5M", "PT4294967295H", "60", "PT1Mx"] {
            assert_eq!(parse_duration_ms(text), None, "{text}");
        }
    }

    #[test]
    fn any_duration_that_parses_is_within_the_limit() {
        let mut random = StdRng::seed_from_u64(1);
        let pieces = ["H", "M", "S", "1", "9", "0", "4294967295", "-", "é"];
        for _ in 0..20_000 {
            let text: String =
                (0..random.random_range(0..7)).filter_map(|_| pieces.choose(&mut random).copied()).collect();
            assert!(parse_duration_ms(&format!("PT{text}")).is_none_or(|ms| (1_000..=DURATION_MS_MAX).contains(&ms)));
        }
    }

    #[test]
    fn a_zone_has_three_names() {
        let region = Region::new("us-east-1").unwrap();
        assert_eq!(["us-east-1b", "use1-az2", "az-b"].map(|name| zone_name(&region, name)), ["az-b"; 3]);
    }

    #[test]
    fn document_parameters_become_lists() {
        assert_eq!(parse_document_parameters(r#"{"a": "x", "b": ["y"]}"#), Some(json!({"a": ["x"], "b": ["y"]})));
        assert_eq!([r#"{"a": {}}"#, "[]", "{"].map(parse_document_parameters), [None, None, None]);
    }
}
