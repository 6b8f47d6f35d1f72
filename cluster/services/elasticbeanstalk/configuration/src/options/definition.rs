//! What the table says about an option, and the check of one value against it.

use super::functions::has_embedded_function;
use super::namespaces::{DATABASE, LISTENER, PROPERTIES, PYTHON, SECRETS, STATIC_FILES};
use super::table::NAMESPACES;
use crate::Language;
use serde_json::{Value, json};

const VALUE_BYTES_MAX: usize = 4_096;
const NAME_BYTES_MAX: usize = 128;
const MEMBER_NAME_BYTES_MAX: usize = 32;

/// What a change of an option interrupts, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeSeverity {
    NoInterruption,
    RestartApplicationServer,
    RestartEnvironment,
}

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Text,
    /// Its items are separated by commas.
    List,
    Flag,
    Integer(i64, i64),
    Number,
    OneOf(&'static [&'static str]),
    /// In ISO 8601, with the least and the most seconds.
    Duration(u64, u64),
    /// The check, and what it requires.
    Matching(fn(&str) -> bool, &'static str),
}

#[derive(Clone, Copy, Debug)]
pub struct Definition {
    pub name: &'static str,
    pub kind: Kind,
    /// Empty if there is none.
    pub default: &'static str,
    /// If set, AWS's other values need something that we lack. The default is always accepted.
    supported: Option<&'static [&'static str]>,
    /// Whether an environment keeps the value that it was created with.
    pub is_fixed: bool,
}

pub const fn option(name: &'static str, kind: Kind, default: &'static str) -> Definition {
    Definition { name, kind, default, supported: None, is_fixed: false }
}

impl Definition {
    pub const fn only(self, values: &'static [&'static str]) -> Definition {
        Definition { supported: Some(values), ..self }
    }

    pub const fn unsupported(self) -> Definition {
        self.only(&[])
    }

    pub const fn fixed(self) -> Definition {
        Definition { is_fixed: true, ..self }
    }

    /// Returns the value in the table's spelling, or the default in place of an empty one.
    pub fn canonical<'v>(&self, value: &'v str) -> &'v str {
        let choices: &[&'static str] = match self.kind {
            _ if value.is_empty() => return self.default,
            Kind::OneOf(choices) => choices,
            Kind::Flag => &["true", "false"],
            _ => &[],
        };
        choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(value)).unwrap_or(value)
    }

    /// Returns the reason why a value is refused.
    pub fn check(&self, value: &str) -> Result<(), String> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("Value exceeds maximum allowed length: {VALUE_BYTES_MAX}"));
        }
        if value.chars().any(|c| c.is_control() && !matches!(c, '\t' | '\n' | '\r')) {
            return Err("Value contains a control character.".to_owned());
        }
        let value = self.canonical(value);
        if value == self.default {
            return Ok(());
        }
        self.kind.check(value)?;
        match self.supported {
            Some(supported) if !supported.contains(&value) => Err(match self.supported_values().as_slice() {
                [] => "This option is not supported in this Region.".to_owned(),
                values => format!("Value is not supported in this Region. Supported values: [{}]", values.join(", ")),
            }),
            _ => Ok(()),
        }
    }

    /// Returns nothing if the option isn't limited to a few values.
    fn supported_values(&self) -> Vec<&'static str> {
        match (self.supported, self.kind) {
            (Some(values), _) => [self.default].iter().chain(values).copied().filter(|one| !one.is_empty()).collect(),
            (None, Kind::OneOf(choices)) => choices.to_vec(),
            (None, _) => Vec::new(),
        }
    }

    /// Returns a `ConfigurationOptionDescription`.
    pub fn describe(&self, namespace: &str, name: &str, severity: ChangeSeverity) -> Value {
        let mut description = json!({
            "Namespace": namespace,
            "Name": name,
            "ChangeSeverity": format!("{severity:?}"),
            "UserDefined": self.name.is_empty(),
            "ValueType": if matches!(self.kind, Kind::List) { "List" } else { "Scalar" },
        });
        if !self.default.is_empty() {
            description["DefaultValue"] = self.default.into();
        }
        let values = self.supported_values();
        if !values.is_empty() {
            description["ValueOptions"] = values.into();
        }
        match self.kind {
            Kind::Integer(min, max) => (description["MinValue"], description["MaxValue"]) = (min.into(), max.into()),
            Kind::Text | Kind::List => description["MaxLength"] = VALUE_BYTES_MAX.into(),
            _ => {}
        }
        description
    }
}

fn check_range<T: PartialOrd + std::fmt::Display>(value: T, min: T, max: T, unit: &str) -> Result<(), String> {
    if value < min {
        Err(format!("Value is less than minimum allowed value: {min}{unit}"))
    } else if value > max {
        Err(format!("Value exceeds maximum allowed value: {max}{unit}"))
    } else {
        Ok(())
    }
}

impl Kind {
    fn check(self, value: &str) -> Result<(), String> {
        let require = |holds: bool, reason: &str| if holds { Ok(()) } else { Err(reason.to_owned()) };
        match self {
            Kind::Text | Kind::List => Ok(()),
            _ if has_embedded_function(value) => Err("Value of this option can't contain a function.".to_owned()),
            Kind::Flag => Kind::OneOf(&["true", "false"]).check(value),
            Kind::OneOf(choices) if choices.contains(&value) => Ok(()),
            Kind::OneOf(choices) => Err(format!("Value is not one of the allowed values: [{}]", choices.join(", "))),
            Kind::Integer(min, max) => check_range(value.parse().or(Err("Value is not an integer."))?, min, max, ""),
            Kind::Number => require(value.parse().is_ok_and(f64::is_finite), "Value is not a number."),
            Kind::Duration(min, max) => {
                let seconds = duration_s(value).ok_or("Value is not an ISO 8601 duration, such as PT5M30S.")?;
                check_range(seconds, min, max, " seconds")
            }
            Kind::Matching(matches, reason) => require(matches(value), reason),
        }
    }
}

/// Parses `PT#H#M#S`, of which each part is optional.
pub fn duration_s(text: &str) -> Option<u64> {
    let mut rest = text.strip_prefix("PT").filter(|rest| !rest.is_empty())?;
    let mut seconds = 0;
    for (unit, factor) in [('H', 3_600), ('M', 60), ('S', 1)] {
        if let Some((digits, after)) = rest.split_once(unit) {
            seconds += u64::from(digits.parse::<u32>().ok()?) * factor;
            rest = after;
        }
    }
    rest.is_empty().then_some(seconds)
}

pub struct Namespace {
    /// If it ends in a colon, it is a family of namespaces, whose members the user names.
    pub name: &'static str,
    pub severity: ChangeSeverity,
    /// An option without a name stands for those that the user names.
    pub options: &'static [Definition],
}

/// Whether a text has only letters, digits and the characters of `others`.
pub fn is_made_of(text: &str, others: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

/// Whether a path is safe to write into the proxy's configuration, and stays within its folder.
pub fn is_plain_path(path: &str) -> bool {
    is_made_of(path, "/._-~@+") && path.split('/').all(|part| part != "..")
}

impl Namespace {
    pub fn is_family(&self) -> bool {
        self.name.ends_with(':')
    }

    pub fn applies_to(&self, language: Language) -> bool {
        self.name != PYTHON || language == Language::Python
    }

    fn includes(&self, namespace: &str) -> bool {
        let is_port = |text: &str| text.parse::<u16>().is_ok_and(|port| port > 0 && port.to_string() == text);
        match namespace.strip_prefix(self.name) {
            Some(member) if self.name == LISTENER => member == "default" || is_port(member),
            Some(member) if self.is_family() => member.len() <= MEMBER_NAME_BYTES_MAX && is_made_of(member, "-_"),
            Some(rest) => rest.is_empty(),
            None => false,
        }
    }

    fn accepts_user_name(&self, name: &str) -> bool {
        name.len() <= NAME_BYTES_MAX
            && match self.name {
                PROPERTIES | SECRETS => is_made_of(name, "_.:/+\\-@"),
                STATIC_FILES => is_plain_path(name),
                _ => is_made_of(name, "_.:/+-@ "),
            }
    }
}

/// Returns an option's place in the table, or the reason why it has none.
pub fn find(namespace: &str, name: &str) -> Result<(&'static Namespace, &'static Definition), &'static str> {
    const UNKNOWN: &str = "Unknown configuration setting.";
    let entry = NAMESPACES.iter().find(|entry| entry.includes(namespace));
    let definition = entry.and_then(|entry| entry.options.iter().find(|one| one.name == name || one.name.is_empty()));
    match entry.zip(definition) {
        Some((entry, definition)) if definition.name.is_empty() && !entry.accepts_user_name(name) => {
            Err("The name is empty, has more than 128 characters, or has a character that isn't allowed.")
        }
        Some(found) => Ok(found),
        None if namespace.starts_with("aws:elb:") => {
            Err("Unknown configuration setting. This Region has no classic load balancers: use the aws:elbv2 options.")
        }
        None => Err(UNKNOWN),
    }
}

pub fn is_password(namespace: &str, name: &str) -> bool {
    (namespace, name) == (DATABASE, "DBPassword")
}
