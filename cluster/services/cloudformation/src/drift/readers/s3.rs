//! S3.

use super::*;

fn bucket(operation: &'static str, target: &Target<'_>) -> Step {
    (operation, json!({"Bucket": target.id}))
}

fn encryption(_: &Target<'_>, response: &Value) -> Value {
    let rules = elements(&response["ServerSideEncryptionConfiguration"]["Rules"]).map(|rule| {
        let default = &rule["ApplyServerSideEncryptionByDefault"];
        json!({"BucketKeyEnabled": rule["BucketKeyEnabled"], "ServerSideEncryptionByDefault":
            {"SSEAlgorithm": default["SSEAlgorithm"], "KMSMasterKeyID": default["KMSMasterKeyID"]}})
    });
    json!({"BucketEncryption": {"ServerSideEncryptionConfiguration": Value::from_iter(rules)}})
}

fn lifecycle(_: &Target<'_>, response: &Value) -> Value {
    let rules = elements(&response["Rules"]).map(|rule| {
        let filter = rule["Filter"].get("And").or(rule.get("Filter")).unwrap_or(rule);
        let transitions = elements(&rule["Transitions"]).map(
            |transition| json!({"StorageClass": transition["StorageClass"], "TransitionInDays": transition["Days"]}),
        );
        json!({
            "Id": rule["ID"], "Status": rule["Status"], "Prefix": filter["Prefix"],
            "ExpirationInDays": rule["Expiration"]["Days"], "Transitions": Value::from_iter(transitions),
            "ExpiredObjectDeleteMarker": rule["Expiration"]["ExpiredObjectDeleteMarker"],
            "AbortIncompleteMultipartUpload": rule["AbortIncompleteMultipartUpload"],
            "NoncurrentVersionExpiration": rule["NoncurrentVersionExpiration"],
            "NoncurrentVersionExpirationInDays": rule["NoncurrentVersionExpiration"]["NoncurrentDays"],
        })
    });
    json!({"LifecycleConfiguration": (!response.is_null()).then(|| json!({"Rules": Value::from_iter(rules)}))})
}

fn cors(_: &Target<'_>, response: &Value) -> Value {
    let rules = elements(&response["CORSRules"]).map(|rule| {
        json!({"Id": rule["ID"], "AllowedHeaders": rule["AllowedHeaders"], "AllowedMethods": rule["AllowedMethods"],
               "AllowedOrigins": rule["AllowedOrigins"], "ExposedHeaders": rule["ExposeHeaders"],
               "MaxAge": rule["MaxAgeSeconds"]})
    });
    json!({"CorsConfiguration": (!response.is_null()).then(|| json!({"CorsRules": Value::from_iter(rules)}))})
}

fn website(_: &Target<'_>, response: &Value) -> Value {
    let rules = elements(&response["RoutingRules"])
        .map(|rule| json!({"RoutingRuleCondition": rule["Condition"], "RedirectRule": rule["Redirect"]}));
    let website = json!({
        "ErrorDocument": response["ErrorDocument"]["Key"], "IndexDocument": response["IndexDocument"]["Suffix"],
        "RedirectAllRequestsTo": response["RedirectAllRequestsTo"], "RoutingRules": Value::from_iter(rules),
    });
    json!({"WebsiteConfiguration": (!response.is_null()).then_some(website)})
}

fn object_lock(_: &Target<'_>, response: &Value) -> Value {
    json!({"ObjectLockEnabled": !response.is_null(), "ObjectLockConfiguration": response["ObjectLockConfiguration"]})
}

/// A template has one configuration for each event.
fn notifications(_: &Target<'_>, response: &Value) -> Value {
    let topics = elements(&response["TopicConfigurations"]).flat_map(|topic| {
        // S3 capitalizes the names of the rules.
        let rules = elements(&topic["Filter"]["Key"]["FilterRules"])
            .map(|rule| json!({"Name": rule["Name"].as_str().map(str::to_lowercase), "Value": rule["Value"]}));
        let rules = Value::from_iter(rules);
        let filter = topic.get("Filter").map(|_| json!({"S3Key": {"Rules": rules}}));
        elements(&topic["Events"])
            .map(move |event| json!({"Topic": topic["TopicArn"], "Event": event, "Filter": filter}))
    });
    json!({"NotificationConfiguration": {"TopicConfigurations": Value::from_iter(topics)}})
}

/// A bucket without the configuration blocks nothing.
fn public_access(_: &Target<'_>, response: &Value) -> Value {
    let settings = ["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"]
        .map(|name| (name, response["PublicAccessBlockConfiguration"][name] == true));
    json!({"PublicAccessBlockConfiguration": Value::from_iter(settings)})
}

pub const READERS: &[Reader] = &[
    Reader {
        kinds: &["AWS::S3::Bucket"],
        converted: |target| json!({"BucketName": target.id}),
        reads: &[
            Read::new(
                &["VersioningConfiguration"],
                |target| bucket("GetBucketVersioning", target),
                |_, response| json!({"VersioningConfiguration": {"Status": response["Status"].as_str().unwrap_or("Suspended")}}),
            ),
            Read::new(&["BucketEncryption"], |target| bucket("GetBucketEncryption", target), encryption),
            Read::new(
                &["NotificationConfiguration"],
                |target| bucket("GetBucketNotificationConfiguration", target),
                notifications,
            ),
            Read::new(
                &["ObjectLockConfiguration", "ObjectLockEnabled"],
                |target| bucket("GetObjectLockConfiguration", target),
                object_lock,
            ),
            Read::new(
                &["OwnershipControls"],
                |target| bucket("GetBucketOwnershipControls", target),
                |_, response| json!({"OwnershipControls": response["OwnershipControls"]}),
            ),
            Read::new(&["CorsConfiguration"], |target| bucket("GetBucketCors", target), cors),
            Read::new(&["WebsiteConfiguration"], |target| bucket("GetBucketWebsite", target), website),
            Read::new(
                &["LifecycleConfiguration"],
                |target| bucket("GetBucketLifecycleConfiguration", target),
                lifecycle,
            ),
            Read::new(
                &["PublicAccessBlockConfiguration"],
                |target| bucket("GetPublicAccessBlock", target),
                public_access,
            ),
        ],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::S3::BucketPolicy"],
        find: Some((|target| bucket("GetBucketPolicy", target), "")),
        converted: |target| json!({"Bucket": target.id, "PolicyDocument": target.description["Policy"]}),
        ..DEFAULT
    },
];
