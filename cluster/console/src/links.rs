//! Links that sign in once, which the region's operator creates with `breakwater console`.
//!
//! The control store has only the digest of a link's token. One transaction replaces that record with the record of a
//! session, so a link works once, whichever control nodes it is sent to.

use crate::asked::Asked;
use crate::events::{SignIn, Whom};
use crate::layout::{self, Notice};
use crate::reply::Reply;
use crate::session::{Person, Session};
use crate::{Console, PATH, assets, pages};
use breakwater_aws::AwsError;
use breakwater_guard::records::{self, Kind, User};
use breakwater_iam::errors;
use breakwater_meta::{Compare, MetaError, Op, Txn};
use breakwater_types::AccountId;
use breakwater_types::formats::RECOVERY;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use http::StatusCode;
use maud::html;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// It covers the records of passwords, and those of this file.
pub const LOGINS: &[u8] = b"control/login";
const PREFIX: &str = "control/login-link/";
/// In place of a password's generation, it marks a session that a link began.
pub const GENERATION: u64 = 0;
const SECONDS_MAX: u32 = 3_600;
/// How many expired records a new link deletes.
const DELETIONS_MAX: usize = 100;
const INVALID: &str = "This link has been used or has expired. Run `breakwater console` for a new one.";

/// An unused link, or the session that it began. From format 8 on.
#[derive(Serialize, Deserialize)]
struct Link {
    expires_unix_s: i64,
    person: Person,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LinkRequest {
    account: AccountId,
    user: String,
    seconds: u32,
}

fn token_key(token: &str) -> Vec<u8> {
    format!("{PREFIX}unused/{}", HEXLOWER.encode(&Sha256::digest(token))).into_bytes()
}

/// The session lasts only while this key exists.
pub fn session_key(session: &Session) -> Vec<u8> {
    format!("{PREFIX}session/{}", session.id).into_bytes()
}

fn unavailable(e: MetaError) -> AwsError {
    errors::unavailable(&e.to_string())
}

impl Console {
    /// The admin action that returns a new link's token.
    pub async fn create_link(&self, request: &[u8]) -> Result<Value, String> {
        let LinkRequest { account, user: name, seconds } =
            serde_json::from_slice(request).map_err(|e| e.to_string())?;
        if self.iam.formats.active() < RECOVERY {
            return Err("the region still has nodes of an older build: finish the upgrade first".to_owned());
        }
        let (meta, now) = (&self.iam.meta, self.now());
        let no_quorum = |e: MetaError| format!("signing in needs two of the three control nodes: {e}");
        let entry = meta.get(&records::key(&account, Kind::User, &name), self.deadline()).await.map_err(no_quorum)?;
        let entry = entry.ok_or_else(|| format!("account {account} has no user {name:?}: choose one with --user"))?;
        let user: User = records::read(&entry.value)?;
        let arn = records::arn(&account, Kind::User, &user.path, &user.name);
        let person = Person { account, user: Some(user.name), id: user.id, arn };
        let link = Link { expires_unix_s: now + i64::from(seconds.min(SECONDS_MAX)), person };
        let token = BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>());
        let mut expired = self.logins.scan_prefix(PREFIX.as_bytes());
        expired.retain(|entry| records::read::<Link>(&entry.value).is_ok_and(|link| link.expires_unix_s < now));
        let deletions = expired.iter().take(DELETIONS_MAX).map(|entry| Op::Delete { key: entry.key.to_vec() });
        let success = deletions.chain([Op::put(token_key(&token), records::write(&link)?)]).collect();
        meta.txn(Txn { success, ..Txn::default() }, self.deadline()).await.map_err(no_quorum)?;
        Ok(json!({ "token": token }))
    }
}

/// A script posts the token from the address's fragment. So a program that previews links doesn't use it up.
pub fn show() -> Reply {
    let content = html! {
        form #link method="post" action={(PATH) "/link"} { input type="hidden" name="link"; }
        noscript { p { "This link needs JavaScript. " a href={(PATH) "/sign-in"} { "Sign in with a password" } } }
        (assets::script("map/link.js"))
    };
    Reply::page(StatusCode::OK, layout::plain("Signing in", None, &content))
}

pub async fn sign_in(console: &Console, asked: &Asked) -> Reply {
    match redeem(console, asked).await {
        Ok(Some((name, value, seconds))) => Reply::go("").with_cookie(name, value, seconds),
        Ok(None) => {
            let content = html! { p { a href=(PATH) { "To the console" } } };
            let notice = Notice::Failed(INVALID.to_owned());
            Reply::page(StatusCode::FORBIDDEN, layout::plain("Sign in", Some(&notice), &content))
        }
        Err(e) => pages::refused::unavailable(&e),
    }
}

/// Returns the new session's cookie.
async fn redeem(console: &Console, asked: &Asked) -> Result<Option<(String, String, i64)>, AwsError> {
    let (meta, key) = (&console.iam.meta, token_key(asked.field("link")));
    let Some(entry) = meta.get(&key, console.deadline()).await.map_err(unavailable)? else { return Ok(None) };
    let Link { expires_unix_s, person } = records::read(&entry.value).map_err(AwsError::internal)?;
    if expires_unix_s < console.now() {
        return Ok(None);
    }
    let session = Session::begin(person.clone(), GENERATION, None, console.now());
    let record =
        records::write(&Link { expires_unix_s: session.expires_unix_s, person }).map_err(AwsError::internal)?;
    let txn = Txn {
        compares: vec![Compare::ModRevision(key.clone(), entry.mod_revision)],
        success: vec![Op::Delete { key }, Op::put(session_key(&session), record)],
        failure: vec![],
    };
    if !meta.txn(txn, console.deadline()).await.map_err(unavailable)?.succeeded {
        return Ok(None);
    }
    let event = SignIn { name: "ConsoleLogin", whom: Whom::Known(&session.person), failure: None, mfa: None };
    console.record(asked, event).await?;
    console.sealed(&session).map(Some).ok_or_else(|| AwsError::internal("no key to seal with"))
}

pub async fn sign_out(console: &Console, session: &Session) -> Result<(), AwsError> {
    let txn = Txn { success: vec![Op::Delete { key: session_key(session) }], ..Txn::default() };
    console.iam.meta.txn(txn, console.deadline()).await.map(drop).map_err(unavailable)
}
