//! The listings whose reference allows a page that is shorter than its limit.
//!
//! Those of a single resource, such as a role's policies, are left out. They have one page at AWS, and tools rely on it.

pub struct Listing {
    /// The name that requests are signed for.
    service: &'static str,
    /// An empty list stands for every operation whose request names a limit.
    operations: &'static [&'static str],
    /// The member of the request that limits the page.
    pub limit: &'static str,
    /// The member of the request that continues a listing.
    pub token: &'static str,
    /// The member of the response that is set, or true, if there is another page.
    pub more: &'static str,
    /// Whether a page may have no items at all. `more` is then the next request's token.
    pub may_be_empty: bool,
}

const fn truncated(
    service: &'static str,
    operations: &'static [&'static str],
    limit: &'static str,
    token: &'static str,
) -> Listing {
    Listing { service, operations, limit, token, more: "IsTruncated", may_be_empty: false }
}

const fn with_next_token(service: &'static str, operations: &'static [&'static str]) -> Listing {
    Listing { service, operations, limit: "MaxResults", token: "NextToken", more: "NextToken", may_be_empty: true }
}

const IAM: &[&str] =
    &["GetAccountAuthorizationDetails", "ListGroups", "ListInstanceProfiles", "ListPolicies", "ListRoles", "ListUsers"];

const LISTINGS: &[Listing] = &[
    // The references of S3, IAM and KMS allow fewer items than the limit.
    truncated("s3", &["ListObjectsV2"], "MaxKeys", "ContinuationToken"),
    truncated("s3", &["ListObjects"], "MaxKeys", "Marker"),
    truncated("s3", &["ListObjectVersions"], "MaxKeys", "KeyMarker"),
    truncated("iam", IAM, "MaxItems", "Marker"),
    Listing { more: "Truncated", ..truncated("kms", &["ListAliases", "ListKeys"], "Limit", "Marker") },
    // Those of Secrets Manager and Systems Manager also allow an empty page with a token.
    with_next_token("secretsmanager", &["ListSecrets"]),
    with_next_token("ssm", &["DescribeParameters", "GetParametersByPath"]),
    // Without MaxResults, EC2 returns everything.
    with_next_token("ec2", &[]),
];

impl Listing {
    pub fn find(service: &str, operation: &str) -> Option<&'static Listing> {
        let has_operation = |listing: &Listing| listing.needs_limit() || listing.operations.contains(&operation);
        LISTINGS.iter().find(|listing| listing.service == service && has_operation(listing))
    }

    pub fn needs_limit(&self) -> bool {
        self.operations.is_empty()
    }
}
