//! The errors that several operations return.

use breakwater_aws::AwsError;
use breakwater_beanstalk_configuration::ConfigurationError;

pub fn invalid(message: String) -> AwsError {
    AwsError::client("InvalidParameterValue", message)
}

pub fn invalid_combination(message: String) -> AwsError {
    AwsError::client("InvalidParameterCombination", message)
}

pub fn missing_parameter(message: String) -> AwsError {
    AwsError::client("MissingParameter", message)
}

/// Whether another service refused a call for lack of permissions. Between services, such an error may have status 400.
pub fn is_denied(error: &AwsError) -> bool {
    error.status == 403 || error.code.starts_with("AccessDenied")
}

/// For invalid options.
pub fn configuration_error(ConfigurationError(reason): ConfigurationError) -> AwsError {
    AwsError::client("ConfigurationValidationException", format!("Configuration validation exception: {reason}"))
}
