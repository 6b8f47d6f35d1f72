//! Starts the observer behind the console's map, with the mirrors of the services that it shows.

use crate::services::Endpoints;
use breakwater_cloudwatch::{ALARM, ALARMS, Alarm};
use breakwater_consensus::Groups;
use breakwater_faults_contract::hosts::FaultController;
use breakwater_meta::Entry;
use breakwater_meta::records::from_stored;
use breakwater_resources::{Platform, ServiceContext};
use breakwater_topology::model::{Access, Category, Resource};
use breakwater_topology::{Observer, Sources};
use std::sync::Arc;

pub fn start(
    platform: &Platform,
    groups: &Arc<Groups>,
    tables: &Arc<breakwater_dynamodb::node::Context>,
    (rds, dax, caches, ec2): &Endpoints,
    fault_controller: Arc<dyn FaultController>,
) -> Arc<Observer> {
    let owner_kinds = [
        breakwater_rds::Context::TAGGED_KINDS,
        breakwater_elasticache::Context::TAGGED_KINDS,
        breakwater_dax::Context::TAGGED_KINDS,
    ];
    let sources = Sources {
        region: platform.region.clone(),
        groups: groups.clone(),
        tables: tables.clone(),
        databases: rds.hosts.databases.clone(),
        caches: caches.hosts.caches.clone(),
        dax: dax.hosts.clusters.clone(),
        ec2: ec2.clone(),
        owner_kinds: owner_kinds.concat(),
        alarms: platform.mirror(ALARMS),
        read_alarm,
    };
    Observer::start(platform, sources, fault_controller)
}

/// An alarm that scales in fires whenever its application is idle, which is no problem.
fn read_alarm(entry: &Entry) -> Option<Resource> {
    let alarm = from_stored::<Alarm>(&entry.value).ok().filter(|alarm| !alarm.only_scales_in())?;
    let arn = ALARM.arn(&alarm.scope, &alarm.name).as_str().to_owned();
    let access = Access {
        account: alarm.scope.account,
        action: "cloudwatch:DescribeAlarms",
        arn: arn.clone(),
        condition_keys: ALARM.condition_keys(&entry.value).ok()?,
        name: alarm.name.clone(),
    };
    Some(Resource {
        generation: alarm.transitioned_unix_ms.try_into().ok()?,
        state: Some(alarm.state.name()),
        ..Resource::new(arn, Category::Alarm, alarm.name, Some(access))
    })
}
