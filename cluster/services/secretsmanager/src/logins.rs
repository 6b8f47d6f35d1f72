//! Rotates the password of a PostgreSQL user in a database of the region: the function [`NAME`], which is built in. It has no rights
//! of its own: the password that the secret holds must be the user's.
//!
//! Passwords of master users that RDS keeps in secrets of its own ([`crate::managed`]) go the same way.

use crate::passwords::random;
use crate::prelude::*;
use crate::steps::Rotation;
use breakwater_build::boxed;
use breakwater_types::Scope;
use futures::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;

/// Of the Lambda function that it stands for.
pub const NAME: &str = "breakwater-postgres";
/// A server has a new password within this time.
const TEST_MAX: Duration = Duration::from_secs(20);
const TEST_EVERY: Duration = Duration::from_millis(200);

/// A user of a database, as a secret names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The secret's ARN where RDS owns it: then it is the master user of its instance.
    pub owned: Option<String>,
    /// Of the database's endpoint.
    pub port: Option<u16>,
    pub user: String,
    pub password: String,
}

/// What knows the region's databases and their users.
pub trait Databases: Send + Sync {
    /// Whether the server takes the password.
    fn accepts<'d>(&'d self, scope: &'d Scope, login: &'d Login) -> BoxFuture<'d, Result<bool, String>>;

    fn change<'d>(&'d self, scope: &'d Scope, login: &'d Login, next: &'d str) -> BoxFuture<'d, Result<(), String>>;
}

fn login(secret: &Secret, value: &Value) -> Result<Login, String> {
    let text = |member: &str| value[member].as_str().map(str::to_owned);
    let port = value["port"].as_u64().or_else(|| value["port"].as_str()?.parse().ok());
    let lacks = || "the secret's value lacks username or password".to_owned();
    Ok(Login {
        owned: secret.record.owner.as_ref().map(|_| secret.arn.clone()),
        port: port.and_then(|port| port.try_into().ok()),
        user: text("username").ok_or_else(lacks)?,
        password: text("password").ok_or_else(lacks)?,
    })
}

/// One step of a rotation. A step may be told twice.
#[boxed]
pub async fn step(ctx: &Context, scope: &Scope, name: &str, step: &str, version: &str) -> Result<(), String> {
    let databases = ctx.databases.get().ok_or("this node knows no databases yet")?;
    let rotation = Rotation::of(ctx, scope, name, version).await?;
    match step {
        "createSecret" if rotation.is_new()? => {
            let mut next = rotation.current().await?;
            login(&rotation.secret, &next)?;
            next["password"] = random().into();
            rotation.keep(&next).await
        }
        "setSecret" => {
            let current = login(&rotation.secret, &rotation.current().await?)?;
            let next = login(&rotation.secret, &rotation.next().await?)?;
            if databases.accepts(scope, &next).await? {
                return Ok(());
            }
            // That of a master user is RDS's, whatever the server has.
            if current.owned.is_none() && !databases.accepts(scope, &current).await? {
                return Err("the password that the secret holds isn't the user's".to_owned());
            }
            databases.change(scope, &current, &next.password).await
        }
        "testSecret" => {
            let (next, until) = (login(&rotation.secret, &rotation.next().await?)?, Instant::now() + TEST_MAX);
            while !databases.accepts(scope, &next).await? {
                if Instant::now() > until {
                    return Err("the server doesn't take the new password".to_owned());
                }
                tokio::time::sleep(TEST_EVERY).await;
            }
            Ok(())
        }
        "finishSecret" => rotation.finish().await,
        _ => Ok(()),
    }
}
