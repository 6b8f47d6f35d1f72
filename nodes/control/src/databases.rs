//! RDS, and where its databases are.

use crate::parts::Parts;
use crate::settings::Settings;
use breakwater_meta::Mirror;
use breakwater_rds as rds;
use breakwater_signatures::Verifier;
use breakwater_sql_contract::PREFIX;
use std::sync::Arc;

/// Starts what is done about databases without being asked, where this node leads the control store. With what answers sql-nodes.
pub fn start(
    settings: &Settings,
    parts: &Parts,
    sns: Arc<breakwater_sns::Context>,
    secrets: Arc<breakwater_secretsmanager::Context>,
) -> (Arc<rds::Context>, rds::KeepHandler) {
    let Parts { transport, meta, nodes, clock, blobs, guard, formats, .. } = parts.clone();
    let verifier = Verifier::new(parts.region.as_str(), parts.keys.clone(), clock.clone());
    let databases = Mirror::start(meta.clone(), PREFIX.to_vec());
    let hosts = Arc::new(rds::Hosts { transport, nodes, databases });
    let endpoint = (settings.databases.ip().to_string(), settings.databases.port());
    let tokens =
        rds::Tokens { verifier, authorizer: guard, hosts: hosts.clone(), first_port: endpoint.1, clock: clock.clone() };
    let handler = rds::KeepHandler(blobs.clone(), tokens);
    let context = Arc::new(rds::Context { meta, clock, hosts, endpoint, blobs, sns, secrets, formats });
    // Set once, at start.
    let _ = context.secrets.databases.set(Arc::new(rds::Credentials(context.clone())));
    tokio::spawn(rds::keep(context.clone(), parts.leads()));
    tokio::spawn(rds::keep_backups(context.clone(), parts.leads()));
    (context, handler)
}
