//! Issues the credentials of an EC2 instance's role.

use crate::service_roles::RoleAssumption;
use breakwater_aws::audit::ROLE_DELIVERY;
use breakwater_aws::{Identity, Principal};
use breakwater_compute_contract::Failure;
use breakwater_compute_contract::credentials::{
    CredentialsRequest, Outcome, REHEARSAL_VALIDITY_S_MIN, RoleCredentials, Session,
};
use breakwater_compute_contract::instances::Instance;
use breakwater_guard::records::{self, InstanceProfile, Kind, Role};
use breakwater_meta::Mirror;
use breakwater_rehearsal::Behaviour;
use breakwater_resources::Platform;
use breakwater_signatures::Credentials as _;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const SESSION_S: i64 = 6 * 3_600;
/// In rehearsal mode, compute-nodes serve credentials for this long.
const ROTATION_INTERVAL: Duration = Duration::from_secs(50);
const ROTATION_INTERVAL_S_MIN: i64 = 5;

pub struct InstanceRoles {
    pub platform: Arc<Platform>,
    /// A mirror of IAM's records.
    pub iam: Arc<Mirror>,
}

impl InstanceRoles {
    fn role_of(&self, instance: &Instance) -> Option<Role> {
        let association = instance.profile.as_ref()?;
        let entry = self.iam.get(&records::key(&instance.account, Kind::InstanceProfile, &association.name))?;
        let profile: InstanceProfile = records::read(&entry.value).ok()?;
        let name = profile.role.filter(|_| profile.id == association.profile_id)?;
        records::read(&self.iam.get(&records::key(&instance.account, Kind::Role, &name))?.value).ok()
    }

    fn assumption<'a>(&'a self, instance: &'a Instance, role: &'a Role) -> RoleAssumption<'a> {
        let (region, account) = (&self.platform.region, &instance.account);
        RoleAssumption {
            service: "ec2.amazonaws.com",
            region,
            account,
            role,
            source_arn: format!("arn:aws:ec2:{region}:{account}:instance/{}", instance.id),
            session_name: instance.id.clone(),
            unix_ms: self.platform.clock.unix_ms(),
        }
    }

    /// Returns the principal that an instance acts as, if its role trusts EC2. It serves to evaluate policies: no
    /// credentials are issued, and no event is recorded.
    pub fn principal(&self, instance: &Instance) -> Option<Arc<Principal>> {
        let role = self.role_of(instance)?;
        let assumption = Some(self.assumption(instance, &role)).filter(RoleAssumption::is_trusted)?;
        let mut session = assumption.unrecorded_session(SESSION_S);
        // The authorizer caches policies by access key id, so each instance keeps to one.
        (session.access_key_id, session.secret) = (instance.id.clone(), String::new());
        session.more.keys = vec![("ec2:SourceInstanceARN".to_owned(), assumption.source_arn)];
        Some(Arc::new(Principal {
            access_key_id: session.access_key_id.clone(),
            account: session.account.clone(),
            arn: session.arn.clone(),
            identity: Identity::Role(role.name),
            session: Some(Arc::new(session)),
        }))
    }

    async fn issue(
        &self,
        assumption: &RoleAssumption<'_>,
        has_token: bool,
        deadline: Instant,
    ) -> Result<Session, Failure> {
        let recorder = &*self.platform.recorder;
        let rehearsal = self.platform.rehearsals.active(assumption.account, Behaviour::Credentials);
        let duration_s = rehearsal.map_or(SESSION_S, |rehearsal| {
            REHEARSAL_VALIDITY_S_MIN + ROTATION_INTERVAL_S_MIN.max(rehearsal.scaled(ROTATION_INTERVAL).as_secs() as i64)
        });
        let mut session = assumption.session(recorder, duration_s, deadline).await.map_err(Failure::retryable)?;
        session.more.keys = vec![
            (ROLE_DELIVERY.to_owned(), if has_token { "2.0" } else { "1.0" }.to_owned()),
            ("ec2:SourceInstanceARN".to_owned(), assumption.source_arn.clone()),
        ];
        let token = self.platform.secret_keys.sessions().seal(&session);
        Ok(Session {
            token: token.ok_or_else(|| Failure::retryable("no session key is available"))?,
            access_key_id: session.access_key_id,
            secret: session.secret,
            issued_unix_s: session.issued_unix_s,
            expires_unix_s: session.expires_unix_s,
        })
    }
}

impl breakwater_ec2::Roles for InstanceRoles {
    fn credentials<'a>(
        &'a self,
        instance: &'a Instance,
        request: &'a CredentialsRequest,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Option<RoleCredentials>, Failure>> {
        Box::pin(async move {
            let Some(role) = self.role_of(instance) else { return Ok(None) };
            let assumption = self.assumption(instance, &role);
            let outcome = if !assumption.is_trusted() {
                Outcome::Untrusted
            } else if request.held_role_id.as_ref() == Some(&role.id) {
                Outcome::Unchanged
            } else {
                Outcome::Issued(self.issue(&assumption, request.has_token, deadline).await?)
            };
            Ok(Some(RoleCredentials { role_name: role.name, role_id: role.id, outcome }))
        })
    }
}
