//! The calls that create security groups or change their rules.

use super::ec2::{describe, filter, tagged};
use super::request::*;
use crate::prelude::*;
use crate::proactive::new_resources;
use crate::proactive::permissions::{GroupRule, rules_in, set_rules};
use crate::proactive::resource::{Resource, SECURITY_GROUP, elements, text};

/// A group is created with a rule that allows all outgoing traffic, and without rules for incoming traffic.
const RULES: Deferred = Deferred { rules: &[], names: &["ipPermissions", "ipPermissionsEgress"] };

pub async fn create(request: &Request<'_>) -> Proposal {
    let group = new_resources::security_group(request.scope(), request.input, Vec::new());
    Ok(vec![tagged(request, "security-group", group).deferring(&[RULES])])
}

/// A request names a group by its id, or by its name in the default VPC. Names are case-insensitive.
async fn find_group(request: &Request<'_>) -> Result<Resource, Undetermined> {
    if text(&request.input["GroupId"]).is_some() {
        return describe(request, SECURITY_GROUP, &request.input["GroupId"]).await;
    }
    let vpc_id = request.get("DescribeVpcs", filter("is-default", "true"), "/Vpcs/0/VpcId").await?;
    let input = filter("vpc-id", text(&vpc_id).unwrap_or_default());
    let groups = request.list("DescribeSecurityGroups", input, ("SecurityGroups", "NextToken")).await?;
    let name = request.text("GroupName");
    let has_name = |group: &&Value| text(&group["GroupName"]).is_some_and(|other| other.eq_ignore_ascii_case(name));
    let group = groups.iter().find(has_name).ok_or(Undetermined::Missing)?;
    Ok(Resource::new(SECURITY_GROUP, group.clone()).with_tags(&group["Tags"]))
}

/// Returns the rules after the request. `current` is the response of DescribeSecurityGroupRules.
fn changed_rules(operation: &str, input: &Value, current: &[Value]) -> Vec<GroupRule> {
    let permissions = elements(&input["IpPermissions"]).iter().chain([input]);
    let requested: Vec<GroupRule> = permissions.flat_map(|one| rules_in(one, operation.ends_with("Egress"))).collect();
    let is_revocation = operation.starts_with("Revoke");
    let mut rules = Vec::new();
    for rule in current {
        let id = &rule["SecurityGroupRuleId"];
        if !(is_revocation && elements(&input["SecurityGroupRuleIds"]).contains(id)) {
            // Of several updates of one rule, the last counts.
            let update = elements(&input["SecurityGroupRules"]).iter().rfind(|one| one["SecurityGroupRuleId"] == *id);
            let definition = update.map_or(rule, |update| &update["SecurityGroupRule"]);
            rules.extend(rules_in(definition, rule["IsEgress"] == true));
        }
    }
    if is_revocation {
        rules.retain(|rule| !requested.iter().any(|revoked| revoked.allows_same_traffic(rule)));
    } else {
        rules.extend(requested);
    }
    rules
}

pub async fn change_rules(request: &Request<'_>) -> Proposal {
    let group = find_group(request).await?;
    let input = filter("group-id", text(&group.description["GroupId"]).unwrap_or_default());
    let current = request.list("DescribeSecurityGroupRules", input, ("SecurityGroupRules", "NextToken")).await?;
    let rules = changed_rules(request.operation, request.input, &current);
    Ok(vec![Transition::change(group, |group| set_rules(group, &rules))])
}
