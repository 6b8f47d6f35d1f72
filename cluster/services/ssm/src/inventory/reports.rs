//! Stores the packages and the advisories that agents report, unless they are unchanged.

use super::store::{agent_response, read, write_report};
use crate::prelude::*;
use breakwater_commands_contract::Response;
use breakwater_commands_contract::inventory::{self, Advisories, Inventory, InventoryRequest, Package};
use breakwater_commands_contract::nodes::ManagedNode;
use breakwater_meta::VALUE_BYTES_MAX;
use breakwater_meta::records::to_stored;

const PACKAGES_MAX: usize = 10_000;
const FIXES_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 1_024;

pub async fn respond(ctx: &Arc<Context>, node: &ManagedNode, request: InventoryRequest) -> Response {
    agent_response(match request {
        InventoryRequest::Packages(packages) => store_packages(ctx, node, packages).await,
        InventoryRequest::Advisories(advisories) => store_advisories(ctx, node, advisories).await,
    })
}

async fn store_packages(ctx: &Context, node: &ManagedNode, mut packages: Vec<Package>) -> Result<(), AwsError> {
    if packages.len() > PACKAGES_MAX {
        return Err(AwsError::validation(format!("An inventory can have at most {PACKAGES_MAX} packages.")));
    }
    for package in &mut packages {
        let Package { name, version, architecture, source, source_version, section, priority, maintainer, summary } =
            package;
        for field in [name, version, architecture, source, source_version, section, priority, maintainer, summary] {
            truncate(field, NAME_BYTES_MAX);
        }
    }
    let captured_unix_ms = ctx.clock.unix_ms();
    let mut record = Inventory { account: node.account.clone(), id: node.id.clone(), captured_unix_ms, packages };
    if is_too_large(&record) {
        for package in &mut record.packages {
            (package.maintainer, package.summary) = Default::default();
        }
    }
    let stored = read::<Inventory>(ctx, inventory::key(inventory::PREFIX, &node.account, &node.id)).await?;
    if stored.record.is_some_and(|stored| stored.packages == record.packages) {
        return Ok(());
    }
    write_report(ctx, node, vec![put(stored.key, &record)?]).await
}

async fn store_advisories(ctx: &Context, node: &ManagedNode, mut record: Advisories) -> Result<(), AwsError> {
    if record.fixes.len() > FIXES_MAX {
        record.fixes.truncate(FIXES_MAX);
        record.problem = Some(format!("Only the first {FIXES_MAX} advisories were stored."));
    }
    record.problem.iter_mut().for_each(|problem| truncate(problem, TEXT_BYTES_MAX));
    for fix in &mut record.fixes {
        for field in [&mut fix.source, &mut fix.fixed_version, &mut fix.vulnerability_id, &mut fix.urgency] {
            truncate(field, NAME_BYTES_MAX);
        }
        truncate(&mut fix.description, TEXT_BYTES_MAX);
    }
    if is_too_large(&record) {
        record.fixes.iter_mut().for_each(|fix| fix.description.clear());
    }
    let stored = read::<Advisories>(ctx, inventory::key(inventory::ADVISORIES_PREFIX, &node.account, &node.id)).await?;
    if stored.record.as_ref() == Some(&record) {
        return Ok(());
    }
    write_report(ctx, node, vec![put(stored.key, &record)?]).await
}

fn is_too_large(record: &impl Serialize) -> bool {
    to_stored(record).is_ok_and(|stored| stored.len() > VALUE_BYTES_MAX)
}

fn truncate(text: &mut String, bytes_max: usize) {
    let end = (0..=bytes_max.min(text.len())).rfind(|&end| text.is_char_boundary(end));
    text.truncate(end.unwrap_or(0));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::{removal_ops, store::write};
    use breakwater_commands_contract::nodes;
    use breakwater_meta::Op;

    fn packages(count: usize) -> InventoryRequest {
        let package = |index| Package {
            name: format!("package-{index}"),
            version: "1.0".into(),
            architecture: "all".into(),
            source: "source".into(),
            source_version: "1.0".into(),
            section: "utils".into(),
            priority: "optional".into(),
            maintainer: String::new(),
            summary: "€".repeat(200),
        };
        InventoryRequest::Packages((0..count).map(package).collect())
    }

    #[tokio::test]
    async fn an_inventory_is_bounded_written_once_and_deleted_with_its_node() {
        let (test, ctx) = crate::testing::start().await;
        let (account, id) = (test.scope.account.clone(), "i-0123456789abcdef0");
        let node_key = nodes::key(&account, id);
        let stored = || read::<Inventory>(&ctx, inventory::key(inventory::PREFIX, &test.scope.account, id));
        let node = ManagedNode { account, id: id.into(), host: None, facts: Default::default(), registered_unix_ms: 0 };
        test.put(node_key.clone(), to_stored(&node).unwrap()).await.unwrap();

        respond(&ctx, &node, packages(2)).await.unwrap();
        let first = stored().await.unwrap();
        assert_eq!(first.record.unwrap().packages[0].summary, "€".repeat(85));
        test.clock.advance_ms(1_000);
        respond(&ctx, &node, packages(2)).await.unwrap();
        assert_eq!(stored().await.unwrap().revision, first.revision);

        respond(&ctx, &node, packages(PACKAGES_MAX)).await.unwrap();
        assert_eq!(stored().await.unwrap().record.unwrap().packages.len(), PACKAGES_MAX);
        assert!(!respond(&ctx, &node, packages(PACKAGES_MAX + 1)).await.unwrap_err().is_retryable);

        let removal = [vec![Op::Delete { key: node_key }], removal_ops(&node.account, id)].concat();
        assert!(write(&ctx, vec![], removal).await.unwrap());
        assert!(respond(&ctx, &node, packages(2)).await.is_err());
        assert!(stored().await.unwrap().record.is_none());
    }
}
