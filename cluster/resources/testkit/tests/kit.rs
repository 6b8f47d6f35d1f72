//! The service kit, on a small service that has notes with tags.

use anyhow::Result;
use breakwater_aws::{Access, AwsError, Call, Protocol, Service};
use breakwater_meta::MetaClient;
use breakwater_resources::*;
use breakwater_service_testkit::TestNode;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const API: Api =
    Api { tagging: Tagging { condition_key: Some("notes:tag/${TagKey}"), ..Tagging::DEFAULT }, ..Api::new("notes") };
const NOTE: ResourceKind = ResourceKind::tagged::<Note>(&API, "note");
const ARN: &str = "arn:aws:notes:us-east-1:111122223333:note:a";

struct Context(MetaClient);

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[NOTE];

    fn meta(&self) -> &MetaClient {
        &self.0
    }
}

#[derive(Serialize, Deserialize)]
struct Note {
    name: String,
    tags: Tags,
}

impl Record for Note {
    const KIND: ResourceKind = NOTE;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Note {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Request {
    name: String,
    tags: Vec<Tag>,
    next_token: Option<String>,
}

struct CreateNote;

impl ResourceOperation for CreateNote {
    operation!(CreateNote, Request, Access::Write, NOTE);
    const TAGS: RequestTags<Request> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &Request) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        ctx.create(call, &Note { name: request.name, tags: API.new_tags(&request.tags)? }, json!({})).await
    }
}

struct DeleteNote;

impl ResourceOperation for DeleteNote {
    operation!(DeleteNote, Request, Access::Write, NOTE);

    fn name(request: &Request) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        ctx.delete(call, &request.name, |_: &Note| Ok(json!({}))).await
    }
}

struct ListNotes;

impl ResourceOperation for ListNotes {
    operation!(ListNotes, Request, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let page = ctx.page(call, request.next_token.as_deref(), Some(2), |_: &Note| true).await?;
        Ok(API.page_response("Notes", page, |note| note.name.into()))
    }
}

static SERVICE: Service<Context> = Service {
    name: "notes",
    global: false,
    target_prefix: "Notes",
    model_namespace: "",
    protocol: Protocol::AwsJson11,
    operations: &[
        resource_entry::<CreateNote>().refuses(&["Password"], AwsError::validation),
        resource_entry::<DeleteNote>(),
        resource_entry::<ListNotes>(),
        resource_entry::<AddTags<Context>>(),
        resource_entry::<RemoveTags<Context>>(),
        resource_entry::<ListTags<Context>>(),
    ],
    missing: &[],
};

async fn start(names: &[&str]) -> Result<TestNode> {
    let node = TestNode::start().await?;
    node.platform.mount(&SERVICE, &Arc::new(Context(node.platform.meta.clone())));
    for name in names {
        node.invoke("notes", "CreateNote", json!({"Name": name, "Tags": [{"Key": "stage", "Value": name}]})).await?;
    }
    Ok(node)
}

async fn outcome(node: &TestNode, operation: &str, request: Value) -> String {
    node.invoke("notes", operation, request).await.map_or_else(|e| e.code.into_owned(), |_| "OK".to_owned())
}

fn allow_all_but(action: &str, condition: &Value) -> Value {
    let deny = json!({"Effect": "Deny", "Action": action, "Resource": "*", "Condition": condition});
    json!([{"Effect": "Allow", "Action": "*", "Resource": "*"}, deny])
}

#[test]
fn actions_and_condition_keys_follow_from_the_declaration() {
    let [create, delete, list, ..] = SERVICE.operations else { unreachable!() };
    assert_eq!((create.action, create.further_actions), ("notes:CreateNote", &["notes:TagResource"][..]));
    assert_eq!(delete.condition_keys, ["aws:ResourceTag/${TagKey}", "notes:tag/${TagKey}"]);
    assert_eq!((list.resource_type, list.condition_keys.len()), ("*", 0));
}

#[tokio::test]
async fn a_deny_by_tag_stops_operations_on_that_resource_only() -> Result<()> {
    let node = start(&["a", "b"]).await?;
    for key in ["aws:ResourceTag/stage", "notes:tag/stage"] {
        node.set_policy(&allow_all_but("*", &json!({"StringEquals": {key: "a"}})))?;
        for operation in ["DeleteNote", "TagResource", "UntagResource", "ListTagsForResource"] {
            let request = json!({"Name": "a", "ResourceArn": ARN, "Tags": [], "TagKeys": ["stage"]});
            assert_eq!(outcome(&node, operation, request).await, "AccessDeniedException", "{key} {operation}");
        }
    }
    assert_eq!(outcome(&node, "DeleteNote", json!({"Name": ARN})).await, "AccessDeniedException");
    assert_eq!(outcome(&node, "DeleteNote", json!({"Name": "b"})).await, "OK");
    assert_eq!(outcome(&node, "DeleteNote", json!({"Name": "b"})).await, "ResourceNotFoundException");
    Ok(())
}

#[tokio::test]
async fn creating_with_tags_needs_the_tagging_action() -> Result<()> {
    let node = start(&[]).await?;
    node.set_policy(&allow_all_but("notes:TagResource", &json!({"Null": {"aws:RequestTag/k": "false"}})))?;
    let tagged = json!({"Name": "a", "Tags": [{"Key": "k"}]});
    assert_eq!(outcome(&node, "CreateNote", tagged).await, "AccessDeniedException");
    assert_eq!(outcome(&node, "CreateNote", json!({"Name": "a", "Password": "x"})).await, "ValidationException");
    assert_eq!(outcome(&node, "CreateNote", json!({"Name": "a"})).await, "OK");
    assert_eq!(outcome(&node, "CreateNote", json!({"Name": "a"})).await, "ResourceAlreadyExistsException");
    Ok(())
}

#[tokio::test]
async fn tags_are_added_limited_and_removed() -> Result<()> {
    let node = start(&["a"]).await?;
    let many: Vec<Value> = (0..50).map(|n| json!({"Key": n.to_string()})).collect();
    assert_eq!(outcome(&node, "TagResource", json!({"ResourceArn": ARN, "Tags": many})).await, "ValidationException");
    node.invoke("notes", "TagResource", json!({"ResourceARN": ARN, "Tags": {"team": "shop"}})).await?;
    node.invoke("notes", "UntagResource", json!({"ResourceName": ARN, "TagKeys": ["stage"]})).await?;
    let listed = node.invoke("notes", "ListTagsForResource", json!({"ResourceArn": ARN})).await?;
    assert_eq!(listed, json!({"Tags": [{"Key": "team", "Value": "shop"}]}));
    Ok(())
}

#[tokio::test]
async fn a_page_continues_from_its_token() -> Result<()> {
    let node = start(&["c", "a", "b"]).await?;
    let first = node.invoke("notes", "ListNotes", json!({})).await?;
    let second = node.invoke("notes", "ListNotes", json!({"NextToken": first["NextToken"]})).await?;
    assert_eq!((&first["Notes"], second), (&json!(["a", "b"]), json!({"Notes": ["c"]})));
    assert_eq!(outcome(&node, "ListNotes", json!({"NextToken": "%"})).await, "ValidationException");
    Ok(())
}

/// Fails on the note `fails` and panics on `panics`.
#[derive(Default)]
struct Visit(Mutex<Vec<String>>);

impl Task for Visit {
    const NAME: &'static str = "notes.visit";
    const INTERVAL: Duration = Duration::from_secs(1);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut notes = pass.scan::<Note>("notes/note/");
        while let Some((_, note)) = notes.next().await? {
            let visit = async {
                assert_ne!(note.record.name, "panics");
                self.0.lock().push(note.record.name.clone());
                if note.record.name == "fails" { Err(TaskError::other("no")) } else { Ok(()) }
            };
            pass.process("task.note", note.id(), visit).await;
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_pass_goes_on_after_an_unreadable_record_an_error_and_a_panic() -> Result<()> {
    let node = start(&["fails", "panics", "z"]).await?;
    node.put(NOTE.key(&node.scope, "broken"), b"\xff".to_vec()).await?;
    let task = Visit::default();
    let status = node.run_once(&task).await?;
    assert_eq!(*task.0.lock(), ["fails", "z"]);
    assert_eq!(Vec::from_iter(status.unreadable_records), ["aws/111122223333/us-east-1/notes/note/broken"]);
    assert_eq!(Vec::from_iter(status.failed_records.into_values()), ["no", "panicked"]);
    assert_eq!(status.panics, 1);
    Ok(())
}

/// Sends the number of passes that its state has counted, then panics or hangs if `next` says so.
struct Scripted {
    counts: tokio::sync::mpsc::UnboundedSender<u32>,
    next: Arc<Mutex<&'static str>>,
}

impl Task for Scripted {
    const NAME: &'static str = "notes.scripted";
    const INTERVAL: Duration = Duration::from_millis(10);
    const TIMEOUT: Duration = Duration::from_millis(200);
    type State = u32;

    async fn run_once(&self, _pass: &Pass, count: &mut u32) -> Result<(), TaskError> {
        *count += 1;
        self.counts.send(*count).map_err(TaskError::other)?;
        let next = *self.next.lock();
        assert_ne!(next, "panic");
        if next == "hang" {
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

async fn eventually(mut holds: impl FnMut() -> bool) -> Result<()> {
    let poll = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    Ok(tokio::time::timeout(Duration::from_secs(60), poll).await?)
}

#[tokio::test]
async fn the_runner_restarts_a_task_with_fresh_state_and_reports_why() -> Result<()> {
    let (node, next) = (start(&[]).await?, Arc::new(Mutex::new("")));
    let (tasks, (counts, mut received)) = (&node.platform.tasks, tokio::sync::mpsc::unbounded_channel());
    tasks.spawn(Scripted { counts, next: next.clone() });
    let mut has_counted = |count| std::iter::from_fn(|| received.try_recv().ok()).any(|one| one == count);
    for term in [1, 2] {
        node.set_term(Some(term));
        eventually(|| has_counted(1)).await?;
        eventually(|| has_counted(3)).await?;
    }
    for (fault, reported) in [("panic", "notes.scripted panicked"), ("hang", "notes.scripted timed out")] {
        *next.lock() = fault;
        eventually(|| tasks.problems().iter().any(|problem| problem.contains(reported))).await?;
        *next.lock() = "";
        eventually(|| has_counted(1)).await?;
        eventually(|| has_counted(3) && tasks.problems().is_empty()).await?;
    }
    node.set_term(None);
    eventually(|| !tasks.statuses()[0].active).await?;
    let status = &tasks.statuses()[0];
    assert!(status.panics >= 1 && status.failures > status.panics, "{status:?}");
    Ok(())
}

#[tokio::test]
async fn a_client_retries_server_errors_but_not_denials() -> Result<()> {
    let node = start(&[]).await?;
    let role = RoleRequest {
        scope: node.scope.clone(),
        role_arn: "arn:aws:iam::111122223333:role/reader".to_owned(),
        session_name: "notes".to_owned(),
        source_arn: ARN.to_owned(),
        is_service_linked: false,
    };
    let client = node.platform.clients("notes.amazonaws.com").as_role(role).await?.with_attempts(5);
    node.gateway.respond("Publish", Err(AwsError::unavailable("")));
    node.gateway.respond("Publish", Err(AwsError::access_denied("")));
    let Attempted { result, was_retried } = client.attempt("sns", "Publish", json!({})).await;
    assert_eq!((&*result.unwrap_err().code, was_retried), ("AccessDeniedException", true));
    assert_eq!(node.gateway.take_calls().iter().map(|call| call.is_forwarded).collect::<Vec<_>>(), [false, false]);
    Ok(())
}

struct Resting;

impl Task for Resting {
    const NAME: &'static str = "notes.resting";
    const INTERVAL: Duration = Duration::from_millis(5);
    const RECORDS: &'static [&'static [u8]] = &[b"unused/", b"notes/"];
    type State = ();

    async fn run_once(&self, _pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        Ok(())
    }
}

#[tokio::test]
async fn a_task_rests_until_it_has_a_record() -> Result<()> {
    let node = start(&[]).await?;
    let tasks = &node.platform.tasks;
    let passes = || tasks.statuses()[0].passes;
    let put = |key: &[u8]| {
        let txn = breakwater_meta::Txn { success: vec![breakwater_meta::Op::put(key, "1")], ..Default::default() };
        node.platform.meta.txn(txn, tokio::time::Instant::now() + Duration::from_secs(30))
    };
    node.set_term(Some(1));
    tasks.spawn(Resting);
    eventually(|| passes() > 0).await?;
    put(b"other/a").await?;
    tokio::time::sleep(Resting::INTERVAL * 40).await;
    assert_eq!(passes(), 1);
    put(b"notes/a").await?;
    eventually(|| passes() > 5).await?;
    Ok(())
}
