//! Reads a resource's properties. By default, a property is the member of the resource's description with the same
//! name; a [`Reader`] has the exceptions.

use super::documents::without_nulls;
use super::readers::{self, Read, Reader, Target};
use crate::calls::is_missing;
use crate::kinds::tags::read_tags;
use crate::kinds::{Id, Kind, Properties, Step};
use crate::prelude::*;
use crate::properties::is_reference;
use breakwater_resources::Tags;

/// The limit of pages of one response.
const PAGES_MAX: usize = 100;

/// Whether the type has a call that finds a resource.
pub fn is_readable(kind: &Kind) -> bool {
    readers::of(kind.name).find.is_some() || (kind.find)("").is_some()
}

pub struct Reading<'a> {
    client: &'a Client,
    kind: &'static Kind,
    reader: &'static Reader,
    pub target: Target<'a>,
    /// The properties whose calls were refused.
    pub unread: Vec<String>,
}

impl<'a> Reading<'a> {
    pub fn new(client: &'a Client, kind: &'static Kind, id: &'a str, properties: &Properties) -> Reading<'a> {
        let target = Target { id, properties: properties.clone().into(), description: Value::Null };
        Reading { client, kind, reader: readers::of(kind.name), target, unread: Vec::new() }
    }

    /// Reads the description, and returns whether the resource exists.
    pub async fn find(&mut self) -> Result<bool, AwsError> {
        let (step, pointer) = match self.reader.find {
            Some((request, pointer)) => (Some(request(&self.target)), pointer),
            None => ((self.kind.find)(self.target.id), self.kind.description_pointer),
        };
        let Some(step) = step else { return Ok(false) };
        let response = self.call(step).await?;
        let parent = response.as_ref().and_then(|response| response.pointer(pointer));
        let Some(description) = parent.and_then(|parent| (self.kind.select)(self.target.id, parent)) else {
            return Ok(false);
        };
        self.target.description = description;
        Ok(!(self.kind.is_deleted)(&self.target.description) && !(self.reader.is_deleted)(&self.target))
    }

    /// Returns the description with what the type's attributes need.
    pub async fn full_description(&self) -> Result<Value, AwsError> {
        let mut description = self.target.description.clone();
        for step in (self.kind.related)(&self.target.description) {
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
        for name in self.reader.optional {
            actual.entry(*name).or_insert(Value::Null);
        }
        actual.extend(members((self.reader.converted)(&self.target)));
        for read in self.reader.reads {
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
        let is_immutable =
            |name: &String| matches!(self.kind.id, Id::Created(_)) && self.kind.schema().create_only.contains(name);
        actual.retain(|name, _| !is_immutable(name) && !(self.reader.is_skipped)(&self.target, name));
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
        let Some((step, pointer)) = readers::tags::source(self.kind, &self.target) else { return Ok(None) };
        let response = match step {
            None => self.target.description.clone(),
            Some(step) => match self.call(step).await {
                Ok(response) => response.unwrap_or_default(),
                Err(e) if e.status >= 500 => return Err(e),
                Err(_) => {
                    self.unread.push("Tags".to_owned());
                    return Ok(None);
                }
            },
        };
        Ok(Some(match response.pointer(pointer) {
            Some(Value::Array(tags)) if self.kind.service == "kms" => {
                read_tags(&tags.iter().map(|tag| json!({"Key": tag["TagKey"], "Value": tag["TagValue"]})).collect())
            }
            tags => tags.map(read_tags).unwrap_or_default(),
        }))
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
