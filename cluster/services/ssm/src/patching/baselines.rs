//! CreatePatchBaseline, GetPatchBaseline, UpdatePatchBaseline, DeletePatchBaseline, DescribePatchBaselines.

use super::record::{Baseline, Definition, KIND, PatchFilter, Registrations, Rule, Source};
use super::rules::{FILTER_KEYS, PatchState, Rules};
use super::{DEBIAN, ListRequest, WINDOWS, predefined};
use crate::inventory::compliance::{Severity, Status};
use crate::prelude::*;
use breakwater_commands_contract::patches::{Condition, PackageVersion, ScannedPackage};
use breakwater_resources::{RequestTags, Versioned, name_in};
use sha2::{Digest, Sha256};
use time::macros::format_description;

const BASELINES_MAX: usize = 50;

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FilterGroup {
    patch_filters: Vec<RequestFilter>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RequestFilter {
    key: String,
    values: Vec<String>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RuleGroup {
    patch_rules: Vec<RequestRule>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RequestRule {
    patch_filter_group: FilterGroup,
    #[serde(default)]
    compliance_level: Severity,
    #[serde(default)]
    enable_non_security: bool,
    approve_after_days: Option<u32>,
    approve_until_date: Option<String>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RequestSource {
    name: String,
    products: Vec<String>,
    configuration: String,
}

/// The members of both CreatePatchBaseline and UpdatePatchBaseline. The model passes each only its own.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WriteRequest {
    #[serde(default)]
    baseline_id: String,
    #[serde(default)]
    replace: bool,
    operating_system: Option<String>,
    client_token: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
    name: Option<String>,
    description: Option<String>,
    global_filters: Option<FilterGroup>,
    approval_rules: Option<RuleGroup>,
    approved_patches: Option<Vec<String>>,
    approved_patches_compliance_level: Option<Severity>,
    approved_patches_enable_non_security: Option<bool>,
    rejected_patches: Option<Vec<String>>,
    rejected_patches_action: Option<String>,
    sources: Option<Vec<RequestSource>>,
    available_security_updates_compliance_status: Option<Status>,
}

impl FilterGroup {
    fn into_filters(self) -> Vec<PatchFilter> {
        self.patch_filters.into_iter().map(|RequestFilter { key, values }| PatchFilter { key, values }).collect()
    }
}

impl WriteRequest {
    /// Returns `current` with the members that the request has.
    fn apply(self, current: Definition, operating_system: &str) -> Result<Definition, AwsError> {
        let rule = |rule: RequestRule| Rule {
            filters: rule.patch_filter_group.into_filters(),
            level: rule.compliance_level,
            includes_non_security: rule.enable_non_security,
            after_days: rule.approve_after_days,
            until_date: rule.approve_until_date,
        };
        let source = |RequestSource { name, products, configuration }| Source { name, products, configuration };
        let definition = Definition {
            name: self.name.unwrap_or(current.name),
            description: self.description.or(current.description),
            global_filters: self.global_filters.map_or(current.global_filters, FilterGroup::into_filters),
            rules: self.approval_rules.map_or(current.rules, |group| group.patch_rules.into_iter().map(rule).collect()),
            approved: self.approved_patches.unwrap_or(current.approved),
            approved_level: self.approved_patches_compliance_level.unwrap_or(current.approved_level),
            approved_includes_non_security: self
                .approved_patches_enable_non_security
                .unwrap_or(current.approved_includes_non_security),
            rejected: self.rejected_patches.unwrap_or(current.rejected),
            blocks_rejected: self.rejected_patches_action.map_or(current.blocks_rejected, |action| action == "BLOCK"),
            sources: self.sources.map_or(current.sources, |sources| sources.into_iter().map(source).collect()),
            available_updates_status: self
                .available_security_updates_compliance_status
                .or(current.available_updates_status),
        };
        validate(&definition, operating_system).map(|()| definition).map_err(AwsError::validation)
    }
}

fn validate(definition: &Definition, operating_system: &str) -> Result<(), String> {
    if definition.name.is_empty() {
        return Err("Name is required when Replace is true.".into());
    }
    if definition.name.starts_with("AWS-") {
        return Err("Names that begin with AWS- are reserved for predefined patch baselines.".into());
    }
    for rule in &definition.rules {
        let Some(date) = &rule.until_date else { continue };
        if rule.after_days.is_some() {
            return Err("A rule can have ApproveAfterDays or ApproveUntilDate, but not both.".into());
        }
        if time::Date::parse(date, format_description!("[year]-[month]-[day]")).is_err() {
            return Err(format!("ApproveUntilDate must be a date in the form YYYY-MM-DD, not '{date}'."));
        }
    }
    if operating_system != DEBIAN {
        return Ok(());
    }
    let mut filters = definition.rules.iter().flat_map(|rule| &rule.filters).chain(&definition.global_filters);
    if let Some(PatchFilter { key, .. }) = filters.find(|filter| !FILTER_KEYS.contains(&&*filter.key)) {
        return Err(format!("The filter key {key} is not valid for {DEBIAN}. Use {}.", FILTER_KEYS.join(", ")));
    }
    match definition.sources.is_empty() {
        true => Ok(()),
        false => Err(format!("Sources is not supported for {DEBIAN}. Configure apt's sources on the nodes.")),
    }
}

fn describe(baseline: &Baseline) -> Value {
    let group = |filters: &[PatchFilter]| {
        let filters: Value = filters.iter().map(|filter| json!({"Key": filter.key, "Values": filter.values})).collect();
        json!({"PatchFilters": filters})
    };
    let rule = |rule: &Rule| {
        json!({
            "PatchFilterGroup": group(&rule.filters),
            "ComplianceLevel": rule.level,
            "EnableNonSecurity": rule.includes_non_security,
            "ApproveAfterDays": rule.after_days,
            "ApproveUntilDate": rule.until_date,
        })
    };
    let source = |Source { name, products, configuration }: &Source| json!({"Name": name, "Products": products, "Configuration": configuration});
    let definition = &baseline.definition;
    json!({
        "BaselineId": baseline.id,
        "Name": definition.name,
        "Description": definition.description,
        "OperatingSystem": baseline.operating_system,
        "GlobalFilters": group(&definition.global_filters),
        "ApprovalRules": {"PatchRules": definition.rules.iter().map(rule).collect::<Value>()},
        "ApprovedPatches": definition.approved,
        "ApprovedPatchesComplianceLevel": definition.approved_level,
        "ApprovedPatchesEnableNonSecurity": definition.approved_includes_non_security,
        "RejectedPatches": definition.rejected,
        "RejectedPatchesAction": if definition.blocks_rejected { "BLOCK" } else { "ALLOW_AS_DEPENDENCY" },
        "Sources": definition.sources.iter().map(source).collect::<Value>(),
        "AvailableSecurityUpdatesComplianceStatus": definition.available_updates_status,
        "CreatedDate": seconds(baseline.created_unix_ms),
        "ModifiedDate": seconds(baseline.modified_unix_ms),
    })
}

/// A target of `tests/fuzz`, for a request and a package's name and section. No rule approves a rejected package.
pub fn fuzz_patch_rules(data: &[u8]) {
    let Ok((request, name, section)) = serde_json::from_slice::<(WriteRequest, String, String)>(data) else { return };
    let Ok(definition) = request.apply(Definition::default(), DEBIAN) else { return };
    let is_rejected = definition.rejected.contains(&name);
    let version = |is_security| PackageVersion {
        version: "1".into(),
        section: section.clone(),
        priority: "optional".into(),
        is_security,
    };
    let package = ScannedPackage {
        name,
        architecture: "all".into(),
        installed: version(false),
        installed_unix_ms: 0,
        update: Some(version(true)),
        condition: Condition::Installed,
    };
    let state = Rules { definition, product: "Debian12".into() }.evaluate(&package).state;
    assert!(!is_rejected || matches!(state, PatchState::InstalledOther | PatchState::InstalledRejected));
}

fn require_own(baseline: &Baseline) -> Result<(), AwsError> {
    match baseline.is_predefined() {
        true => Err(AwsError::validation("A predefined patch baseline can't be changed or deleted.")),
        false => Ok(()),
    }
}

pub struct CreatePatchBaseline;

impl ResourceOperation for CreatePatchBaseline {
    operation!(CreatePatchBaseline, WriteRequest, Access::Write);
    const TAGS: RequestTags<WriteRequest> = RequestTags::Adds(|request| &request.tags);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: WriteRequest) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        // The id follows from the token, so a retry finds the baseline that the first attempt created.
        let token = request.client_token.clone().unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
        let digest = hex::encode(Sha256::digest(format!("{}/{token}", call.scope.account)));
        let operating_system = request.operating_system.clone().unwrap_or_else(|| WINDOWS.to_owned());
        let now = ctx.clock.unix_ms();
        let baseline = Baseline {
            id: format!("pb-0{}", &digest[..16]),
            tags: API.new_tags_of(call, &request.tags)?,
            definition: request.apply(Definition::default(), &operating_system)?,
            operating_system,
            created_unix_ms: now,
            modified_unix_ms: now,
        };
        ctx.commit(call, || async {
            let registrations = Registrations::load(ctx, &call.scope).await?;
            let all = ctx.all::<Baseline>(call).await?;
            let response = json!({"BaselineId": baseline.id});
            if let Some(earlier) = all.iter().find(|earlier| earlier.id == baseline.id) {
                if earlier.definition != baseline.definition || earlier.operating_system != baseline.operating_system {
                    let message = "The client token was used before with other parameters.";
                    return Err(AwsError::client("IdempotentParameterMismatch", message));
                }
                return Ok(Change { compares: vec![], ops: vec![], response });
            }
            if all.len() >= BASELINES_MAX {
                let message = format!("An account can have at most {BASELINES_MAX} patch baselines.");
                return Err(AwsError::client("ResourceLimitExceededException", message));
            }
            let ops = vec![put(KIND.key(&call.scope, &baseline.id), &baseline)?, registrations.put()?];
            Ok(Change { compares: vec![registrations.unchanged()], ops, response })
        })
        .await
    }
}

pub struct UpdatePatchBaseline;

impl ResourceOperation for UpdatePatchBaseline {
    operation!(UpdatePatchBaseline, WriteRequest, Access::Write, KIND);

    fn name(request: &WriteRequest) -> &str {
        &request.baseline_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: WriteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut stored = Baseline::load(ctx, &call.scope, &request.baseline_id).await?;
            let baseline = &mut stored.record;
            require_own(baseline)?;
            let current = if request.replace { Definition::default() } else { baseline.definition.clone() };
            baseline.definition = request.clone().apply(current, &baseline.operating_system)?;
            baseline.modified_unix_ms = ctx.clock.unix_ms();
            Ok(Change { response: describe(baseline), compares: vec![stored.unchanged()], ops: vec![stored.put()?] })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IdRequest {
    pub baseline_id: String,
}

pub struct GetPatchBaseline;

impl ResourceOperation for GetPatchBaseline {
    operation!(GetPatchBaseline, IdRequest, Access::Read, KIND);

    fn name(request: &IdRequest) -> &str {
        &request.baseline_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: IdRequest) -> Result<Value, AwsError> {
        let baseline = Baseline::load(ctx, &call.scope, &request.baseline_id).await?.record;
        let mut response = describe(&baseline);
        response["PatchGroups"] = Registrations::load(ctx, &call.scope).await?.record.groups_of(&baseline.id).into();
        Ok(response)
    }
}

pub struct DeletePatchBaseline;

impl ResourceOperation for DeletePatchBaseline {
    operation!(DeletePatchBaseline, IdRequest, Access::Write, KIND);

    fn name(request: &IdRequest) -> &str {
        &request.baseline_id
    }

    /// Deleting a baseline that doesn't exist succeeds.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: IdRequest) -> Result<Value, AwsError> {
        let id = name_in(&request.baseline_id);
        predefined::all(&call.scope)
            .filter(|baseline| name_in(&baseline.id) == id)
            .try_for_each(|b| require_own(&b))?;
        ctx.commit(call, || async {
            let registrations = Registrations::load(ctx, &call.scope).await?;
            let Registrations { groups, defaults } = &registrations.record;
            if groups.values().chain(defaults.values()).any(|registered| registered == id) {
                let message = format!("The patch baseline {id} is a default, or is registered for a patch group.");
                return Err(AwsError::client("ResourceInUseException", message));
            }
            let stored = ctx.find::<Baseline>(call, id).await?;
            let compares = stored.iter().map(Versioned::unchanged).chain([registrations.unchanged()]).collect();
            Ok(Change {
                compares,
                ops: stored.iter().map(Versioned::delete).collect(),
                response: json!({"BaselineId": id}),
            })
        })
        .await
    }
}

pub async fn own_and_predefined(ctx: &Context, call: &Call) -> Result<Vec<Baseline>, AwsError> {
    Ok(ctx.all::<Baseline>(call).await?.into_iter().chain(predefined::all(&call.scope)).collect())
}

pub struct DescribePatchBaselines;

impl ResourceOperation for DescribePatchBaselines {
    operation!(DescribePatchBaselines, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        request.check_keys(&["NAME_PREFIX", "OWNER", "OPERATING_SYSTEM"], "ValidationException")?;
        let registrations = Registrations::load(ctx, &call.scope).await?.record;
        let mut all = own_and_predefined(ctx, call).await?;
        all.retain(|baseline| {
            request.matches(|key, value| match key {
                "NAME_PREFIX" => baseline.definition.name.starts_with(value),
                "OWNER" => value == "All" || value == if baseline.is_predefined() { "AWS" } else { "Self" },
                _ => baseline.operating_system == value,
            })
        });
        let identities =
            all.iter().map(|baseline| (baseline.id.clone(), baseline.identity(&call.scope, &registrations)));
        request.page("BaselineIdentities", identities.collect())
    }
}
