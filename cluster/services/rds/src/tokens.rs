//! IAM database authentication. A token is a presigned `rds-db` request to the database's endpoint.

use crate::addresses::Addresses;
use crate::hosts::Hosts;
use crate::instances::owner_of;
use breakwater_aws::query::Form;
use breakwater_aws::{About, Arn, Authorizer, Call, RequestId};
use breakwater_meta::records::from_stored;
use breakwater_signatures::{SignedRequest, Verifier};
use breakwater_sql_contract::{DatabaseRecord, key};
use breakwater_types::SharedClock;
use http::{HeaderMap, HeaderValue};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const SERVICE: &str = "rds-db";
const ACTION: &str = "rds-db:connect";
const AUTHORIZE_TIMEOUT: Duration = Duration::from_secs(5);

pub struct TokenVerifier {
    pub verifier: Verifier,
    pub authorizer: Arc<dyn Authorizer>,
    pub hosts: Arc<Hosts>,
    pub addresses: Addresses,
    pub clock: SharedClock,
}

/// Splits `HOST:PORT/?QUERY` into the host with its port, the port, and the query.
fn parts(token: &str) -> Option<(&str, u16, &str)> {
    let (host, query) = token.split_once("/?")?;
    Some((host, host.rsplit_once(':')?.1.parse().ok()?, query))
}

fn is_for(query: &str, user: &str) -> bool {
    let form = Form::parse(query.as_bytes());
    form.is_ok_and(|form| form.get("Action") == Some("connect") && form.get("DBUser") == Some(user))
}

impl TokenVerifier {
    /// Checks that a token authorizes a login as this database user. The error is for the sql-node's log.
    pub fn check(&self, database: &str, user: &str, token: &str) -> Result<(), String> {
        let record = self.hosts.databases.get(&key(database)).ok_or("the database does not exist")?;
        let record: DatabaseRecord = from_stored(&record.value)?;
        let (host, port, query) = parts(token).ok_or("the password is not a token")?;
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        if !self.addresses.is_endpoint(&record, name, port) || !is_for(query, user) {
            return Err("the token is for another endpoint or user".to_owned());
        }
        let mut headers = HeaderMap::new();
        headers.insert(http::header::HOST, HeaderValue::from_str(host).map_err(|e| e.to_string())?);
        let request = SignedRequest { method: "GET", path: "/", query: Some(query), headers: &headers, body: b"" };
        let principal = self.verifier.verify(SERVICE, false, &request).map_err(|e| e.code.into_owned())?;
        let (scope, _) = owner_of(&record).ok_or("the database has no owner")?;
        let resource = Arn::new(&scope, SERVICE, &format!("dbuser:{database}/{user}"));
        let call = Call {
            request_id: RequestId::random(),
            scope: Arc::new(scope),
            principal,
            deadline: Instant::now() + AUTHORIZE_TIMEOUT,
            source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            secure: true,
            user_agent: None,
            provenance: Default::default(),
            received_unix_ms: self.clock.unix_ms(),
            clock: self.clock.clone(),
            span: tracing::Span::current(),
            audit: None,
            content: None,
        };
        let about = About { conditions: &|_| {}, policy: None, caller: None, owner: None };
        self.authorizer.authorize(&call, ACTION, &resource, &about).map_err(|e| e.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_endpoint_and_user() {
        let (host, port, query) = parts("127.0.0.1:15432/?Action=connect&DBUser=a%40b&X-Amz-Date=1").unwrap();
        assert_eq!((host, port), ("127.0.0.1:15432", 15_432));
        assert!(is_for(query, "a@b") && !is_for(query, "a"));
        assert!(!is_for("DBUser=a", "a"));
        assert_eq!(parts("secret99"), None);
        assert_eq!(parts("host/?Action=connect"), None);
    }
}
