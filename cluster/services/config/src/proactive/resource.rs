//! A resource as its service would describe it, and its conversion to a configuration item.

use crate::context::PRINCIPAL;
use crate::discovery::Scanner;
use crate::prelude::*;
use crate::record::Item;
use crate::recorded_types::{self, RecordedType};
use breakwater_aws::Principal;
use breakwater_descriptions::TagSource;
use breakwater_resources::{Clients, Gateway, RoleRequest, ServiceRequest, Tags};
use futures::future::{BoxFuture, ready};

pub const ADDRESS: &str = "AWS::EC2::EIP";
pub const ALARM: &str = "AWS::CloudWatch::Alarm";
pub const BUCKET: &str = "AWS::S3::Bucket";
pub const CACHE_CLUSTER: &str = "AWS::ElastiCache::CacheCluster";
pub const DATABASE: &str = "AWS::RDS::DBInstance";
pub const DATABASE_SNAPSHOT: &str = "AWS::RDS::DBSnapshot";
pub const DAX_CLUSTER: &str = "AWS::DAX::Cluster";
pub const INSTANCE: &str = "AWS::EC2::Instance";
pub const KEY: &str = "AWS::KMS::Key";
pub const REPLICATION_GROUP: &str = "AWS::ElastiCache::ReplicationGroup";
pub const SECRET: &str = "AWS::SecretsManager::Secret";
pub const SECURITY_GROUP: &str = "AWS::EC2::SecurityGroup";
pub const SUBNET: &str = "AWS::EC2::Subnet";
pub const TABLE: &str = "AWS::DynamoDB::Table";
pub const TOPIC: &str = "AWS::SNS::Topic";
pub const TRAIL: &str = "AWS::CloudTrail::Trail";
pub const USER: &str = "AWS::IAM::User";
pub const VOLUME: &str = "AWS::EC2::Volume";

/// Templates and Terraform pass an empty string for a value that isn't set.
pub fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

/// Templates may write a number as a string.
pub fn number(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

pub fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Reads tags from a list or from a map.
pub fn tags_in(tags: &Value) -> Tags {
    let value = |value: &Value| breakwater_templates::text(value).unwrap_or_default();
    match tags {
        Value::Object(tags) => tags.iter().map(|(key, given)| (key.clone(), value(given))).collect(),
        // DynamoDB's decoder also accepts a tag as a list of its key and value.
        list => {
            let member = |tag: &Value, name: &str, index: usize| value(tag.get(name).unwrap_or(&tag[index]));
            elements(list).iter().map(|tag| (member(tag, "Key", 0), member(tag, "Value", 1))).collect()
        }
    }
}

/// Sets a member, unless the value is null or an empty string. A string takes the type of the value that it replaces.
pub fn set_member(object: &mut Value, name: &str, value: &Value) {
    let Value::Object(members) = object else { return };
    if value.is_null() || value == "" {
        return;
    }
    let converted = match members.get(name) {
        Some(Value::Bool(_)) => breakwater_templates::flag(value).map(Value::from),
        Some(Value::Number(_)) => number(value).map(Value::from),
        _ => None,
    };
    members.insert(name.to_owned(), converted.unwrap_or_else(|| value.clone()));
}

#[derive(Clone)]
pub struct Resource {
    kind: &'static str,
    /// As the service's Describe operation returns it.
    pub description: Value,
    pub tags: Tags,
    /// The responses of the other operations that read it, by operation.
    pub settings: BTreeMap<&'static str, Value>,
}

impl Resource {
    pub fn new(kind: &'static str, description: Value) -> Resource {
        Resource { kind, description, tags: Tags::new(), settings: BTreeMap::new() }
    }

    pub fn with_tags(self, tags: &Value) -> Resource {
        Resource { tags: tags_in(tags), ..self }
    }

    /// See [`set_member`].
    pub fn set(&mut self, name: &str, value: &Value) {
        set_member(&mut self.description, name, value);
    }

    pub fn copy(&mut self, source: &Value, names: &[&str]) {
        names.iter().for_each(|name| self.set(name, &source[name]));
    }

    pub fn remove(&mut self, name: &str) {
        if let Value::Object(members) = &mut self.description {
            members.remove(name);
        }
    }

    /// Replaces the ARN of an alias with that of its key, where the service would.
    async fn resolve_alias(&mut self, ctx: &Context, call: &Call) -> Result<(), AwsError> {
        let pointer = match self.kind {
            TABLE => "/SSEDescription/KMSMasterKeyArn",
            DATABASE | DATABASE_SNAPSHOT | REPLICATION_GROUP | VOLUME => "/KmsKeyId",
            _ => return Ok(()),
        };
        let Some(Value::String(arn)) = self.description.pointer_mut(pointer) else { return Ok(()) };
        if arn.contains(":alias/") {
            match ctx.keys.find(&call.scope.account, arn, call.deadline).await {
                Ok(key) => arn.clone_from(&key.arn),
                Err(e) if e.status >= 500 => return Err(e),
                // An AWS managed key is created when it is first used, and the service refuses other unknown keys.
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Returns the item that the recorder would record: its scanner reads this resource instead of a service.
    pub async fn into_item(mut self, ctx: &Context, call: &Call) -> Result<Item, AwsError> {
        self.resolve_alias(ctx, call).await?;
        let name = self.kind;
        let failed = || AwsError::internal(format!("a proposed {name} has no item"));
        let kind = recorded_types::find(name).ok_or_else(failed)?;
        if kind.described.tagging.is_none_or(|tagging| tagging.source == TagSource::Described) {
            let member = if matches!(self.kind, DATABASE | DATABASE_SNAPSHOT) { "TagList" } else { "Tags" };
            let list: Value = self.tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect();
            self.set(member, &list);
        }
        let tags = std::mem::take(&mut self.tags);
        // The region has no access logs, so the recorder doesn't read their settings.
        let logging = self.settings.remove("BucketLoggingConfiguration");
        let clients = Clients::new(Arc::new(SingleResource { kind, resource: self }), PRINCIPAL);
        let (client, now_unix_ms) = (clients.as_caller(call), call.received_unix_ms);
        let scanner = Scanner { client: &client, scope: &call.scope, formats: &ctx.formats, now_unix_ms };
        let mut item = scanner.scan(kind).await?.items.pop().ok_or_else(failed)?;
        item.supplementary
            .extend(logging.map(|logging| ("BucketLoggingConfiguration".to_owned(), logging.to_string())));
        Ok(Item { tags, ..item })
    }
}

/// Responds to the scanner as an account would that has only this resource.
struct SingleResource {
    kind: &'static RecordedType,
    resource: Resource,
}

/// Returns a response that has the value at a path.
fn wrap(path: &str, value: &Value) -> Value {
    let steps = path.rsplit('/').filter(|step| !step.is_empty());
    steps.fold(value.clone(), |inner, step| if step == "*" { json!([inner]) } else { json!({step: inner}) })
}

impl SingleResource {
    fn respond(&self, service: &str, operation: &str) -> Result<Value, AwsError> {
        let description = &self.resource.description;
        if let Some(list) = self.kind.listing.map(|listing| listing.query).filter(|list| list.operation == operation) {
            // ListTables returns only names.
            let listed = if self.resource.kind == TABLE { &description["TableName"] } else { description };
            return Ok(wrap(list.path, listed));
        }
        if let Some(describe) = self.kind.describe().filter(|describe| describe.operation == operation) {
            return Ok(wrap(describe.pointer, description));
        }
        match self.resource.settings.get(operation) {
            Some(response) => Ok(response.clone()),
            None if service == "s3" => Err(AwsError::new("NoSuchConfiguration", 404, "The setting does not exist.")),
            None => Ok(json!({})),
        }
    }
}

fn not_a_read<T: Send + 'static>() -> BoxFuture<'static, Result<T, AwsError>> {
    Box::pin(ready(Err(AwsError::internal("the scanner only describes resources"))))
}

impl Gateway for SingleResource {
    fn call(&self, request: ServiceRequest) -> BoxFuture<'_, Result<Value, AwsError>> {
        Box::pin(ready(self.respond(request.service, request.operation)))
    }

    fn get_object(&self, _: ServiceRequest, _: usize) -> BoxFuture<'_, Result<Vec<u8>, AwsError>> {
        not_a_read()
    }

    fn put_object(&self, _: ServiceRequest, _: Vec<u8>) -> BoxFuture<'_, Result<(), AwsError>> {
        not_a_read()
    }

    fn assume(&self, _: &'static str, _: RoleRequest) -> BoxFuture<'_, Result<Arc<Principal>, AwsError>> {
        not_a_read()
    }
}
