//! This node's certificate, its connections to other nodes, and the port where hosts join.

use crate::database_certificates::DatabaseCertificates;
use crate::join::MetaLedger;
use crate::settings::Settings;
use anyhow::{Context, Result};
use breakwater_dax_contract as dax;
use breakwater_identity::{AliasCertificate, Ca, Credentials, JoinService, Joining, PeerIdentity, load_ca};
use breakwater_meta::MetaClient;
use breakwater_net::Listener;
use breakwater_transport::Transport;
use breakwater_types::{NodeKind, NodeName, SharedClock};
use futures::future::BoxFuture;
use std::sync::Arc;
use tokio::sync::watch;

pub struct Network {
    pub certificate: Arc<Credentials>,
    pub ca: Arc<Ca>,
    /// For the instances and functions that call the region under AWS's names.
    pub aws_names: Arc<AliasCertificate>,
    pub transport: Arc<Transport>,
    pub meta: MetaClient,
    pub database_certificates: Arc<DatabaseCertificates>,
    stop: watch::Sender<bool>,
}

impl Network {
    pub async fn start(settings: &Settings, clock: &SharedClock) -> Result<Network> {
        let common = &settings.common;
        let joining = Joining {
            dir: common.identity_dir.clone(),
            identity: PeerIdentity {
                name: common.name.clone(),
                kind: NodeKind::Control,
                zone: common.zone.clone(),
                region: common.region.clone(),
            },
            address: common.address,
            join: vec![],
            clock: clock.clone(),
        };
        let caches = settings.caches.own_addresses().map(|address| address.to_string());
        let databases = settings.databases.own_addresses().map(|address| address.to_string());
        let mut names: Vec<String> = settings.front_names.iter().cloned().chain(caches).chain(databases).collect();
        if let Some(first) = settings.dax_nodes {
            names.extend((0..dax::NODES_MAX).map(|index| dax::node_address(*first.ip(), index).to_string()));
        }
        // Instances reach the front door at this address.
        names.push(breakwater_compute_contract::networks::API_ADDRESS.to_string());
        names.extend(breakwater_names_contract::certificate_names(&common.region));
        let ca = Arc::new(load_ca(&joining)?.with_front_names(&names)?);
        let certificate = joining.control_credentials(&ca)?;
        tokio::spawn(joining.clone().keep_renewed(certificate.clone(), Some(ca.clone())));

        let transport = Transport::new(certificate.clone(), Default::default());
        for node in common.control.iter().chain(&common.kms) {
            transport.set_address(&node.name, node.address);
        }
        let meta = MetaClient::new(transport.clone(), nearest_first(&common.name, &common.control));
        let aws_names = breakwater_names_contract::aws::certificate_names(&common.region);
        let network = Network {
            certificate: certificate.clone(),
            ca: ca.clone(),
            aws_names: Arc::new(AliasCertificate::new(ca.clone(), aws_names, clock.clone())),
            transport,
            meta: meta.clone(),
            database_certificates: Arc::new(DatabaseCertificates {
                joining,
                front_names: settings.front_names.clone(),
            }),
            stop: watch::Sender::new(false),
        };

        // This runs before the node's stores are open, because it certifies the kms-nodes that open them.
        let join = JoinService::new(&common.identity_dir, common.region.clone(), ca, Arc::new(MetaLedger(meta)))?;
        let listener = Listener::bind(common.at(settings.join_port)).await.context("join port")?;
        let stopped = network.stopped();
        tokio::spawn(async move { join.serve(listener, &certificate, stopped).await });
        Ok(network)
    }

    /// Completes when the listeners for other nodes should close.
    pub fn stopped(&self) -> BoxFuture<'static, ()> {
        let mut stop = self.stop.subscribe();
        Box::pin(async move {
            // An error means that the node is exiting.
            let _ = stop.wait_for(|stop| *stop).await;
        })
    }

    pub fn stop(&self) {
        self.stop.send_replace(true);
    }
}

/// This node, then the others.
fn nearest_first(me: &NodeName, control: &[breakwater_node::Named]) -> Vec<NodeName> {
    let mut names: Vec<NodeName> = control.iter().map(|c| c.name.clone()).collect();
    names.sort_by_key(|name| name != me);
    names
}
