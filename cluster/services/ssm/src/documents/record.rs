//! The records of documents: `aws/ACCOUNT/REGION/ssm/document/NAME`, and each version under
//! `…/ssm/document-version/ID/NUMBER`.

use super::provided::is_reserved;
use crate::prelude::{API, Arn, AwsError, Deserialize, ResourceKind, Scope, Serialize};
use breakwater_documents::{Document, Format};
use breakwater_resources::{Location, Record, Tagged, Tags};
use breakwater_types::AccountId;
use std::collections::BTreeMap;
use uuid::Uuid;

/// Its name may be that of one of AWS's documents, or the ARN of a shared one. `format_arn` knows all three.
pub const DOCUMENT: ResourceKind = ResourceKind {
    canonical_name: str::to_owned,
    format_arn: |_, scope, name| match parse_name(scope, name) {
        (Some(owner), name) => Arn::new(&owner, "ssm", &format!("document/{name}")),
        (None, name) => Arn::raw(format!("arn:aws:ssm:{}::document/{name}", scope.region)),
    },
    not_found: |name| AwsError::client("InvalidDocument", format!("Document with name {name} does not exist.")),
    already_exists: |name| {
        AwsError::client("DocumentAlreadyExists", format!("Document with same name {name} already exists"))
    },
    ..ResourceKind::tagged::<DocumentRecord>(&API, "document")
};

/// Returns the owner, which is None for AWS, and the plain name. An ARN of another Region names no document.
pub fn parse_name<'n>(scope: &Scope, name_or_arn: &'n str) -> (Option<Scope>, &'n str) {
    let in_region = name_or_arn.strip_prefix(&format!("arn:aws:ssm:{}:", scope.region));
    match in_region.and_then(|rest| rest.split_once(":document/")) {
        Some(("", name)) if is_reserved(name) => (None, name),
        Some((account, name)) => match account.parse::<AccountId>() {
            Ok(account) => (Some(Scope::new(account, scope.region.clone())), name),
            Err(_) => (Some(scope.clone()), name_or_arn),
        },
        None => (Some(scope.clone()).filter(|_| !is_reserved(name_or_arn)), name_or_arn),
    }
}

/// A shared document is in its owner's account, where its policy authorizes the other accounts.
pub fn locate(scope: &Scope, name_or_arn: &str) -> Location {
    let (owner, name) = parse_name(scope, name_or_arn);
    Location { key: DOCUMENT.key(owner.as_ref().unwrap_or(scope), name), arn: DOCUMENT.arn(scope, name_or_arn) }
}

/// New fields go at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DocumentRecord {
    /// Separates its versions from those of a deleted document with the same name.
    pub id: Uuid,
    /// None for AWS.
    pub owner: Option<AccountId>,
    pub name: String,
    pub document_type: String,
    /// A copy, so that lists need not read versions.
    pub default: VersionSummary,
    /// The numbers of the existing versions, with their names.
    pub versions: BTreeMap<u32, Option<String>>,
    /// The number of a deleted version isn't used again.
    pub next_number: u32,
    pub tags: Tags,
    /// By account id, or `all`.
    pub shares: BTreeMap<String, SharedVersion>,
    /// The resource policy that expresses `shares`.
    pub policy: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SharedVersion {
    #[default]
    #[serde(rename = "$DEFAULT")]
    Default,
    #[serde(rename = "$LATEST")]
    Latest,
    #[serde(rename = "$ALL")]
    All,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VersionSummary {
    pub number: u32,
    pub created_unix_ms: i64,
    pub format: Format,
    pub schema_version: String,
    pub platforms: Vec<String>,
    pub name: Option<String>,
    pub display_name: Option<String>,
    pub target_type: Option<String>,
}

/// It never changes. New fields go at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VersionRecord {
    pub summary: VersionSummary,
    /// As it was sent.
    pub content: String,
    /// SHA-256 of the content, in hexadecimal.
    pub hash: String,
}

impl VersionRecord {
    pub async fn load(&self, scope: &Scope) -> Result<Document, AwsError> {
        let content = self.content.clone();
        let format = self.summary.format;
        breakwater_resources::evaluate(&super::EVALUATOR, scope, move |_| Document::parse(&content, format))
            .await?
            .map_err(AwsError::internal)
    }
}

impl Record for DocumentRecord {
    const KIND: ResourceKind = DOCUMENT;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for DocumentRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }

    fn policy(&self) -> Option<&str> {
        self.policy.as_deref()
    }
}

pub fn invalid_version() -> AwsError {
    AwsError::client("InvalidDocumentVersion", "The document version isn't valid or doesn't exist.")
}

impl DocumentRecord {
    pub fn new(owner: Option<AccountId>, name: &str, document_type: &str, first: &VersionRecord) -> DocumentRecord {
        DocumentRecord {
            id: Uuid::new_v4(),
            owner,
            name: name.to_owned(),
            document_type: document_type.to_owned(),
            default: first.summary.clone(),
            versions: BTreeMap::from([(first.summary.number, first.summary.name.clone())]),
            next_number: first.summary.number + 1,
            tags: Tags::new(),
            shares: BTreeMap::new(),
            policy: None,
        }
    }

    pub fn latest(&self) -> u32 {
        self.versions.last_key_value().map_or(self.default.number, |(number, _)| *number)
    }

    /// The versions that an account may use. None if the document isn't shared with it.
    pub fn access(&self, account: &AccountId) -> Option<SharedVersion> {
        if self.owner.as_ref().is_none_or(|owner| owner == account) {
            return Some(SharedVersion::All);
        }
        self.shares.get(account.as_str()).or_else(|| self.shares.get("all")).copied()
    }

    /// Returns the number of the version that a request names. If only one version is shared, that one is both the
    /// default and the latest for the other account.
    pub fn select(&self, account: &AccountId, version: Option<&str>, name: Option<&str>) -> Result<u32, AwsError> {
        let only = self.only_shared_version(account);
        let by_number = match version {
            None => None,
            Some("$DEFAULT") => Some(only.unwrap_or(self.default.number)),
            Some("$LATEST") => Some(only.unwrap_or(self.latest())),
            Some(number) => Some(number.parse().map_err(|_| invalid_version())?),
        };
        let by_name = name.map(|name| self.number_of(name).ok_or_else(invalid_version)).transpose()?;
        let number = by_number.or(by_name).or(only).unwrap_or(self.default.number);
        let agrees = [by_name, only].into_iter().flatten().all(|other| other == number);
        if agrees && self.versions.contains_key(&number) { Ok(number) } else { Err(invalid_version()) }
    }

    pub fn only_shared_version(&self, account: &AccountId) -> Option<u32> {
        match self.access(account) {
            Some(SharedVersion::All) => None,
            Some(SharedVersion::Latest) => Some(self.latest()),
            Some(SharedVersion::Default) | None => Some(self.default.number),
        }
    }

    pub fn number_of(&self, version_name: &str) -> Option<u32> {
        self.versions.iter().find(|(_, name)| name.as_deref() == Some(version_name)).map(|(number, _)| *number)
    }

    /// Another account knows a shared document by its ARN.
    pub fn name_for(&self, scope: &Scope) -> String {
        match &self.owner {
            Some(owner) if *owner != scope.account => {
                DOCUMENT.arn(&Scope::new(owner.clone(), scope.region.clone()), &self.name).as_str().to_owned()
            }
            _ => self.name.clone(),
        }
    }

    /// Only the Region of `scope` is used, unless the document is AWS's.
    pub fn versions_prefix(&self, scope: &Scope) -> Vec<u8> {
        let owner = Scope::new(self.owner.as_ref().unwrap_or(&scope.account).clone(), scope.region.clone());
        format!("{}/ssm/document-version/{}/", owner.key_prefix(), self.id).into_bytes()
    }

    pub fn version_key(&self, scope: &Scope, number: u32) -> Vec<u8> {
        [self.versions_prefix(scope), format!("{number:010}").into_bytes()].concat()
    }
}
