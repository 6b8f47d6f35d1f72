//! DescribeDBEngineVersions and DescribeOrderableDBInstanceOptions. The versions are those that hosts have installed.

use crate::classes::Class;
use crate::hosts::{major_version, matches_version, version_numbers};
use crate::parameter_groups::family_of;
use crate::prelude::*;

/// Every version is available, and PostgreSQL has no list of character sets or time zones.
pub const VERSIONS_IGNORED: &[&str] = &["IncludeAll", "ListSupportedCharacterSets", "ListSupportedTimezones"];
const LICENSE: &str = "postgresql-license";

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
                && matches_version(version, request.engine_version.as_deref())
                && request.family.as_ref().is_none_or(|family| *family == family_of(version))
        };
        let mut versions: Vec<String> = ctx.hosts.versions().await.into_iter().filter(is_requested).collect();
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
        let zones: Vec<Value> = ctx.hosts.zones().iter().map(|zone| json!({"Name": zone.to_string()})).collect();
        let is_offered = request.vpc != Some(false)
            && request.license_model.as_deref().is_none_or(|model| model == LICENSE)
            && request.availability_zone_group.as_deref().is_none_or(|group| group == call.scope.region.as_str());
        let versions = if is_offered { ctx.hosts.versions().await } else { BTreeSet::new() };
        let mut options = Vec::new();
        for version in versions.iter().filter(|version| matches_version(version, request.engine_version.as_deref())) {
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
