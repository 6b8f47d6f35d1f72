//! Validates request members, with RDS's error messages.

use crate::api::{invalid_combination, invalid_parameter};
use breakwater_aws::AwsError;

const NAME_CHARS_MAX: usize = 63;
const GROUP_CHARS_MAX: usize = 255;
const PASSWORD_CHARS: std::ops::RangeInclusive<usize> = 8..=128;
const STORAGE_GB: std::ops::RangeInclusive<u32> = 5..=65_536;
/// The minimum for every storage type but gp2 and magnetic storage.
const PROVISIONED_STORAGE_GB_MIN: u32 = 20;
const BACKUP_DAYS_MAX: u32 = 35;
const STORAGE_TYPES: [&str; 5] = ["gp2", "gp3", "io1", "io2", "standard"];
/// RDS's own roles, and reserved words of SQL.
const RESERVED: [&str; 12] = [
    "all",
    "analyse",
    "analyze",
    "current_user",
    "default",
    "rdsadmin",
    "rds_iam",
    "rds_password",
    "rds_replication",
    "rds_superuser",
    "session_user",
    "user",
];

/// Validates the name of a new instance, snapshot or subscription, and returns it in lower case.
pub fn name(parameter: &str, name: &str) -> Result<String, AwsError> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        && !name.ends_with('-')
        && !name.contains("--")
        && name.len() <= NAME_CHARS_MAX;
    match is_valid {
        true => Ok(name.to_lowercase()),
        false => Err(invalid_parameter(format!(
            "The parameter {parameter} is not a valid identifier. Identifiers must begin with a letter; must contain \
             only ASCII letters, digits, and hyphens; and must not end with a hyphen or contain two consecutive \
             hyphens."
        ))),
    }
}

/// Validates the name of a new parameter group or subnet group, and returns it in lower case.
pub fn group_name(parameter: &str, name: &str) -> Result<String, AwsError> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || " ._-".contains(c))
        && name.len() <= GROUP_CHARS_MAX;
    let name = name.to_lowercase();
    match is_valid && name != "default" && !name.starts_with("default.") {
        true => Ok(name),
        false => Err(invalid_parameter(format!(
            "The parameter {parameter} is not a valid identifier. Identifiers must begin with a letter, contain only \
             ASCII letters, digits, hyphens, underscores, periods and spaces, and neither be \"default\" nor begin \
             with \"default.\"."
        ))),
    }
}

pub fn engine(engine: &str) -> Result<(), AwsError> {
    if engine == "postgres" { Ok(()) } else { Err(invalid_parameter(format!("Invalid DB engine: {engine}"))) }
}

pub fn class(class: &str) -> Result<(), AwsError> {
    let parts: Vec<&str> = class.split('.').collect();
    let is_word = |part: &&str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    match parts.len() == 3 && parts[0] == "db" && parts.iter().all(is_word) && class.len() <= NAME_CHARS_MAX {
        true => Ok(()),
        false => Err(invalid_parameter(format!("Invalid DB Instance class: {class}"))),
    }
}

/// Validates the name of a user or a database.
pub fn sql_name(parameter: &str, name: &str, chars_max: usize) -> Result<(), AwsError> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        && name.len() <= chars_max;
    let lower = name.to_lowercase();
    if !is_valid {
        return Err(invalid_parameter(format!(
            "{parameter} must begin with a letter and contain only alphanumeric characters."
        )));
    }
    match RESERVED.contains(&lower.as_str()) || lower.starts_with("pg_") {
        true => Err(invalid_parameter(format!(
            "{parameter} {name} cannot be used as it is a reserved word used by the engine"
        ))),
        false => Ok(()),
    }
}

pub fn password(password: &str) -> Result<(), AwsError> {
    let invalid = |reason: &str| {
        Err(invalid_parameter(format!("The parameter MasterUserPassword is not a valid password because it {reason}.")))
    };
    if password.len() < *PASSWORD_CHARS.start() {
        return invalid("is shorter than 8 characters");
    }
    if password.len() > *PASSWORD_CHARS.end() {
        return invalid("is longer than 128 characters");
    }
    match password.chars().all(|c| c.is_ascii_graphic() && !"/@\"".contains(c)) {
        true => Ok(()),
        false => Err(invalid_parameter(
            "The parameter MasterUserPassword is not a valid password. Only printable ASCII characters besides '/', \
             '@', '\"', ' ' may be used.",
        )),
    }
}

pub fn storage(gb: u32) -> Result<(), AwsError> {
    match STORAGE_GB.contains(&gb) {
        true => Ok(()),
        false => Err(invalid_combination(format!("Invalid storage size for engine name postgres: {gb}"))),
    }
}

pub fn storage_of_type(gb: u32, storage_type: &str) -> Result<(), AwsError> {
    match gb >= PROVISIONED_STORAGE_GB_MIN || ["gp2", "standard"].contains(&storage_type) {
        true => Ok(()),
        false => Err(invalid_combination(format!(
            "Invalid storage size for engine name postgres and storage type {storage_type}: {gb}"
        ))),
    }
}

pub fn storage_type(storage_type: &str) -> Result<(), AwsError> {
    match STORAGE_TYPES.contains(&storage_type) {
        true => Ok(()),
        false => Err(invalid_parameter(format!("Invalid storage type: {storage_type}"))),
    }
}

pub fn backup_days(days: u32) -> Result<(), AwsError> {
    match days <= BACKUP_DAYS_MAX {
        true => Ok(()),
        false => Err(invalid_parameter(format!("Invalid backup retention period: {days}. Must be between 0 and 35."))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_classes_and_passwords_follow_the_rules_of_rds() {
        for good in ["a", "Orders-1", &"a".repeat(63)] {
            assert_eq!(name("DBInstanceIdentifier", good).unwrap(), good.to_lowercase());
        }
        for bad in ["", "1a", "a-", "a--b", "a_b", "ä", &"a".repeat(64)] {
            assert!(name("DBInstanceIdentifier", bad).is_err(), "{bad}");
        }
        assert!(class("db.t3.micro").is_ok() && class("t3.micro").is_err() && class("db..micro").is_err());
        assert!(sql_name("MasterUsername", "postgres", 16).is_ok() && sql_name("MasterUsername", "pg_x", 16).is_err());
        assert!(password("secret99").is_ok() && password("secret9").is_err() && password("secret9@").is_err());
    }
}
