//! CloudTrail's part in the reset and the deletion of an account: the files that its trails have delivered.
//!
//! A file is a blob named `s3/BUCKET/PREFIX/AWSLogs/ACCOUNT/…`, whether its bucket exists or not.

use crate::exports::OBJECTS;
use breakwater_blobs::{Blobs, deletion};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge, blob_key};
use futures::future::BoxFuture;
use std::sync::Arc;

const LOGS_FOLDER: &str = "/AWSLogs/";
const PAGE_SIZE: usize = 100;

pub struct TrailCleanup(pub Arc<Blobs>);

/// Returns a file's name up to its account's id, and that id. A trail's own prefix may contain the folder's name too.
fn account_folder(name: &str) -> Option<(&str, &str)> {
    let (_, rest) = name.rsplit_once(LOGS_FOLDER)?;
    let (account, file) = rest.split_once('/')?;
    Some((name.get(..name.len() - file.len() - 1)?, account))
}

impl AccountCleanup for TrailCleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![blob_key(OBJECTS)]
    }

    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            let is_own = |name: &str| account_folder(name).is_some_and(|(_, id)| id == purge.account().as_str());
            let mut after = None::<String>;
            loop {
                let page = self.0.list(OBJECTS, after.as_deref(), PAGE_SIZE, purge.deadline()).await;
                let page = page.map_err(TaskError::other)?;
                let own = page.iter().filter(|file| is_own(&file.key));
                purge.write_all(own.map(|file| deletion(&file.key)).collect()).await?;
                let Some(last) = page.last().filter(|_| page.len() == PAGE_SIZE) else { return Ok(()) };
                after = Some(match account_folder(&last.key).filter(|_| !is_own(&last.key)) {
                    // `0` sorts right after `/`, so this skips the rest of another account's folder.
                    Some((folder, _)) => format!("{folder}0"),
                    None => last.key.clone(),
                });
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_belongs_to_the_account_after_its_last_logs_folder() {
        let folder = "s3/111122223333/AWSLogs/111122223333/AWSLogs/444455556666";
        assert_eq!(account_folder(&format!("{folder}/CloudTrail/a.json.gz")), Some((folder, "444455556666")));
        assert_eq!(account_folder("s3/logs/other"), None);
    }
}
