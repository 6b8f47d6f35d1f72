//! Starts Systems Manager on a control node.

use crate::{Context, SERVICE};
use breakwater_kms_contract::Keys;
use breakwater_resources::Platform;
use std::sync::Arc;

pub fn start(platform: &Platform, keys: Arc<Keys>) {
    let context = Arc::new(Context { keys, meta: platform.meta.clone(), clock: platform.clock.clone() });
    let leads = platform.leads();
    tokio::spawn(crate::parameters::keep(context.clone(), Box::new(move || leads())));
    platform.mount(&SERVICE, &context);
}
