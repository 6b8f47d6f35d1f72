//! Verifies the MFA code in a request for temporary credentials.

use super::device::{code, device_of, seed};
use crate::prelude::*;
use breakwater_aws::Identity;

fn failed(message: &'static str) -> AwsError {
    AwsError::new("AccessDenied", 403, message)
}

/// Checks that serial number and code are both well-formed or both absent.
pub fn validate_code(serial: Option<&str>, token: Option<&str>) -> Result<(), AwsError> {
    match (serial, token) {
        (None, None) => Ok(()),
        (Some(serial), Some(token)) => {
            super::serial(Some(serial))?;
            code(Some(token), "tokenCode").map(|_| ())
        }
        _ => {
            Err(failed("MultiFactorAuthentication failed, must provide both MFA serial number and one time pass code."))
        }
    }
}

/// Returns the time of the MFA authentication, or None if the request has no code. A code is accepted once across all
/// nodes.
pub async fn verify(
    ctx: &Context,
    call: &Call,
    serial: Option<&str>,
    token: Option<&str>,
) -> Result<Option<i64>, AwsError> {
    validate_code(serial, token)?;
    let (Some(serial), Some(_)) = (serial, token) else { return Ok(None) };
    let code = code(token, "tokenCode")?;
    let unknown = || {
        failed(
            "MultiFactorAuthentication failed, unable to validate MFA code.  Please verify your MFA serial number is valid \
             and associated with this user.",
        )
    };
    let Identity::User(user) = &call.principal.identity else { return Err(unknown()) };
    let (is_valid, _) = ctx
        .commit_side_effect(call, || async {
            let device = device_of(ctx, call, user, serial).await.map_err(|e| match &*e.code {
                "NoSuchEntity" => unknown(),
                _ => e,
            })?;
            let mut seed = seed(ctx, call, &device.record).await?;
            let is_valid = seed.record.accept(code, ctx.now());
            Ok(Change {
                compares: vec![device.unchanged(), seed.unchanged()],
                ops: vec![seed.put()?],
                response: is_valid,
            })
        })
        .await?;
    if is_valid {
        return Ok(Some(ctx.now()));
    }
    Err(failed("MultiFactorAuthentication failed with invalid MFA one time pass code."))
}
