//! The network interfaces of load balancers. Elastic Load Balancing creates them as its service-linked role, and only
//! that role may change or delete them.

use crate::store::Store;
use breakwater_aws::{AwsError, Call};
use breakwater_compute_contract::resource;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// The requester, and the owner of the attachment, in descriptions.
pub const REQUESTER: &str = "amazon-elb";

/// Marks the interface with this id as a load balancer's.
#[derive(Serialize, Deserialize)]
pub struct BalancerInterface {
    pub id: String,
    pub account: AccountId,
    /// It names the load balancer.
    pub description: String,
}

resource!(BalancerInterface, "load-balancer-interface");

/// IAM lets no user create or assume a role with this path.
pub fn balancer_role_arn(account: &AccountId) -> String {
    let path = "aws-service-role/elasticloadbalancing.amazonaws.com";
    format!("arn:aws:iam::{account}:role/{path}/AWSServiceRoleForElasticLoadBalancing")
}

pub fn is_balancer_role(call: &Call) -> bool {
    let role = call.principal.session.as_ref().and_then(|session| session.role.as_ref());
    role.is_some_and(|(_, arn)| *arn == balancer_role_arn(&call.scope.account))
}

pub fn is_of_balancer(store: &Store<'_>, interface_id: &str) -> Result<bool, AwsError> {
    Ok(store.find::<BalancerInterface>(interface_id)?.is_some())
}
