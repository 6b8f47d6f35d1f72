//! The errors that many of EC2's operations share.

use breakwater_aws::AwsError;

pub fn invalid_value(message: String) -> AwsError {
    AwsError::client("InvalidParameterValue", message)
}

pub fn invalid_combination(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterCombination", message.into())
}

pub fn missing(parameter: &str) -> AwsError {
    AwsError::client("MissingParameter", format!("The request must contain the parameter {parameter}"))
}

/// The error for a feature that AWS has and the region lacks.
pub fn unsupported(message: String) -> AwsError {
    AwsError::client("UnsupportedOperation", message)
}

pub fn dependency_violation(message: String) -> AwsError {
    AwsError::client("DependencyViolation", message)
}

/// Clients retry it.
pub fn request_limit_exceeded() -> AwsError {
    AwsError::new("RequestLimitExceeded", 503, "Request limit exceeded.")
}

/// Gives the authorizer's refusal EC2's code.
pub fn unauthorized(error: AwsError) -> AwsError {
    if !error.code.starts_with("AccessDenied") {
        return error;
    }
    let message = format!("You are not authorized to perform this operation. {}", error.message);
    AwsError::new("UnauthorizedOperation", 403, message)
}
