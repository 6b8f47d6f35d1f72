//! Where backups are stored, as the command line names it.

use super::s3::{Bucket, S3};
use crate::profile;
use crate::signed_calls::Credentials;
use anyhow::{Context, Result, ensure};
use breakwater_repository::{Folder, Key, Repository, Target};
use clap::Args;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

const KEY_FILE_BYTES_MAX: u64 = 4_096;

#[derive(Args)]
#[command(next_help_heading = "Options for backups in S3")]
pub struct S3Options {
    /// URL of the S3 service [default: AWS's].
    #[arg(long, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// The bucket's region.
    #[arg(long, value_name = "REGION", default_value = "us-east-1")]
    s3_region: String,
    /// AWS profile with the access key for the bucket [default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY].
    #[arg(long, value_name = "PROFILE")]
    s3_profile: Option<String>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl S3Options {
    fn credentials(&self) -> Result<Credentials> {
        if let Some(name) = &self.s3_profile {
            return profile::credentials(name).with_context(|| format!("the AWS profile {name} has no access key"));
        }
        let key = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
        let (access_key_id, secret_access_key) =
            key.context("a bucket needs --s3-profile, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?;
        Ok(Credentials { access_key_id, secret_access_key, session_token: variable("AWS_SESSION_TOKEN") })
    }
}

/// A schedule stores it.
#[derive(Serialize, Deserialize)]
pub enum Location {
    Folder(PathBuf),
    S3(Box<Bucket>),
}

impl Location {
    pub fn parse(target: &str, options: &S3Options) -> Result<Location> {
        let Some(path) = target.strip_prefix("s3://") else {
            ensure!(
                !target.contains("://") && !target.to_lowercase().starts_with("s3:"),
                "a target is a folder or s3://BUCKET/PREFIX"
            );
            ensure!(options.s3_endpoint.is_none(), "with --s3-endpoint, the target is s3://BUCKET/PREFIX");
            return Ok(Location::Folder(std::path::absolute(target)?));
        };
        let mut parts = path.split('/').filter(|part| !part.is_empty());
        let region = options.s3_region.clone();
        let endpoint = options.s3_endpoint.clone().unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        Ok(Location::S3(Box::new(Bucket {
            name: parts.next().context("the target names no bucket")?.to_owned(),
            prefix: parts.map(|part| format!("{part}/")).collect(),
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            region,
            credentials: options.credentials()?,
            ca_bundle: variable("AWS_CA_BUNDLE").map(std::path::absolute).transpose()?,
        })))
    }

    pub fn target(&self) -> Result<Box<dyn Target>> {
        Ok(match self {
            Location::Folder(path) => Box::new(Folder(path.clone())),
            Location::S3(bucket) => Box::new(S3::new((**bucket).clone())?),
        })
    }

    pub fn open(&self, key_file: &Path) -> Result<Repository> {
        let mut text = Vec::new();
        let read = std::fs::File::open(key_file).and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut text));
        read.with_context(|| {
            format!("failed to read the backup key {} (--key names another file)", key_file.display())
        })?;
        Ok(Repository::new(self.target()?, Key::parse(&text).with_context(|| key_file.display().to_string())?))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Folder(path) => path.display().fmt(f),
            Location::S3(bucket) => write!(f, "s3://{}/{}", bucket.name, bucket.prefix),
        }
    }
}
