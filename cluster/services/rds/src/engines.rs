//! DescribeDBEngineVersions and DescribeOrderableDBInstanceOptions. The versions are those that hosts have installed.
//! An installed version also serves the earlier minor versions, if a request names one.

use crate::classes::Class;
use crate::hosts::{major_version, matches_version, offered_version, version_numbers};
use crate::parameter_groups::family_of;
use crate::prelude::*;
use breakwater_resources::event;

/// Every version is available, and PostgreSQL has no list of character sets or time zones.
pub const VERSIONS_IGNORED: &[&str] = &["IncludeAll", "ListSupportedCharacterSets", "ListSupportedTimezones"];
const LICENSE: &str = "postgresql-license";

impl Context {
    async fn offered_versions(&self, requested: Option<&str>) -> BTreeSet<String> {
        self.hosts.versions().await.iter().filter_map(|installed| offered_version(installed, requested)).collect()
    }

    /// Returns the write of an event that names the program behind an instance, if that has another version.
    pub async fn version_event(&self, call: &Call, instance: &str, version: &str) -> Result<Option<Op>, AwsError> {
        let (_, installed) = self.hosts.any_with(version).await?;
        if installed == version {
            return Ok(None);
        }
        let message = format!("Engine version {version} is served by the installed PostgreSQL {installed}.");
        Ok(Some(event(API.name, &call.scope, self.clock.unix_ms(), instance, ("notification", message))?))
    }

    /// Applies the EngineVersion of a modification, which may be a later minor version. The servers stay as they are.
    pub async fn change_version(
        &self,
        call: &Call,
        instance: &str,
        database: &mut DatabaseRecord,
        requested: Option<&str>,
    ) -> Result<Option<Op>, AwsError> {
        let current = &database.version;
        let Some(version) = requested.filter(|_| !matches_version(current, requested)) else { return Ok(None) };
        let is_upgrade =
            major_version(version) == major_version(current) && version_numbers(version) > version_numbers(current);
        if !is_upgrade || !self.offered_versions(requested).await.contains(version) {
            return Err(invalid_combination(format!("Cannot upgrade postgres from {current} to {version}")));
        }
        version.clone_into(&mut database.version);
        self.version_event(call, instance, version).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VersionsRequest {
    engine: Option<String>,
    engine_version: Option<String>,
    #[serde(rename = "DBParameterGroupFamily")]
    family: Option<String>,
    #[serde(default)]
    default_only: bool,
    #[serde(default)]
    filters: Vec<Filter>,
    #[serde(flatten)]
    page: PageRequest,
}

pub struct DescribeDBEngineVersions;

impl ResourceOperation for DescribeDBEngineVersions {
    operation!(DescribeDBEngineVersions, VersionsRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, _call: &Call, request: VersionsRequest) -> Result<Value, AwsError> {
        let supported = ["db-parameter-group-family", "engine", "engine-mode", "engine-version", "status"];
        check_filters(&request.filters, &supported)?;
        let is_requested = |version: &String| {
            let passes = |filter: &Filter| match filter.name.as_str() {
                "db-parameter-group-family" => filter.has(&family_of(version)),
                "engine" => filter.has("postgres"),
                "engine-mode" => filter.has("provisioned"),
                "engine-version" => filter.has(version),
                _ => filter.has("available"),
            };
            request.filters.iter().all(passes)
                && request.engine.as_deref().is_none_or(|engine| engine == "postgres")
                && request.family.as_ref().is_none_or(|family| *family == family_of(version))
        };
        let offered = ctx.offered_versions(request.engine_version.as_deref()).await;
        let mut versions: Vec<String> = offered.into_iter().filter(is_requested).collect();
        if request.default_only {
            // CreateDBInstance defaults to the newest version.
            let newest = versions.iter().max_by_key(|version| version_numbers(version)).cloned();
            versions = newest.into_iter().collect();
        }
        let describe = |version: &String| {
            json!({
                "Engine": "postgres",
                "MajorEngineVersion": major_version(version),
                "EngineVersion": version,
                "DBParameterGroupFamily": family_of(version),
                "DBEngineDescription": "PostgreSQL",
                "DBEngineVersionDescription": format!("PostgreSQL {version}"),
                "ValidUpgradeTarget": [],
                "SupportsReadReplica": true,
                "SupportsLogExportsToCloudwatchLogs": false,
                "SupportsParallelQuery": false,
                "SupportsGlobalDatabases": false,
                "Status": "available",
            })
        };
        request.page.response("DBEngineVersions", versions.iter().map(|version| (version.clone(), describe(version))))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OptionsRequest {
    engine: String,
    engine_version: Option<String>,
    #[serde(rename = "DBInstanceClass")]
    class: Option<String>,
    license_model: Option<String>,
    availability_zone_group: Option<String>,
    vpc: Option<bool>,
    #[serde(flatten)]
    page: PageRequest,
}

pub struct DescribeOrderableDBInstanceOptions;

impl ResourceOperation for DescribeOrderableDBInstanceOptions {
    operation!(DescribeOrderableDBInstanceOptions, OptionsRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: OptionsRequest) -> Result<Value, AwsError> {
        validation::engine(&request.engine)?;
        let zones: Vec<Value> =
            ctx.hosts.zone_names(&call.scope.region).iter().map(|zone| json!({"Name": zone})).collect();
        let is_offered = request.vpc != Some(false)
            && request.license_model.as_deref().is_none_or(|model| model == LICENSE)
            && request.availability_zone_group.as_deref().is_none_or(|group| group == call.scope.region.as_str());
        let requested = request.engine_version.as_deref();
        let versions = if is_offered { ctx.offered_versions(requested).await } else { BTreeSet::new() };
        let mut options = Vec::new();
        for version in &versions {
            for class in Class::all().map(|class| class.size.class) {
                if request.class.as_ref().is_some_and(|requested| *requested != class) {
                    continue;
                }
                let option = json!({
                    "Engine": "postgres",
                    "EngineVersion": version,
                    "DBInstanceClass": class,
                    "LicenseModel": LICENSE,
                    "AvailabilityZones": zones,
                    "MultiAZCapable": zones.len() > 1,
                    "ReadReplicaCapable": true,
                    "Vpc": true,
                    "SupportsStorageEncryption": true,
                    "StorageType": "gp2",
                    "SupportsIAMDatabaseAuthentication": true,
                });
                options.push((format!("{version} {class}"), option));
            }
        }
        request.page.response("OrderableDBInstanceOptions", options)
    }
}
