//! How built-in rotation functions read and change their secret.

use crate::prelude::*;
use crate::record::secret_key;
use crate::versions::{CURRENT, RequestValue, add_value};
use breakwater_aws::{Identity, Principal, RequestId};
use breakwater_types::Scope;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A rotation of a secret, as one step sees it.
pub struct Rotation<'r> {
    ctx: &'r Context,
    call: Call,
    pub secret: Secret,
    version: &'r str,
}

/// Returns a call for work that no client requested. It is neither authorized nor audited.
fn internal_call(ctx: &Context, scope: &Scope) -> Call {
    let principal = Principal {
        access_key_id: String::new(),
        account: scope.account.clone(),
        arn: "secretsmanager.amazonaws.com".to_owned(),
        identity: Identity::Anonymous,
        session: None,
    };
    Call {
        request_id: RequestId::random(),
        scope: Arc::new(scope.clone()),
        principal: Arc::new(principal),
        deadline: Instant::now() + TIMEOUT,
        source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        secure: true,
        user_agent: None,
        provenance: Default::default(),
        received_unix_ms: ctx.clock.unix_ms(),
        clock: ctx.clock.clone(),
        span: tracing::Span::current(),
        audit: None,
        content: None,
    }
}

impl<'r> Rotation<'r> {
    pub async fn of(ctx: &'r Context, scope: &Scope, name: &str, version: &'r str) -> Result<Rotation<'r>, String> {
        let call = internal_call(ctx, scope);
        let stored = ctx.store().find::<SecretRecord>(&call, secret_key(scope, name)).await;
        let record = stored.map_err(|e| e.to_string())?.ok_or("the secret was deleted")?.record;
        Ok(Rotation { ctx, call, secret: Secret::new(scope, record), version })
    }

    /// The version that the rotation creates.
    fn pending(&self) -> Result<&VersionRecord, String> {
        self.secret.record.version(self.version).ok_or_else(|| "the new version was deleted".to_owned())
    }

    /// Whether that version still lacks its value. It has one if the step is repeated.
    pub fn is_new(&self) -> Result<bool, String> {
        self.pending().map(VersionRecord::is_empty)
    }

    /// Decrypts a version's value and parses it as JSON.
    async fn value(&self, version: &VersionRecord) -> Result<Value, String> {
        let plaintext = self.ctx.open(&self.call, &self.secret, version).await.map_err(|e| e.to_string())?;
        let mut response = json!({});
        add_value(&plaintext, &mut response).map_err(|e| e.to_string())?;
        let text = response["SecretString"].as_str().ok_or("the secret's value isn't text")?;
        serde_json::from_str(text).map_err(|_| "the secret's value isn't JSON".to_owned())
    }

    pub async fn current(&self) -> Result<Value, String> {
        self.value(self.secret.record.staged(CURRENT).ok_or("the secret has no value yet")?).await
    }

    pub async fn next(&self) -> Result<Value, String> {
        self.value(self.pending()?).await
    }

    /// Stores the new version's value.
    pub async fn store(&self, next: &Value) -> Result<(), String> {
        let value = RequestValue { text: Some(next.to_string()), binary: None };
        let plaintext = value.encoded().map_err(|e| e.to_string())?.ok_or("no value")?;
        let (scope, record) = (&self.secret.scope, &self.secret.record);
        let (of, key) = ((scope, &record.id, self.secret.arn.as_str()), record.kms_key.as_deref());
        let sealed = self.ctx.seal(&self.call, of, key, self.version.to_owned(), &plaintext).await;
        let sealed = sealed.map_err(|e| e.to_string())?;
        let add = |record: &mut SecretRecord| {
            record.must_have_key_of(&self.secret.record)?;
            Ok((json!({}), record.add(scope, &sealed, &[])?))
        };
        self.ctx.change(&self.call, &self.secret, add).await.map(|_| ()).map_err(|e| e.to_string())
    }

    /// Makes the new version current.
    pub async fn finish(&self) -> Result<(), String> {
        let finish = |record: &mut SecretRecord| {
            record.move_stage(CURRENT, Some(self.version));
            Ok((json!({}), vec![]))
        };
        self.ctx.change(&self.call, &self.secret, finish).await.map(|_| ()).map_err(|e| e.to_string())
    }
}
