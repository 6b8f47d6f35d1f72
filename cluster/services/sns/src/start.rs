//! Starts SNS on a control node.

use crate::confirmation::{PATH, Pages};
use crate::http::Sender;
use crate::keyed_limit::KeyedLimit;
use crate::mail::Mailer;
use crate::mailbox::Mailbox;
use crate::queues::Queues;
use crate::record::DEFERRED;
use crate::tasks::{CollectGarbage, Deliver, LoadSigningKey, PublishDeferred};
use crate::{Context, SERVICE};
use breakwater_meta::records::{NODES, NodeRecord, from_stored};
use breakwater_resources::{Outbox, Platform};
use breakwater_service_keys::{DataKeyCache, Keys, ServiceKeys};
use std::net::SocketAddr;
use std::sync::Arc;

pub struct Settings {
    /// The region's address for clients, for the links in messages.
    pub url: String,
    pub smtp: Option<SocketAddr>,
    /// The SQS server of queues that are subscribed by ARN.
    pub sqs: Option<String>,
    /// The region's certificate authority, for subscribers on its own hosts.
    pub ca_file: Option<std::path::PathBuf>,
}

pub fn start(platform: &Platform, settings: Settings, keys: Arc<Keys>) -> Result<Arc<Context>, String> {
    let keys = ServiceKeys::new(platform, keys, "sns.amazonaws.com");
    let context = Arc::new(Context {
        pending: platform.mirror(b"sns/"),
        meta: platform.meta.clone(),
        clock: platform.clock.clone(),
        url: settings.url,
        mailer: settings.smtp.map(|server| Mailer { server }),
        mailbox: Mailbox::new(platform.meta.clone()),
        queues: Queues { server: settings.sqs },
        local_queues: platform.queues.clone(),
        functions: platform.functions.clone(),
        formats: platform.formats.clone(),
        rehearsals: platform.rehearsals.clone(),
        fifo_publishers: KeyedLimit::new(1),
        backlog: Default::default(),
        drops: platform.drops.clone(),
        signer: Default::default(),
        data_keys: DataKeyCache::new(keys.clone()),
        keys,
    });
    let nodes = platform.nodes.clone();
    let host_of = move |address| {
        let all = nodes.scan_prefix(NODES);
        let mut records = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        records.find(|node| node.rpc.ip() == address).map(|node| node.name)
    };
    let sender = Sender::new(settings.ca_file.clone(), Arc::new(host_of));
    platform.tasks.spawn(LoadSigningKey(context.clone()));
    platform.tasks.spawn(Deliver::new(context.clone(), sender, platform.tasks.leadership().clone()));
    platform.tasks.spawn(CollectGarbage(context.clone()));
    platform.tasks.spawn(Outbox::new(platform, platform.mirror(DEFERRED), PublishDeferred(context.clone())));
    platform.clean_accounts_with(crate::account_cleanup::SnsCleanup);
    platform.mount(&SERVICE, &context);
    let pages = Pages { ctx: context.clone(), region: platform.region.clone() };
    platform.route(PATH.trim_end_matches('/'), Arc::new(pages));
    Ok(context)
}
