//! The built-in function [`NAME`], which rotates an IAM user's access key.
//!
//! It has no permissions of its own. It signs its requests with the access key in the secret, so the user must be
//! allowed to list, create and delete its own keys. The previous key stays active until the next rotation, for programs
//! that still use it.

use super::post;
use super::rotation::Rotation;
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_signatures::Signer;
use breakwater_types::Scope;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};

/// The name in its Lambda ARN.
pub const NAME: &str = "breakwater-access-key";
const ID: &str = "AccessKeyId";
const SECRET: &str = "SecretAccessKey";
const FORM: &str = "application/x-www-form-urlencoded";

/// A secret's value that contains an access key. Its other members are preserved.
struct Credentials(Value);

impl Credentials {
    fn read(value: Value) -> Result<Self, String> {
        match value[ID].is_string() && value[SECRET].is_string() {
            true => Ok(Credentials(value)),
            false => Err(format!("the secret's value lacks {ID} or {SECRET}")),
        }
    }

    fn get(&self, member: &str) -> &str {
        self.0[member].as_str().unwrap_or_default()
    }

    /// Calls IAM or STS with this access key.
    async fn call(&self, ctx: &Context, (service, region): (&str, &str), form: &str) -> Result<Value, String> {
        let host = ctx.front.to_string();
        let signer = Signer { access_key_id: self.get(ID), secret: self.get(SECRET) };
        let signed = [("content-type", FORM), ("host", &host)];
        let (time, authorization) = signer.post((service, region), ctx.clock.unix_s(), &signed, form.as_bytes());
        let request = http::Request::post("/")
            .header(HOST, &host)
            .header(CONTENT_TYPE, FORM)
            .header(ACCEPT, "application/json")
            .header("x-amz-date", &time)
            .header(AUTHORIZATION, authorization);
        let (status, body) = post((&ctx.front.ip().to_string(), ctx.front.port()), request, form.to_owned()).await?;
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        match status.is_success() {
            true => Ok(response),
            // IAM's errors contain no secrets.
            false => {
                Err(format!("{service} returned {status}: {}", response["Error"]["Message"].as_str().unwrap_or("?")))
            }
        }
    }

    async fn iam(&self, ctx: &Context, action: &str, more: &str) -> Result<Value, String> {
        let form = format!("Action={action}&Version=2010-05-08{more}");
        let mut response = self.call(ctx, ("iam", "us-east-1"), &form).await?;
        Ok(response[format!("{action}Response")][format!("{action}Result")].take())
    }

    /// Creates the user's next access key. A user can have only two, so any key but the secret's is deleted first.
    async fn next(mut self, ctx: &Context) -> Result<Value, String> {
        let mut listed = self.iam(ctx, "ListAccessKeys", "").await?;
        let keys = listed["AccessKeyMetadata"].take();
        for key in keys.as_array().into_iter().flatten().filter_map(|key| key[ID].as_str()) {
            if key != self.get(ID) {
                self.iam(ctx, "DeleteAccessKey", &format!("&{ID}={key}")).await?;
            }
        }
        let created = self.iam(ctx, "CreateAccessKey", "").await?;
        for member in [ID, SECRET] {
            self.0[member] = created["AccessKey"][member].clone();
        }
        match self.0[SECRET].is_string() {
            true => Ok(self.0),
            false => Err("IAM returned no access key".to_owned()),
        }
    }
}

/// Runs one step of a rotation. A step may be repeated.
#[boxed]
pub async fn step(ctx: &Context, scope: &Scope, name: &str, step: &str, version: &str) -> Result<(), String> {
    let rotation = Rotation::of(ctx, scope, name, version).await?;
    match step {
        "createSecret" if rotation.is_new()? => {
            let next = Credentials::read(rotation.current().await?)?.next(ctx).await?;
            rotation.store(&next).await
        }
        "testSecret" => {
            let new = Credentials::read(rotation.next().await?)?;
            let (sts, form) = (("sts", scope.region.as_str()), "Action=GetCallerIdentity&Version=2011-06-15");
            new.call(ctx, sts, form).await.map(|_| ())
        }
        "finishSecret" => rotation.finish().await,
        _ => Ok(()),
    }
}
