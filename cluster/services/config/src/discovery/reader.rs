//! Makes the calls of one scan.

use super::json::{select, texts};
use crate::prelude::*;
use crate::resource_types::{Query, Resource, Source};
use breakwater_resources::Client;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};

/// The members that have a page token in a response and in the next request.
const PAGE_TOKENS: [(&str, &str); 6] = [
    ("NextToken", "NextToken"),
    ("nextToken", "nextToken"),
    ("NextMarker", "Marker"),
    ("Marker", "Marker"),
    ("ContinuationToken", "ContinuationToken"),
    ("LastEvaluatedTableName", "ExclusiveStartTableName"),
];

/// Whether an error means that a setting isn't configured, or that the resource was deleted.
fn is_absent(e: &AwsError) -> bool {
    e.status == 404
        || ["NotFound", "NoSuch", "NonExistent", "DoesNotExist", "Unsupported"].iter().any(|part| e.code.contains(part))
}

/// Returns the converted matches of a query in one response.
fn converted(query: Query, response: &Value) -> Vec<Value> {
    select(response, query.path).into_iter().cloned().map(query.convert).filter(|value| !value.is_null()).collect()
}

/// Returns the list of the matches, or the only match if the query's path has no `*`.
fn result(query: Query, mut matches: Vec<Value>) -> Option<Value> {
    if query.path.contains('*') { Some(matches.into()) } else { matches.pop() }
}

/// Returns the converted matches of a query on all its pages.
pub async fn matches(client: &Client, query: Query, resource: Resource<'_>) -> Result<Vec<Value>, AwsError> {
    let (mut request, mut all) = ((query.request)(resource), Vec::new());
    while !request.is_null() {
        let response: Value = client.call(query.service, query.operation, request.clone()).await.map_err(|e| {
            // Throttling has the status of a client error, but it says nothing about the role's permissions.
            if e.code.contains("Throttl") { AwsError::unavailable("a call of the recorder was throttled") } else { e }
        })?;
        all.extend(converted(query, &response));
        let next = PAGE_TOKENS.iter().find_map(|(member, request_member)| {
            Some((*request_member, response[*member].as_str().filter(|token| !token.is_empty())?))
        });
        match next {
            Some((member, token)) if query.path.contains('*') && request[member] != token => {
                request[member] = token.into();
            }
            _ => break,
        }
    }
    Ok(all)
}

/// Returns the result of a query, or None if the setting or the resource doesn't exist.
pub async fn read(client: &Client, query: Query, resource: Resource<'_>) -> Result<Option<Value>, AwsError> {
    match matches(client, query, resource).await {
        Ok(all) => Ok(result(query, all)),
        Err(e) if is_absent(&e) => Ok(None),
        Err(e) => Err(e),
    }
}

/// The elements of a list by the values of their key.
type Index = HashMap<String, Vec<Value>>;

/// Reads the parts of items that the role may not be allowed to read.
pub struct OptionalReader<'c> {
    client: &'c Client,
    /// By the position of the join in its type. None if the list was denied.
    indexes: HashMap<usize, Option<Index>>,
    /// The operations that were denied for the current resource.
    pub denied: BTreeSet<&'static str>,
}

impl<'c> OptionalReader<'c> {
    pub fn new(client: &'c Client) -> Self {
        OptionalReader { client, indexes: HashMap::new(), denied: BTreeSet::new() }
    }

    async fn call(&mut self, query: Query, resource: Resource<'_>) -> Result<Option<Value>, AwsError> {
        match read(self.client, query, resource).await {
            Err(e) if e.status < 500 => {
                tracing::debug!(error = %e, operation = query.operation, "failed to read a part of an item");
                self.denied.insert(query.operation);
                Ok(None)
            }
            result => result,
        }
    }

    async fn index(client: &Client, list: Query, key: &str) -> Result<Option<Index>, AwsError> {
        let elements = match matches(client, list, Resource::NONE).await {
            Err(e) if e.status < 500 => return Ok(None),
            elements => elements?,
        };
        let mut index = Index::new();
        for element in &elements {
            for value in BTreeSet::from_iter(texts(element, key)) {
                index.entry(value.to_owned()).or_default().push(element.clone());
            }
        }
        Ok(Some(index))
    }

    /// Reads the source at this position of a type. The result is None if it doesn't exist or was denied.
    pub async fn source(
        &mut self,
        position: usize,
        source: Source,
        resource: Resource<'_>,
    ) -> Result<Option<Value>, AwsError> {
        match source {
            Source::Own(path) => Ok(Some(select(resource.description, path).into_iter().cloned().collect())),
            Source::Call(query) => self.call(query, resource).await,
            Source::Nested(list, details) => {
                let Some(Value::Array(mut elements)) = self.call(list, resource).await? else { return Ok(None) };
                for element in elements.iter_mut().filter(|element| element.is_object()) {
                    for (member, query) in details {
                        if let Some(detail) = self.call(*query, Resource { description: element, ..resource }).await? {
                            element[*member] = detail;
                        }
                    }
                }
                Ok(Some(elements.into()))
            }
            Source::Join(list, key, own) => {
                let values = texts(resource.description, own);
                if values.is_empty() {
                    return Ok(None);
                }
                let index = match self.indexes.entry(position) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => entry.insert(Self::index(self.client, list, key).await?),
                };
                let Some(index) = index else {
                    self.denied.insert(list.operation);
                    return Ok(None);
                };
                Ok(Some(values.into_iter().filter_map(|value| index.get(value)).flatten().cloned().collect()))
            }
        }
    }
}
