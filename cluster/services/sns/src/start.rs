//! Starts SNS on a control node.

use crate::{Context, KeyedLimit, Mailer, PATH, Pages, Queues, SERVICE, Sender};
use breakwater_meta::records::{NODES, NodeRecord, from_stored};
use breakwater_resources::Platform;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::watch;

pub struct Settings {
    /// Where clients reach the region, for the links in messages.
    pub url: String,
    pub smtp: Option<SocketAddr>,
    /// The server that has the queues of subscriptions.
    pub sqs: Option<String>,
    /// The region's certificate authority, for subscribers on its own hosts.
    pub ca_pem: Vec<u8>,
}

pub fn start(platform: &Platform, settings: Settings) -> Result<Arc<Context>, String> {
    let context = Arc::new(Context {
        under_way: platform.mirror(b"sns/"),
        meta: platform.meta.clone(),
        clock: platform.clock.clone(),
        url: settings.url,
        mailer: settings.smtp.map(|server| Mailer { server }),
        queues: Queues { server: settings.sqs },
        formats: platform.formats.clone(),
        fifo_publishers: KeyedLimit::new(1),
        load: Default::default(),
    });
    let nodes = platform.nodes.clone();
    let host_of = move |address| {
        let all = nodes.scan_prefix(NODES);
        let mut records = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        records.find(|node| node.rpc.ip() == address).map(|node| node.name)
    };
    let sender = Sender::new(&settings.ca_pem, Arc::new(host_of))?;
    let (signers, signer) = watch::channel(None);
    tokio::spawn(crate::delivery::deliver(context.clone(), sender, platform.leads(), signers));
    platform.mount(&SERVICE, &context);
    let pages = Pages { ctx: context.clone(), region: platform.region.clone(), signer };
    platform.route(PATH.trim_end_matches('/'), Arc::new(pages));
    Ok(context)
}
