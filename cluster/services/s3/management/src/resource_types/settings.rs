//! Converts a bucket's properties to the requests for its settings, and the responses back.

use super::destinations::{LOGGING, REPLICATION, logging, read_logging, read_replication, replication};
use breakwater_descriptions::json::items;
use breakwater_descriptions::stack::{Drift, Observed, Properties, Read, Step, Update, list};
use serde_json::{Value, json};

pub const PUBLIC_ACCESS: &str = "PublicAccessBlockConfiguration";
pub const ENFORCED: &str = "BucketOwnerEnforced";
const NOTIFICATIONS: &str = "NotificationConfiguration";
const OBJECT_LOCK: &str = "ObjectLockConfiguration";

fn versioning(id: &str, properties: &Properties) -> Option<Step> {
    let request = properties.get("VersioningConfiguration")?;
    Some(("PutBucketVersioning", json!({"Bucket": id, "VersioningConfiguration": request})))
}

fn public_access(id: &str, properties: &Properties) -> Option<Step> {
    let request = properties.get("PublicAccessBlockConfiguration")?;
    Some(("PutPublicAccessBlock", json!({"Bucket": id, "PublicAccessBlockConfiguration": request})))
}

/// Templates and the API have different names for the members of a rule.
fn encryption(id: &str, properties: &Properties) -> Option<Step> {
    let rules = properties.get("BucketEncryption")?["ServerSideEncryptionConfiguration"].as_array()?;
    let rule = |rule: &Value| {
        json!({"ApplyServerSideEncryptionByDefault": rule["ServerSideEncryptionByDefault"],
               "BlockedEncryptionTypes": rule["BlockedEncryptionTypes"],
               "BucketKeyEnabled": rule.get("BucketKeyEnabled").cloned().unwrap_or(false.into())})
    };
    let rules: Vec<Value> = rules.iter().map(rule).collect();
    Some(("PutBucketEncryption", json!({"Bucket": id, "ServerSideEncryptionConfiguration": {"Rules": rules}})))
}

/// Templates and the API have different names for the members of a rule.
fn lifecycle(id: &str, properties: &Properties) -> Option<Step> {
    let renamed = |value: &Value, names: &[(&str, &str)]| {
        let given = names.iter().filter_map(|(to, from)| Some(((*to).to_owned(), value.get(*from)?.clone())));
        given.collect::<Properties>()
    };
    // A single element may be given in a member of its own.
    let several = |rule: &Value, name: &str, names: &[(&str, &str)]| -> Vec<Value> {
        let all = rule[format!("{name}s")].as_array().into_iter().flatten();
        all.chain(rule.get(name)).map(|one| Value::Object(renamed(one, names))).collect()
    };
    let rule = |rule: &Value| {
        let mut request = renamed(
            rule,
            &[
                ("ID", "Id"),
                ("Status", "Status"),
                ("AbortIncompleteMultipartUpload", "AbortIncompleteMultipartUpload"),
                ("NoncurrentVersionExpiration", "NoncurrentVersionExpiration"),
            ],
        );
        let mut filter = renamed(
            rule,
            &[
                ("Prefix", "Prefix"),
                ("Tags", "TagFilters"),
                ("ObjectSizeGreaterThan", "ObjectSizeGreaterThan"),
                ("ObjectSizeLessThan", "ObjectSizeLessThan"),
            ],
        );
        filter.entry("Prefix").or_insert_with(|| "".into());
        request.insert("Filter".to_owned(), json!({"And": filter}));
        let expiration = [
            ("Days", "ExpirationInDays"),
            ("Date", "ExpirationDate"),
            ("ExpiredObjectDeleteMarker", "ExpiredObjectDeleteMarker"),
        ];
        let expiration = renamed(rule, &expiration);
        if !expiration.is_empty() {
            request.insert("Expiration".to_owned(), expiration.into());
        }
        if let Some(days) = rule.get("NoncurrentVersionExpirationInDays") {
            request.insert("NoncurrentVersionExpiration".to_owned(), json!({"NoncurrentDays": days}));
        }
        let names = [("Days", "TransitionInDays"), ("Date", "TransitionDate"), ("StorageClass", "StorageClass")];
        let transitions = several(rule, "Transition", &names);
        let names = [
            ("NoncurrentDays", "TransitionInDays"),
            ("NewerNoncurrentVersions", "NewerNoncurrentVersions"),
            ("StorageClass", "StorageClass"),
        ];
        let earlier = several(rule, "NoncurrentVersionTransition", &names);
        for (name, transitions) in [("Transitions", transitions), ("NoncurrentVersionTransitions", earlier)] {
            if !transitions.is_empty() {
                request.insert(name.to_owned(), transitions.into());
            }
        }
        Value::Object(request)
    };
    let rules: Vec<Value> = properties.get("LifecycleConfiguration")?["Rules"].as_array()?.iter().map(rule).collect();
    let size = &properties["LifecycleConfiguration"]["TransitionDefaultMinimumObjectSize"];
    let request =
        json!({"Bucket": id, "LifecycleConfiguration": {"Rules": rules}, "TransitionDefaultMinimumObjectSize": size});
    Some(("PutBucketLifecycleConfiguration", request))
}

fn cors(id: &str, properties: &Properties) -> Option<Step> {
    let rule = |rule: &Value| {
        json!({"ID": rule["Id"], "AllowedHeaders": rule["AllowedHeaders"], "AllowedMethods": rule["AllowedMethods"],
               "AllowedOrigins": rule["AllowedOrigins"], "ExposeHeaders": rule["ExposedHeaders"],
               "MaxAgeSeconds": rule["MaxAge"]})
    };
    let rules: Vec<Value> = properties.get("CorsConfiguration")?["CorsRules"].as_array()?.iter().map(rule).collect();
    Some(("PutBucketCors", json!({"Bucket": id, "CORSConfiguration": {"CORSRules": rules}})))
}

fn website(id: &str, properties: &Properties) -> Option<Step> {
    let website = properties.get("WebsiteConfiguration")?;
    let rule = |rule: &Value| json!({"Condition": rule["RoutingRuleCondition"], "Redirect": rule["RedirectRule"]});
    let rules = website["RoutingRules"].as_array().filter(|rules| !rules.is_empty());
    let request = json!({
        "ErrorDocument": website.get("ErrorDocument").map(|key| json!({"Key": key})),
        "IndexDocument": website.get("IndexDocument").map(|suffix| json!({"Suffix": suffix})),
        "RedirectAllRequestsTo": website["RedirectAllRequestsTo"],
        "RoutingRules": rules.map(|rules| rules.iter().map(rule).collect::<Value>()),
    });
    Some(("PutBucketWebsite", json!({"Bucket": id, "WebsiteConfiguration": request})))
}

fn ownership(id: &str, properties: &Properties) -> Option<Step> {
    let request = properties.get("OwnershipControls")?;
    Some(("PutBucketOwnershipControls", json!({"Bucket": id, "OwnershipControls": request})))
}

/// Returns None for the ACLs that grant only to the owner, which need no call on a new bucket.
fn shared_acl(id: &str, properties: &Properties) -> Option<Step> {
    let acl = match properties.get("AccessControl")?.as_str()? {
        "Private" | "BucketOwnerFullControl" | "BucketOwnerRead" => return None,
        "AuthenticatedRead" => "authenticated-read",
        "AwsExecRead" => "aws-exec-read",
        "LogDeliveryWrite" => "log-delivery-write",
        "PublicRead" => "public-read",
        "PublicReadWrite" => "public-read-write",
        unknown => unknown,
    };
    Some(("PutBucketAcl", json!({"Bucket": id, "ACL": acl})))
}

/// A configuration that is removed leaves Object Lock enabled, without a default retention.
fn object_lock(id: &str, properties: &Properties) -> Step {
    let rule = properties.get(OBJECT_LOCK).map(|configuration| &configuration["Rule"]);
    ("PutObjectLockConfiguration", json!({"Bucket": id, OBJECT_LOCK: {"ObjectLockEnabled": "Enabled", "Rule": rule}}))
}

pub fn has_object_lock(properties: &Properties) -> bool {
    properties.contains_key(OBJECT_LOCK) || properties.get("ObjectLockEnabled").is_some_and(|enabled| enabled == true)
}

fn notifications(id: &str, properties: &Properties) -> Step {
    let rules = |list: &str, property: &str, member: &str| -> Value {
        let rule = |rule: &Value| {
            let filter = rule.get("Filter").map(|filter| json!({"Key": {"FilterRules": filter["S3Key"]["Rules"]}}));
            json!({member: rule[property], "Events": [rule["Event"]], "Filter": filter})
        };
        let rules = properties.get(NOTIFICATIONS).and_then(|configuration| configuration[list].as_array());
        rules.into_iter().flatten().map(rule).collect()
    };
    let bus = properties.get(NOTIFICATIONS).and_then(|configuration| configuration.get("EventBridgeConfiguration"));
    let configuration = json!({
        "TopicConfigurations": rules("TopicConfigurations", "Topic", "TopicArn"),
        "QueueConfigurations": rules("QueueConfigurations", "Queue", "QueueArn"),
        "LambdaFunctionConfigurations": rules("LambdaConfigurations", "Function", "LambdaFunctionArn"),
        "EventBridgeConfiguration": bus.filter(|bus| bus["EventBridgeEnabled"] != false).map(|_| json!({})),
    });
    ("PutBucketNotificationConfiguration", json!({"Bucket": id, NOTIFICATIONS: configuration}))
}

/// The calls that depend on the settings: an ACL on ownership and Block Public Access, and Object Lock and
/// replication on versioning.
pub fn complete(id: &str, properties: &Properties) -> Vec<Step> {
    let settings = SETTINGS.iter().filter_map(|(_, step, _)| step(id, properties));
    let mut steps: Vec<Step> = tagging(id, properties).into_iter().chain(settings).collect();
    let enables_acls = |(_, request): &Step| request["OwnershipControls"]["Rules"][0]["ObjectOwnership"] != ENFORCED;
    steps.extend(ownership(id, properties).filter(enables_acls));
    steps.extend(shared_acl(id, properties));
    steps.extend(properties.contains_key(OBJECT_LOCK).then(|| object_lock(id, properties)));
    steps.extend(properties.contains_key(LOGGING).then(|| logging(id, properties)));
    steps.extend(replication(id, properties));
    steps.extend(properties.contains_key(NOTIFICATIONS).then(|| notifications(id, properties)));
    steps
}

/// Like [`complete`], for an update.
fn update_dependent_settings(update: &Update<'_>) -> Vec<Step> {
    let (id, old, new) = (update.id, &update.old.effective, &update.new.effective);
    let mut steps = Vec::new();
    // ACLs can be disabled only after the bucket's is private again.
    if shared_acl(id, old).is_some() && shared_acl(id, new).is_none() {
        // The old ownership is set first, so that the steps can be repeated after they have disabled ACLs.
        steps.extend(ownership(id, old));
        steps.push(("PutBucketAcl", json!({"Bucket": id, "ACL": "private"})));
    }
    steps.extend(ownership(id, &update.changes(&["OwnershipControls"])));
    steps.extend(shared_acl(id, &update.changes(&["AccessControl"])));
    if update.differs(OBJECT_LOCK) || (has_object_lock(new) && !has_object_lock(old)) {
        steps.push(object_lock(id, new));
    }
    steps.extend(update.differs(LOGGING).then(|| logging(id, new)));
    steps.extend(replication(id, &update.changes(&[REPLICATION])));
    steps.extend(update.differs(NOTIFICATIONS).then(|| notifications(id, new)));
    steps
}

fn tagging(id: &str, properties: &Properties) -> Option<Step> {
    let tags = list(properties, "Tags");
    (!tags.is_empty()).then(|| ("PutBucketTagging", json!({"Bucket": id, "Tagging": {"TagSet": tags}})))
}

/// The properties that can be changed, each with its operation. One that has no default has an operation that removes
/// it.
type Setting = (&'static str, fn(&str, &Properties) -> Option<Step>, Option<&'static str>);

const SETTINGS: [Setting; 6] = [
    ("VersioningConfiguration", versioning, None),
    ("PublicAccessBlockConfiguration", public_access, None),
    ("BucketEncryption", encryption, None),
    ("LifecycleConfiguration", lifecycle, Some("DeleteBucketLifecycle")),
    ("CorsConfiguration", cors, Some("DeleteBucketCors")),
    ("WebsiteConfiguration", website, Some("DeleteBucketWebsite")),
];

pub fn lookup(update: &Update<'_>) -> Option<Step> {
    let is_needed = update.is_uncertain(PUBLIC_ACCESS) && !update.differs(PUBLIC_ACCESS);
    is_needed.then(|| ("GetPublicAccessBlock", json!({"Bucket": update.id})))
}

pub fn update(update: &Update<'_>) -> Vec<Step> {
    let change = |(name, step, removal): &Setting| {
        let remove = || Some(((*removal)?, json!({"Bucket": update.id})));
        step(update.id, &update.changes(&[*name])).or_else(remove)
    };
    // Versioning can be suspended only after the replication is gone.
    let mut steps = Vec::from_iter(
        update.is_removed(REPLICATION).then(|| ("DeleteBucketReplication", json!({"Bucket": update.id}))),
    );
    steps.extend(SETTINGS.iter().filter(|(name, ..)| update.differs(name)).filter_map(change));
    if update.is_uncertain(PUBLIC_ACCESS) && !update.differs(PUBLIC_ACCESS) && update.response.is_null() {
        steps.extend(public_access(update.id, &update.new.effective));
    }
    steps.extend(update_dependent_settings(update));
    steps
}

pub fn bucket(operation: &'static str, target: &Observed<'_>) -> Step {
    (operation, json!({"Bucket": target.id}))
}

fn read_encryption(_: &Observed<'_>, response: &Value) -> Value {
    let rules = items(&response["ServerSideEncryptionConfiguration"]["Rules"]).map(|rule| {
        let default = &rule["ApplyServerSideEncryptionByDefault"];
        json!({"BucketKeyEnabled": rule["BucketKeyEnabled"], "ServerSideEncryptionByDefault":
            {"SSEAlgorithm": default["SSEAlgorithm"], "KMSMasterKeyID": default["KMSMasterKeyID"]}})
    });
    json!({"BucketEncryption": {"ServerSideEncryptionConfiguration": Value::from_iter(rules)}})
}

fn read_lifecycle(_: &Observed<'_>, response: &Value) -> Value {
    let rules = items(&response["Rules"]).map(|rule| {
        let filter = rule["Filter"].get("And").or(rule.get("Filter")).unwrap_or(rule);
        let transitions = items(&rule["Transitions"]).map(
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

fn read_cors(_: &Observed<'_>, response: &Value) -> Value {
    let rules = items(&response["CORSRules"]).map(|rule| {
        json!({"Id": rule["ID"], "AllowedHeaders": rule["AllowedHeaders"], "AllowedMethods": rule["AllowedMethods"],
               "AllowedOrigins": rule["AllowedOrigins"], "ExposedHeaders": rule["ExposeHeaders"],
               "MaxAge": rule["MaxAgeSeconds"]})
    });
    json!({"CorsConfiguration": (!response.is_null()).then(|| json!({"CorsRules": Value::from_iter(rules)}))})
}

fn read_website(_: &Observed<'_>, response: &Value) -> Value {
    let rules = items(&response["RoutingRules"])
        .map(|rule| json!({"RoutingRuleCondition": rule["Condition"], "RedirectRule": rule["Redirect"]}));
    let website = json!({
        "ErrorDocument": response["ErrorDocument"]["Key"], "IndexDocument": response["IndexDocument"]["Suffix"],
        "RedirectAllRequestsTo": response["RedirectAllRequestsTo"], "RoutingRules": Value::from_iter(rules),
    });
    json!({"WebsiteConfiguration": (!response.is_null()).then_some(website)})
}

fn read_object_lock(_: &Observed<'_>, response: &Value) -> Value {
    json!({"ObjectLockEnabled": !response.is_null(), "ObjectLockConfiguration": response["ObjectLockConfiguration"]})
}

/// A template has one configuration for each event.
fn read_notifications(_: &Observed<'_>, response: &Value) -> Value {
    let read = |word: &str, property: &str| {
        let mut all = Vec::new();
        for rule in items(&response[format!("{word}Configurations")]) {
            // S3 capitalizes the names of the rules.
            let filters = items(&rule["Filter"]["Key"]["FilterRules"]).map(
                |filter| json!({"Name": filter["Name"].as_str().map(str::to_lowercase), "Value": filter["Value"]}),
            );
            let filter = rule.get("Filter").map(|_| json!({"S3Key": {"Rules": Value::from_iter(filters)}}));
            let arn = &rule[format!("{word}Arn")];
            all.extend(items(&rule["Events"]).map(|event| json!({property: arn, "Event": event, "Filter": filter})));
        }
        all
    };
    json!({"NotificationConfiguration": {
        "TopicConfigurations": read("Topic", "Topic"),
        "QueueConfigurations": read("Queue", "Queue"),
        "LambdaConfigurations": read("LambdaFunction", "Function"),
        "EventBridgeConfiguration": {"EventBridgeEnabled": response["EventBridgeConfiguration"].is_object()},
    }})
}

/// A bucket without the configuration blocks nothing.
fn read_public_access(_: &Observed<'_>, response: &Value) -> Value {
    let settings = ["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"]
        .map(|name| (name, response["PublicAccessBlockConfiguration"][name] == true));
    json!({"PublicAccessBlockConfiguration": Value::from_iter(settings)})
}

pub const DRIFT: Drift = Drift {
    converted: |target| json!({"BucketName": target.id}),
    reads: &[
        Read::new(
            &["VersioningConfiguration"],
            |target| bucket("GetBucketVersioning", target),
            |_, response| json!({"VersioningConfiguration": {"Status": response["Status"].as_str().unwrap_or("Suspended")}}),
        ),
        Read::new(&["BucketEncryption"], |target| bucket("GetBucketEncryption", target), read_encryption),
        Read::new(
            &["NotificationConfiguration"],
            |target| bucket("GetBucketNotificationConfiguration", target),
            read_notifications,
        ),
        Read::new(
            &["ObjectLockConfiguration", "ObjectLockEnabled"],
            |target| bucket("GetObjectLockConfiguration", target),
            read_object_lock,
        ),
        Read::new(
            &["OwnershipControls"],
            |target| bucket("GetBucketOwnershipControls", target),
            |_, response| json!({"OwnershipControls": response["OwnershipControls"]}),
        ),
        Read::new(&[LOGGING], |target| bucket("GetBucketLogging", target), read_logging),
        Read::new(&[REPLICATION], |target| bucket("GetBucketReplication", target), read_replication),
        Read::new(&["CorsConfiguration"], |target| bucket("GetBucketCors", target), read_cors),
        Read::new(&["WebsiteConfiguration"], |target| bucket("GetBucketWebsite", target), read_website),
        Read::new(
            &["LifecycleConfiguration"],
            |target| bucket("GetBucketLifecycleConfiguration", target),
            read_lifecycle,
        ),
        Read::new(
            &["PublicAccessBlockConfiguration"],
            |target| bucket("GetPublicAccessBlock", target),
            read_public_access,
        ),
    ],
    ..Drift::DEFAULT
};
