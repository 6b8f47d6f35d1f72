//! Lets trails deliver their files to buckets of S3.

use breakwater_blobs::Also;
use breakwater_cloudtrail::delivery::{self, Delivered};
use breakwater_s3::{Context, File, Plan};
use breakwater_types::AccountId;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct Buckets(pub Arc<Context>);

impl delivery::Buckets for Buckets {
    fn entry<'a>(
        &'a self,
        account: &'a AccountId,
        bucket: &'a str,
        file: Delivered<'a>,
    ) -> BoxFuture<'a, Result<Also, String>> {
        let Delivered { key, blob, contents, described } = file;
        Box::pin(async move {
            let file = File { key, blob, contents, headers: described };
            let Plan { compares, ops } =
                self.0.plan_delivery(account, bucket, file).await.map_err(|e| e.to_string())?;
            Ok(Also { compares, ops })
        })
    }
}
