//! The types that have an ARN, a list and tags, and their resources.

use breakwater_aws::AwsError;
use breakwater_descriptions::json::text_at;
use breakwater_descriptions::stack::is_transient;
use breakwater_descriptions::{ArnForm, Caller, Listing, ResourceType, Tagging, catalog};
use breakwater_resources::Tags;
use breakwater_types::Scope;
use serde_json::Value;

#[derive(Clone, Copy)]
pub struct TaggableType {
    /// The service in its ARNs.
    pub namespace: &'static str,
    pub kind: &'static ResourceType,
    pub arn: &'static ArnForm,
    pub listing: &'static Listing,
    pub tagging: &'static Tagging,
}

pub struct TaggableResource {
    pub of_type: TaggableType,
    pub id: String,
    pub arn: String,
    pub description: Value,
}

/// Returns the types in the order of their names, which page tokens rely on.
pub fn types() -> Vec<TaggableType> {
    let of_service = |service: &&'static breakwater_descriptions::ServiceDescription| {
        let namespace = service.namespace;
        service.types.iter().filter_map(move |kind| TaggableType::new(namespace, kind))
    };
    let mut all = Vec::from_iter(catalog::services().iter().flat_map(of_service));
    all.sort_by_key(|one| one.kind.name);
    all
}

/// Turns a refusal to read one resource into None, so that it doesn't fail a search. Services have many codes for a
/// resource that was just deleted, and for one that can't have tags, such as a default parameter group.
pub fn unless_refused<T>(result: Result<T, AwsError>) -> Result<Option<T>, AwsError> {
    match result {
        Err(e) if e.status < 500 && !is_transient(&e) => {
            tracing::debug!(code = %e.code, "failed to read a resource, which is left out");
            Ok(None)
        }
        result => result.map(Some),
    }
}

impl TaggableType {
    pub fn new(namespace: &'static str, kind: &'static ResourceType) -> Option<TaggableType> {
        Some(TaggableType {
            namespace,
            kind,
            arn: kind.arn.as_ref()?,
            listing: kind.listing.as_ref()?,
            tagging: kind.tagging.as_ref()?,
        })
    }

    pub fn is_id_arn(self) -> bool {
        !self.listing.arn.is_empty() && self.listing.id == self.listing.arn
    }

    pub fn resource(self, scope: &Scope, id: &str, description: Value) -> Option<TaggableResource> {
        // Such a description may lack the ARN that it was requested by.
        let arn = match self.is_id_arn() {
            true => text_at(&description, self.listing.arn).unwrap_or_else(|| id.to_owned()),
            false => self.kind.arn_of(scope, id, &description)?,
        };
        Some(TaggableResource { of_type: self, id: id.to_owned(), arn, description })
    }

    /// Takes an element of the list. Returns None if the resource was deleted after it was listed.
    pub async fn describe(
        self,
        reader: &dyn Caller,
        scope: &Scope,
        element: &Value,
    ) -> Result<Option<TaggableResource>, AwsError> {
        let id = self.listing.id_of(element)?;
        let description = unless_refused(self.kind.describe(reader, id, element.clone()).await)?;
        Ok(description.flatten().and_then(|description| self.resource(scope, id, description)))
    }
}

impl TaggableResource {
    pub async fn read_tags(&self, caller: &dyn Caller) -> Result<Tags, AwsError> {
        let TaggableType { kind, tagging, .. } = self.of_type;
        tagging.read(caller, kind.service, &self.id, &self.description).await
    }
}
