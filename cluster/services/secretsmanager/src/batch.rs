//! BatchGetSecretValue. Each secret is authorized as for GetSecretValue, and fails by itself.

use crate::decryption_keys::{DecryptionKeys, next_decision};
use crate::list::Filter;
use crate::prelude::*;
use crate::record::secrets_prefix;
use crate::secret::condition_keys;
use crate::versions::CURRENT;
use breakwater_aws::Decisions;
use breakwater_resources::{ListQuery, Names, list};

const KEYS: &Names = &condition_keys(&["secretsmanager:VersionStage"]);
const IDS_MAX: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    secret_id_list: Option<Vec<String>>,
    filters: Option<Vec<Filter>>,
    max_results: Option<usize>,
    next_token: Option<String>,
    /// The requested secrets by id, or the error for each.
    #[serde(skip)]
    results: Vec<(String, Result<Readable, AwsError>)>,
    #[serde(skip)]
    next: Option<String>,
}

pub struct BatchGetSecretValue;

/// A secret, and the keys of its current value.
struct Readable {
    secret: Secret,
    keys: DecryptionKeys,
    /// The ARNs of those that the caller may decrypt with.
    allowed_keys: Vec<String>,
}

fn permissions<'r>(call: &Call, Readable { secret, keys, .. }: &'r Readable) -> Vec<Part<'r>> {
    let read =
        secret.permission("secretsmanager:GetSecretValue", |keys| keys.set("secretsmanager:VersionStage", CURRENT));
    [read].into_iter().chain(keys.parts(call, secret)).collect()
}

impl Context {
    async fn readable(&self, call: &Call, secret: Secret) -> Result<Readable, AwsError> {
        let keys = self.decryption_keys(call, &secret, secret.record.selected(None, None)).await?;
        Ok(Readable { secret, keys, allowed_keys: Vec::new() })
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
    const CONDITION_KEYS: &'static [&'static str] = KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:Decrypt", "secretsmanager:GetSecretValue"];

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
        match (&request.secret_id_list, &request.filters) {
            (Some(ids), None) if ids.len() <= IDS_MAX => {
                for id in ids {
                    let result = match ctx.find_secret(call, id).await? {
                        Some(secret) => ctx.readable(call, secret).await,
                        None => Err(not_found()),
                    };
                    request.results.push((id.clone(), result));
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
                let page = list(ctx.store(), call, query, matches).await?.ok_or_else(|| API.invalid_token())?;
                request.next = page.next;
                for record in page.items {
                    let secret = Secret::new(&call.scope, record);
                    request.results.push((secret.arn.clone(), ctx.readable(call, secret).await));
                }
            }
            _ => {
                return Err(invalid_parameter(
                    "Either SecretIdList with up to 20 secrets or Filters must be specified.",
                ));
            }
        }
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r Request) -> Vec<Part<'r>> {
        let results = request.results.iter().filter_map(|(_, result)| result.as_ref().ok());
        results.flat_map(|readable| permissions(call, readable)).collect()
    }

    fn decided(request: &mut Request, decisions: Decisions) -> Result<(), AwsError> {
        let mut decisions = decisions.into_iter();
        for (_, result) in &mut request.results {
            let Ok(readable) = result else { continue };
            let read = next_decision(&mut decisions);
            match read.and(readable.keys.decided(&mut decisions)) {
                Ok(keys) => readable.allowed_keys = keys,
                Err(refused) => *result = Err(refused),
            }
        }
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (mut values, mut errors) = (Vec::new(), Vec::new());
        for (id, result) in request.results {
            let value = match result {
                Ok(readable) => ctx.value(call, &readable.secret, None, None, &readable.allowed_keys).await,
                Err(e) => Err(e),
            };
            match value {
                Ok(value) => values.push(value),
                Err(e) if e.status >= 500 => return Err(e),
                Err(e) => errors.push(json!({"SecretId": id, "ErrorCode": e.code, "Message": e.message})),
            }
        }
        let mut response = json!({"SecretValues": values, "Errors": errors});
        if let Some(next) = request.next {
            response["NextToken"] = next.into();
        }
        Ok(response)
    }
}
