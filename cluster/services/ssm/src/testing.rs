//! Systems Manager on a test's control node, without its background tasks.

use crate::{Context, Parts, SERVICE};
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_service_testkit::TestNode;
use std::sync::Arc;

pub async fn start() -> (TestNode, Arc<Context>) {
    let node = TestNode::start().await.unwrap();
    let platform = &node.platform;
    let (meta, clock) = (platform.meta.clone(), platform.clock.clone());
    let nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
    let parts = Parts {
        keys: Arc::new(Keys::new(platform.mirror(record::PREFIX), nodes, meta, platform.region.clone(), clock)),
        iam: platform.mirror(b"iam/"),
        ec2: platform.mirror(breakwater_compute_contract::PREFIX),
        first_account: node.scope.account.clone(),
        // Every profile has a role, with the permissions of the test's caller.
        instance_role: Box::new(|instance| {
            instance.profile.as_ref().map(|_| Arc::new(breakwater_aws::Principal::anonymous(instance.account.clone())))
        }),
    };
    let ctx = crate::start::context(platform, parts);
    platform.mount(&SERVICE, &ctx);
    (node, ctx)
}
