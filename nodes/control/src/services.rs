//! The services of the control plane: the list of all, and the start of each.

use crate::dax::DaxHandler;
use crate::engines::{self, EnginesHandler};
use crate::environment_lookups::EnvironmentLookups;
use crate::instance_requests::InstanceRequestsHandler;
use crate::instance_roles::InstanceRoles;
use crate::objects::Buckets;
use crate::settings::Settings;
use anyhow::Result;
use breakwater_audit::AuditService;
use breakwater_aws::coverage::Covered;
use breakwater_cloudtrail::delivery::Periods;
use breakwater_compute_contract::View;
use breakwater_descriptions::{ServiceDescription, catalog};
use breakwater_dynamodb as dynamodb;
use breakwater_faults_contract::hosts::FaultController;
use breakwater_front::WebHandler;
use breakwater_guard::Guard;
use breakwater_kms_contract::Keys;
use breakwater_metrics_store::MetricsService;
use breakwater_node::Pages;
use breakwater_resources::{ExpireEvents, Platform};
use breakwater_transport::Kind;
use breakwater_types::{AccountId, NodeKind};
use std::sync::Arc;

/// Every service with its description. `tests/coverage.md` and several tests are derived from this list, and a node
/// that mounts another service doesn't start.
pub fn described_services() -> Vec<(&'static dyn Covered, &'static ServiceDescription)> {
    vec![
        (breakwater_iam::service(), &breakwater_iam::DESCRIPTION),
        (breakwater_sts::service(), &breakwater_sts::DESCRIPTION),
        (breakwater_cloudtrail::service(), &breakwater_cloudtrail::DESCRIPTION),
        (breakwater_kms::service(), &breakwater_kms::DESCRIPTION),
        (breakwater_secretsmanager::service(), &breakwater_secretsmanager::DESCRIPTION),
        (breakwater_ssm::service(), &breakwater_ssm::DESCRIPTION),
        (breakwater_inspector2::service(), &breakwater_inspector2::DESCRIPTION),
        (breakwater_rds::service(), &breakwater_rds::DESCRIPTION),
        (breakwater_elasticache::service(), &breakwater_elasticache::DESCRIPTION),
        (breakwater_dax::service(), &breakwater_dax::DESCRIPTION),
        (breakwater_ec2::service(), &breakwater_ec2::DESCRIPTION),
        (breakwater_elasticloadbalancing::service(), &breakwater_elasticloadbalancing::DESCRIPTION),
        (breakwater_elasticloadbalancing::classic_service(), &breakwater_elasticloadbalancing::DESCRIPTION),
        (breakwater_acm::service(), &breakwater_acm::DESCRIPTION),
        (breakwater_route53::service(), &breakwater_route53::DESCRIPTION),
        (breakwater_sns::service(), &breakwater_sns::DESCRIPTION),
        (breakwater_sqs::service(), &breakwater_sqs::DESCRIPTION),
        (breakwater_logs::service(), &breakwater_logs::DESCRIPTION),
        (breakwater_lambda::service(), &breakwater_lambda::DESCRIPTION),
        (breakwater_eventbridge::service(), &breakwater_eventbridge::DESCRIPTION),
        (breakwater_scheduler::service(), &breakwater_scheduler::DESCRIPTION),
        (breakwater_s3_management::service(), &breakwater_s3_management::DESCRIPTION),
        (breakwater_s3_management::control_service(), &breakwater_s3_management::DESCRIPTION),
        (breakwater_config::service(), &breakwater_config::DESCRIPTION),
        (breakwater_cloudwatch::service(), &breakwater_cloudwatch::DESCRIPTION),
        (breakwater_autoscaling::service(), &breakwater_autoscaling::DESCRIPTION),
        (breakwater_ec2_autoscaling::service(), &breakwater_ec2_autoscaling::DESCRIPTION),
        (breakwater_cloudformation::service(), &breakwater_cloudformation::DESCRIPTION),
        (breakwater_elasticbeanstalk::service(), &breakwater_elasticbeanstalk::DESCRIPTION),
        (breakwater_fis::service(), &breakwater_fis::DESCRIPTION),
        (breakwater_tagging::service(), &breakwater_tagging::DESCRIPTION),
        (breakwater_dynamodb_management::service(), &breakwater_dynamodb_management::DESCRIPTION),
        (dynamodb::streams_service(), &breakwater_dynamodb_management::DESCRIPTION),
    ]
}

pub fn all_services() -> Vec<&'static dyn Covered> {
    described_services().into_iter().map(|(service, _)| service).collect()
}

/// Makes the services' types of resource known to each other.
pub fn install_descriptions() {
    let mut descriptions = Vec::from_iter(described_services().into_iter().map(|(_, description)| description));
    // S3, DynamoDB and Elastic Load Balancing each have two APIs.
    descriptions.dedup_by_key(|description| description.namespace);
    catalog::install(descriptions);
}

/// The parts of the node that only some services need.
pub struct NodeParts {
    pub tables: Arc<dynamodb::node::Context>,
    pub iam: Arc<breakwater_iam::Context>,
    pub guard: Arc<Guard>,
    pub audit: Arc<AuditService>,
    pub series: Arc<MetricsService>,
    pub fault_controller: Arc<dyn FaultController>,
    pub ca: Arc<breakwater_identity::Ca>,
    pub database_certificates: Arc<dyn breakwater_rds::CertificateIssuer>,
}

/// The services whose endpoints the edge forwards to, and the records that the routes of DNS names follow from.
pub type Endpoints =
    (Arc<breakwater_rds::Context>, Arc<breakwater_dax::Context>, Arc<breakwater_elasticache::Context>, View);

pub fn start(
    platform: &Arc<Platform>,
    settings: &Settings,
    node: NodeParts,
    pages: &Pages,
) -> Result<(Endpoints, Vec<Arc<dyn WebHandler>>)> {
    let common = &settings.common;
    // The front door counts requests for unknown services under the first service.
    platform.mount(breakwater_dynamodb_management::service(), &node.tables);
    platform.mount(dynamodb::streams_service(), &node.tables);
    platform.mount(breakwater_iam::service(), &node.iam);
    platform.mount(breakwater_sts::service(), &node.iam);
    platform.clean_accounts_with(breakwater_dynamodb_management::TableCleanup);
    platform.clean_accounts_with(breakwater_iam::IamCleanup(platform.clock.clone()));

    let keys = breakwater_kms::start(platform, common.zone.clone());
    start_table_tasks(platform, settings, &node.tables, &keys);
    breakwater_dynamodb_management::balancing::start(&node.tables, &platform.tasks, pages);
    breakwater_dynamodb_management::splitting::start(&node.tables, &platform.tasks, pages);
    let front = common.at(settings.front_port);
    let secrets = breakwater_secretsmanager::start(platform, keys.clone(), settings.functions.clone(), front);
    let roles = Arc::new(InstanceRoles { platform: platform.clone(), iam: node.guard.mirror().clone() });
    let control: Vec<_> = common.control.iter().map(|control| control.name.clone()).collect();
    let parts = breakwater_ec2::Parts {
        keys: keys.clone(),
        iam: node.guard.mirror().clone(),
        roles: roles.clone(),
        metric_replicas: control.clone(),
    };
    let (ec2, compute) = breakwater_ec2::start(platform, settings.ec2.clone(), parts);
    breakwater_acm::start(platform, node.ca.clone(), ec2.mirror());
    let balancers = breakwater_elasticloadbalancing::start(platform, ec2.clone(), control.clone());
    let balancer_handler = Arc::new(breakwater_elasticloadbalancing::NodeRequests(balancers.clone()));
    let (iam, first_account) = (node.guard.mirror().clone(), common.account.clone());
    let instance_role = Box::new(move |instance: &_| roles.principal(instance));
    breakwater_ssm::start(
        platform,
        breakwater_ssm::Parts { keys: keys.clone(), iam, ec2: ec2.mirror(), first_account, instance_role },
    );
    breakwater_inspector2::start(platform, ec2.mirror(), pages);
    breakwater_tagging::start(platform);
    let queues = breakwater_sqs::Settings { url: settings.url.clone(), bytes_max: settings.queues_bytes_max };
    breakwater_sqs::start(platform, queues, keys.clone());
    let logs = breakwater_logs::start(platform, settings.logs_bytes_max, keys.clone());
    let lambda = breakwater_lambda::start(platform, settings.url.clone(), keys.clone());
    let sns = breakwater_sns::start(platform, sns_settings(settings), keys.clone()).map_err(anyhow::Error::msg)?;
    let parts = breakwater_eventbridge::Parts { audit: node.audit.clone(), logs, sns: sns.clone() };
    breakwater_eventbridge::start(platform, parts);
    breakwater_scheduler::start(platform);
    let (rds, sql_handler) = breakwater_rds::start(
        platform,
        settings.databases,
        settings.maintenance_windows,
        sns.clone(),
        secrets,
        keys.clone(),
        node.database_certificates.clone(),
    );
    breakwater_rds::serve_admin(&rds, pages);
    let dax = breakwater_dax::start(platform, settings.dax, settings.dax_nodes);
    let (caches, cache_handler) = breakwater_elasticache::start(platform, settings.caches, keys.clone());
    let s3 = breakwater_s3_management::start(platform, keys.clone(), sns.clone());
    crate::peer_buckets::connect(platform, s3.clone(), rds.clone());
    balancers.deliver_logs_to(s3.clone());
    ec2.deliver_logs_to(Box::new(crate::log_buckets::FlowLogBuckets(s3.clone())));
    let web = breakwater_s3::web_handler(platform, s3.clone());
    let (audit, history_interval) = (node.audit.clone(), settings.config_history_every);
    breakwater_config::start(platform, audit, s3.clone(), sns.clone(), keys.clone(), history_interval);
    let instances = View { mirror: ec2.mirror() };
    let names = instances.clone();
    let alarm_target = ec2.clone();
    let plan_instance_action: breakwater_cloudwatch::PlanInstanceAction =
        Box::new(move |account, action, id, deadline| {
            let ec2 = alarm_target.clone();
            Box::pin(async move { ec2.plan_alarm_action(&account, action, &id, deadline).await })
        });
    let cloudwatch =
        breakwater_cloudwatch::start(platform, node.series, control.clone(), sns.clone(), plan_instance_action);
    start_route53(platform, settings, &instances, cloudwatch.clone(), balancers.clone(), pages);
    start_fis(platform, common.account.clone(), cloudwatch.clone(), node.fault_controller);
    let groups = crate::scaling_groups::start(platform, ec2, balancers.clone(), cloudwatch.clone(), control.clone());
    breakwater_autoscaling::start(platform, Box::new(move |scope, alarm| cloudwatch.firing_revision(scope, alarm)));
    let stacks = breakwater_cloudformation::start(platform, settings.url.clone());
    let parts = breakwater_elasticbeanstalk::environments::Parts {
        ec2: instances.clone(),
        lookups: Arc::new(EnvironmentLookups { groups, balancers }),
        public_addresses: settings.ec2.public_addresses,
        endpoint: settings.url.clone(),
        metric_replicas: control,
    };
    let (region, environments) = (platform.region.clone(), breakwater_elasticbeanstalk::start(platform, parts));
    let instances = Arc::new(InstanceRequestsHandler { region, ec2: instances, stacks, environments });
    let periods = Periods {
        files: settings.trail_files_every,
        digests: settings.trail_digests_every,
        stragglers: settings.trail_stragglers,
    };
    breakwater_cloudtrail::start(platform, node.audit, node.iam.mirror.clone(), periods, Arc::new(Buckets(s3)), sns);

    let kinds = &["rds/event/", "elasticache/event/", "dax/event/"];
    platform.tasks.spawn(ExpireEvents { clock: platform.clock.clone(), kinds });
    let dax_handler = Arc::new(DaxHandler::new(platform.clone(), node.guard, dax.clone()));
    let engines = EnginesHandler {
        sql: sql_handler,
        dax: dax_handler,
        caches: cache_handler,
        compute,
        instances,
        balancers: balancer_handler,
    };
    platform.transport.register(Kind::Engines, &engines::CALLERS, Arc::new(engines));
    for name in platform.mounts.lock().services.iter().map(|service| service.name) {
        anyhow::ensure!(
            all_services().into_iter().any(|service| service.name() == name),
            "{name} is missing from described_services"
        );
    }
    Ok(((rds, dax, caches, names), vec![breakwater_lambda::url_handler(platform, lambda), web]))
}

fn start_fis(
    platform: &Arc<Platform>,
    first_account: AccountId,
    cloudwatch: Arc<breakwater_cloudwatch::Context>,
    fault_controller: Arc<dyn FaultController>,
) {
    let alarm_state: breakwater_fis::AlarmState = Box::new(move |scope, name, deadline| {
        let cloudwatch = cloudwatch.clone();
        Box::pin(async move { Ok(cloudwatch.alarm_state(&scope, &name, deadline).await?.map(|state| state.name())) })
    });
    breakwater_fis::start(platform, breakwater_fis::Parts { first_account, alarm_state, fault_controller });
}

fn start_route53(
    platform: &Platform,
    settings: &Settings,
    ec2: &View,
    cloudwatch: Arc<breakwater_cloudwatch::Context>,
    balancers: Arc<breakwater_elasticloadbalancing::Context>,
    pages: &Pages,
) {
    let alarm_state: breakwater_route53::AlarmState = Box::new(move |scope, name, deadline| {
        let cloudwatch = cloudwatch.clone();
        Box::pin(async move { Ok(cloudwatch.alarm_state(&scope, &name, deadline).await?.map(|state| state.name())) })
    });
    let balancer_state: breakwater_route53::BalancerState = Box::new(move |name| {
        let balancers = balancers.clone();
        Box::pin(async move { balancers.alias_target(&name).await })
    });
    let mirror = ec2.mirror.clone();
    let public_addresses = settings.ec2.public_addresses;
    let parts = breakwater_route53::Parts { mirror: mirror.clone(), public_addresses, alarm_state, balancer_state };
    breakwater_route53::start(platform, parts);
    pages.set_status_part("zones", move || serde_json::json!(breakwater_route53::Snapshot::read(&mirror)));
}

fn sns_settings(settings: &Settings) -> breakwater_sns::Settings {
    let ca_file = Some(settings.common.identity_dir.join("ca.pem"));
    breakwater_sns::Settings { url: settings.url.clone(), smtp: settings.smtp, sqs: settings.sqs.clone(), ca_file }
}

/// Starts backups, decrypts the data keys of tables for data nodes, and follows whether their KMS keys can be used.
fn start_table_tasks(
    platform: &Platform,
    settings: &Settings,
    tables: &Arc<dynamodb::node::Context>,
    keys: &Arc<Keys>,
) {
    tables.keys.get_or_init(|| keys.clone());
    let handler = dynamodb::node::TableKeysHandler { context: tables.clone(), keys: keys.clone() };
    platform.transport.register(Kind::TableKeys, &[NodeKind::Dynamo], Arc::new(handler));
    let interval = settings.table_keys_every;
    platform.tasks.spawn(dynamodb::node::KeyStateTask { context: tables.clone(), keys: keys.clone(), interval });
    platform.tasks.spawn(dynamodb::node::EncryptionTask { context: tables.clone() });
    dynamodb::node::log_read_lags(platform, tables.clone());
    breakwater_dynamodb_management::transfers::start(platform, tables.clone());
    platform.tasks.spawn(breakwater_dynamodb_management::backups::BackupTask {
        context: tables.clone(),
        blobs: platform.blobs.clone(),
    });
}
