//! The associations of instances with IAM's instance profiles.

use super::given;
use super::record::{self, InstanceDetails, modifiable};
use crate::context::Context;
use crate::errors::{invalid_value, missing};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::{Store, store_error};
use crate::{ec2_operation, kinds};
use breakwater_aws::{Arn, AwsError, Call};
use breakwater_compute_contract::instances::{Instance, ProfileAssociation};
use breakwater_guard::records::{self, InstanceProfile, Kind, Role};
use breakwater_iam_contract::changes::is_profile_pending;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::OnceLock;

pub const PASS_ROLE: &str = "iam:PassRole";
const NAME_LENGTH_MAX: usize = 128;
const CONDITION_KEYS: &[&str] = &[
    "ec2:AvailabilityZone",
    "ec2:InstanceID",
    "ec2:InstanceProfile",
    "ec2:InstanceType",
    "ec2:MetadataHttpEndpoint",
    "ec2:MetadataHttpPutResponseHopLimit",
    "ec2:MetadataHttpTokens",
    "ec2:NewInstanceProfile",
    "iam:AssociatedResourceArn",
    "iam:PassedToService",
];

/// An instance profile that has a role.
pub struct Profile {
    name: String,
    pub arn: String,
    id: String,
    role_arn: String,
}

impl Profile {
    pub fn pass_role(&self, store: &Store<'_>, instance_id: &str) -> Target {
        Target::other(PASS_ROLE, Arn::raw(self.role_arn.as_str()))
            .with("iam:PassedToService", "ec2.amazonaws.com")
            .with("iam:AssociatedResourceArn", kinds::INSTANCE.arn(&store.scope, instance_id))
    }

    pub fn new_association(&self) -> ProfileAssociation {
        let (name, arn, profile_id) = (self.name.clone(), self.arn.clone(), self.id.clone());
        ProfileAssociation { association_id: kinds::new_id("iip-assoc"), name, arn, profile_id }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProfileSpecification {
    arn: Option<String>,
    name: Option<String>,
    /// The profile is read once, so that the one which is associated is the one which was authorized.
    #[serde(skip)]
    resolved: OnceLock<Result<Option<Profile>, AwsError>>,
}

fn iam_record<T: DeserializeOwned>(store: &Store<'_>, kind: Kind, name: &str) -> Result<Option<T>, AwsError> {
    let entry = store.context().parts.iam.get(&records::key(&store.scope.account, kind, name));
    entry.map(|entry| records::read(&entry.value).map_err(AwsError::internal)).transpose()
}

/// Waits until this node's mirror of IAM has the latest change of the profile that a request names. Another node may have
/// made that change just now. Returns the request's error if the profile hasn't propagated in rehearsal mode.
pub async fn await_latest(ctx: &Context, call: &Call, request: &Value) -> Result<Option<AwsError>, AwsError> {
    let member = |name: &str| request["IamInstanceProfile"][name].as_str().filter(|text| !text.is_empty());
    let name = member("Name").or_else(|| member("Arn")?.rsplit('/').next());
    let Some(name) = name.filter(|name| name.len() <= NAME_LENGTH_MAX) else { return Ok(None) };
    let key = records::key(&call.scope.account, Kind::InstanceProfile, name);
    if let Some(entry) = ctx.platform.meta.get(&key, call.deadline).await.map_err(store_error)?
        && !ctx.parts.iam.wait_for(entry.mod_revision, call.deadline).await
    {
        return Err(AwsError::unavailable("the mirror of IAM's records is behind"));
    }
    if !is_profile_pending(&ctx.platform.meta, &ctx.platform.rehearsals, call, name).await? {
        return Ok(None);
    }
    Ok(Some(match (member("Name"), member("Arn")) {
        (None, Some(arn)) => invalid_profile(arn, "arn", "Invalid IAM Instance Profile ARN"),
        _ => invalid_profile(name, "name", "Invalid IAM Instance Profile name"),
    }))
}

fn invalid_profile(value: &str, member: &str, reason: &str) -> AwsError {
    let value: String = value.chars().take(255).collect();
    invalid_value(format!("Value ({value}) for parameter iamInstanceProfile.{member} is invalid. {reason}"))
}

impl ProfileSpecification {
    /// None if it names no profile.
    pub fn resolve(&self, store: &Store<'_>) -> Result<Option<&Profile>, AwsError> {
        self.resolved.get_or_init(|| self.read(store)).as_ref().map(Option::as_ref).map_err(Clone::clone)
    }

    fn required(&self, store: &Store<'_>) -> Result<&Profile, AwsError> {
        self.resolve(store)?.ok_or_else(|| missing("IamInstanceProfile"))
    }

    /// Terraform retries on the wording of these errors, which is AWS's.
    fn read(&self, store: &Store<'_>) -> Result<Option<Profile>, AwsError> {
        let (value, name, member, noun) = match (given(&self.name), given(&self.arn)) {
            (None, None) => return Ok(None),
            (Some(name), _) => (name, name, "name", "name"),
            (None, Some(arn)) => (arn, arn.rsplit('/').next().unwrap_or(arn), "arn", "ARN"),
        };
        let invalid = |reason: String| invalid_profile(value, member, &reason);
        let unknown = || invalid(format!("Invalid IAM Instance Profile {noun}"));
        let account = &store.scope.account;
        let profile: InstanceProfile = iam_record(store, Kind::InstanceProfile, name)?.ok_or_else(unknown)?;
        let arn = records::arn(account, Kind::InstanceProfile, &profile.path, &profile.name);
        if given(&self.arn).is_some_and(|requested| requested != arn) {
            return Err(unknown());
        }
        let role = profile.role.map(|name| iam_record::<Role>(store, Kind::Role, &name)).transpose()?.flatten();
        let role = role.ok_or_else(|| invalid("The instance profile has no associated IAM Roles".to_owned()))?;
        let role_arn = records::arn(account, Kind::Role, &role.path, &role.name);
        Ok(Some(Profile { name: profile.name, arn, id: profile.id, role_arn }))
    }

    fn targets(&self, store: &Store<'_>, instance_id: &str) -> Result<Vec<Target>, AwsError> {
        let instance = record::target(store, instance_id)?;
        Ok(match self.resolve(store) {
            Ok(Some(profile)) => {
                vec![instance.with("ec2:NewInstanceProfile", &profile.arn), profile.pass_role(store, instance_id)]
            }
            // The handler returns the error.
            Ok(None) | Err(_) => vec![instance],
        })
    }
}

pub fn describe_profile(association: &ProfileAssociation) -> Value {
    json!({"Arn": association.arn, "Id": association.profile_id})
}

fn describe(store: &Store<'_>, id: &str, association: &ProfileAssociation, state: &str) -> Result<Value, AwsError> {
    Ok(json!({
        "AssociationId": association.association_id,
        "InstanceId": id,
        "IamInstanceProfile": describe_profile(association),
        "State": state,
        "Timestamp": store.get::<InstanceDetails>(id)?.profile_associated_unix_ms / 1_000,
    }))
}

/// The account's associations, each with its instance's id.
fn associations(store: &Store<'_>) -> Result<Vec<(String, ProfileAssociation)>, AwsError> {
    Ok(store.all::<Instance>()?.into_iter().filter_map(|instance| Some((instance.id, instance.profile?))).collect())
}

fn not_found(id: &str) -> AwsError {
    let id: String = id.chars().take(255).collect();
    AwsError::client("InvalidAssociationID.NotFound", format!("An invalid association-id of '{id}' was given"))
}

fn find(store: &Store<'_>, id: &str) -> Result<Option<(String, ProfileAssociation)>, AwsError> {
    Ok(associations(store)?.into_iter().find(|(_, association)| association.association_id == id))
}

/// The instance that a request about an association is authorized on.
fn instance_of(store: &Store<'_>, association_id: &str) -> Result<String, AwsError> {
    Ok(find(store, association_id)?.map_or_else(|| "*".to_owned(), |(instance_id, _)| instance_id))
}

fn associate(store: &mut Store<'_>, instance: Instance, profile: &Profile) -> Result<Value, AwsError> {
    let (association, id) = (profile.new_association(), instance.id.clone());
    let details = InstanceDetails { profile_associated_unix_ms: store.now_unix_ms, ..store.get(&id)? };
    store.put(&details)?;
    store.put(&Instance { profile: Some(association.clone()), ..instance })?;
    Ok(json!({"IamInstanceProfileAssociation": describe(store, &id, &association, "associating")?}))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AssociateRequest {
    instance_id: String,
    iam_instance_profile: ProfileSpecification,
}

pub struct AssociateIamInstanceProfile;

impl Ec2Operation for AssociateIamInstanceProfile {
    ec2_operation!(AssociateIamInstanceProfile, AssociateRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &[PASS_ROLE];

    fn targets(store: &Store<'_>, request: &AssociateRequest) -> Result<Vec<Target>, AwsError> {
        request.iam_instance_profile.targets(store, &request.instance_id)
    }

    async fn handle(op: &Invocation<'_>, request: &AssociateRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let instance = modifiable(store, &request.instance_id)?;
            if instance.profile.is_some() {
                let message = format!("There is an existing association for instance {}", instance.id);
                return Err(AwsError::client("IncorrectState", message));
            }
            let profile = request.iam_instance_profile.required(store)?;
            associate(store, instance, profile)
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReplaceRequest {
    association_id: String,
    iam_instance_profile: ProfileSpecification,
}

pub struct ReplaceIamInstanceProfileAssociation;

impl Ec2Operation for ReplaceIamInstanceProfileAssociation {
    ec2_operation!(ReplaceIamInstanceProfileAssociation, ReplaceRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &[PASS_ROLE];

    fn targets(store: &Store<'_>, request: &ReplaceRequest) -> Result<Vec<Target>, AwsError> {
        request.iam_instance_profile.targets(store, &instance_of(store, &request.association_id)?)
    }

    async fn handle(op: &Invocation<'_>, request: &ReplaceRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let (id, _) = find(store, &request.association_id)?.ok_or_else(|| not_found(&request.association_id))?;
            let (instance, profile) = (modifiable(store, &id)?, request.iam_instance_profile.required(store)?);
            associate(store, instance, profile)
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DisassociateRequest {
    association_id: String,
}

pub struct DisassociateIamInstanceProfile;

impl Ec2Operation for DisassociateIamInstanceProfile {
    ec2_operation!(DisassociateIamInstanceProfile, DisassociateRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &DisassociateRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![record::target(store, &instance_of(store, &request.association_id)?)?])
    }

    async fn handle(op: &Invocation<'_>, request: &DisassociateRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let found = find(store, &request.association_id)?;
            let (id, association) = found.ok_or_else(|| not_found(&request.association_id))?;
            let instance = Instance { profile: None, ..store.get(&id)? };
            store.put(&instance)?;
            Ok(json!({"IamInstanceProfileAssociation": describe(store, &id, &association, "disassociating")?}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    association_ids: Vec<String>,
}

pub struct DescribeIamInstanceProfileAssociations;

impl Ec2Operation for DescribeIamInstanceProfileAssociations {
    ec2_operation!(DescribeIamInstanceProfileAssociations, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let (store, ids) = (op.read().await?, &request.association_ids);
        let mut all = associations(&store)?;
        if let Some(id) = ids.iter().find(|id| !all.iter().any(|(_, one)| one.association_id == **id)) {
            return Err(not_found(id));
        }
        all.retain(|(_, one)| ids.is_empty() || ids.contains(&one.association_id));
        let described = all.iter().map(|(id, one)| Ok((id.clone(), describe(&store, id, one, "associated")?)));
        op.page("IamInstanceProfileAssociations", described.collect::<Result<_, AwsError>>()?)
    }
}
