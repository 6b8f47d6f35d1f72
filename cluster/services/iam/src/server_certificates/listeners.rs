//! The use of certificates by the listeners of load balancers.

use super::{ServerCertificate, arn, body_key, chain_key, key, private_key};
use crate::prelude::*;
use breakwater_balancer_contract::balancers::LoadBalancer;
use breakwater_compute_contract::{Resource, prefix};
use breakwater_meta::{Entry, MetaClient};
use breakwater_types::AccountId;
use tokio::time::Instant;

/// It is written whenever a listener gets the certificate, so that a concurrent deletion fails.
pub(super) fn use_key(account: &AccountId, id: &str) -> Vec<u8> {
    format!("control/server-certificate-use/{account}/{id}").into_bytes()
}

async fn get(meta: &MetaClient, key: &[u8], deadline: Instant) -> Result<Option<Entry>, AwsError> {
    meta.get(key, deadline).await.map_err(|error| errors::unavailable(&error.to_string()))
}

/// Returns the id of the account's certificate with this ARN.
pub async fn find_id(
    meta: &MetaClient,
    account: &AccountId,
    certificate_arn: &str,
    deadline: Instant,
) -> Result<Option<String>, AwsError> {
    let name = certificate_arn.rsplit_once('/').map(|(_, name)| name);
    let Ok(name) = check::name(name, "serverCertificateName", 128) else { return Ok(None) };
    let Some(entry) = get(meta, &key(account, name), deadline).await? else { return Ok(None) };
    let certificate: ServerCertificate = records::read(&entry.value).map_err(AwsError::internal)?;
    Ok((arn(account, &certificate.path, &certificate.name).as_str() == certificate_arn).then_some(certificate.id))
}

/// Returns what a transaction must include to give a certificate to a listener.
pub fn reserve(account: &AccountId, id: &str) -> (Compare, Op) {
    (Compare::Exists(body_key(account, id)), Op::put(use_key(account, id), Vec::new()))
}

/// Returns the certificate, its chain and its private key in PEM, or None if it was deleted.
pub async fn read_with_key(
    meta: &MetaClient,
    account: &AccountId,
    id: &str,
    deadline: Instant,
) -> Result<Option<String>, AwsError> {
    let body = get(meta, &body_key(account, id), deadline).await?;
    let chain = get(meta, &chain_key(account, id), deadline).await?;
    let Some(secret) = get(meta, &private_key(account, id), deadline).await? else { return Ok(None) };
    let mut pem = String::new();
    for entry in [body, chain, Some(secret)].into_iter().flatten() {
        pem.push_str(String::from_utf8_lossy(&entry.value).trim());
        pem.push('\n');
    }
    Ok(Some(pem))
}

/// Fails if a listener has the certificate. The result holds until a listener gets it.
pub(super) async fn check_unused(ctx: &Context, call: &Call, id: &str) -> Result<Compare, AwsError> {
    let account = &call.principal.account;
    let key = use_key(account, id);
    let Some(last_use) = get(&ctx.meta, &key, call.deadline).await? else { return Ok(Compare::Absent(key)) };
    let balancers: Vec<LoadBalancer> = ctx.all(call, &prefix(LoadBalancer::KIND, Some(account))).await?;
    if let Some(balancer) = balancers.iter().find(|balancer| balancer.certificate_ids().any(|used| used == id)) {
        let message = format!(
            "Certificate: {id} is currently in use by the load balancer {}. Remove it from the listeners first.",
            balancer.name
        );
        return Err(AwsError::new("DeleteConflict", 409, message));
    }
    Ok(Compare::ModRevision(key, last_use.mod_revision))
}
