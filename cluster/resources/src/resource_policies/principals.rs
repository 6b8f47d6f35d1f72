//! Resolves the users and roles in a policy to their unique ids, so that a later one with the same name gains nothing.

use crate::store::store_error;
use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_guard::records::{self, Kind, Role, User};
use breakwater_meta::MetaClient;
use breakwater_policy::PrincipalIds;
use breakwater_types::{AccountId, Formats, formats};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Each principal costs a read. No policy of the sizes that AWS allows names more.
const PRINCIPALS_MAX: usize = 1_000;

/// The ARN of a user, a role or a role's session.
#[derive(Debug, PartialEq, Eq)]
struct PrincipalArn<'a> {
    account: AccountId,
    kind: Kind,
    name: &'a str,
    session: Option<&'a str>,
}

impl PrincipalArn<'_> {
    fn parse(arn: &str) -> Option<PrincipalArn<'_>> {
        let parts: Vec<&str> = arn.splitn(6, ':').collect();
        let ["arn", _, service, "", account, resource] = parts[..] else { return None };
        let (kind, name, session) = match (service, resource.split_once('/')?) {
            ("iam", ("user", path)) => (Kind::User, path.rsplit('/').next()?, None),
            ("iam", ("role", path)) => (Kind::Role, path.rsplit('/').next()?, None),
            ("sts", ("assumed-role", rest)) => {
                let (role, session) = rest.split_once('/')?;
                (Kind::Role, role, Some(session))
            }
            _ => return None,
        };
        Some(PrincipalArn { account: AccountId::new(account).ok()?, kind, name, session })
    }

    /// Returns the unique id and the exact ARN of the principal that has this name now.
    async fn look_up(&self, meta: &MetaClient, call: &Call) -> Result<Option<(String, String)>, AwsError> {
        let key = records::key(&self.account, self.kind, self.name);
        let entity = match self.kind {
            Kind::User => read::<User>(meta, call, &key).await?.map(|user| (user.id, user.path, user.name)),
            _ => read::<Role>(meta, call, &key).await?.map(|role| (role.id, role.path, role.name)),
        };
        Ok(entity.map(|(id, path, name)| match self.session {
            None => (id, records::arn(&self.account, self.kind, &path, &name)),
            Some(session) => {
                (format!("{id}:{session}"), format!("arn:aws:sts::{}:assumed-role/{name}/{session}", self.account))
            }
        }))
    }
}

async fn read<T: DeserializeOwned>(meta: &MetaClient, call: &Call, key: &[u8]) -> Result<Option<T>, AwsError> {
    let entry = meta.get(key, call.deadline).await.map_err(|e| store_error(&e))?;
    entry.map(|entry| records::read(&entry.value).map_err(AwsError::internal)).transpose()
}

fn one_or_many(value: Option<&mut Value>) -> &mut [Value] {
    match value {
        Some(Value::Array(many)) => many,
        Some(one) => std::slice::from_mut(one),
        None => &mut [],
    }
}

/// Returns every `AWS` principal of a policy.
fn principals(document: &mut Value) -> Vec<&mut Value> {
    let elements = one_or_many(document.get_mut("Statement")).iter_mut().filter_map(Value::as_object_mut).flatten();
    let principals = elements.filter(|(name, _)| ["Principal", "NotPrincipal"].contains(&name.as_str()));
    principals.flat_map(|(_, principal)| one_or_many(principal.get_mut("AWS"))).collect()
}

/// Returns the ids to store with a new policy. As at AWS, every user and role in it must exist; `invalid` builds the
/// service's error from the ARN of one that doesn't. The result is empty while some nodes can't store ids.
#[boxed]
pub async fn resolve(
    meta: &MetaClient,
    formats: &Formats,
    call: &Call,
    document: &str,
    invalid: fn(String) -> AwsError,
) -> Result<PrincipalIds, AwsError> {
    let mut document: Value = serde_json::from_str(document).unwrap_or_default();
    let mut ids = PrincipalIds::new();
    for principal in principals(&mut document) {
        let Some(arn) = principal.as_str().filter(|arn| !ids.contains_key(*arn)) else { continue };
        let Some(parsed) = PrincipalArn::parse(arn) else { continue };
        match parsed.look_up(meta, call).await? {
            Some((id, exact_arn)) if exact_arn == arn && ids.len() < PRINCIPALS_MAX => ids.insert(exact_arn, id),
            _ => return Err(invalid(arn.to_owned())),
        };
    }
    Ok(if formats.active() >= formats::RECOVERY { ids } else { PrincipalIds::new() })
}

/// Returns the ARN that a resolved principal has now, or none if it was deleted.
async fn current_arn(meta: &MetaClient, call: &Call, arn: &str, id: &str) -> Result<Option<String>, AwsError> {
    let Some(principal) = PrincipalArn::parse(arn) else { return Ok(None) };
    let if_same = |(current_id, arn): (String, String)| (current_id == id).then_some(arn);
    if let Some(arn) = principal.look_up(meta, call).await?.and_then(if_same) {
        return Ok(Some(arn));
    }
    let new_name = read::<String>(meta, call, &records::renamed_key(&principal.account, id)).await?;
    let Some(name) = &new_name else { return Ok(None) };
    Ok(PrincipalArn { name, ..principal }.look_up(meta, call).await?.and_then(if_same))
}

/// Returns a stored policy for a response. A renamed user appears with its current ARN, and a deleted principal as its
/// id, as at AWS. Otherwise the text is unchanged.
#[boxed]
pub async fn describe(meta: &MetaClient, call: &Call, document: &str, ids: &PrincipalIds) -> Result<String, AwsError> {
    let mut replacements = PrincipalIds::new();
    for (arn, id) in ids {
        let current = current_arn(meta, call, arn, id).await?.unwrap_or_else(|| id.clone());
        if current != *arn {
            replacements.insert(arn.clone(), current);
        }
    }
    if replacements.is_empty() {
        return Ok(document.to_owned());
    }
    let mut document: Value = serde_json::from_str(document).map_err(AwsError::internal)?;
    for principal in principals(&mut document) {
        if let Some(current) = principal.as_str().and_then(|arn| replacements.get(arn)) {
            *principal = current.as_str().into();
        }
    }
    Ok(document.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_users_roles_and_their_sessions_are_resolved() {
        let mut document = json!({"Statement": [
            {"Principal": {"AWS": "arn:aws:iam::111122223333:user/team/ann", "Service": "sns.amazonaws.com"}},
            {"NotPrincipal": {"AWS": ["arn:aws:sts::111122223333:assumed-role/app/s", "111122223333", "*"]}},
            {"Principal": {"AWS": ["arn:aws:iam::111122223333:root", "arn:aws:sts::111122223333:federated-user/f"]}},
            {"Principal": "*"},
        ]});
        let principals = principals(&mut document);
        let parsed = principals.iter().filter_map(|principal| PrincipalArn::parse(principal.as_str()?));
        let parsed: Vec<_> = parsed.map(|arn| (arn.kind, arn.name, arn.session)).collect();
        assert_eq!(parsed, [(Kind::User, "ann", None), (Kind::Role, "app", Some("s"))]);
    }
}
