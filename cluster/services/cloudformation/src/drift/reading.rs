//! Reads a resource's properties. By default, a property is the member of the resource's description with the same
//! name; a [`Drift`] has the exceptions.

use super::documents::without_nulls;
use crate::prelude::*;
use breakwater_descriptions::stack::{Drift, Observed, Properties, Read, Step, is_missing, is_reference};
use breakwater_descriptions::tags::{described_tags, read_tags};
use breakwater_descriptions::{ResourceType, TagSource};
use breakwater_resources::Tags;

/// The limit of pages of one response.
const PAGES_MAX: usize = 100;

/// Whether the type has a call that finds a resource.
pub fn is_readable(kind: &ResourceType) -> bool {
    kind.stack_type().drift.find.is_some() || kind.find.is_some()
}

pub struct Reading<'a> {
    client: &'a Client,
    kind: &'static ResourceType,
    drift: &'static Drift,
    pub target: Observed<'a>,
    /// The properties whose calls were refused.
    pub unread: Vec<String>,
}

impl<'a> Reading<'a> {
    pub fn new(client: &'a Client, kind: &'static ResourceType, id: &'a str, properties: &Properties) -> Reading<'a> {
        let target = Observed { id, properties: properties.clone().into(), description: Value::Null };
        Reading { client, kind, drift: &kind.stack_type().drift, target, unread: Vec::new() }
    }

    /// Reads the description, and returns whether the resource exists.
    pub async fn find(&mut self) -> Result<bool, AwsError> {
        let found = match (self.drift.find, &self.kind.find) {
            (Some((request, pointer)), _) => {
                self.call(request(&self.target)).await?.and_then(|response| response.pointer(pointer).cloned())
            }
            (None, Some(find)) => {
                let response = self.call(find.step(self.target.id)).await?;
                let description = response.and_then(|response| find.description(self.target.id, &response));
                description.filter(|description| !(find.is_deleted)(description))
            }
            (None, None) => None,
        };
        let Some(description) = found else { return Ok(false) };
        self.target.description = description;
        Ok(!(self.drift.is_deleted)(&self.target))
    }

    /// Returns the description with what the type's attributes need.
    pub async fn full_description(&self) -> Result<Value, AwsError> {
        let mut description = self.target.description.clone();
        for step in self.kind.find.map(|find| (find.related)(&self.target.description)).unwrap_or_default() {
            if let (Value::Object(all), Some(Value::Object(more))) = (&mut description, self.call(step).await?) {
                all.extend(more);
            }
        }
        Ok(description)
    }

    /// Reads the properties that `expected` has. See [`super::differences`] for the form of the result.
    pub async fn properties(&mut self, expected: &Properties) -> Result<Properties, AwsError> {
        let members = |value: Value| if let Value::Object(members) = value { members } else { Properties::new() };
        let mut actual = members(self.target.description.clone());
        for name in self.drift.optional {
            actual.entry(*name).or_insert(Value::Null);
        }
        actual.extend(members((self.drift.converted)(&self.target)));
        for read in self.drift.reads {
            actual.retain(|name, _| !read.properties.contains(&name.as_str()));
            let needed: Vec<&str> =
                read.properties.iter().copied().filter(|name| expected.contains_key(*name)).collect();
            if needed.is_empty() {
                continue;
            }
            match self.read(read).await {
                Ok(values) => actual.extend(members(values)),
                Err(e) if e.status >= 500 => return Err(e),
                Err(_) => self.unread.extend(needed.into_iter().map(str::to_owned)),
            }
        }
        // If the service assigns the id, the resource is still the one that was created with these properties.
        let is_immutable = |name: &String| {
            self.kind.stack_type().id.created_pointer().is_some() && self.kind.schema().create_only.contains(name)
        };
        actual.retain(|name, _| !is_immutable(name) && !(self.drift.is_skipped)(&self.target, name));
        Ok(actual)
    }

    async fn read(&self, read: &Read) -> Result<Value, AwsError> {
        let mut response = self.call((read.request)(&self.target)).await?.unwrap_or_default();
        if let Some((list, request)) = read.for_each {
            let mut responses = Vec::new();
            for element in response[list].as_array().into_iter().flatten() {
                responses.extend(self.call(request(&self.target, element)).await?);
            }
            response = responses.into();
        }
        Ok((read.values)(&self.target, &response))
    }

    /// Returns None if the tags can't be read.
    pub async fn tags(&mut self) -> Result<Option<Tags>, AwsError> {
        let Some(tagging) = self.kind.stack_tagging() else { return Ok(None) };
        let Observed { id, description, .. } = &self.target;
        let Some(query) = tagging.query(self.kind.service).filter(|_| matches!(tagging.source, TagSource::Call(..)))
        else {
            return Ok(Some(described_tags(description).unwrap_or_default()));
        };
        match self.call((query.operation, tagging.request_to_read(id, description))).await {
            Ok(response) => Ok(Some(
                response.and_then(|response| query.result(&response)).as_ref().map(read_tags).unwrap_or_default(),
            )),
            Err(e) if e.status >= 500 => Err(e),
            Err(_) => {
                self.unread.push("Tags".to_owned());
                Ok(None)
            }
        }
    }

    /// Returns the response with the lists of all its pages, or None if its subject doesn't exist.
    async fn call(&self, (operation, mut request): Step) -> Result<Option<Value>, AwsError> {
        if is_reference(&request.to_string()) {
            return Err(invalid("A dynamic reference identifies the resource, and drift detection resolves none."));
        }
        let mut all = Properties::new();
        for _ in 0..PAGES_MAX {
            let page =
                match self.client.call::<Value>(self.kind.service, operation, without_nulls(request.clone())).await {
                    Err(e) if is_missing(&e) || e.code == "InvalidDocument" => return Ok(None),
                    result => without_nulls(result?),
                };
            let tokens = [("NextToken", "NextToken"), ("Marker", "Marker"), ("NextMarker", "Marker")];
            let next = tokens.iter().find_map(|(member, parameter)| {
                page[*member].as_str().filter(|token| !token.is_empty()).map(|token| (*parameter, token.to_owned()))
            });
            for (name, value) in page.as_object().cloned().unwrap_or_default() {
                match (all.get_mut(&name), value) {
                    (Some(Value::Array(earlier)), Value::Array(more)) => earlier.extend(more),
                    (_, value) => drop(all.insert(name, value)),
                }
            }
            let Some((parameter, token)) = next else { return Ok(Some(all.into())) };
            request[parameter] = token.into();
        }
        Err(invalid(format!("{operation} returned more than {PAGES_MAX} pages.")))
    }
}
