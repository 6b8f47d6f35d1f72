//! The resources of a call, as a record lists them and as the selectors of data events see them.

use super::typed_resources;
use breakwater_types::AccountId;
use serde::Serialize;

/// The maximum number of a call's resources that one record lists.
const RESOURCES_MAX: usize = 20;
const BUCKET: &str = "AWS::S3::Bucket";
const OBJECT: &str = "AWS::S3::Object";

#[derive(Serialize)]
pub(super) struct Resource {
    #[serde(rename = "accountId", skip_serializing_if = "Option::is_none")]
    account: Option<String>,
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(rename = "ARN")]
    arn: String,
}

/// Returns a record's `resources`. As at AWS, objects have no account, and are followed by the call's bucket, which has one.
pub(super) fn list(arns: &[String], bucket_owner: Option<&AccountId>) -> Vec<Resource> {
    let (mut listed, mut bucket) = (Vec::new(), None);
    for (kind, arn) in typed_resources(arns).into_iter().take(RESOURCES_MAX) {
        if bucket.is_none() && matches!(kind, BUCKET | OBJECT) {
            bucket = arn.split('/').next().map(str::to_owned);
        }
        let account = arn.split(':').nth(4).filter(|account| !account.is_empty()).map(str::to_owned);
        if account.is_some() || kind == OBJECT {
            listed.push(Resource { account, kind, arn });
        }
    }
    if let (Some(arn), Some(owner)) = (bucket, bucket_owner) {
        listed.push(Resource { account: Some(owner.as_str().to_owned()), kind: BUCKET, arn });
    }
    listed
}

/// Returns the types and ARNs that selectors match a data call by. A call on a bucket alone, such as a listing, is
/// selected like an object with an empty key.
pub fn data_resources(arns: &[String]) -> Vec<(&'static str, String)> {
    let mut typed = typed_resources(arns);
    if let [(kind, arn)] = typed.as_mut_slice()
        && *kind == BUCKET
    {
        *kind = OBJECT;
        arn.push('/');
    }
    typed
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn objects_are_followed_by_the_bucket_of_the_call() {
        let owner = AccountId::new("111122223333").unwrap();
        let arns = ["arn:aws:s3:::target/a/b", "arn:aws:s3:::source/c:d", "arn:aws:s3:::target"].map(str::to_owned);
        let bucket = json!({"accountId": "111122223333", "type": BUCKET, "ARN": "arn:aws:s3:::target"});
        let object = |arn: &str| json!({"type": OBJECT, "ARN": arn});
        assert_eq!(json!(list(&arns, Some(&owner))), json!([object(&arns[0]), object(&arns[1]), bucket]));
        assert_eq!(json!(list(&arns[2..], Some(&owner))), json!([bucket]));
        assert!(list(&arns[2..], None).is_empty());
    }

    #[test]
    fn a_bucket_is_selected_as_an_object_only_in_a_call_without_objects() {
        let arns = ["arn:aws:s3:::photos/a", "arn:aws:s3:::photos"].map(str::to_owned);
        assert_eq!(data_resources(&arns), typed_resources(&arns));
        assert_eq!(data_resources(&arns[1..]), [(OBJECT, "arn:aws:s3:::photos/".to_owned())]);
    }
}
