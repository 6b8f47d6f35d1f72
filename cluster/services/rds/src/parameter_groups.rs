//! DB parameter groups: PostgreSQL's parameters with values of one's own. Which there are, and what they take, a host with that
//! version says.

use crate::parameters::{self, Further};
use crate::prelude::*;
use breakwater_meta::Compare;
use breakwater_sql_contract::{FaultKind, NodeRequest, NodeResponse, Parameter};
use breakwater_types::Scope;
use serde::Serialize;
use std::collections::BTreeMap;

const FAMILY: &str = "postgres";
const CHANGES_MAX: usize = 20;

/// A value, and whether it counts only from an instance's next start on.
type Set = (String, bool);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParameterGroupRecord {
    pub name: String,
    /// As `postgres15`.
    pub family: String,
    pub description: String,
    pub parameters: BTreeMap<String, Set>,
    pub tags: BTreeMap<String, String>,
}

impl Resource for ParameterGroupRecord {
    const KIND: Kind = PARAMETER_GROUP;

    fn tags(&mut self) -> &mut BTreeMap<String, String> {
        &mut self.tags
    }
}

pub fn family_of(version: &str) -> String {
    format!("{FAMILY}{}", version.split('.').next().unwrap_or_default())
}

impl ParameterGroupRecord {
    fn shown(&self, scope: &Scope) -> Value {
        json!({
            "DBParameterGroupName": self.name,
            "DBParameterGroupFamily": self.family,
            "Description": self.description,
            "DBParameterGroupArn": PARAMETER_GROUP.arn(scope, &self.name).to_string(),
        })
    }

    /// Those that every instance has that names none.
    fn default_of(family: &str) -> Self {
        ParameterGroupRecord {
            name: format!("default.{family}"),
            family: family.to_owned(),
            description: format!("Default parameter group for {family}"),
            parameters: BTreeMap::new(),
            tags: BTreeMap::new(),
        }
    }

    fn settings(&self) -> Vec<(String, String)> {
        self.parameters.iter().map(|(name, (value, _))| (name.clone(), value.clone())).collect()
    }
}

fn is_default(named: &str) -> bool {
    name_of(named).starts_with("default.")
}

fn unchangeable(named: &str) -> AwsError {
    invalid_parameter(format!("The parameter group {named} is a default one, which can't be changed."))
}

fn unknown_family(family: &str) -> AwsError {
    invalid_parameter(format!("ParameterGroupFamily {family} is not a valid parameter group family"))
}

/// A server's settings after some were changed. What counts from the next start on stays as it is.
fn changed(current: &[(String, String)], changes: &[(String, Option<Set>)]) -> Vec<(String, String)> {
    let mut settings: BTreeMap<String, String> = current.iter().cloned().collect();
    for (name, set) in changes {
        match set {
            Some((_, true)) => {}
            Some((value, false)) => drop(settings.insert(name.clone(), value.clone())),
            None => drop(settings.remove(name)),
        }
    }
    settings.into_iter().collect()
}

impl Context {
    /// Of a family, or none where no host has it.
    async fn known_parameters(&self, family: &str) -> Result<Vec<Parameter>, AwsError> {
        let version = family.strip_prefix(FAMILY).ok_or_else(|| unknown_family(family))?;
        match self.hosts.ask_one(version, |version| NodeRequest::Parameters { version }).await {
            Ok(NodeResponse::Parameters(all)) => Ok(all),
            Ok(_) => Err(AwsError::internal("an answer to another question")),
            Err(Ok(_)) => Err(unknown_family(family)),
            Err(Err(why)) => Err(AwsError::unavailable(why)),
        }
    }

    async fn families(&self) -> Vec<String> {
        let versions = self.hosts.all().await.into_iter().flat_map(|host| host.versions);
        let families: std::collections::BTreeSet<String> = versions.map(|version| family_of(&version)).collect();
        families.into_iter().collect()
    }

    /// A group by its name, a default one too.
    async fn parameter_group(&self, call: &Call, named: &str) -> Result<ParameterGroupRecord, AwsError> {
        let families = if is_default(named) { self.families().await } else { vec![] };
        let name = name_of(named);
        match families.iter().find(|family| name.strip_prefix("default.") == Some(family)) {
            Some(family) => Ok(ParameterGroupRecord::default_of(family)),
            None => Ok(self.existing::<ParameterGroupRecord>(call, named).await?.record),
        }
    }

    /// Puts an instance into the groups that a request names, and says what settings its server has then.
    #[breakwater_build::boxed]
    pub async fn join_groups(
        &self,
        call: &Call,
        instance: &mut InstanceRecord,
        further: &Further,
        version: &str,
    ) -> Result<Vec<(String, String)>, AwsError> {
        if let Some(named) = &further.subnet_group {
            instance.subnet_group = match named.as_str() {
                "default" => String::new(),
                _ => self.existing::<crate::subnet_groups::SubnetGroupRecord>(call, named).await?.record.name,
            };
        }
        if let Some(named) = &further.parameter_group {
            let group = self.parameter_group(call, named).await?;
            if group.family != family_of(version) {
                return Err(invalid_combination(format!(
                    "The Parameter Group {} with DBParameterGroupFamily {} cannot be used for this instance. Please use a \
                     Parameter Group with DBParameterGroupFamily {}",
                    group.name,
                    group.family,
                    family_of(version)
                )));
            }
            instance.parameter_group = if is_default(named) { String::new() } else { group.name };
        }
        match instance.parameter_group.as_str() {
            "" => Ok(vec![]),
            named => Ok(self.existing::<ParameterGroupRecord>(call, named).await?.record.settings()),
        }
    }

    /// Has each instance of a group take what was changed in it. In the same transaction as the group.
    async fn pass_on(
        &self,
        call: &Call,
        group: &ParameterGroupRecord,
        changes: &[(String, Option<Set>)],
        compares: &mut Vec<Compare>,
        ops: &mut Vec<breakwater_meta::Op>,
    ) -> Result<(), AwsError> {
        for member in self.all(call).await?.iter().filter(|instance| instance.parameter_group == group.name) {
            let found = self.named(call, &member.name).await?;
            let (mut instance, Some(mut database)) = (found.instance, found.database) else { continue };
            if database.record.fault.as_ref().is_some_and(|fault| fault.kind == FaultKind::IncompatibleParameters) {
                // The server is down, so its next start is the reboot that static parameters wait for.
                (database.record.settings, instance.record.has_pending) = (group.settings(), false);
            } else {
                database.record.settings = changed(&database.record.settings, changes);
                instance.record.has_pending |= changes.iter().any(|(_, set)| matches!(set, Some((_, true))));
            }
            compares.extend([instance.unchanged(), database.unchanged()]);
            ops.extend([instance.put()?, database.put()?]);
        }
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    #[serde(rename = "DBParameterGroupName")]
    name: String,
    #[serde(rename = "DBParameterGroupFamily")]
    family: String,
    description: String,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateDBParameterGroup;

impl OnResource for CreateDBParameterGroup {
    type Context = Context;
    type Request = CreateRequest;
    const NAME: &'static str = "CreateDBParameterGroup";
    const ACTION: &'static str = "rds:CreateDBParameterGroup";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = PARAMETER_GROUP;

    fn named(request: &CreateRequest) -> &str {
        &request.name
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = parameters::group_name("DBParameterGroupName", &request.name)?;
        if !ctx.families().await.contains(&request.family) {
            return Err(unknown_family(&request.family));
        }
        let mut tags = BTreeMap::new();
        add_tags(&mut tags, &request.tags)?;
        let (family, description) = (request.family, request.description);
        let group = ParameterGroupRecord { name, family, description, parameters: BTreeMap::new(), tags };
        ctx.commit(call, || async {
            let at = PARAMETER_GROUP.key(&call.scope, &group.name);
            if ctx.resource::<ParameterGroupRecord>(call, &group.name).await?.is_some() {
                let message = format!("Parameter group {} already exists", group.name);
                return Err(AwsError::client("DBParameterGroupAlreadyExists", message));
            }
            let response = json!({"DBParameterGroup": group.shown(&call.scope)});
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: vec![put(at, &group)?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Wish {
    #[serde(rename = "ParameterName")]
    name: Option<String>,
    #[serde(rename = "ParameterValue")]
    value: Option<String>,
    apply_method: Option<String>,
}

fn find<'k>(known: &'k [Parameter], wish: &Wish) -> Result<&'k Parameter, AwsError> {
    let name = wish.name.as_deref().unwrap_or_default();
    let found = known.iter().find(|parameter| parameter.name.eq_ignore_ascii_case(name));
    let found = found.ok_or_else(|| invalid_parameter(format!("Could not find parameter with name: {name}")))?;
    let is_pending = match wish.apply_method.as_deref() {
        Some("immediate") => false,
        Some("pending-reboot") => true,
        method => return Err(invalid_parameter(format!("Invalid apply method: {}", method.unwrap_or_default()))),
    };
    if found.is_static && !is_pending {
        return Err(invalid_combination("cannot use immediate apply method for static parameter"));
    }
    match found.is_modifiable {
        true => Ok(found),
        false => Err(invalid_parameter(format!("The parameter {name} cannot be modified."))),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    #[serde(rename = "DBParameterGroupName")]
    name: String,
    #[serde(default)]
    parameters: Vec<Wish>,
    #[serde(default)]
    reset_all_parameters: bool,
}

impl ModifyRequest {
    async fn carry_out(
        &self,
        ctx: &Context,
        call: &Call,
        changes: impl Fn(&ParameterGroupRecord) -> Vec<(String, Option<Set>)> + Sync,
    ) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut found = ctx.existing::<ParameterGroupRecord>(call, &self.name).await?;
            let changes = changes(&found.record);
            for (name, set) in &changes {
                match set {
                    Some(set) => drop(found.record.parameters.insert(name.clone(), set.clone())),
                    None => drop(found.record.parameters.remove(name)),
                }
            }
            let (mut compares, mut ops) = (vec![found.unchanged()], vec![found.put()?]);
            ctx.pass_on(call, &found.record, &changes, &mut compares, &mut ops).await?;
            Ok(Change { compares, ops, response: json!({"DBParameterGroupName": found.record.name}) })
        })
        .await
    }

    fn check(&self) -> Result<(), AwsError> {
        if is_default(&self.name) {
            return Err(unchangeable(&self.name));
        }
        match self.parameters.len() > CHANGES_MAX {
            true => Err(invalid_parameter(format!("At most {CHANGES_MAX} parameters can be changed in one request."))),
            false => Ok(()),
        }
    }
}

pub struct ModifyDBParameterGroup;

impl OnResource for ModifyDBParameterGroup {
    type Context = Context;
    type Request = ModifyRequest;
    const NAME: &'static str = "ModifyDBParameterGroup";
    const ACTION: &'static str = "rds:ModifyDBParameterGroup";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = PARAMETER_GROUP;

    fn named(request: &ModifyRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        request.check()?;
        let family = ctx.existing::<ParameterGroupRecord>(call, &request.name).await?.record.family;
        let known = ctx.known_parameters(&family).await?;
        let mut changes = Vec::new();
        for wish in &request.parameters {
            let parameter = find(&known, wish)?;
            let Some(value) = wish.value.clone() else {
                return Err(invalid_parameter(format!("The parameter {} needs a value.", parameter.name)));
            };
            changes
                .push((parameter.name.clone(), Some((value, wish.apply_method.as_deref() == Some("pending-reboot")))));
        }
        let version = family.trim_start_matches(FAMILY);
        let settings: Vec<(String, String)> =
            changes.iter().filter_map(|(name, set)| Some((name.clone(), set.as_ref()?.0.clone()))).collect();
        let check = |version| NodeRequest::Check { version, settings: settings.clone() };
        ctx.hosts.ask_one(version, check).await.map_err(|failure| match failure {
            Ok(lacking) => lacking,
            Err(why) => invalid_parameter(format!("Invalid parameter value: {why}")),
        })?;
        request.carry_out(ctx, call, |_| changes.clone()).await
    }
}

pub struct ResetDBParameterGroup;

impl OnResource for ResetDBParameterGroup {
    type Context = Context;
    type Request = ModifyRequest;
    const NAME: &'static str = "ResetDBParameterGroup";
    const ACTION: &'static str = "rds:ResetDBParameterGroup";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = PARAMETER_GROUP;

    fn named(request: &ModifyRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        request.check()?;
        if request.reset_all_parameters != request.parameters.is_empty() {
            return Err(invalid_combination("Either ResetAllParameters or Parameters must be specified."));
        }
        let family = ctx.existing::<ParameterGroupRecord>(call, &request.name).await?.record.family;
        let known = ctx.known_parameters(&family).await?;
        let named = request.parameters.iter().map(|wish| find(&known, wish).map(|found| found.name.clone()));
        let named: Vec<String> = named.collect::<Result<_, _>>()?;
        let resets = |group: &ParameterGroupRecord| {
            let all = group.parameters.keys().filter(|name| request.reset_all_parameters || named.contains(name));
            all.map(|name| (name.clone(), None)).collect()
        };
        request.carry_out(ctx, call, resets).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(rename = "DBParameterGroupName")]
    name: String,
}

pub struct DeleteDBParameterGroup;

impl OnResource for DeleteDBParameterGroup {
    type Context = Context;
    type Request = DeleteRequest;
    const NAME: &'static str = "DeleteDBParameterGroup";
    const ACTION: &'static str = "rds:DeleteDBParameterGroup";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = PARAMETER_GROUP;

    fn named(request: &DeleteRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        if is_default(&request.name) {
            return Err(unchangeable(&request.name));
        }
        ctx.commit(call, || async {
            let found = ctx.existing::<ParameterGroupRecord>(call, &request.name).await?;
            let name = &found.record.name;
            if ctx.all(call).await?.iter().any(|instance| instance.parameter_group == *name) {
                return Err(AwsError::client(
                    "InvalidDBParameterGroupState",
                    format!(
                        "One or more database instances are still members of this parameter group {name}, so the group \
                             cannot be deleted"
                    ),
                ));
            }
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(rename = "DBParameterGroupName")]
    name: Option<String>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeDBParameterGroups;

impl OnResource for DescribeDBParameterGroups {
    type Context = Context;
    type Request = DescribeRequest;
    const NAME: &'static str = "DescribeDBParameterGroups";
    const ACTION: &'static str = "rds:DescribeDBParameterGroups";
    const ACCESS: Access = Access::List;
    const KIND: Kind = PARAMETER_GROUP;

    fn named(request: &DescribeRequest) -> &str {
        request.name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let found = match &request.name {
            Some(name) => vec![ctx.parameter_group(call, name).await?],
            None => {
                let mut all: Vec<ParameterGroupRecord> = ctx.list(call).await?;
                all.extend(ctx.families().await.iter().map(|family| ParameterGroupRecord::default_of(family)));
                all
            }
        };
        let named = found.into_iter().map(|group| (group.name.clone(), group)).collect();
        let page = page(named, request.max_records, request.marker.as_deref())?;
        let shown = page.items.iter().map(|group| group.shown(&call.scope));
        Ok(paged("DBParameterGroups", shown.collect(), page.next))
    }
}

fn shown(parameter: &Parameter, set: Option<&Set>) -> Value {
    let is_pending = set.map_or(parameter.is_static, |(_, is_pending)| *is_pending);
    let mut shown = json!({
        "ParameterName": parameter.name,
        "Description": parameter.description,
        "Source": if set.is_some() { "user" } else { "engine-default" },
        "ApplyType": if parameter.is_static { "static" } else { "dynamic" },
        "DataType": parameter.kind,
        "IsModifiable": parameter.is_modifiable,
        "ApplyMethod": if is_pending { "pending-reboot" } else { "immediate" },
    });
    if let Some(range) = &parameter.range {
        shown["AllowedValues"] = range.as_str().into();
    }
    if let Some((value, _)) = set {
        shown["ParameterValue"] = value.as_str().into();
    }
    shown
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ParametersRequest {
    #[serde(rename = "DBParameterGroupName")]
    name: String,
    source: Option<String>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeDBParameters;

impl OnResource for DescribeDBParameters {
    type Context = Context;
    type Request = ParametersRequest;
    const NAME: &'static str = "DescribeDBParameters";
    const ACTION: &'static str = "rds:DescribeDBParameters";
    const ACCESS: Access = Access::List;
    const KIND: Kind = PARAMETER_GROUP;

    fn named(request: &ParametersRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ParametersRequest) -> Result<Value, AwsError> {
        let group = ctx.parameter_group(call, &request.name).await?;
        let known = ctx.known_parameters(&group.family).await?;
        let all = known.iter().map(|parameter| shown(parameter, group.parameters.get(&parameter.name)));
        let wished = all.filter(|shown| request.source.as_deref().is_none_or(|source| shown["Source"] == source));
        let named = wished.map(|shown| (shown["ParameterName"].as_str().unwrap_or_default().to_owned(), shown));
        let page = page(named.collect(), request.max_records, request.marker.as_deref())?;
        Ok(paged("Parameters", page.items, page.next))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DefaultsRequest {
    #[serde(rename = "DBParameterGroupFamily")]
    family: String,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeEngineDefaultParameters;

impl OnResource for DescribeEngineDefaultParameters {
    type Context = Context;
    type Request = DefaultsRequest;
    const NAME: &'static str = "DescribeEngineDefaultParameters";
    const ACTION: &'static str = "rds:DescribeEngineDefaultParameters";
    const ACCESS: Access = Access::List;
    const KIND: Kind = PARAMETER_GROUP;

    fn named(_request: &DefaultsRequest) -> &str {
        "*"
    }

    async fn handle(ctx: &Arc<Context>, _call: &Call, request: DefaultsRequest) -> Result<Value, AwsError> {
        let known = ctx.known_parameters(&request.family).await?;
        let named = known.iter().map(|parameter| (parameter.name.clone(), shown(parameter, None))).collect();
        let page = page(named, request.max_records, request.marker.as_deref())?;
        let mut defaults = paged("Parameters", page.items, page.next);
        defaults["DBParameterGroupFamily"] = request.family.into();
        Ok(json!({"EngineDefaults": defaults}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_server_gets_what_counts_at_once() {
        let text = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let set = |value: &str, is_pending| Some((value.to_owned(), is_pending));
        let changes = [
            ("work_mem".to_owned(), set("64", false)),
            ("max_connections".to_owned(), set("20", true)),
            ("jit".to_owned(), None),
        ];
        let before = text(&[("jit", "1"), ("max_connections", "10")]);
        assert_eq!(changed(&before, &changes), text(&[("max_connections", "10"), ("work_mem", "64")]));
    }

    #[test]
    fn a_static_parameter_waits_for_a_reboot() {
        let known = [Parameter {
            name: "max_connections".to_owned(),
            description: String::new(),
            kind: "integer".to_owned(),
            range: None,
            is_static: true,
            is_modifiable: true,
        }];
        let wish = |name: &str, method: &str| Wish {
            name: Some(name.to_owned()),
            value: None,
            apply_method: Some(method.to_owned()),
        };
        let code = |name, method| find(&known, &wish(name, method)).err().map(|e| e.code.into_owned());
        assert_eq!(code("max_connections", "pending-reboot"), None);
        assert_eq!(code("max_connections", "immediate").as_deref(), Some("InvalidParameterCombination"));
        assert_eq!(code("none", "immediate").as_deref(), Some("InvalidParameterValue"));
    }
}
