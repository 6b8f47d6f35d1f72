//! Errors, with AWS's codes and messages.

use breakwater_aws::AwsError;

pub fn not_found() -> AwsError {
    AwsError::client("ResourceNotFoundException", "Secrets Manager can't find the specified secret.")
}

pub fn invalid_request(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidRequestException", message.into())
}

pub fn invalid_parameter(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterException", message.into())
}

/// Translates the error for a key that is missing, disabled or of another usage. Server errors are unchanged.
pub fn decryption_failure(e: AwsError) -> AwsError {
    let message = "Secrets Manager can't decrypt the protected secret text using the provided KMS key.";
    match e.status {
        400 => AwsError::client("DecryptionFailure", message).with_cause(e),
        _ => e,
    }
}
