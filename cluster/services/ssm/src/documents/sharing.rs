//! DescribeDocumentPermission and ModifyDocumentPermission.

use super::record::{DOCUMENT, DocumentRecord, SharedVersion};
use super::{PAGING, find_document, read_record};
use crate::prelude::*;
use breakwater_meta::Op;

/// `ssm/shared-document/OWNER/NAME` holds a [`ShareIndex`] for each document that is shared.
const INDEX_PREFIX: &str = "ssm/shared-document/";
const ACCOUNTS_MAX: usize = 1_000;
const PUBLIC_DOCUMENTS_MAX: usize = 5;
const PAGE_MAX: usize = 200;
const ALL: &str = "all";
/// What another account may do with a shared document, if its own policies allow that too.
const SHARED_ACTIONS: &[&str] = &[
    "ssm:CreateAssociation",
    "ssm:CreateAssociationBatch",
    "ssm:DeleteAssociation",
    "ssm:DescribeAssociation",
    "ssm:DescribeDocument",
    "ssm:GetDocument",
    "ssm:ListDocumentVersions",
    "ssm:SendCommand",
    "ssm:StartAutomationExecution",
    "ssm:UpdateAssociation",
];

/// Lets ListDocuments find what is shared with an account without reading every account's documents.
#[derive(Serialize, Deserialize)]
struct ShareIndex {
    document_key: Vec<u8>,
    accounts: Vec<String>,
}

/// Returns the documents that other accounts share with the caller's.
pub async fn shared_with(ctx: &Context, call: &Call) -> Result<Vec<DocumentRecord>, AwsError> {
    let account = &call.scope.account;
    let mut records: Vec<DocumentRecord> = Vec::new();
    for index in ctx.store().all::<ShareIndex>(call, INDEX_PREFIX.as_bytes()).await? {
        if index.accounts.iter().any(|id| id == ALL || id == account.as_str()) {
            records.extend(read_record::<DocumentRecord>(ctx, &index.document_key).await?);
        }
    }
    records.retain(|record| record.owner.as_ref() != Some(account) && record.access(account).is_some());
    Ok(records)
}

/// The owner's account is excluded, because there a resource policy alone would allow a call.
fn policy(scope: &Scope, accounts: &[String]) -> String {
    let mut condition = json!({"StringNotEquals": {"aws:PrincipalAccount": scope.account.as_str()}});
    if !accounts.iter().any(|id| id == ALL) {
        condition["StringEquals"] = json!({"aws:PrincipalAccount": accounts});
    }
    let statement =
        json!({"Effect": "Allow", "Principal": "*", "Action": SHARED_ACTIONS, "Resource": "*", "Condition": condition});
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    name: String,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeDocumentPermission;

impl ResourceOperation for DescribeDocumentPermission {
    operation!(DescribeDocumentPermission, DescribeRequest, Access::Read, DOCUMENT);

    fn name(request: &DescribeRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let shares = find_document(ctx, &call.scope, &request.name).await?.shares;
        let all = shares.into_iter().map(|share| (share.0.clone(), share)).collect();
        let page = Page::of(all, request.next_token.as_deref(), request.max_results.unwrap_or(PAGE_MAX))
            .ok_or_else(|| PAGING.invalid_token())?;
        let ids: Value = page.items.iter().map(|(id, _)| id.as_str()).collect();
        let describe = |(id, version)| json!({"AccountId": id, "SharedDocumentVersion": version});
        let mut response = PAGING.page_response("AccountSharingInfoList", page, describe);
        response["AccountIds"] = ids;
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    name: String,
    #[serde(default)]
    account_ids_to_add: Vec<String>,
    #[serde(default)]
    account_ids_to_remove: Vec<String>,
    #[serde(default)]
    shared_document_version: SharedVersion,
}

pub struct ModifyDocumentPermission;

impl ResourceOperation for ModifyDocumentPermission {
    operation!(ModifyDocumentPermission, ModifyRequest, Access::PermissionsManagement, DOCUMENT);

    fn name(request: &ModifyRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        let (added, removed) = (&request.account_ids_to_add, &request.account_ids_to_remove);
        let is_valid = |id: &String| id.eq_ignore_ascii_case(ALL) || id.parse::<breakwater_types::AccountId>().is_ok();
        if added.len() + removed.len() == 0 || !added.iter().chain(removed).all(is_valid) {
            return Err(AwsError::validation("AccountIdsToAdd or AccountIdsToRemove must have account ids, or all."));
        }
        let limit = |message: String| AwsError::client("DocumentPermissionLimit", message);
        let own_prefix = format!("{INDEX_PREFIX}{}/", call.scope.account);
        ctx.commit(call, || async {
            let mut stored = ctx.get::<DocumentRecord>(call, &request.name).await?;
            let shares = &mut stored.record.shares;
            let was_public = shares.contains_key(ALL);
            shares.extend(added.iter().map(|id| (id.to_lowercase(), request.shared_document_version)));
            shares.retain(|id, _| !removed.iter().any(|other| other.eq_ignore_ascii_case(id)));
            if shares.len() > ACCOUNTS_MAX {
                return Err(limit(format!("A document can be shared with at most {ACCOUNTS_MAX} accounts.")));
            }
            if shares.contains_key(ALL) && !was_public {
                let own = ctx.store().all::<ShareIndex>(call, own_prefix.as_bytes()).await?;
                if own.iter().filter(|index| index.accounts.iter().any(|id| id == ALL)).count() >= PUBLIC_DOCUMENTS_MAX
                {
                    return Err(limit(format!("An account can have at most {PUBLIC_DOCUMENTS_MAX} public documents.")));
                }
            }
            let accounts: Vec<String> = shares.keys().cloned().collect();
            stored.record.policy = (!accounts.is_empty()).then(|| policy(&call.scope, &accounts));
            let key = format!("{own_prefix}{}", request.name).into_bytes();
            let index = match accounts.is_empty() {
                true => Op::Delete { key },
                false => put(key, &ShareIndex { document_key: stored.key.clone(), accounts })?,
            };
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?, index], response: json!({}) })
        })
        .await
    }
}
