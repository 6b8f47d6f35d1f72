//! Handles requests from dax-nodes: for a client's permissions, and for credentials of their cluster's role.

use crate::service_roles::RoleAssumption;
use breakwater_aws::{About, Arn, Authorizer, Call, RequestId};
use breakwater_build::boxed;
use breakwater_dax as dax;
use breakwater_dax_contract::{ACTIONS, ClusterRecord, ControlRequest, ControlResponse, key};
use breakwater_guard::Guard;
use breakwater_guard::records::{self, Kind, Role};
use breakwater_meta::records::{from_message, from_stored, to_stored};
use breakwater_resources::{Platform, Tags, resource_tags};
use breakwater_signatures::{Credentials as _, Verifier};
use breakwater_transport::{Handler, Inbound, Refusal};
use breakwater_types::Scope;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::Instant;

const SERVICE: &str = "dax.amazonaws.com";
const SESSION_S: i64 = 3_600;

pub struct DaxHandler {
    dax: Arc<dax::Context>,
    verifier: Verifier,
    platform: Arc<Platform>,
    guard: Arc<Guard>,
}

impl DaxHandler {
    pub fn new(platform: Arc<Platform>, guard: Arc<Guard>, dax: Arc<dax::Context>) -> DaxHandler {
        let verifier = Verifier::new(platform.region.as_str(), platform.secret_keys.clone(), platform.clock.clone());
        DaxHandler { dax, verifier, platform, guard }
    }

    fn cluster(&self, id: &str) -> Result<ClusterRecord, String> {
        let entry = self.dax.hosts.clusters.get(&key(id)).ok_or("there is no such cluster")?;
        from_stored(&entry.value)
    }

    /// Verifies a signed text, and returns the actions that its signer may perform on the cluster.
    fn permissions(
        &self,
        (cluster, tags): (&ClusterRecord, &Tags),
        source: SocketAddr,
        signer: (&str, Option<&str>),
        (text, signature): (&str, &str),
    ) -> ControlResponse {
        let principal = match self.verifier.verify_text("dax", signer, text, signature) {
            Ok(principal) => principal,
            Err(e) => return ControlResponse::Refused(e.message.into_owned()),
        };
        let scope = Scope::new(cluster.account.clone(), self.platform.region.clone());
        let resource = Arn::new(&scope, "dax", &format!("cache/{}", cluster.name));
        let call = Call {
            request_id: RequestId::random(),
            scope: Arc::new(scope),
            principal,
            deadline: Instant::now(),
            source,
            secure: cluster.uses_tls,
            user_agent: None,
            provenance: Default::default(),
            received_unix_ms: self.platform.clock.unix_ms(),
            clock: self.platform.clock.clone(),
            span: tracing::Span::current(),
            audit: None,
            content: None,
        };
        let about =
            About { conditions: &|keys| resource_tags(keys, tags, None), policy: None, caller: None, owner: None };
        let is_allowed = |action: &&&'static str| self.guard.authorize(&call, action, &resource, &about).is_ok();
        ControlResponse::Permissions(ACTIONS.iter().filter(is_allowed).map(|action| (*action).to_owned()).collect())
    }

    #[boxed]
    async fn role(&self, cluster: &ClusterRecord, deadline: Instant) -> Result<ControlResponse, String> {
        let name = cluster.role.rsplit('/').next().unwrap_or_default();
        let entry = self.guard.mirror().get(&records::key(&cluster.account, Kind::Role, name));
        let Some(entry) = entry else {
            return Ok(ControlResponse::Refused(format!("there is no role {}", cluster.role)));
        };
        let role: Role = records::read(&entry.value)?;
        let assumption = RoleAssumption {
            service: SERVICE,
            region: &self.platform.region,
            account: &cluster.account,
            role: &role,
            source_arn: format!("arn:aws:dax:{}:{}:cache/{}", self.platform.region, cluster.account, cluster.name),
            session_name: format!("dax-{}", cluster.name),
            unix_ms: self.platform.clock.unix_ms(),
        };
        // The creator was allowed to pass this ARN, not a role of the same name with another path or account.
        if assumption.role_arn() != cluster.role {
            return Ok(ControlResponse::Refused(format!("there is no role {}", cluster.role)));
        }
        if !assumption.is_trusted() {
            return Ok(ControlResponse::Refused(format!("{} doesn't trust {SERVICE}", cluster.role)));
        }
        let session = assumption.session(&*self.platform.recorder, SESSION_S, deadline).await?;
        let token = self.platform.secret_keys.sessions().seal(&session).ok_or("no session key is available")?;
        let (access_key_id, secret) = (session.access_key_id, session.secret);
        Ok(ControlResponse::Role { access_key_id, secret, token, expires_unix_s: session.expires_unix_s })
    }

    async fn respond(&self, request: ControlRequest, deadline: Instant) -> Result<ControlResponse, String> {
        match request {
            ControlRequest::Permissions { cluster, source, access_key_id, token, text, signature } => {
                let cluster = self.cluster(&cluster)?;
                let tags = self.dax.cluster_tags(&cluster).await.map_err(|e| e.to_string())?;
                Ok(self.permissions((&cluster, &tags), source, (&access_key_id, token.as_deref()), (&text, &signature)))
            }
            ControlRequest::Role { cluster } => self.role(&self.cluster(&cluster)?, deadline).await,
        }
    }
}

impl Handler for DaxHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let response = self.respond(request, call.deadline).await.map_err(|e| (Refusal::Failed, e))?;
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
