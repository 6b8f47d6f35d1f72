//! The errors that several operations return.

use breakwater_aws::AwsError;

pub fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("ValidationError", message.into())
}

pub fn invalid_configuration(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidConfigurationRequest", message.into())
}

pub fn not_permitted(message: impl Into<String>) -> AwsError {
    AwsError::client("OperationNotPermitted", message.into())
}

/// The error for something that AWS has and this Region lacks.
pub fn unsupported(what: &str) -> AwsError {
    invalid_configuration(format!("This Region does not support {what}."))
}

/// Shortens a request's text for an error message.
pub fn excerpt(text: &str) -> String {
    text.chars().take(255).flat_map(|c| if c.is_control() { c.escape_default().collect() } else { vec![c] }).collect()
}
