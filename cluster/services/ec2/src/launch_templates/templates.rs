//! CreateLaunchTemplate, ModifyLaunchTemplate, DeleteLaunchTemplate and DescribeLaunchTemplates.

use super::data::validated;
use super::record::{LaunchTemplate, TemplateName, TemplateVersion, name_not_found};
use super::versions::add_version;
use crate::ec2_operation;
use crate::instances::given;
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use breakwater_aws::AwsError;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const TEMPLATES_MAX: usize = 1_000;

fn describe(store: &Store<'_>, template: &LaunchTemplate) -> Result<Value, AwsError> {
    Ok(json!({
        "LaunchTemplateId": template.id,
        "LaunchTemplateName": template.name,
        "CreateTime": template.created_unix_ms / 1_000,
        "CreatedBy": template.created_by,
        "DefaultVersionNumber": template.default_version,
        "LatestVersionNumber": template.latest_version(),
        "Tags": store.describe_tags(&template.id)?,
    }))
}

fn check_new(store: &Store<'_>, name: &str) -> Result<(), AwsError> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "().-/_".contains(c);
    if !(3..=128).contains(&name.len()) || !name.chars().all(is_allowed) {
        let message = "A launch template name has 3 to 128 letters, digits and the characters - ( ) . / _.";
        return Err(AwsError::client("InvalidLaunchTemplateName.MalformedException", message));
    }
    let all = store.all::<LaunchTemplate>()?;
    if all.iter().any(|template| template.name == name) {
        let code = "InvalidLaunchTemplateName.AlreadyExistsException";
        return Err(AwsError::client(code, "Launch template name already in use."));
    }
    if all.len() >= TEMPLATES_MAX {
        let message = format!("An account has at most {TEMPLATES_MAX} launch templates.");
        return Err(AwsError::client("LaunchTemplateLimitExceeded", message));
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    launch_template_name: String,
    version_description: Option<String>,
    #[serde(default)]
    launch_template_data: serde_json::Map<String, Value>,
}

pub struct CreateLaunchTemplate;

impl Ec2Operation for CreateLaunchTemplate {
    ec2_operation!(CreateLaunchTemplate, CreateRequest, Write);
    const CREATES: &'static [Kind] = &[kinds::LAUNCH_TEMPLATE];

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        let data = validated(&request.launch_template_data.clone().into())?;
        op.transact(|store| {
            check_new(store, &request.launch_template_name)?;
            let mut template = LaunchTemplate {
                id: kinds::LAUNCH_TEMPLATE.new_id(),
                account: store.account(),
                name: request.launch_template_name.clone(),
                created_by: op.call.principal.arn.clone(),
                created_unix_ms: store.now_unix_ms,
                versions: BTreeSet::new(),
                default_version: 1,
                last_assigned_version: 0,
            };
            add_version(op, store, &mut template, &request.version_description, data.clone())?;
            store.create(&template)?;
            Ok(json!({"LaunchTemplate": describe(store, &template)?}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    launch_template_id: Option<String>,
    launch_template_name: Option<String>,
    default_version: Option<String>,
}

pub struct ModifyLaunchTemplate;

impl Ec2Operation for ModifyLaunchTemplate {
    ec2_operation!(ModifyLaunchTemplate, ModifyRequest, Write, kinds::LAUNCH_TEMPLATE);

    fn targets(store: &Store<'_>, request: &ModifyRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![TemplateName(&request.launch_template_id, &request.launch_template_name).target(store)])
    }

    async fn handle(op: &Invocation<'_>, request: &ModifyRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let mut template = TemplateName(&request.launch_template_id, &request.launch_template_name).get(store)?;
            if let Some(version) = given(&request.default_version) {
                template.default_version = template.version(store, version)?.number;
                store.put(&template)?;
            }
            Ok(json!({"LaunchTemplate": describe(store, &template)?}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    launch_template_id: Option<String>,
    launch_template_name: Option<String>,
}

pub struct DeleteLaunchTemplate;

impl Ec2Operation for DeleteLaunchTemplate {
    ec2_operation!(DeleteLaunchTemplate, DeleteRequest, Write, kinds::LAUNCH_TEMPLATE);

    fn targets(store: &Store<'_>, request: &DeleteRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![TemplateName(&request.launch_template_id, &request.launch_template_name).target(store)])
    }

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let template = TemplateName(&request.launch_template_id, &request.launch_template_name).get(store)?;
            let description = describe(store, &template)?;
            for number in &template.versions {
                store.delete::<TemplateVersion>(&template.version_id(*number));
            }
            store.delete::<LaunchTemplate>(&template.id);
            Ok(json!({"LaunchTemplate": description}))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DescribeRequest {
    launch_template_ids: Vec<String>,
    launch_template_names: Vec<String>,
}

pub struct DescribeLaunchTemplates;

impl Ec2Operation for DescribeLaunchTemplates {
    ec2_operation!(DescribeLaunchTemplates, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let (ids, names) = (&request.launch_template_ids, &request.launch_template_names);
        let mut all = store.all::<LaunchTemplate>()?;
        if let Some(id) = ids.iter().find(|id| !store.exists(kinds::LAUNCH_TEMPLATE, id)) {
            return Err(kinds::LAUNCH_TEMPLATE.not_found(id));
        }
        if let Some(name) = names.iter().find(|name| !all.iter().any(|template| template.name == **name)) {
            return Err(name_not_found(name));
        }
        all.retain(|one| (ids.is_empty() && names.is_empty()) || ids.contains(&one.id) || names.contains(&one.name));
        let named = all.iter().map(|template| (template.id.clone(), template));
        op.page_of("LaunchTemplates", named.collect(), |template| describe(&store, template))
    }
}
