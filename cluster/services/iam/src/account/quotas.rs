//! Per-account quotas, set to AWS's defaults.

use crate::prelude::*;

/// The quota's name and limit.
pub fn quota(kind: Kind) -> (&'static str, usize) {
    match kind {
        Kind::User => ("UsersPerAccount", 5_000),
        Kind::Group => ("GroupsPerAccount", 300),
        Kind::Role => ("RolesPerAccount", 1_000),
        Kind::Policy => ("PoliciesPerAccount", 1_500),
        Kind::Mfa => ("VirtualMFADevicesPerAccount", 5_000),
        Kind::InstanceProfile => ("InstanceProfilesPerAccount", 1_000),
        Kind::OidcProvider => ("OpenIdConnectProvidersPerAccount", 100),
        Kind::SamlProvider => ("SAMLProvidersPerAccount", 100),
    }
}

/// Counts in the local mirror, so concurrent requests on several nodes may slightly exceed a quota.
pub fn count(ctx: &Context, call: &Call, kind: Kind) -> usize {
    ctx.mirror.count_prefix(&store::prefix(call, kind))
}

/// Fails if the account has reached its quota for this kind.
pub fn check_quota(ctx: &Context, call: &Call, kind: Kind) -> Result<(), AwsError> {
    let (name, most) = quota(kind);
    if count(ctx, call, kind) < most { Ok(()) } else { Err(errors::quota(name, most)) }
}
