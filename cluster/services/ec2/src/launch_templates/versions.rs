//! CreateLaunchTemplateVersion, DeleteLaunchTemplateVersions and DescribeLaunchTemplateVersions.

use super::data::validated;
use super::record::{DEFAULT, LATEST, LaunchTemplate, TemplateName, TemplateVersion};
use crate::errors::{invalid_value, missing};
use crate::instances::{given, resolve_image_id};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, kinds};
use breakwater_aws::AwsError;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// One transaction deletes a template with all its versions.
const VERSIONS_MAX: usize = 500;
const VERSIONS_PER_REQUEST_MAX: usize = 200;

/// Stores the version. The caller stores the template.
pub fn add_version(
    op: &Invocation<'_>,
    store: &mut Store<'_>,
    template: &mut LaunchTemplate,
    description: &Option<String>,
    data: String,
) -> Result<TemplateVersion, AwsError> {
    if template.versions.len() >= VERSIONS_MAX {
        let message = format!("A launch template has at most {VERSIONS_MAX} versions.");
        return Err(AwsError::client("VersionLimitExceeded", message));
    }
    if given(description).is_some_and(|text| text.chars().count() > 255) {
        return Err(invalid_value("VersionDescription has at most 255 characters.".to_owned()));
    }
    template.last_assigned_version += 1;
    let number = template.last_assigned_version;
    template.versions.insert(number);
    let version = TemplateVersion {
        id: template.version_id(number),
        account: store.account(),
        number,
        description: given(description).map(str::to_owned),
        created_by: op.call.principal.arn.clone(),
        created_unix_ms: store.now_unix_ms,
        data,
    };
    store.put(&version)?;
    Ok(version)
}

fn describe(template: &LaunchTemplate, version: &TemplateVersion, resolves_alias: bool) -> Result<Value, AwsError> {
    let mut data = version.data()?;
    if resolves_alias && let Some(Value::String(image_id)) = data.get_mut("ImageId") {
        *image_id = resolve_image_id(std::mem::take(image_id));
    }
    Ok(json!({
        "LaunchTemplateId": template.id,
        "LaunchTemplateName": template.name,
        "VersionNumber": version.number,
        "VersionDescription": version.description,
        "CreateTime": version.created_unix_ms / 1_000,
        "CreatedBy": version.created_by,
        "DefaultVersion": version.number == template.default_version,
        "LaunchTemplateData": data,
    }))
}

fn check_count(versions: &[String]) -> Result<(), AwsError> {
    match versions.len() > VERSIONS_PER_REQUEST_MAX {
        true => Err(invalid_value(format!("A request can name at most {VERSIONS_PER_REQUEST_MAX} versions."))),
        false => Ok(()),
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CreateRequest {
    launch_template_id: Option<String>,
    launch_template_name: Option<String>,
    source_version: Option<String>,
    version_description: Option<String>,
    launch_template_data: Map<String, Value>,
    resolve_alias: bool,
}

pub struct CreateLaunchTemplateVersion;

impl Ec2Operation for CreateLaunchTemplateVersion {
    ec2_operation!(CreateLaunchTemplateVersion, CreateRequest, Write, kinds::LAUNCH_TEMPLATE);

    fn targets(store: &Store<'_>, request: &CreateRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![TemplateName(&request.launch_template_id, &request.launch_template_name).target(store)])
    }

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let mut template = TemplateName(&request.launch_template_id, &request.launch_template_name).get(store)?;
            let mut data = match given(&request.source_version) {
                Some(source) => template.version(store, source)?.data()?,
                None => json!({}),
            };
            for (name, value) in &request.launch_template_data {
                data[name] = value.clone();
            }
            let version = add_version(op, store, &mut template, &request.version_description, validated(&data)?)?;
            store.put(&template)?;
            Ok(json!({"LaunchTemplateVersion": describe(&template, &version, request.resolve_alias)?}))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeleteRequest {
    launch_template_id: Option<String>,
    launch_template_name: Option<String>,
    versions: Vec<String>,
}

pub struct DeleteLaunchTemplateVersions;

impl Ec2Operation for DeleteLaunchTemplateVersions {
    ec2_operation!(DeleteLaunchTemplateVersions, DeleteRequest, Write, kinds::LAUNCH_TEMPLATE);

    fn targets(store: &Store<'_>, request: &DeleteRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![TemplateName(&request.launch_template_id, &request.launch_template_name).target(store)])
    }

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        check_count(&request.versions)?;
        op.transact(|store| {
            let mut template = TemplateName(&request.launch_template_id, &request.launch_template_name).get(store)?;
            let numbers = request.versions.iter().map(|text| template.parse_version(text));
            let (mut deleted, mut failed) = (Vec::new(), Vec::new());
            for number in numbers.collect::<Result<Vec<_>, _>>()? {
                let mut item = json!({
                    "LaunchTemplateId": template.id, "LaunchTemplateName": template.name, "VersionNumber": number,
                });
                let (code, message) = if number == template.default_version {
                    ("unexpectedError", "The default version cannot be deleted. Set another one first.")
                } else if template.versions.remove(&number) {
                    store.delete::<TemplateVersion>(&template.version_id(number));
                    deleted.push(item);
                    continue;
                } else {
                    ("launchTemplateVersionDoesNotExist", "The launch template version does not exist.")
                };
                item["ResponseError"] = json!({"Code": code, "Message": message});
                failed.push(item);
            }
            store.put(&template)?;
            Ok(json!({
                "SuccessfullyDeletedLaunchTemplateVersions": deleted,
                "UnsuccessfullyDeletedLaunchTemplateVersions": failed,
            }))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DescribeRequest {
    launch_template_id: Option<String>,
    launch_template_name: Option<String>,
    versions: Vec<String>,
    min_version: Option<String>,
    max_version: Option<String>,
    resolve_alias: bool,
}

pub struct DescribeLaunchTemplateVersions;

impl Ec2Operation for DescribeLaunchTemplateVersions {
    ec2_operation!(DescribeLaunchTemplateVersions, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        check_count(&request.versions)?;
        let store = op.read().await?;
        let name = TemplateName(&request.launch_template_id, &request.launch_template_name);
        let is_alias = |version: &String| [LATEST, DEFAULT].contains(&version.as_str());
        let templates = match name.is_given() {
            true => vec![name.get(&store)?],
            false if !request.versions.is_empty() && request.versions.iter().all(is_alias) => store.all()?,
            false => return Err(missing("LaunchTemplateId or LaunchTemplateName")),
        };
        let mut all = BTreeMap::new();
        for template in &templates {
            let bound = |text: &Option<String>| given(text).map(|text| template.parse_version(text)).transpose();
            let range = bound(&request.min_version)?.unwrap_or(0)..=bound(&request.max_version)?.unwrap_or(i64::MAX);
            let requested = match request.versions.is_empty() {
                true => template.versions.iter().map(i64::to_string).collect(),
                false => request.versions.clone(),
            };
            for text in requested {
                let version = template.version(&store, &text)?;
                if range.contains(&version.number) {
                    // The newest version comes first.
                    let order = format!("{}/{:019}", template.id, i64::MAX - version.number);
                    all.insert(order, (template, version));
                }
            }
        }
        op.page_of("LaunchTemplateVersions", all.into_iter().collect(), |(template, version)| {
            describe(template, &version, request.resolve_alias)
        })
    }
}
