//! Releases the DNS names of an account that is reset or deleted. The other records are deleted with EC2's.

use breakwater_balancer_contract::names::{self, DnsName};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use futures::future::BoxFuture;

pub struct NameCleanup;

impl AccountCleanup for NameCleanup {
    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            for name in purge.find(names::PREFIX.as_bytes(), |name: &DnsName| name.account == *purge.account()).await? {
                // The name may have been released and given to another account.
                purge.write(vec![name.unchanged()], vec![name.delete()]).await?;
            }
            Ok(())
        })
    }
}
