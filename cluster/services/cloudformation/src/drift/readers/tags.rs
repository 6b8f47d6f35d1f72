//! Where each service returns a resource's tags.

use super::*;
use crate::kinds::Kind;

/// Returns the call, or None in its place if the description has the tags, and a JSON pointer to the tags.
pub fn source(kind: &Kind, target: &Target<'_>) -> Option<(Option<Step>, &'static str)> {
    let tagging = kind.tagging.as_ref()?;
    let request = (tagging.resource)(target.id, &target.description);
    let (operation, pointer) = match kind.service {
        "ec2" if target.description.get("TagSet").is_some() => return Some((None, "/TagSet")),
        "autoscaling" | "ec2" | "iam" | "secretsmanager" => return Some((None, "/Tags")),
        "cloudtrail" => {
            let step = ("ListTags", json!({"ResourceIdList": [request["ResourceId"]]}));
            return Some((Some(step), "/ResourceTagList/0/TagsList"));
        }
        "application-autoscaling" | "config" | "monitoring" | "sns" => ("ListTagsForResource", "/Tags"),
        "elasticache" | "rds" | "ssm" => ("ListTagsForResource", "/TagList"),
        "dax" => ("ListTags", "/Tags"),
        "elasticbeanstalk" => ("ListTagsForResource", "/ResourceTags"),
        "elasticloadbalancing" => ("DescribeTags", "/TagDescriptions/0/Tags"),
        "dynamodb" => ("ListTagsOfResource", "/Tags"),
        "kms" => ("ListResourceTags", "/Tags"),
        "s3" => ("GetBucketTagging", "/TagSet"),
        _ => return None,
    };
    Some((Some((operation, request)), pointer))
}
