//! Starts Secrets Manager on a control node.

use crate::{Context, Functions, SERVICE};
use breakwater_kms_contract::Keys;
use breakwater_resources::Platform;
use std::net::SocketAddr;
use std::sync::Arc;

/// `front` is the address of this node's front door.
pub fn start(platform: &Platform, keys: Arc<Keys>, functions: Functions, front: SocketAddr) -> Arc<Context> {
    let (meta, clock) = (platform.meta.clone(), platform.clock.clone());
    let context = Arc::new(Context { keys, meta, clock, functions, front, databases: Default::default() });
    let (leads, also_leads) = (platform.leads(), platform.leads());
    tokio::spawn(crate::deletion::keep(context.clone(), Box::new(move || leads())));
    tokio::spawn(crate::rotator::rotate(context.clone(), Box::new(move || also_leads())));
    platform.mount(&SERVICE, &context);
    context
}
