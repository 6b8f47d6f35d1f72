//! RunInstances.

use super::describe::{Describer, reservation};
use super::hosts::{self, Capacity, Health, Host};
use super::impairments::ClosedZones;
use super::launch_request::{Interface, Launch, RunRequest, decode_user_data};
use super::profiles::PASS_ROLE;
use super::record::{InstanceDetails, with_metadata_keys};
use super::types::InstanceType;
use super::{attributes, credits, from_template, given, metadata};
use crate::errors::{invalid_value, unsupported};
use crate::kinds::{self, Kind};
use crate::networks::{self, NewInterface};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::volumes::{self, VolumePlan};
use crate::{admission, ec2_operation, images};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState, PublicKey};
use breakwater_compute_contract::networks::Subnet;
use breakwater_compute_contract::snapshots::Snapshot;
use breakwater_compute_contract::volumes::VolumeSource;
use breakwater_types::{NodeName, Zone};
use serde_json::Value;
use std::collections::BTreeMap;

/// One transaction creates all instances of a request, with their volumes.
const INSTANCES_PER_REQUEST_MAX: usize = 50;
const VOLUMES_PER_REQUEST_MAX: usize = 100;
const INSTANCES_PER_ACCOUNT_MAX: usize = 1_000;

fn instance_target(store: &Store<'_>, request: &RunRequest) -> Target {
    let mut target = Target::created(kinds::INSTANCE)
        .with("ec2:InstanceType", request.instance_type())
        .with("ec2:EbsOptimized", request.ebs_optimized)
        .with("ec2:InstanceMarketType", "on-demand")
        .with("ec2:RootDeviceType", "ebs")
        .with("ec2:Tenancy", "default");
    if let Ok(options) = request.metadata_options.apply(metadata::DEFAULT) {
        target = with_metadata_keys(target, options);
    }
    match request.iam_instance_profile.resolve(store) {
        Ok(Some(profile)) => target.with("ec2:InstanceProfile", &profile.arn),
        Ok(None) | Err(_) => target,
    }
}

/// What an instance in this subnet uses and creates.
fn subnet_targets(
    store: &Store<'_>,
    request: &RunRequest,
    launch: &Launch,
    subnet: &Subnet,
) -> Result<Vec<Target>, AwsError> {
    let vpc = kinds::VPC.arn(&store.scope, &subnet.vpc_id);
    let interface = match &launch.network.interface {
        Interface::Existing(id) => {
            Target::of(kinds::NETWORK_INTERFACE, id).with("ec2:AssociatePublicIpAddress", subnet.maps_public_address)
        }
        Interface::New { has_public_address, .. } => Target::created(kinds::NETWORK_INTERFACE)
            .with("ec2:AssociatePublicIpAddress", has_public_address.unwrap_or(subnet.maps_public_address)),
    };
    let mut targets = vec![
        instance_target(store, request),
        Target::of(kinds::SUBNET, &subnet.id).with("ec2:Vpc", &vpc),
        interface.with("ec2:Vpc", &vpc).with("ec2:Subnet", kinds::SUBNET.arn(&store.scope, &subnet.id)),
    ];
    if let Interface::Existing(_) = launch.network.interface {
        // It replaces the default for a created kind, which would lack these keys.
        let created = Target::created(kinds::NETWORK_INTERFACE).with("ec2:Vpc", &vpc);
        targets.push(created.with("ec2:Subnet", kinds::SUBNET.arn(&store.scope, &subnet.id)));
    }
    for (_, mapping) in &launch.image.mappings {
        let mut volume = Target::created(kinds::VOLUME)
            .with("ec2:Encrypted", volumes::would_encrypt(store, mapping)?)
            .with("ec2:VolumeType", mapping.volume_type.as_deref().unwrap_or("gp2"));
        let snapshot = mapping.snapshot_id.as_ref().map(|id| store.find::<Snapshot>(id)).transpose()?.flatten();
        if let Some(snapshot) = &snapshot {
            volume = volume.with("ec2:ParentSnapshot", kinds::SNAPSHOT.arn(&store.scope, &snapshot.id));
        }
        if let Some(size_gib) = mapping.volume_size.or(snapshot.map(|snapshot| snapshot.size_gib.into())) {
            volume = volume.with("ec2:VolumeSize", size_gib);
        }
        targets.push(volume);
    }
    let zone = store.zone_name(&subnet.zone);
    Ok(targets.into_iter().map(|target| target.with("ec2:AvailabilityZone", &zone)).collect())
}

fn launch_targets(store: &Store<'_>, request: &RunRequest) -> Result<Vec<Target>, AwsError> {
    let mut targets = vec![images::target(store, &request.image_id)?];
    if let Ok(Some(profile)) = request.iam_instance_profile.resolve(store) {
        targets.push(profile.pass_role(store, "*"));
    }
    let Ok(launch) = request.resolve(store) else {
        // The handler returns the error.
        targets.push(instance_target(store, request));
        return Ok(targets);
    };
    // The zone is chosen later, so the caller needs permission for each candidate.
    for subnet in &launch.network.subnets {
        targets.extend(subnet_targets(store, request, launch, subnet)?);
    }
    if let Some(subnet) = launch.network.subnets.first() {
        let vpc = kinds::VPC.arn(&store.scope, &subnet.vpc_id);
        let groups = launch.network.group_ids.iter();
        targets.extend(groups.map(|id| Target::of(kinds::SECURITY_GROUP, id).with("ec2:Vpc", &vpc)));
    }
    let snapshots = launch.image.mappings.iter().filter_map(|(_, mapping)| mapping.snapshot_id.as_ref());
    targets.extend(snapshots.map(|id| Target::of(kinds::SNAPSHOT, id)));
    targets.extend(launch.key.iter().map(|key| key.target()));
    Ok(targets)
}

/// The least and the most instances to launch.
fn counts(store: &Store<'_>, request: &RunRequest, launch: &Launch) -> Result<(usize, usize), AwsError> {
    let (Ok(min @ 1..), Ok(max)) = (usize::try_from(request.min_count), usize::try_from(request.max_count)) else {
        return Err(invalid_value("MinCount and MaxCount must be at least 1".to_owned()));
    };
    if max < min {
        return Err(invalid_value("Maximum instance count must not be smaller than minimum instance count".to_owned()));
    }
    let existing = store.all::<Instance>()?.iter().filter(|one| one.state != InstanceState::Terminated).count();
    let allowed = INSTANCES_PER_REQUEST_MAX
        .min(VOLUMES_PER_REQUEST_MAX / launch.image.mappings.len().max(1))
        .min(INSTANCES_PER_ACCOUNT_MAX.saturating_sub(existing));
    if min > allowed {
        let message = format!(
            "You have requested more instances ({min}) than the limits allow ({allowed}). A request launches at most \
             {INSTANCES_PER_REQUEST_MAX} instances with {VOLUMES_PER_REQUEST_MAX} volumes, and an account has at most \
             {INSTANCES_PER_ACCOUNT_MAX} instances."
        );
        return Err(AwsError::client("InstanceLimitExceeded", message));
    }
    Ok((min, max.min(allowed)))
}

fn capacity(store: &Store<'_>, launch: &Launch, closed: &ClosedZones) -> Result<Capacity, AwsError> {
    let zones: Vec<&Zone> = launch.network.subnets.iter().map(|subnet| &subnet.zone).collect();
    closed.check(store, &zones)?;
    Capacity::of(store, |host| zones.contains(&&host.zone) && !closed.contains(&host.zone))
}

/// Returns a host for as many instances as fit.
fn place(
    mut capacity: Capacity,
    size: InstanceType,
    (min, max): (usize, usize),
    reachable: &BTreeMap<NodeName, Health>,
) -> Result<Vec<Host>, AwsError> {
    let mut hosts = Vec::new();
    while hosts.len() < max {
        match capacity.take(size, reachable) {
            Ok(host) => hosts.push(host),
            Err(error) if hosts.len() < min => return Err(error),
            Err(_) => break,
        }
    }
    Ok(hosts)
}

/// The volumes of one instance, in the order of the mappings.
async fn plan_volumes(op: &Invocation<'_>, launch: &Launch) -> Result<Vec<VolumePlan>, AwsError> {
    let mut plans = Vec::new();
    for (device, mapping) in &launch.image.mappings {
        let source = if *device == launch.image.root_device { VolumeSource::BaseImage } else { VolumeSource::Empty };
        plans.push(volumes::plan(op, mapping, source).await?);
    }
    Ok(plans)
}

/// The details of every instance of the request, without an id.
fn details(op: &Invocation<'_>, request: &RunRequest, size: InstanceType) -> Result<InstanceDetails, AwsError> {
    let (cores, threads) = size.topology();
    let differs = |requested: Option<i64>, default: u32| requested.is_some_and(|count| count != i64::from(default));
    if differs(request.cpu_options.core_count, cores) || differs(request.cpu_options.threads_per_core, threads) {
        return Err(unsupported("Only the default CPU options of a type are supported in this Region.".to_owned()));
    }
    let behavior = given(&request.instance_initiated_shutdown_behavior);
    let cpu_credits = given(&request.credit_specification.cpu_credits);
    Ok(InstanceDetails {
        id: String::new(),
        account: op.call.scope.account.clone(),
        client_token: op.client_token().unwrap_or_default().to_owned(),
        is_termination_disabled: request.disable_api_termination,
        is_stop_disabled: request.disable_api_stop,
        terminates_on_shutdown: behavior.map_or(Ok(false), attributes::terminates_on_shutdown)?,
        is_monitored: request.monitoring.enabled,
        is_ebs_optimized: request.ebs_optimized,
        cpu_credits: cpu_credits.map(|credits| credits::checked(size, credits)).transpose()?,
        auto_recovery: request.maintenance_options.auto_recovery.clone(),
        has_run: false,
        profile_associated_unix_ms: op.ctx.platform.clock.unix_ms(),
    })
}

/// Returns the id of a new instance's interface.
fn connect(store: &mut Store<'_>, launch: &Launch, instance_id: &str, zone: &Zone) -> Result<String, AwsError> {
    let network = &launch.network;
    let (private_address, has_public_address, description) = match &network.interface {
        Interface::Existing(id) => return Ok(networks::attach_interface(store, id, instance_id)?.id),
        Interface::New { private_address, has_public_address, description } => {
            (*private_address, *has_public_address, description.clone())
        }
    };
    let subnet = network.subnets.iter().find(|subnet| subnet.zone == *zone);
    let subnet = subnet.ok_or_else(|| AwsError::internal("the host is in no zone of the request"))?;
    // The subnet or a group may have been deleted since the request was authorized.
    let subnet: Subnet = store.get(&subnet.id)?;
    let group_ids = networks::resolve_groups(store, &subnet.vpc_id, &network.group_ids, &[])?;
    let new =
        NewInterface { instance_id, subnet: &subnet, group_ids, private_address, has_public_address, description };
    Ok(networks::create_interface(store, new)?.id)
}

pub struct RunInstances;

impl Ec2Operation for RunInstances {
    ec2_operation!(RunInstances, RunRequest, Write, kinds::INSTANCE);
    const CREATES: &'static [Kind] = &[kinds::INSTANCE, kinds::VOLUME, kinds::NETWORK_INTERFACE];
    const FURTHER_ACTIONS: &'static [&'static str] = &[PASS_ROLE];
    const CONDITION_KEYS: &'static [&'static str] = &[
        "ec2:AssociatePublicIpAddress",
        "ec2:AvailabilityZone",
        "ec2:EbsOptimized",
        "ec2:Encrypted",
        "ec2:ImageID",
        "ec2:InstanceMarketType",
        "ec2:InstanceProfile",
        "ec2:InstanceType",
        "ec2:IsLaunchTemplateResource",
        "ec2:KeyPairName",
        "ec2:LaunchTemplate",
        "ec2:MetadataHttpEndpoint",
        "ec2:MetadataHttpPutResponseHopLimit",
        "ec2:MetadataHttpTokens",
        "ec2:Owner",
        "ec2:ParentSnapshot",
        "ec2:Public",
        "ec2:RootDeviceType",
        "ec2:Subnet",
        "ec2:Tenancy",
        "ec2:VolumeSize",
        "ec2:VolumeType",
        "ec2:Vpc",
        "iam:AssociatedResourceArn",
        "iam:PassedToService",
    ];

    fn expand(store: &Store<'_>, request: &mut RunRequest, members: &Value) -> Result<Option<Value>, AwsError> {
        from_template::expand(store, request, members)
    }

    fn targets(store: &Store<'_>, request: &RunRequest) -> Result<Vec<Target>, AwsError> {
        let targets = launch_targets(store, request)?;
        Ok(match &request.used_template {
            Some(template) => template.extend_targets(store, targets),
            None => targets,
        })
    }

    /// Auto Scaling takes a dry run as proof that the caller may launch these instances.
    fn check_dry_run(store: &Store<'_>, request: &RunRequest) -> Result<(), AwsError> {
        request.resolve(store)?;
        request.iam_instance_profile.resolve(store).map(drop)
    }

    async fn handle(op: &Invocation<'_>, request: &RunRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let (launch, profile) = (request.resolve(&store)?, request.iam_instance_profile.resolve(&store)?);
        let size = InstanceType::named(request.instance_type())?;
        let (details, user_data) = (details(op, request, size)?, decode_user_data(&request.user_data)?);
        let metadata = request.metadata_options.apply(metadata::DEFAULT)?;
        let counts_before = counts(&store, request, launch)?;
        let create = |store: &mut Store<'_>,
                      (host, zone): (NodeName, &Zone),
                      plans: &[VolumePlan],
                      (reservation_id, launch_index): (&str, _)| {
            let id = kinds::INSTANCE.new_id();
            let instance = Instance {
                interface_id: connect(store, launch, &id, zone)?,
                id,
                account: store.account(),
                reservation_id: reservation_id.to_owned(),
                launch_index,
                host,
                zone: zone.clone(),
                image_id: request.image_id.clone(),
                instance_type: size.name(),
                vcpus: size.vcpus,
                memory_mib: size.memory_mib,
                state: InstanceState::Pending,
                generation: 1,
                is_forced: false,
                reason: None,
                root_device: launch.image.root_device.clone(),
                user_data: user_data.clone(),
                key: launch.key.as_ref().map(|key| PublicKey { name: key.name.clone(), openssh: key.openssh() }),
                profile: profile.map(|profile| profile.new_association()),
                metadata,
                launched_unix_ms: store.now_unix_ms,
                state_changed_unix_ms: store.now_unix_ms,
            };
            store.create(&instance)?;
            request.used_template.iter().try_for_each(|template| template.tag(store, &instance.id))?;
            store.put(&InstanceDetails { id: instance.id.clone(), ..details.clone() })?;
            for ((device, _), plan) in launch.image.mappings.iter().zip(plans) {
                volumes::create_attached(store, plan, &instance, device)?;
            }
            Ok::<_, AwsError>(instance)
        };
        // An invalid mapping is reported before a lack of capacity.
        let mut plans = vec![plan_volumes(op, launch).await?];
        // The zone is chosen later, so an instance must comply in each candidate.
        for Subnet { zone, .. } in &launch.network.subnets {
            op.admit_early(&|store| {
                create(store, (hosts::host_in(store, zone)?, zone), &plans[0], ("r-", 0)).map(drop)
            })
            .await?;
        }
        if op.is_dry_run() {
            return Err(admission::dry_run());
        }
        let closed = ClosedZones::draw(op, &store);
        let capacity_before = capacity(&store, launch, &closed)?;
        let reachable = hosts::probe(op.ctx, capacity_before.names()).await;
        for _ in 1..place(capacity_before, size, counts_before, &reachable)?.len() {
            plans.push(plan_volumes(op, launch).await?);
        }
        op.transact(|store| {
            let (min, max) = counts(store, request, launch)?;
            let hosts = place(capacity(store, launch, &closed)?, size, (min, max.min(plans.len())), &reachable)?;
            let (reservation_id, mut instances) = (kinds::new_id("r"), Vec::new());
            for ((host, plans), launch_index) in hosts.into_iter().zip(&plans).zip(0..) {
                instances.push(create(store, (host.name, &host.zone), plans, (&reservation_id, launch_index))?);
            }
            let describer = Describer::new(store)?;
            let described = instances.iter().map(|instance| describer.instance(instance));
            Ok(reservation(store, &reservation_id, described.collect::<Result<_, _>>()?))
        })
        .await
    }
}
