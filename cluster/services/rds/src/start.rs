//! Starts RDS on a control node.

use crate::kept::KeepHandler;
use crate::{Context, Credentials, Hosts, SERVICE, Tokens};
use breakwater_resources::Platform;
use breakwater_signatures::Verifier;
use breakwater_sql_contract::PREFIX;
use breakwater_transport::Handler;
use std::net::SocketAddr;
use std::sync::Arc;

/// Also returns the handler for calls of sql-nodes. `first_endpoint` is where clients reach the first database.
pub fn start(
    platform: &Platform,
    first_endpoint: SocketAddr,
    sns: Arc<breakwater_sns::Context>,
    secrets: Arc<breakwater_secretsmanager::Context>,
) -> (Arc<Context>, Arc<dyn Handler>) {
    let (meta, clock, blobs) = (platform.meta.clone(), platform.clock.clone(), platform.blobs.clone());
    let (transport, nodes) = (platform.transport.clone(), platform.nodes.clone());
    let hosts = Arc::new(Hosts { transport, nodes, databases: platform.mirror(PREFIX) });
    let endpoint = (first_endpoint.ip().to_string(), first_endpoint.port());
    let tokens = Tokens {
        verifier: Verifier::new(platform.region.as_str(), platform.secret_keys.clone(), clock.clone()),
        authorizer: platform.authorizer.clone(),
        hosts: hosts.clone(),
        first_port: endpoint.1,
        clock: clock.clone(),
    };
    let handler = Arc::new(KeepHandler(blobs.clone(), tokens));
    let context =
        Arc::new(Context { meta, clock, hosts, endpoint, blobs, sns, secrets, formats: platform.formats.clone() });
    context.secrets.databases.get_or_init(|| Arc::new(Credentials(context.clone())));
    tokio::spawn(crate::keeper::keep(context.clone(), platform.leads()));
    tokio::spawn(crate::backups::keep_backups(context.clone(), platform.leads()));
    platform.mount(&SERVICE, &context);
    (context, handler)
}
