//! Writes exports to S3, with the permissions of the principal that requested them.
//!
//! An export's objects have fixed keys, so another leader can repeat it.

use super::{Export, Format, RunningExport, Status, report, sbom};
use crate::criteria::Criteria;
use crate::prelude::*;
use crate::{coverage, store};
use breakwater_commands_contract::inventory::{self, Inventory};
use breakwater_meta::Mirror;
use breakwater_resources::{Client, Pass, Task, TaskError, Versioned};
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Server errors are retried until an export is this old.
const TIMEOUT_MS: i64 = 600_000;

pub struct RunExports(pub Arc<Context>);

impl Task for RunExports {
    const NAME: &'static str = "inspector2.exports";
    const INTERVAL: Duration = Duration::from_secs(60);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.state)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for running in pass.decode_all::<RunningExport>(&self.0.state.scan_prefix(store::RUNNING_EXPORTS.as_bytes())) {
            let (key, revision) = (running.key.clone(), running.revision);
            pass.spawn_worker("task.export", (&key, revision), run(self.0.clone(), running));
            pass.run_again_in(RETRY_DELAY);
        }
        Ok(())
    }
}

async fn run(ctx: Arc<Context>, running: Versioned<RunningExport>) -> Result<(), TaskError> {
    let RunningExport { account, caller, export } = &running.record;
    let client = ctx.platform.clients("inspector2.amazonaws.com").as_stored_caller(caller.principal());
    let scope = Scope::new(account.clone(), ctx.platform.region.clone());
    let status = match write(&ctx, &client, &scope, export).await {
        Ok(()) => Status::Succeeded,
        Err(e) if is_transient(&e) && ctx.now_ms() < export.created_unix_ms + TIMEOUT_MS => return Err(e.into()),
        Err(e) => Status::Failed { code: error_code(&e).to_owned(), message: e.message.into_owned() },
    };
    let finished = put(store::key(store::EXPORTS, account, &export.id), &Export { status, ..export.clone() })?;
    if let Some(revision) = ctx.write(vec![running.unchanged()], vec![running.delete(), finished]).await? {
        ctx.state.wait_for(revision, store::deadline()).await;
    }
    Ok(())
}

fn is_transient(error: &AwsError) -> bool {
    error.status >= 500 || error.code.contains("Throttling") || error.code == "SlowDown"
}

fn error_code(error: &AwsError) -> &'static str {
    match &*error.code {
        code if code.starts_with("AccessDenied") => "INVALID_PERMISSIONS",
        "NoSuchBucket" | "InvalidBucketName" => "BUCKET_NOT_FOUND",
        code if code.starts_with("KMS.") => "MALFORMED_KMS_KEY",
        report::NO_FINDINGS => "NO_FINDINGS_FOUND",
        _ => "INTERNAL_ERROR",
    }
}

async fn write(ctx: &Context, client: &Client, scope: &Scope, export: &Export) -> Result<(), AwsError> {
    let prefix = export.destination.key_prefix.as_deref().unwrap_or_default().trim_end_matches('/');
    let object = |name: String, content_type: &str| {
        let key = if prefix.is_empty() { name } else { format!("{prefix}/{name}") };
        json!({
            "Bucket": export.destination.bucket_name, "Key": key, "ContentType": content_type,
            "ServerSideEncryption": "aws:kms", "SSEKMSKeyId": export.destination.kms_key_arn,
        })
    };
    let (format_name, render): (_, sbom::Render) = match export.format {
        Format::Csv | Format::Json => {
            let is_csv = export.format == Format::Csv;
            let (extension, content_type) = if is_csv { ("csv", "text/csv") } else { ("json", "application/json") };
            let contents = report::render(ctx, scope, &export.criteria(), is_csv).await?;
            return client.put_object(object(format!("{}.{extension}", export.id), content_type), contents).await;
        }
        Format::CycloneDx => ("CYCLONEDX_1_4", sbom::cyclonedx),
        Format::Spdx => ("SPDX_2_3", sbom::spdx),
    };
    let (account, mut count) = (&scope.account, 0);
    let criteria = Criteria::parse(&export.criteria(), &[coverage::RESOURCE_CRITERIA])?;
    for node in coverage::list(ctx, account, &criteria).await?.into_iter().filter_map(|covered| covered.node) {
        let Some(inventory) = ctx.read::<Inventory>(&store::key(inventory::PREFIX, account, &node.id)).await? else {
            continue;
        };
        let (report_id, id) = (&export.id, &node.id);
        let name = format!(
            "{format_name}_outputs_{report_id}/account={account}/resource=AWS_EC2_INSTANCE/{id}_{format_name}.json"
        );
        let contents = render(&node, &inventory.packages, export.created_unix_ms).to_string().into_bytes();
        client.put_object(object(name, "application/json"), contents).await?;
        count += 1;
    }
    if count == 0 {
        return Err(AwsError::client(report::NO_FINDINGS, "No resource with an inventory matches the criteria."));
    }
    Ok(())
}
