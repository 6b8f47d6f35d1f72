//! Makes the calls of one scan.

use crate::prelude::*;
use breakwater_descriptions::config::Source;
use breakwater_descriptions::json::{select, texts};
use breakwater_descriptions::{Caller, Query, Resource};
use breakwater_resources::Client;
use futures::future::BoxFuture;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};

/// Calls as the recorder's role.
pub struct Role<'c>(pub &'c Client);

impl Caller for Role<'_> {
    fn send(
        &self,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'_, Result<Value, AwsError>> {
        Box::pin(async move {
            self.0.send(service, operation, request).await.map_err(|e| {
                // Throttling has the status of a client error, but it says nothing about the role's permissions.
                if e.code.contains("Throttl") {
                    AwsError::unavailable("a call of the recorder was throttled")
                } else {
                    e
                }
            })
        })
    }
}

/// The elements of a list by the values of their key.
type Index = HashMap<String, Vec<Value>>;

/// Reads the parts of items that the role may not be allowed to read.
pub struct OptionalReader<'c> {
    role: &'c Role<'c>,
    /// By the position of the join in its type. None if the list was denied.
    indexes: HashMap<usize, Option<Index>>,
    /// The operations that were denied for the current resource.
    pub denied: BTreeSet<&'static str>,
}

impl<'c> OptionalReader<'c> {
    pub fn new(role: &'c Role<'c>) -> Self {
        OptionalReader { role, indexes: HashMap::new(), denied: BTreeSet::new() }
    }

    async fn call(&mut self, query: Query, resource: Resource<'_>) -> Result<Option<Value>, AwsError> {
        match query.read(self.role, (query.request)(resource)).await {
            Err(e) if e.status < 500 => {
                tracing::debug!(error = %e, operation = query.operation, "failed to read a part of an item");
                self.denied.insert(query.operation);
                Ok(None)
            }
            result => result,
        }
    }

    async fn index(role: &Role<'_>, list: Query, key: &str) -> Result<Option<Index>, AwsError> {
        let elements = match list.matches(role, (list.request)(Resource::NONE)).await {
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
                    Entry::Vacant(entry) => entry.insert(Self::index(self.role, list, key).await?),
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
