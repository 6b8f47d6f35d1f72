//! Handlers and tasks on one node. The node is also the only host, and responds as each test sets it up.

mod mappings;

use crate::code::BLOBS;
use crate::{Context, tasks};
use breakwater_aws::AwsError;
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_lambda_contract::{Completion, NodeRequest, Outcome, Readiness, Response};
use breakwater_meta::records::{NodeRecord, from_message, node_key, to_stored};
use breakwater_resources::Blob;
use breakwater_resources::functions::{Invocation, InvocationType, Invoker};
use breakwater_resources::queues::Source;
use breakwater_service_testkit::TestNode;
use breakwater_transport::{Handler, Inbound, Kind, Refusal};
use breakwater_types::NodeKind;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::io::{Cursor, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub fn zip_of(name: &str, contents: &str) -> Vec<u8> {
    let mut writer = zip::ZipWriter::new(Cursor::new(Vec::new()));
    writer.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
    writer.write_all(contents.as_bytes()).unwrap();
    writer.finish().unwrap().into_inner()
}

fn code(contents: &str) -> Value {
    json!({"ZipFile": Blob::text(&zip_of("app.py", contents))})
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

/// Its functions return the name of their runtime.
struct Host(Mutex<Readiness>);

impl Handler for Host {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        let value = match from_message(&call.payload).unwrap() {
            NodeRequest::Prepare { .. } => to_stored(&*self.0.lock()),
            NodeRequest::Invoke(invocation) => to_stored(&invocation.setup.map_or(Outcome::NeedsSetup, |setup| {
                Outcome::Completed(Completion {
                    payload: setup.runtime.into(),
                    is_error: false,
                    log_tail: Bytes::new(),
                    duration: Duration::ZERO,
                    concurrency: 1,
                })
            })),
            _ => to_stored(&()),
        };
        Box::pin(async { Ok(to_stored(&Response::Ok(value.unwrap().into())).unwrap().into()) })
    }
}

struct Region {
    node: TestNode,
    ctx: Arc<Context>,
    host: Arc<Host>,
}

impl Region {
    async fn start(readiness: Readiness) -> Region {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        let kms_nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let mirror = platform.mirror(record::PREFIX);
        let keys = Keys::new(mirror, kms_nodes, platform.meta.clone(), platform.region.clone(), platform.clock.clone());
        let keys = Arc::new(keys);
        breakwater_sqs::start(
            platform,
            breakwater_sqs::Settings { url: String::new(), bytes_max: 1 << 30 },
            keys.clone(),
        );
        let ctx = crate::start(platform, "http://region".to_owned(), keys);
        let host = Arc::new(Host(Mutex::new(readiness)));
        platform.transport.register(Kind::Functions, &[NodeKind::Control], host.clone());
        let name = platform.transport.name().clone();
        let record = NodeRecord {
            name,
            kind: NodeKind::Compute,
            zone: None,
            rpc: ([127, 0, 0, 1], 0).into(),
            raft_id: 9,
            is_draining: false,
        };
        node.put(node_key(&record.name), to_stored(&record).unwrap()).await.unwrap();
        node.sync(&platform.nodes).await.unwrap();
        Region { node, ctx, host }
    }

    /// Calls an operation on the function `f`.
    async fn call(&self, operation: &str, mut request: Value) -> Result<Value, AwsError> {
        request["FunctionName"] = "f".into();
        self.node.invoke("lambda", operation, request).await
    }

    async fn ok(&self, operation: &str, request: Value) -> Value {
        self.call(operation, request).await.unwrap()
    }

    async fn create(&self) -> Result<Value, AwsError> {
        let role = "arn:aws:iam::111122223333:role/r";
        let request =
            json!({"Runtime": "python3.12", "Handler": "app.h", "Role": role, "Code": code("1"), "Publish": true});
        self.call("CreateFunction", request).await
    }

    async fn invoke(&self, qualifier: &str) -> Result<String, u16> {
        let response = self.call("Invoke", json!({"Qualifier": qualifier})).await.map_err(|error| error.status)?;
        Ok(String::from_utf8(Blob::read(response["Payload"].as_str().unwrap()).unwrap().0).unwrap())
    }

    async fn report(&self, readiness: Readiness) {
        *self.host.0.lock() = readiness;
        self.node.sync(&self.ctx.mirror).await.unwrap();
        self.node.run_once(&tasks::AwaitRuntimes(self.ctx.clone())).await.unwrap();
        self.node.sync(&self.ctx.mirror).await.unwrap();
    }

    async fn blobs_after_passes(&self, passes: usize) -> usize {
        let mut state = Default::default();
        for _ in 0..passes {
            self.node.run_once_with(&tasks::CollectCode(self.ctx.clone()), &mut state).await.unwrap();
        }
        self.ctx.blobs.list(BLOBS, None, 100, deadline()).await.unwrap().len()
    }
}

fn installing() -> Readiness {
    Readiness::Installing("downloading".to_owned())
}

#[tokio::test]
async fn a_function_is_refused_without_a_runtime_and_pending_while_it_installs() {
    let region = Region::start(Readiness::Unavailable("install micromamba".to_owned())).await;
    let refusal = region.create().await.unwrap_err();
    assert!(refusal.status == 400 && refusal.message.ends_with("install micromamba"), "{refusal}");
    region.report(installing()).await;
    assert_eq!(region.create().await.unwrap()["State"], "Pending");
    region.report(installing()).await;
    assert_eq!([region.invoke("$LATEST").await, region.invoke("1").await], [Err(409), Err(409)]);
    assert_eq!(region.call("UpdateFunctionCode", code("2")).await.unwrap_err().status, 409);
    region.report(Readiness::Ready).await;
    assert_eq!([region.invoke("$LATEST").await.unwrap(), region.invoke("1").await.unwrap()], ["python3.12"; 2]);
}

#[tokio::test]
async fn the_previous_configuration_serves_during_an_update_and_after_its_failure() {
    let region = Region::start(Readiness::Ready).await;
    region.create().await.unwrap();
    let failed = Readiness::Failed("no space".to_owned());
    for (result, status, runtime) in [(failed, "Failed", "python3.12"), (Readiness::Ready, "Successful", "python3.13")]
    {
        region.report(installing()).await;
        let updating = region.ok("UpdateFunctionConfiguration", json!({"Runtime": "python3.13"})).await;
        assert_eq!([&updating["State"], &updating["LastUpdateStatus"]], ["Active", "InProgress"]);
        assert_eq!(region.invoke("$LATEST").await.unwrap(), "python3.12");
        assert_eq!(region.call("PublishVersion", json!({})).await.unwrap_err().status, 409);
        assert_eq!(region.ok("ListVersionsByFunction", json!({})).await["Versions"].as_array().unwrap().len(), 2);
        region.report(result).await;
        assert_eq!(region.ok("GetFunctionConfiguration", json!({})).await["LastUpdateStatus"], status);
        assert_eq!(region.invoke("$LATEST").await.unwrap(), runtime);
    }
}

#[tokio::test]
async fn code_is_deleted_some_time_after_its_last_use() {
    let region = Region::start(Readiness::Ready).await;
    region.create().await.unwrap();
    let layer = region.ok("PublishLayerVersion", json!({"LayerName": "l", "Content": code("l")})).await;
    region.ok("UpdateFunctionCode", code("2")).await;
    assert_eq!(region.blobs_after_passes(3).await, 3);
    region.ok("UpdateFunctionConfiguration", json!({"Layers": [layer["LayerVersionArn"]]})).await;
    region.ok("DeleteLayerVersion", json!({"LayerName": "l", "VersionNumber": 1})).await;
    region.ok("DeleteFunction", json!({"Qualifier": "1"})).await;
    assert_eq!([region.blobs_after_passes(2).await, region.blobs_after_passes(3).await], [3, 2]);
    region.ok("DeleteFunction", json!({})).await;
    assert_eq!(region.blobs_after_passes(3).await, 0);
    assert_eq!(region.create().await.unwrap()["Version"], "2");
}

#[tokio::test]
async fn a_service_needs_a_statement_for_its_source_and_qualifier_and_its_call_writes_nothing() {
    let region = Region::start(Readiness::Ready).await;
    region.create().await.unwrap();
    let service = "s3.amazonaws.com";
    let permission = json!({
        "Qualifier": "1", "StatementId": "a", "Action": "lambda:*", "Principal": service, "SourceArn": "arn:aws:s3:::a",
    });
    region.ok("AddPermission", permission).await;
    let revision = region.ctx.meta.revision(deadline()).await.unwrap();
    for (function, arn, error) in [
        ("f:1", "arn:aws:s3:::a", None),
        ("f:1", "arn:aws:s3:::b", Some("AccessDeniedException")),
        ("f", "arn:aws:s3:::a", Some("AccessDeniedException")),
        ("g", "arn:aws:s3:::a", Some("ResourceNotFoundException")),
        ("444455556666:function:g", "arn:aws:s3:::a", Some("AccessDeniedException")),
    ] {
        let invoker = Invoker::Service(Source { service, arn, account: &region.node.scope.account });
        let invocation = Invocation::new(invoker, function, InvocationType::RequestResponse, "{}");
        let result = region.node.platform.functions.invoke(invocation, deadline()).await;
        assert_eq!(result.err().map(|error| error.code).as_deref(), error, "{function} from {arn}");
    }
    assert_eq!(region.ctx.meta.revision(deadline()).await.unwrap(), revision);
}
