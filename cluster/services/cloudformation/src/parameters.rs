//! Checks the values of parameters against the account and the template's rules. As at AWS, that is the first step of a
//! creation or update, and a failure rolls it back.

use crate::dynamic_references::parameter_value;
use crate::environment::{Environment, RegionState, previous_texts, values};
use crate::evaluation::evaluate;
use crate::execution::Execution;
use crate::prelude::*;
use breakwater_descriptions::stack::{Stop, is_transient};
use breakwater_resources::zones;
use breakwater_templates::{Inventory, Lookup, Scope, Template, text};
use std::collections::BTreeSet;

/// EC2's limit of the values in a filter.
const FILTER_VALUES_MAX: usize = 200;
const VPC: &str = "AWS::EC2::VPC::Id";

/// How EC2 lists the resources of a parameter type.
struct Listing {
    operation: &'static str,
    /// The lists that lead to the items in the response.
    path: &'static [&'static str],
    /// The filter, and the member of an item, that have the parameter's value.
    filter: &'static str,
    member: &'static str,
}

fn listing(kind: &str) -> Option<Listing> {
    let (operation, path, filter, member): (_, &'static [&'static str], _, _) = match kind {
        "AWS::EC2::Image::Id" => ("DescribeImages", &["Images"], "image-id", "ImageId"),
        "AWS::EC2::Instance::Id" => ("DescribeInstances", &["Reservations", "Instances"], "instance-id", "InstanceId"),
        "AWS::EC2::KeyPair::KeyName" => ("DescribeKeyPairs", &["KeyPairs"], "key-name", "KeyName"),
        "AWS::EC2::SecurityGroup::GroupName" => {
            ("DescribeSecurityGroups", &["SecurityGroups"], "group-name", "GroupName")
        }
        "AWS::EC2::SecurityGroup::Id" => ("DescribeSecurityGroups", &["SecurityGroups"], "group-id", "GroupId"),
        "AWS::EC2::Subnet::Id" => ("DescribeSubnets", &["Subnets"], "subnet-id", "SubnetId"),
        "AWS::EC2::Volume::Id" => ("DescribeVolumes", &["Volumes"], "volume-id", "VolumeId"),
        VPC => ("DescribeVpcs", &["Vpcs"], "vpc-id", "VpcId"),
        _ => return None,
    };
    Some(Listing { operation, path, filter, member })
}

/// Returns None if the stack may not list the resources.
async fn list(client: &Client, listing: &Listing, filtered: &[String]) -> Result<Option<Vec<Value>>, Stop> {
    let request = match filtered {
        [] => json!({}),
        _ => json!({"Filters": [{"Name": listing.filter, "Values": filtered}]}),
    };
    let mut items = match client.call::<Value>("ec2", listing.operation, request).await {
        Ok(response) => vec![response],
        Err(e) if is_transient(&e) => return Err(Stop::Retry),
        Err(_) => return Ok(None),
    };
    for name in listing.path {
        items = items.iter().filter_map(|item| item[name].as_array()).flatten().cloned().collect();
    }
    Ok(Some(items))
}

/// Returns the results by resource id, or None if the stack may not read them.
async fn look_up(client: &Client, lookup: &Lookup) -> Result<Option<BTreeMap<String, String>>, Stop> {
    let Some(own) = listing(&lookup.kind) else { return Ok(None) };
    let (id, attribute) = (own.member, lookup.attribute.as_deref());
    // These attributes of a VPC are the ids of other resources.
    let (listing, filtered) = match attribute {
        Some("DefaultNetworkAcl") => {
            let (path, member) = (&["NetworkAcls"], "NetworkAclId");
            (Listing { operation: "DescribeNetworkAcls", path, filter: "default", member }, Some("true"))
        }
        Some("DefaultSecurityGroup") => {
            let (path, member) = (&["SecurityGroups"], "GroupId");
            (Listing { operation: "DescribeSecurityGroups", path, filter: "group-name", member }, Some("default"))
        }
        _ => (own, None),
    };
    let result = |item: &Value| match attribute.filter(|_| filtered.is_none()) {
        None => text(&item[listing.member]),
        Some(attribute) => match attribute.strip_prefix("Tags.") {
            Some(key) => text(&item["Tags"].as_array()?.iter().find(|tag| tag["Key"] == key)?["Value"]),
            None => text(&item[attribute]),
        },
    };
    let items = list(client, &listing, &Vec::from_iter(filtered.map(str::to_owned))).await?;
    Ok(items.map(|items| items.iter().filter_map(|item| Some((text(&item[id])?, result(item)?))).collect()))
}

impl Execution {
    /// An update checks only what it changes: earlier releases accepted any value, and ignored rules.
    pub async fn check_parameters(
        &self,
        template: &Arc<Template>,
        texts: &BTreeMap<String, String>,
    ) -> Result<(), Stop> {
        let stack = &self.stack;
        let has_begun = stack.resources.iter().any(|deployed| deployed.changed_unix_ms > stack.started_unix_ms);
        if has_begun || stack.status.contains("ROLLBACK") {
            return Ok(());
        }
        let (mut old_texts, mut old_rules) = (BTreeMap::new(), Value::Null);
        if let Some(plan) = &stack.previous_plan
            && let text = plan.template.clone()
            && let Ok(old) = evaluate(&stack.scope, move || Template::read_stored(&text)).await?
        {
            (old_texts, old_rules) = (previous_texts(&old, plan, &stack.previous_options, texts), old.rules);
        }
        for parameter in &template.parameters {
            let elements =
                |texts: &BTreeMap<String, String>| match texts.get(&parameter.name).map(|one| parameter.value(one)) {
                    Some(Value::Array(values)) => values.iter().filter_map(text).collect(),
                    value => BTreeSet::from_iter(value.as_ref().and_then(text)),
                };
            let added = Vec::from_iter(&elements(texts) - &elements(&old_texts));
            if let Some(value) = self.first_missing(parameter.element_kind(), &added).await? {
                let name = &parameter.name;
                return Err(Stop::Failed(format!(
                    "Parameter validation failed: parameter value {value} for parameter name {name} does not exist."
                )));
            }
        }
        if template.rules == old_rules && *texts == old_texts {
            return Ok(());
        }
        // Only a template that an earlier release stored can have malformed rules here.
        let Ok(lookups) = template.rule_lookups() else { return Ok(()) };
        let mut inventory = Inventory::new();
        for lookup in lookups {
            let results = look_up(&self.client, &lookup).await?;
            inventory.extend(results.map(|results| (lookup, results)));
        }
        let region = RegionState::of(&self.ctx, &[]);
        let parameters = values(template, texts);
        let template = template.clone();
        let checked = stack.clone();
        let check =
            move || Scope::new(&template, &parameters, &Environment::new(&checked, &region)).check_rules(&inventory);
        Ok(evaluate(&stack.scope, check).await??)
    }

    /// Returns the first value that names nothing in the account.
    async fn first_missing(&self, kind: &str, given: &[String]) -> Result<Option<String>, Stop> {
        if kind == "AWS::EC2::AvailabilityZone::Name" {
            let (all, region) = (zones::all(&self.ctx.nodes), &self.stack.scope.region);
            let exists = |name: &str| all.iter().any(|zone| zone.as_str() == zones::own_name(region, name));
            return Ok(given.iter().find(|name| !exists(name)).cloned());
        }
        if let ("AWS::SSM::Parameter::Name", [name]) = (kind, given) {
            let result = parameter_value(&self.client, name).await;
            return Ok(result.is_err_and(|e| e.code == "ParameterNotFound").then(|| name.clone()));
        }
        let Some(listing) = listing(kind) else { return Ok(None) };
        for chunk in given.chunks(FILTER_VALUES_MAX) {
            let Some(items) = list(&self.client, &listing, chunk).await? else { break };
            let exists = |value: &String| items.iter().any(|item| item[listing.member] == *value);
            if let Some(value) = chunk.iter().find(|value| !exists(value)) {
                return Ok(Some(value.clone()));
            }
        }
        Ok(None)
    }
}
