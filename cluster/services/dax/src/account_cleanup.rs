//! DAX's part in the reset and the deletion of an account: the nodes of its clusters.

use crate::clusters::delete_nodes;
use crate::context::Context;
use breakwater_dax_contract::{CLUSTERS, ClusterRecord, LISTS};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct DaxCleanup(pub Arc<Context>);

impl AccountCleanup for DaxCleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![CLUSTERS.into(), LISTS.into()]
    }

    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            let mut ids = Vec::new();
            for nodes in purge.find(CLUSTERS, |cluster: &ClusterRecord| cluster.account == *purge.account()).await? {
                if purge.write(vec![nodes.unchanged()], delete_nodes(&nodes)).await? {
                    ids.push(nodes.record.id);
                }
            }
            while !ids.is_empty() && purge.wait().await {
                let running = self.0.hosts.poll().await;
                ids.retain(|id| running.contains_key(id));
            }
            Ok(())
        })
    }
}
