//! Sharing manual snapshots with other accounts: the attribute `restore`, and what those accounts see.

use super::{DescribeRequest, SnapshotRecord, invalid_snapshot_state};
use crate::admission::admit_snapshot;
use crate::arns;
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_resources::Scan;
use breakwater_types::AccountId;
use breakwater_types::formats::RECOVERY;

const ATTRIBUTE: &str = "restore";
/// The value that makes a snapshot public.
const ALL: &str = "all";
const ACCOUNTS_MAX: usize = 20;

impl SnapshotRecord {
    pub(super) fn is_public(&self) -> bool {
        self.shared_with.contains(ALL)
    }

    pub(super) fn is_shared_with(&self, account: &AccountId) -> bool {
        self.is_public() || self.shared_with.contains(account.as_str())
    }

    /// Whether this is the result of [`Self::shared_view`].
    pub(super) fn is_shared_view(&self) -> bool {
        self.name.starts_with("arn:")
    }

    /// Returns the snapshot as others see it: named by its ARN, and without what belongs to its account.
    pub(super) fn shared_view(self, owner: &Scope, as_public: bool) -> SnapshotRecord {
        SnapshotRecord {
            name: SNAPSHOT.arn(owner, &self.name).to_string(),
            parameter_group: String::new(),
            tags: Tags::new(),
            source: None,
            shared_with: as_public.then(|| ALL.to_owned()).into_iter().collect(),
            ..self
        }
    }

    pub fn attributes_response(&self) -> Value {
        json!({"DBSnapshotAttributesResult": {
            "DBSnapshotIdentifier": self.name,
            "DBSnapshotAttributes": [{"AttributeName": ATTRIBUTE, "AttributeValues": self.shared_with}],
        }})
    }
}

impl Context {
    /// Returns a snapshot of the caller's, or one of this Region that is shared with the caller.
    #[boxed]
    pub async fn visible_snapshot(&self, call: &Call, name: &str) -> Result<SnapshotRecord, AwsError> {
        let Some((owner, own_name)) = arns::foreign(call, SNAPSHOT, name) else {
            return Ok(self.get::<SnapshotRecord>(call, name).await?.record);
        };
        let (account, stored) = (&call.scope.account, self.store().find(call, SNAPSHOT.key(&owner, &own_name)).await?);
        let snapshot = stored.map(|stored: Versioned<SnapshotRecord>| stored.record);
        let snapshot = snapshot.filter(|snapshot| snapshot.is_shared_with(account));
        let snapshot = snapshot.ok_or_else(|| (SNAPSHOT.not_found)(name))?;
        let as_public = !snapshot.shared_with.contains(account.as_str());
        Ok(snapshot.shared_view(&owner, as_public))
    }

    /// Returns the shared and the public snapshots that a request includes, and the caller's own.
    async fn included_snapshots(
        &self,
        call: &Call,
        request: &DescribeRequest,
    ) -> Result<Vec<SnapshotRecord>, AwsError> {
        let (mut scan, mut snapshots) = (Scan::new(&self.meta, "rds/snapshot/"), Vec::new());
        while let Some((owner, entries)) = scan.next().await.map_err(AwsError::unavailable)? {
            for snapshot in entries.iter().filter_map(|entry| from_stored::<SnapshotRecord>(&entry.value).ok()) {
                let is_shared = snapshot.shared_with.contains(call.scope.account.as_str());
                if owner == *call.scope && !request.is_type("public") {
                    snapshots.push(snapshot);
                } else if snapshot.is_public() && request.is_type("public") {
                    snapshots.push(snapshot.shared_view(&owner, true));
                } else if is_shared && (request.include_shared || request.is_type("shared")) {
                    snapshots.push(snapshot.shared_view(&owner, false));
                } else if snapshot.is_public() && request.include_public {
                    snapshots.push(snapshot.shared_view(&owner, true));
                }
            }
        }
        Ok(snapshots)
    }

    /// Responds to a DescribeDBSnapshots that may include snapshots of other accounts, and returns None for any other.
    #[boxed]
    pub(super) async fn describe_shared(
        &self,
        call: &Call,
        request: &DescribeRequest,
    ) -> Result<Option<Value>, AwsError> {
        let includes_others =
            request.include_shared || request.include_public || request.is_type("shared") || request.is_type("public");
        let snapshots = match &request.name {
            Some(name) if arns::foreign(call, SNAPSHOT, name).is_some() => {
                vec![self.visible_snapshot(call, name).await?]
            }
            None if includes_others => self.included_snapshots(call, request).await?,
            _ => return Ok(None),
        };
        let backups = self.backups(call).await?;
        let describe = |snapshot: &SnapshotRecord| {
            let scope = arns::parse(SNAPSHOT, &snapshot.name).map_or_else(|| (*call.scope).clone(), |(owner, _)| owner);
            (snapshot.name.clone(), snapshot.describe(&scope, backups.get(&snapshot.backup)))
        };
        let matching = snapshots.iter().filter(|snapshot| request.matches(snapshot));
        request.page.response("DBSnapshots", matching.map(describe)).map(Some)
    }

    /// Fails unless other accounts could use the snapshot.
    async fn check_shareable(&self, call: &Call, snapshot: &SnapshotRecord) -> Result<(), AwsError> {
        if self.formats.active() < RECOVERY {
            return Err(unsupported("Until every node is upgraded, sharing a snapshot"));
        }
        self.available_snapshot(call, &snapshot.name).await?;
        if snapshot.shared_with.iter().filter(|value| *value != ALL).count() > ACCOUNTS_MAX {
            let message = format!("A snapshot can be shared with at most {ACCOUNTS_MAX} accounts.");
            return Err(AwsError::client("SharedSnapshotQuotaExceeded", message));
        }
        let Some(key) = &snapshot.kms_key else { return Ok(()) };
        if snapshot.is_public() {
            return Err(invalid_parameter("An encrypted snapshot can't be shared with all accounts."));
        }
        match self.kms_key(call, Some(key)).await?.record.service {
            Some(_) => Err(invalid_parameter(
                "A snapshot that is encrypted with an AWS managed key can't be shared. Copy it with a customer managed \
                 key, and share the copy.",
            )),
            None => Ok(()),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    #[serde(rename = "DBSnapshotIdentifier")]
    name: String,
    attribute_name: String,
    #[serde(default)]
    values_to_add: Vec<String>,
    #[serde(default)]
    values_to_remove: Vec<String>,
}

pub struct ModifyDBSnapshotAttribute;

impl ResourceOperation for ModifyDBSnapshotAttribute {
    operation!(ModifyDBSnapshotAttribute, ModifyRequest, Access::Write, SNAPSHOT);

    fn name(request: &ModifyRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        if request.attribute_name != ATTRIBUTE {
            return Err(invalid_parameter(format!("Invalid attribute name. The only attribute is {ATTRIBUTE}.")));
        }
        let is_valid = |value: &String| value == ALL || value.parse::<AccountId>().is_ok();
        if !request.values_to_add.iter().chain(&request.values_to_remove).all(is_valid) {
            return Err(invalid_parameter(format!("Each value must be a 12-digit account ID or {ALL}.")));
        }
        ctx.commit(call, || async {
            let mut stored = ctx.get::<SnapshotRecord>(call, &request.name).await?;
            let before = stored.record.clone();
            let snapshot = &mut stored.record;
            if snapshot.is_automated {
                return Err(invalid_snapshot_state("Only manual snapshots may be shared. Copy this one first."));
            }
            snapshot.shared_with.extend(request.values_to_add.iter().cloned());
            snapshot.shared_with.retain(|value| !request.values_to_remove.contains(value));
            admit_snapshot(call, Some(&before), snapshot, &[]).await?;
            // Revoking always works, even if the snapshot's key is disabled.
            if !request.values_to_add.is_empty() {
                ctx.check_shareable(call, snapshot).await?;
            }
            let response = snapshot.attributes_response();
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response })
        })
        .await
    }
}
