//! Listings in another order than that of keys.

use breakwater_aws::{Access, AwsError, Call, Protocol, Service};
use breakwater_meta::MetaClient;
use breakwater_meta::records::to_stored;
use breakwater_resources::{
    Api, Blob, ResourceKind, ResourceOperation, ServiceContext, SortedListings, SortedQuery, operation, resource_entry,
};
use breakwater_service_testkit::TestNode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const API: Api = Api::new("scores");
const PREFIX: &str = "aws/111122223333/us-east-1/scores/";
const COUNT: u32 = 100;

struct Context {
    meta: MetaClient,
    /// As on two control nodes, which take turns.
    listings: [SortedListings; 2],
    pages: AtomicUsize,
    records_read: AtomicUsize,
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }
}

#[derive(Deserialize)]
struct Request {
    token: Option<String>,
}

/// Lists the scores below 1,000, the highest first.
struct ListScores;

impl ResourceOperation for ListScores {
    operation!(ListScores, Request, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let token = request.token.as_deref();
        let query = SortedQuery { prefixes: &[PREFIX.as_bytes()], token, limit: 3, is_descending: true };
        let name = |score: &u32, _: &[u8]| {
            ctx.records_read.fetch_add(1, Ordering::Relaxed);
            (*score < 1_000).then(|| format!("{score:03}"))
        };
        let listings = &ctx.listings[ctx.pages.fetch_add(1, Ordering::Relaxed) % 2];
        let page = listings.page(ctx.store(), call, query, name).await?;
        Ok(API.page_response("Scores", page.ok_or_else(|| API.invalid_token())?, Value::from))
    }
}

static SERVICE: Service<Context> = Service {
    name: "scores",
    global: false,
    target_prefix: "Scores",
    model_namespace: "",
    protocol: Protocol::AwsJson11,
    operations: &[resource_entry::<ListScores>()],
    missing: &[],
};

async fn put(node: &TestNode, player: u32, score: u32) {
    node.put(format!("{PREFIX}{player}").into_bytes(), to_stored(&score).unwrap()).await.unwrap();
}

async fn start() -> (TestNode, Arc<Context>) {
    let node = TestNode::start().await.unwrap();
    let ctx = Arc::new(Context {
        meta: node.platform.meta.clone(),
        listings: Default::default(),
        pages: AtomicUsize::new(0),
        records_read: AtomicUsize::new(0),
    });
    node.platform.mount(&SERVICE, &ctx);
    for player in 0..COUNT {
        put(&node, player, player).await;
    }
    (node, ctx)
}

/// Reads at most so many pages, and advances the token.
async fn list(node: &TestNode, token: &mut Value, pages_max: u32) -> Vec<u32> {
    let mut scores = Vec::new();
    for _ in 0..pages_max {
        let mut page = node.invoke("scores", "ListScores", json!({"token": token})).await.unwrap();
        scores.extend(Vec::<u32>::deserialize(&page["Scores"]).unwrap());
        *token = page["NextToken"].take();
        if token.is_null() {
            break;
        }
    }
    scores
}

#[tokio::test]
async fn a_full_listing_reads_each_record_a_few_times() {
    let (node, ctx) = start().await;
    assert_eq!(list(&node, &mut Value::Null, COUNT).await, Vec::from_iter((0..COUNT).rev()));
    // For the first page, for the index of each node, and for its own page.
    assert!(ctx.records_read.load(Ordering::Relaxed) <= 4 * COUNT as usize);
}

#[tokio::test]
async fn changes_are_seen_by_the_listing_in_progress_and_by_the_next() {
    let (node, _) = start().await;
    let mut token = Value::Null;
    assert_eq!(list(&node, &mut token, 4).await, Vec::from_iter((88..COUNT).rev()));
    put(&node, 50, 1_000).await;
    assert_eq!(list(&node, &mut token, COUNT).await, Vec::from_iter((0..88).rev().filter(|score| *score != 50)));
    put(&node, COUNT, 50).await;
    assert_eq!(list(&node, &mut token, COUNT).await, Vec::from_iter((0..COUNT).rev()));
}

#[tokio::test]
async fn tokens_of_earlier_releases_are_valid() {
    let (node, _) = start().await;
    assert_eq!(list(&node, &mut json!(Blob::text(b"005")), COUNT).await, [4, 3, 2, 1, 0]);
    let error = node.invoke("scores", "ListScores", json!({"token": "%"})).await.unwrap_err();
    assert_eq!(error.code, "ValidationException");
}

#[tokio::test]
async fn an_earlier_token_returns_its_own_page_again() {
    let (node, _) = start().await;
    let mut token = Value::Null;
    list(&node, &mut token, 1).await;
    let earlier = token.clone();
    let second_page = list(&node, &mut token, 1).await;
    list(&node, &mut token, 4).await;
    // Each of the two nodes responds once. One of them built its index at a later page.
    for _ in 0..2 {
        assert_eq!(list(&node, &mut earlier.clone(), 1).await, second_page);
    }
}
