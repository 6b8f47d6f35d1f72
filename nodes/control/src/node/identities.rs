//! Registers this node, and starts what authenticates and authorizes callers.

use super::START_TIMEOUT;
use super::network::Network;
use super::stores::Stores;
use crate::session_keys;
use crate::settings::Settings;
use crate::signing_keys::{KeysHandler, KeysRouter};
use anyhow::Result;
use breakwater_accounts_contract::{AccountFence, SyncHandler};
use breakwater_guard::{Guard, Usages};
use breakwater_iam::last_use as usage;
use breakwater_iam::passwords::root;
use breakwater_iam::{self as iam, credentials};
use breakwater_iam_contract::DelayedAuthorizer;
use breakwater_meta::records::{self, NodeRecord};
use breakwater_meta::{MetaClient, Mirror, Op, Txn, formats};
use breakwater_node::{Common, Pages};
use breakwater_rehearsal::{DelayLog, Rehearsals};
use breakwater_signatures::SecretKeys;
use breakwater_transport::Kind;
use breakwater_types::{NodeKind, SharedClock};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::Instant;

pub struct Identities {
    /// It has the mirror of IAM's records and the secrets of access keys.
    pub iam: Arc<iam::Context>,
    pub guard: Arc<Guard>,
    pub delayed: Arc<DelayedAuthorizer>,
    /// The guard, behind the check for accounts that are being reset or deleted.
    pub fence: Arc<AccountFence>,
    pub usages: Arc<Usages>,
}

/// Stores this node's address and the formats that it reads.
async fn register(common: &Common, meta: &MetaClient, raft_id: u64) -> Result<()> {
    let record = NodeRecord {
        name: common.name.clone(),
        kind: NodeKind::Control,
        zone: common.zone.clone(),
        rpc: SocketAddr::new(common.address, common.rpc_port),
        raft_id,
        is_draining: false,
    };
    formats::declare(meta, &common.name, Instant::now() + START_TIMEOUT).await?;
    let value = records::to_stored(&record).map_err(anyhow::Error::msg)?;
    let txn = Txn { success: vec![Op::put(records::node_key(&common.name), value)], ..Txn::default() };
    meta.txn(txn, Instant::now() + START_TIMEOUT).await?;
    Ok(())
}

impl Identities {
    /// Waits for a quorum, and until this node's copies of the control store are current.
    pub async fn start(
        settings: &Settings,
        network: &Network,
        stores: &Stores,
        clock: &SharedClock,
        pages: &Pages,
    ) -> Result<Identities> {
        let (common, Network { transport, meta, .. }) = (&settings.common, network);
        let Stores { meta_group, formats: format, formats_mirror, .. } = stores;
        let deadline = || Instant::now() + START_TIMEOUT;
        let access_keys = Mirror::start(meta.clone(), credentials::PREFIX.to_vec());
        let sealing_keys = Mirror::start(meta.clone(), session_keys::PREFIX.to_vec());
        let rotation = session_keys::Keeper::rotation(meta.clone());
        let identities = Mirror::start(meta.clone(), breakwater_guard::records::PREFIX.to_vec());
        let rehearsals = Rehearsals::follow(meta.clone());
        pages.not_ready("waits for a quorum of control nodes");
        let root = credentials::load_first(&common.identity_dir, meta, clock, deadline()).await?;
        register(common, meta, stores.member.raft_id).await?;
        pages.not_ready("waits for the control store's contents");
        session_keys::make_first(meta, deadline()).await?;
        // A control node that lags behind may have filled the mirrors. No caller may be refused, or let in, because of
        // that.
        let revision = meta.revision(deadline()).await?;
        for mirror in [&access_keys, &identities, formats_mirror, &sealing_keys, &rotation] {
            anyhow::ensure!(mirror.wait_for(revision, deadline()).await, "the control store's contents didn't arrive");
        }

        let keys = Arc::new(SecretKeys::new(credentials::read(&access_keys)));
        tokio::spawn(credentials::follow(access_keys.clone(), keys.clone()));
        session_keys::Keeper {
            group: meta_group.clone(),
            meta: meta.clone(),
            mirror: sealing_keys.clone(),
            rotation,
            keys: keys.clone(),
            clock: clock.clone(),
            formats: format.clone(),
            period_s: settings.session_key_period_s,
        }
        .start();
        let handler = KeysHandler {
            group: meta_group.clone(),
            session_keys: sealing_keys,
            mirror: access_keys,
            region: common.region.clone(),
            clock: clock.clone(),
        };

        if let Some((account, password)) = root {
            tokio::spawn(root::load_first(meta.clone(), clock.clone(), format.clone(), account, password));
        }
        let guard =
            Guard::bounded(identities.clone(), common.region.as_str(), settings.callers.identities_stale_ms_max);
        let delayed = DelayedAuthorizer::new(guard.clone(), rehearsals.clone());
        let fence = AccountFence::new(delayed.clone(), identities.clone());
        let region = common.region.clone();
        let sync = SyncHandler { fence: fence.clone(), credentials: keys.clone(), region, clock: clock.clone() };
        let router = KeysRouter { for_data_nodes: Arc::new(handler), for_control_nodes: Arc::new(sync) };
        transport.register(Kind::Keys, &[NodeKind::Control, NodeKind::Dynamo], Arc::new(router));
        let usages = Usages::new(guard.clone());
        transport.register(Kind::Usage, &[NodeKind::Dynamo], Arc::new(usage::UsageHandler(usages.clone())));
        tokio::spawn(usage::keep(usages.clone(), meta.clone(), format.clone(), settings.callers.uses_every));
        let iam = Arc::new(iam::Context {
            meta: meta.clone(),
            mirror: identities.clone(),
            clock: clock.clone(),
            keys: keys.clone(),
            formats: format.clone(),
            issuers: Arc::new(iam::issuers::Issuers::default()),
            delays: DelayLog::start(meta.clone(), rehearsals.clone()),
            rehearsals,
        });
        Ok(Identities { iam, guard, delayed, fence, usages })
    }
}
