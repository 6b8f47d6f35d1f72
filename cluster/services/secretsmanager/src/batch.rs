//! BatchGetSecretValue: several values, each by its own right.

use crate::on_secret::{CONDITION_KEYS, policy_of, right};
use crate::prelude::*;
use crate::record::secrets_prefix;
use crate::secrets::{Filter, invalid_token};
use breakwater_aws::{Decisions, Part};
use breakwater_kms_contract::Key;
use breakwater_resources::{ListQuery, list};

const IDS_MAX: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    secret_id_list: Option<Vec<String>>,
    filters: Option<Vec<Filter>>,
    max_results: Option<usize>,
    next_token: Option<String>,
    /// What is found of what is asked for, each with its refusal, if any.
    #[serde(skip)]
    found: Vec<(String, Result<Readable, AwsError>)>,
    #[serde(skip)]
    next: Option<String>,
    /// For each decision, which secret it is about.
    #[serde(skip)]
    decided_for: Vec<usize>,
}

pub struct BatchGetSecretValue;

/// A secret, and the customer's key that its current value is sealed under.
type Readable = (Secret, Option<Arc<Key>>);

fn rights<'r>(call: &Call, (secret, key): &Readable) -> Vec<Part<'r>> {
    let arn = secret.arn.clone();
    let read = Part {
        action: "secretsmanager:GetSecretValue",
        resource: Arn::raw(arn.clone()),
        conditions: Box::new(move |keys| keys.set("secretsmanager:SecretId", arn.as_str())),
        policy: policy_of(secret),
        owner: None,
    };
    let key = key.as_ref().and_then(|key| right(key, "kms:Decrypt", call, Some(&secret.arn)));
    [read].into_iter().chain(key).collect()
}

impl Context {
    async fn readable(&self, call: &Call, secret: Secret) -> Result<Readable, AwsError> {
        let key = self.key_of_version(call, &secret, secret.record.selected(None, None)).await?;
        Ok((secret, key))
    }
}

impl Operation for BatchGetSecretValue {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "BatchGetSecretValue";
    const ACTION: &'static str = "secretsmanager:BatchGetSecretValue";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt", "secretsmanager:GetSecretValue"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        match (&request.secret_id_list, &request.filters) {
            (Some(ids), None) if ids.len() <= IDS_MAX => {
                for id in ids {
                    let found = match ctx.find(call, id).await {
                        Ok(secret) => ctx.readable(call, secret).await,
                        Err(e) => Err(e),
                    };
                    request.found.push((id.clone(), found));
                }
            }
            (None, Some(filters)) => {
                let matches = |record: &SecretRecord| {
                    record.deleted_unix_ms.is_none() && filters.iter().all(|filter| filter.matches(record))
                };
                let limit = request.max_results.unwrap_or(IDS_MAX).min(IDS_MAX);
                let query = ListQuery {
                    prefix: &secrets_prefix(&call.scope),
                    name_prefix: "",
                    token: request.next_token.as_deref(),
                    limit,
                };
                let page = list(ctx.store(), call, query, matches).await?.ok_or_else(invalid_token)?;
                request.next = page.next;
                for record in page.items {
                    let secret = Secret { scope: (*call.scope).clone(), arn: record.arn(&call.scope), record };
                    request.found.push((secret.arn.clone(), ctx.readable(call, secret).await));
                }
            }
            _ => {
                return Err(invalid_parameter(
                    "Either SecretIdList with up to 20 secrets or Filters must be specified.",
                ));
            }
        }
        for (n, (_, found)) in request.found.iter().enumerate() {
            let Ok(readable) = found else { continue };
            request.decided_for.extend(rights(call, readable).iter().map(|_| n));
        }
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        let found = request.found.iter().filter_map(|(_, found)| found.as_ref().ok());
        found.flat_map(|readable| rights(call, readable)).collect()
    }

    fn decided(request: &mut Request, decisions: Decisions) -> Result<(), AwsError> {
        for (n, decision) in request.decided_for.iter().zip(decisions) {
            if let (Err(refused), Some((_, found))) = (decision, request.found.get_mut(*n)) {
                *found = Err(refused);
            }
        }
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        vec![Arn::raw("*".to_owned())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (mut values, mut errors) = (Vec::new(), Vec::new());
        for (id, found) in request.found {
            let value = match found {
                Ok((secret, _)) => ctx.value(call, &secret, None, None).await,
                Err(e) => Err(e),
            };
            match value {
                Ok(value) => values.push(value),
                Err(e) if e.status >= 500 => return Err(e),
                Err(e) => errors.push(json!({"SecretId": id, "ErrorCode": e.code, "Message": e.message})),
            }
        }
        let mut answer = json!({"SecretValues": values, "Errors": errors});
        if let Some(next) = request.next {
            answer["NextToken"] = next.into();
        }
        Ok(answer)
    }
}
