//! Calls the region's services as any client does, with AWS's JSON or Query protocol and Signature Version 4.

use crate::hosts::FRONT_PORT;
use crate::public_keys::sha256_hex;
use crate::{AdminCredentials, Region, pages};
use anyhow::Result;
use aws_lc_rs::hmac;
use data_encoding::HEXLOWER;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;
use time::OffsetDateTime;

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub struct Credentials {
    pub access_key_id: String,
    pub secret_access_key: String,
    pub session_token: Option<String>,
}

impl From<AdminCredentials> for Credentials {
    fn from(AdminCredentials { access_key_id, secret_access_key, .. }: AdminCredentials) -> Credentials {
        Credentials { access_key_id, secret_access_key, session_token: None }
    }
}

pub struct Client {
    pub address: SocketAddr,
    region: String,
    credentials: Credentials,
}

impl Region {
    pub(crate) fn client(&self, credentials: Credentials) -> Client {
        let address = SocketAddr::from((self.settings.client_address(), self.published(FRONT_PORT)));
        Client { address, region: self.settings.region.as_str().to_owned(), credentials }
    }
}

fn hmac_sha256(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}

/// The path and the query are in their canonical form.
pub struct Unsigned<'a> {
    pub method: &'a str,
    pub host: &'a str,
    pub path: &'a str,
    pub query: &'a str,
    /// Only those that begin with `x-amz-`.
    pub headers: Vec<(&'static str, String)>,
    pub body_sha256: &'a str,
}

impl Credentials {
    /// Returns the headers to send. <https://docs.aws.amazon.com/IAM/latest/UserGuide/create-signed-request.html>
    pub fn sign(&self, region: &str, service: &str, request: Unsigned<'_>) -> Vec<(&'static str, String)> {
        let Unsigned { method, host, path, query, mut headers, body_sha256 } = request;
        let now = OffsetDateTime::now_utc();
        let day = format!("{:04}{:02}{:02}", now.year(), u8::from(now.month()), now.day());
        let date = format!("{day}T{:02}{:02}{:02}Z", now.hour(), now.minute(), now.second());
        headers.push(("x-amz-date", date.clone()));
        headers.extend(self.session_token.clone().map(|token| ("x-amz-security-token", token)));
        headers.sort();
        let names: String = headers.iter().map(|(name, _)| format!(";{name}")).collect();
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let canonical = format!("{method}\n{path}\n{query}\nhost:{host}\n{lines}\nhost{names}\n{body_sha256}");
        let scope = format!("{day}/{region}/{service}/aws4_request");
        let to_sign = format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{}", sha256_hex(canonical.as_bytes()));
        let secret = format!("AWS4{}", self.secret_access_key);
        let key = [region, service, "aws4_request"]
            .iter()
            .fold(hmac_sha256(secret.as_bytes(), &day), |key, word| hmac_sha256(key.as_ref(), word));
        let signature = HEXLOWER.encode(hmac_sha256(key.as_ref(), &to_sign).as_ref());
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders=host{names}, Signature={signature}",
            self.access_key_id
        );
        headers.push(("Authorization", authorization));
        headers
    }
}

impl Client {
    /// Returns the status and the body of the response.
    pub fn call(&self, service: &str, target: &str, request: &Value) -> Result<(u16, String)> {
        let content_type = match service {
            "dynamodb" => "application/x-amz-json-1.0",
            _ => "application/x-amz-json-1.1",
        };
        self.post(service, Some(target), content_type, &request.to_string())
    }

    /// The same for the Query protocol, whose responses are XML.
    pub fn query(&self, service: &str, members: &[(&str, &str)]) -> Result<(u16, String)> {
        let encode = |(name, value): &(&str, &str)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        let form = members.iter().map(encode).collect::<Vec<_>>().join("&");
        self.post(service, None, "application/x-www-form-urlencoded; charset=utf-8", &form)
    }

    fn post(&self, service: &str, target: Option<&str>, content_type: &str, body: &str) -> Result<(u16, String)> {
        let Client { address, region, credentials } = self;
        let request = Unsigned {
            method: "POST",
            host: &address.to_string(),
            path: "/",
            query: "",
            headers: Vec::from_iter(target.map(|target| ("x-amz-target", target.to_owned()))),
            body_sha256: &sha256_hex(body.as_bytes()),
        };
        let mut headers = credentials.sign(region, service, request);
        headers.extend([
            ("Content-Type", content_type.to_owned()),
            ("User-Agent", concat!("breakwater/", env!("CARGO_PKG_VERSION")).to_owned()),
        ]);
        pages::post(*address, "/", &headers, body, TIMEOUT)
    }
}

/// Returns the message of an AWS error.
pub fn error_message(response: &str) -> String {
    let error: Value = serde_json::from_str(response).unwrap_or_default();
    let message = ["message", "Message"].iter().find_map(|name| error[*name].as_str());
    message.unwrap_or(response).trim().to_owned()
}
