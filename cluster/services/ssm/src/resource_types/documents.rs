//! Documents and associations.

use super::BASE;
use breakwater_descriptions::config::{ConfigType, Source, Target};
use breakwater_descriptions::stack::{
    Calls, Change, DynWork, Effect, Id, Interpreted, Lifecycle, Naming, Pending, Progress, Properties, Reaction, Rules,
    StackType, Stop, full_definition, ignore_if, renamed,
};
use breakwater_descriptions::{ArnForm, Find, Listing, NameInArn, ResourceType, Tagging, query};
use serde_json::{Value, json};

/// The properties of a document's version.
const VERSIONED: [&str; 4] = ["Content", "DocumentFormat", "TargetType", "VersionName"];
const WAIT: &str = "WaitForSuccessTimeoutSeconds";

fn has_new_version(old: &Interpreted, new: &Interpreted) -> bool {
    VERSIONED.iter().any(|name| new.differs(old, name))
}

pub const DOCUMENT: ResourceType = ResourceType {
    name: "AWS::SSM::Document",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("document") }),
    find: Some(Find::new("DescribeDocument", "/Document", |id| json!({"Name": id}))),
    listing: Some(Listing {
        id: "/Name",
        created: "/CreatedDate",
        columns: &[("Type", "/DocumentType"), ("Version", "/DocumentVersion")],
        ..Listing::new(
            "Documents",
            query("ssm", "ListDocuments", "/DocumentIdentifiers/*")
                .with(|_| json!({"Filters": [{"Key": "Owner", "Values": ["Self"]}]})),
        )
    }),
    tagging: Some(
        Tagging::of_resource(|id, _| json!({"ResourceType": "Document", "ResourceId": id}))
            .read_by("ListTagsForResource", "/TagList/*"),
    ),
    stack: Some(&DOCUMENT_STACK),
    config: Some(&DOCUMENT_ITEM),
    ..BASE
};

const DOCUMENT_STACK: StackType = StackType {
    naming: Some(Naming { property: "Name", chars_max: 128, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("CreateDocument", properties.clone().into())),
        update: |update| {
            let mut request = full_definition(update, "Name");
            // An earlier version has that name.
            if update.is_rollback || !update.differs("VersionName") {
                request.remove("VersionName");
            }
            let step = ("UpdateDocument", renamed(&request, &[], json!({"DocumentVersion": "$LATEST"})));
            Vec::from_iter(has_new_version(update.old, update.new).then_some(step))
        },
        delete: |id, _, _| vec![("DeleteDocument", json!({"Name": id}))],
        on_error: |operation, e| match operation {
            "DeleteDocument" | "DescribeDocument" => ignore_if(e.code == "InvalidDocument"),
            "UpdateDocument" => ignore_if(e.code == "DuplicateDocumentContent"),
            _ => Reaction::Fail,
        },
        ..Calls::NONE
    },
    lifecycle: &Document,
    rules: Rules {
        defaults: |_| json!({"DocumentType": "Command"}),
        refused: &["Attachments", "Requires"],
        effect: |name, _, new| {
            let adds_version = new.get("UpdateMethod").is_some_and(|method| method == "NewVersion");
            VERSIONED.contains(&name).then_some(if adds_version { Effect::InPlace } else { Effect::Replacement })
        },
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

const DOCUMENT_ITEM: ConfigType = ConfigType {
    are_tags_optional: true,
    keeps_spelling: true,
    extras: &[(
        Target::Entry("AccountIds"),
        Source::Call(
            query("ssm", "DescribeDocumentPermission", "/AccountIds/*")
                .with(|document| json!({"Name": document.id, "PermissionType": "Share"})),
        ),
    )],
    ..ConfigType::DEFAULT
};

/// Makes a new version the default.
struct Document;

impl Lifecycle for Document {
    fn update<'w>(&self, work: &'w mut DynWork, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(async move {
            let attributes = work.update_plain(change).await?;
            if change.needs_calls() && has_new_version(&change.comparison.old, &change.comparison.new) {
                let name = work.progress().id;
                let document = work.read(change.kind(), name).await?.unwrap_or_default();
                let request = json!({"Name": name, "DocumentVersion": document["LatestVersion"]});
                work.run_steps(change.kind(), vec![("UpdateDocumentDefaultVersion", request)]).await?;
            }
            Ok(attributes)
        })
    }
}

pub const ASSOCIATION: ResourceType = ResourceType {
    name: "AWS::SSM::Association",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("association") }),
    find: Some(Find::new("DescribeAssociation", "/AssociationDescription", |id| json!({"AssociationId": id}))),
    listing: Some(Listing {
        id: "/AssociationId",
        name: "/AssociationName",
        columns: &[("Document", "/Name"), ("Schedule", "/ScheduleExpression"), ("Status", "/Overview/Status")],
        ..Listing::new("Associations", query("ssm", "ListAssociations", "/Associations/*"))
    }),
    tagging: Some(
        Tagging::of_resource(|id, _| json!({"ResourceType": "Association", "ResourceId": id}))
            .read_by("ListTagsForResource", "/TagList/*"),
    ),
    stack: Some(&ASSOCIATION_STACK),
    ..BASE
};

const ASSOCIATION_STACK: StackType = StackType {
    id: Id::Created("/AssociationDescription/AssociationId"),
    identifiers: &["AssociationId"],
    calls: Calls {
        create: |properties| Some(("CreateAssociation", properties.clone().into())),
        update: |update| vec![("UpdateAssociation", full_definition(update, "AssociationId").into())],
        delete: |id, _, _| vec![("DeleteAssociation", json!({"AssociationId": id}))],
        ..Calls::NONE
    },
    lifecycle: &Association,
    derived_attributes: |id, _| json!({"AssociationId": id}),
    rules: Rules {
        defaults: |_| json!({"ApplyOnlyAtCronInterval": false, "DocumentVersion": "$DEFAULT"}),
        refused: &["CalendarNames"],
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

async fn wait_for_success(work: &DynWork, properties: &Properties) -> Result<Value, Stop> {
    let Some(seconds) = properties.get(WAIT).and_then(Value::as_i64) else { return Ok(json!({})) };
    loop {
        let description = work.read(&ASSOCIATION, work.progress().id).await?;
        let Progress { id, changed_unix_ms, now_unix_ms, .. } = work.progress();
        match description.unwrap_or_default()["Overview"]["Status"].as_str() {
            Some("Success") => return Ok(json!({})),
            Some("Pending") if (now_unix_ms - changed_unix_ms) / 1_000 < seconds => work.wait_to_poll().await?,
            Some("Pending") => return Err(Stop::Failed(format!("Association {id} did not succeed in {seconds} s."))),
            _ => return Err(Stop::Failed(format!("Association {id} has failed."))),
        }
    }
}

/// Waits for the association's success if the template says so.
struct Association;

impl Lifecycle for Association {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            work.create_plain(kind, properties.clone()).await?;
            wait_for_success(work, &properties).await
        })
    }

    fn update<'w>(&self, work: &'w mut DynWork, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(async move {
            // Each update runs the association again.
            if change.comparison.with(Effect::InPlace).all(|name| ["Tags", WAIT].contains(&name)) {
                return Ok(json!({}));
            }
            work.update_plain(change).await?;
            match work.progress().is_rollback {
                true => Ok(json!({})),
                false => wait_for_success(work, &change.comparison.new.effective).await,
            }
        })
    }
}
