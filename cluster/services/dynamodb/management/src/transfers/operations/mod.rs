//! The operations of imports and exports, and what they share: idempotency, quotas, lookup and paging.

pub mod exports;
pub mod imports;

use super::record::{Job, Transfer, find_all, first_id_at, is_at_quota, record_key};
use breakwater_aws::{AwsError, Call};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::errors::{from_meta, invalid};
use breakwater_dynamodb::operations::shapes::seconds;
use breakwater_dynamodb::operations::validate::Constraints;
use breakwater_meta::Op;
use breakwater_meta::records::from_stored;
use serde_json::{Value, json};

const TOKEN_LIFETIME_MS: i64 = 8 * 3_600_000;
/// How long a transfer is described and listed after its start.
const RETENTION_MS: i64 = 90 * 86_400_000;
const PAGE_SIZE_MAX: i64 = 25;
/// The number of expired records that the start of a transfer deletes.
const EXPIRED_MAX: usize = 20;
/// ListImports' model requires at least 112 hexadecimal digits, in groups of 16.
const PAGE_TOKEN_BYTES: usize = 56;

fn constrain_length(constraints: &mut Constraints, value: Option<&str>, at: &str, (least, most): (usize, usize)) {
    let Some(value) = value else { return };
    if value.len() < least {
        constraints.fail(value, at, &format!("Member must have length greater than or equal to {least}"));
    } else if value.len() > most {
        constraints.fail(value, at, &format!("Member must have length less than or equal to {most}"));
    }
}

fn constrain_pattern(
    constraints: &mut Constraints,
    value: Option<&str>,
    at: &str,
    pattern: &str,
    fits: fn(&str) -> bool,
) {
    if let Some(value) = value.filter(|value| !fits(value)) {
        constraints.fail(value, at, &format!("Member must satisfy regular expression pattern: {pattern}"));
    }
}

fn constrain_token(constraints: &mut Constraints, token: Option<&str>) {
    constrain_length(constraints, token, "clientToken", (1, 1_024));
    constrain_pattern(constraints, token, "clientToken", r"^[^\$]+$", |token| !token.contains('$'));
}

/// `parent` is the path of the members' structure with its dot, or empty.
fn constrain_bucket(constraints: &mut Constraints, parent: &str, bucket: Option<&str>, owner: Option<&str>) {
    let at = format!("{parent}s3Bucket");
    if bucket.is_none() {
        constraints.null(&at);
    }
    constrain_length(constraints, bucket, &at, (0, 255));
    constrain_pattern(constraints, bucket, &at, r"^[a-z0-9A-Z]+[\.\-\w]*[a-z0-9A-Z]+$", |name| {
        let is_inner = |c: char| "._-".contains(c);
        let has_ends = name.len() > 1 && !name.starts_with(is_inner) && !name.ends_with(is_inner);
        has_ends && name.chars().all(|c| c.is_ascii_alphanumeric() || is_inner(c))
    });
    constrain_pattern(constraints, owner, &format!("{parent}s3BucketOwner"), "[0-9]{12}", |owner| {
        owner.len() == 12 && owner.bytes().all(|byte| byte.is_ascii_digit())
    });
}

fn validate_arn(arn: Option<&str>, at: &str) -> Result<(), AwsError> {
    let mut constraints = Constraints::default();
    if arn.is_none() {
        constraints.null(at);
    }
    constrain_length(&mut constraints, arn, at, (37, 1_024));
    constraints.finish()
}

fn validate_list(table_arn: Option<&str>, page_size: Option<i64>, at: &str) -> Result<(), AwsError> {
    let mut constraints = Constraints::default();
    constrain_length(&mut constraints, table_arn, "tableArn", (1, 1_024));
    constraints.at_least(page_size, at, 1);
    constraints.at_most(page_size, at, PAGE_SIZE_MAX);
    constraints.finish()
}

fn unsupported(what: &str) -> AwsError {
    invalid(format!("One or more parameter values were invalid: {what} is not supported by this region yet"))
}

/// Removes the members that are null, at all levels.
fn without_nulls(value: Value) -> Value {
    let Value::Object(members) = value else { return value };
    members
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name, without_nulls(value)))
        .collect()
}

/// Returns the transfer that an earlier request with this token started.
async fn repeated<J: Job>(
    ctx: &Context,
    call: &Call,
    token: Option<&str>,
    parameters: &Value,
) -> Result<Option<Transfer<J>>, AwsError> {
    let Some(token) = token else { return Ok(None) };
    let start = first_id_at(call.clock.unix_ms() - TOKEN_LIFETIME_MS);
    let has_token = |transfer: &Transfer<J>| transfer.client_token.as_deref() == Some(token);
    let found = find_all(&ctx.meta, (&call.scope, &start), 1, has_token, call.deadline).await.map_err(from_meta)?;
    match found.into_iter().next() {
        Some(earlier) if earlier.parameters()? != *parameters => {
            let message = format!("The client token was used for an {} with different parameters", J::KIND);
            Err(AwsError::new(format!("{}ConflictException", J::NAME), 400, message))
        }
        earlier => Ok(earlier),
    }
}

/// Checks the quota for a new transfer. Returns operations that delete some expired ones, which therefore need no timer.
async fn admit<J: Job>(ctx: &Context, call: &Call) -> Result<Vec<Op>, AwsError> {
    if is_at_quota::<J>(&ctx.meta, &call.scope, call.deadline).await.map_err(from_meta)? {
        let message = format!("Subscriber limit exceeded: Only {} {}s can run at a time", J::RUNNING_MAX, J::KIND);
        return Err(AwsError::client("LimitExceededException", message));
    }
    let oldest = find_all::<J>(&ctx.meta, (&call.scope, ""), EXPIRED_MAX, |_| true, call.deadline).await;
    let expired = oldest.map_err(from_meta)?.into_iter().filter(|transfer| is_expired(call, transfer));
    Ok(expired.map(|transfer| Op::Delete { key: transfer.key() }).collect())
}

fn is_expired<J>(call: &Call, transfer: &Transfer<J>) -> bool {
    transfer.ended_unix_ms.is_some() && transfer.started_unix_ms + RETENTION_MS < call.clock.unix_ms()
}

async fn find<J: Job>(ctx: &Context, call: &Call, arn: &str) -> Result<Transfer<J>, AwsError> {
    let key = record_key::<J>(&call.scope, arn.rsplit('/').next().unwrap_or_default());
    let entry = ctx.meta.get(&key, call.deadline).await.map_err(from_meta)?;
    let found = entry.map(|entry| from_stored::<Transfer<J>>(&entry.value)).transpose().map_err(AwsError::internal)?;
    // The caller was authorized for this ARN, so all of it has to match.
    found.filter(|transfer| transfer.arn() == arn && !is_expired(call, transfer)).ok_or_else(|| {
        AwsError::new(format!("{}NotFoundException", J::NAME), 400, format!("{} not found: {arn}", J::NAME))
    })
}

/// Returns a page of transfers, oldest first, and the token of the next page.
async fn list<J: Job>(
    ctx: &Context,
    call: &Call,
    table: Option<&str>,
    page_size: Option<i64>,
    token: Option<&str>,
) -> Result<(Vec<Transfer<J>>, Option<String>), AwsError> {
    let start = token.map(|token| id_in(token).ok_or_else(|| invalid("The NextToken is invalid"))).transpose()?;
    let size = page_size.unwrap_or(PAGE_SIZE_MAX) as usize;
    let matches = |transfer: &Transfer<J>| {
        !is_expired(call, transfer)
            && table.is_none_or(|table| table == transfer.table_name || table == transfer.table_arn())
    };
    let found = find_all(&ctx.meta, (&call.scope, &start.unwrap_or_default()), size + 1, matches, call.deadline).await;
    let mut page = found.map_err(from_meta)?;
    let next = page.get(size).map(|next| page_token(&next.id));
    page.truncate(size);
    Ok((page, next))
}

fn page_token(id: &str) -> String {
    format!("{id:PAGE_TOKEN_BYTES$}").bytes().map(|byte| format!("{byte:02x}")).collect()
}

fn id_in(token: &str) -> Option<String> {
    let byte = |index: usize| u8::from_str_radix(token.get(2 * index..2 * index + 2)?, 16).ok();
    let text = String::from_utf8((0..PAGE_TOKEN_BYTES).map(byte).collect::<Option<_>>()?).ok()?;
    let id = text.trim_end();
    (id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-') && page_token(id) == token).then(|| id.to_owned())
}

/// Returns the request's parameters, with the members that all descriptions have and those in `more`.
fn describe<J: Job>(transfer: &Transfer<J>, more: Value) -> Result<Value, AwsError> {
    let failure = transfer.failure.as_ref().filter(|_| transfer.ended_unix_ms.is_some());
    let common = json!({
        format!("{}Arn", J::NAME): transfer.arn(),
        format!("{}Status", J::NAME): transfer.status(),
        "TableArn": transfer.table_arn(),
        "TableId": transfer.table_id.to_string(),
        "ClientToken": transfer.client_token,
        "StartTime": seconds(transfer.started_unix_ms),
        "EndTime": transfer.ended_unix_ms.map(seconds),
        "FailureCode": failure.map(|failure| &failure.code),
        "FailureMessage": failure.map(|failure| &failure.message),
    });
    let parts = [transfer.parameters()?, common, more].into_iter();
    Ok(without_nulls(parts.filter_map(|part| part.as_object().cloned()).flatten().collect()))
}

/// Returns some members of an object.
fn select(object: &Value, members: &[&str]) -> Value {
    members.iter().filter_map(|name| Some((*name, object.get(name)?.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_token_fits_the_model_and_holds_an_id() {
        let token = page_token("01658528578619-c4d4e311");
        assert_eq!((token.len(), id_in(&token).as_deref()), (112, Some("01658528578619-c4d4e311")));
        for wrong in ["", "zz", &token[2..], &format!("{token}20"), &"é".repeat(56), &page_token("../x")] {
            assert_eq!(id_in(wrong), None, "{wrong}");
        }
    }
}
