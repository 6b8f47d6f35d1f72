//! Paging and look-ups, against a service of notes that counts its calls.

use crate::lookup::{Lookup, ParsedArn};
use crate::position::Position;
use crate::queries::ResourcesRequest;
use crate::scan::Scan;
use crate::taggable::TaggableType;
use breakwater_aws::AwsError;
use breakwater_descriptions::{ArnForm, Caller, Find, Listing, ResourceType, Tagging, query};
use breakwater_types::Scope;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const SERVICE_PAGE: usize = 50;

static NOTE: ResourceType = ResourceType {
    name: "AWS::Notes::Note",
    arn: Some(ArnForm::new("note")),
    find: Some(Find::new("GetNote", "", |id| json!({"Id": id}))),
    listing: Some(Listing { id: "/Id", ..Listing::new("Notes", query("notes", "ListNotes", "/Notes/*")) }),
    tagging: Some(Tagging::new(|id, _| json!({"Id": id})).read_by("ListTags", "/Tags")),
    ..ResourceType::of_service("notes", "")
};

struct Notes {
    ids: Mutex<BTreeSet<String>>,
    calls: Mutex<Vec<&'static str>>,
}

impl Caller for Notes {
    fn send(&self, _: &'static str, operation: &'static str, request: Value) -> BoxFuture<'_, Result<Value, AwsError>> {
        self.calls.lock().push(operation);
        let ids = self.ids.lock();
        let response = match operation {
            "ListNotes" => {
                let after = request["NextToken"].as_str().unwrap_or("");
                let page = Vec::from_iter(ids.iter().filter(|id| id.as_str() > after).take(SERVICE_PAGE));
                let notes = Vec::from_iter(page.iter().map(|id| json!({"Id": id})));
                Ok(json!({"Notes": notes, "NextToken": page.get(SERVICE_PAGE - 1)}))
            }
            _ if !ids.iter().any(|id| request["Id"] == *id) => Err(AwsError::client("NotFound", "")),
            "GetNote" => Ok(request),
            _ => Ok(json!({"Tags": {"a": "1", "b": "2", "c": "3"}})),
        };
        Box::pin(std::future::ready(response))
    }
}

fn scope() -> Scope {
    Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap())
}

fn types() -> [TaggableType; 1] {
    [TaggableType::new("notes", &NOTE).unwrap()]
}

impl Notes {
    fn new(count: usize) -> Notes {
        Notes { ids: Mutex::new((0..count).map(|n| format!("n{n:05}")).collect()), calls: Mutex::default() }
    }

    fn count_calls(&self, operation: &str) -> usize {
        self.calls.lock().iter().filter(|one| **one == operation).count()
    }

    /// Returns the ids on each page. `after_page` gets them before the next page is read.
    async fn pages(
        &self,
        mut request: Value,
        is_late: bool,
        after_page: impl Fn(&[String]),
    ) -> Result<Vec<Vec<String>>, AwsError> {
        let mut pages = Vec::new();
        loop {
            let parsed: ResourcesRequest = serde_json::from_value(request.clone()).unwrap();
            let (mappings, token) = parsed.page(&Scan { reader: self, scope: &scope() }, &types(), &|| is_late).await?;
            let id = |one: &Value| one["ResourceARN"].as_str().unwrap().rsplit('/').next().unwrap().to_owned();
            let ids = Vec::from_iter(mappings.iter().map(id));
            after_page(&ids);
            pages.push(ids);
            if token.is_empty() {
                return Ok(pages);
            }
            request["PaginationToken"] = token.into();
        }
    }
}

#[tokio::test]
async fn paging_returns_each_resource_once_with_a_linear_number_of_calls() {
    let notes = Notes::new(1_000);
    let pages = notes.pages(json!({"ResourcesPerPage": 70}), false, |_| {}).await.unwrap();
    assert_eq!(pages.concat(), Vec::from_iter(notes.ids.lock().clone()));
    assert_eq!(pages.len(), 15);
    assert!(notes.count_calls("ListNotes") <= 1_000 / SERVICE_PAGE + pages.len());
    assert!(notes.count_calls("ListTags") <= 1_000 + 16 * pages.len());
}

#[tokio::test]
async fn deleting_resources_between_pages_skips_no_other() {
    for deleted_per_page in [1, 6, 7] {
        let notes = Notes::new(120);
        let all = Vec::from_iter(notes.ids.lock().clone());
        let delete =
            |ids: &[String]| notes.ids.lock().retain(|id| !ids.iter().take(deleted_per_page).any(|one| one == id));
        assert_eq!(notes.pages(json!({"ResourcesPerPage": 7}), false, delete).await.unwrap().concat(), all);
    }
}

#[tokio::test]
async fn a_page_ends_at_its_limit_of_tags_or_of_time() {
    let sizes = |pages: Vec<Vec<String>>| Vec::from_iter(pages.iter().map(Vec::len));
    assert_eq!(sizes(Notes::new(70).pages(json!({"TagsPerPage": 100}), false, |_| {}).await.unwrap()), [33, 33, 4]);
    assert_eq!(sizes(Notes::new(3).pages(json!({}), true, |_| {}).await.unwrap()), [1, 1, 1]);
}

#[tokio::test]
async fn a_token_sets_no_member_but_the_page_token() {
    let position = |kind: &str, member: &str| Position {
        kind: kind.to_owned(),
        list: "0 ".to_owned(),
        token_member: Some(member.to_owned()),
        ..Position::default()
    };
    let forged =
        [position(NOTE.name, "WithDecryption").to_token(), position("AWS::Other::Type", "NextToken").to_token()];
    for token in forged.iter().map(String::as_str).chain(["x", ".", "e30=."]) {
        let notes = Notes::new(3);
        let error = notes.pages(json!({"PaginationToken": token}), false, |_| {}).await.unwrap_err();
        assert_eq!((&*error.code, notes.calls.lock().len()), ("InvalidParameterException", 0), "{token}");
    }
}

#[tokio::test]
async fn an_arn_is_found_without_a_listing_and_only_in_its_account() {
    let notes = Notes::new(200);
    let texts = [
        "us-east-1:111122223333:note/n00150",
        "us-east-1:111122223333:note/n00150",
        "us-east-1:111122223333:note/missing",
        "us-east-1:111122223333:note/path/n00001",
        "us-east-1:444455556666:note/n00002",
        "eu-west-1:111122223333:note/n00003",
    ]
    .map(|rest| format!("arn:aws:notes:{rest}"));
    let lookup = Lookup { reader: &notes, scope: &scope(), types: &types() };
    let resources = lookup.find_all(&ParsedArn::parse_all(&texts).unwrap()).await.unwrap();
    assert_eq!(Vec::from_iter(resources.into_keys()), [&texts[0]]);
    assert_eq!(notes.count_calls("ListNotes"), 0);

    // These could lead to another account, so they are only compared with the account's own list.
    for text in ["arn:aws:notes:us-east-1::note/n00004", "arn:aws:notes:us-east-1:111122223333:note/arn:aws:n00004"] {
        let listings = notes.count_calls("ListNotes");
        assert!(lookup.find_all(&[ParsedArn::parse(text).unwrap()]).await.unwrap().is_empty());
        assert!(notes.count_calls("ListNotes") > listings, "{text}");
    }
}
