//! Lists and reads resources by their descriptions.

use crate::json::texts;
use crate::query::{Caller, Resource, is_absent};
use crate::resource_type::{Find, Listing, ResourceType};
use breakwater_aws::AwsError;
use futures::future::BoxFuture;
use serde_json::Value;

impl Listing {
    /// Returns the id of an element of the list.
    pub fn id_of<'v>(&self, element: &'v Value) -> Result<&'v str, AwsError> {
        let missing = || AwsError::internal(format!("{} returned a resource without an id", self.query.operation));
        texts(element, self.id).first().copied().ok_or_else(missing)
    }

    /// Returns the elements of all pages.
    pub fn all<'c>(&'c self, caller: &'c dyn Caller) -> BoxFuture<'c, Result<Vec<Value>, AwsError>> {
        Box::pin(async move {
            let Some(parents) = self.parent.and_then(|parent| parent.listing.as_ref()) else {
                return self.below(caller, Resource::NONE).await;
            };
            let mut all = Vec::new();
            for description in parents.all(caller).await? {
                match self.below(caller, Resource { id: parents.id_of(&description)?, description: &description }).await
                {
                    Ok(elements) => all.extend(elements),
                    // The parent was deleted after it was listed.
                    Err(e) if is_absent(&e) => {}
                    Err(e) => return Err(e),
                }
            }
            Ok(all)
        })
    }

    async fn below(&self, caller: &dyn Caller, parent: Resource<'_>) -> Result<Vec<Value>, AwsError> {
        let mut all = Vec::new();
        for query in [&self.query].into_iter().chain(self.more) {
            let elements = query.matches(caller, (query.request)(parent)).await?;
            all.extend(elements.into_iter().map(|element| (self.with_parent)(element, parent)));
        }
        Ok(all)
    }
}

impl Find {
    /// Returns None if the resource doesn't exist.
    pub async fn read(&self, caller: &dyn Caller, service: &'static str, id: &str) -> Result<Option<Value>, AwsError> {
        match caller.send(service, self.operation, (self.request)(id)).await {
            Ok(response) => Ok(self.description(id, &response)),
            Err(e) if is_absent(&e) => Ok(None),
            Err(e) => Err(e),
        }
    }
}

impl ResourceType {
    /// Returns the description for an element of the list; None if the resource was deleted after it was listed.
    pub async fn describe(&self, caller: &dyn Caller, id: &str, element: Value) -> Result<Option<Value>, AwsError> {
        match self.find.as_ref().filter(|_| self.listing.is_some_and(|listing| listing.is_summary)) {
            Some(find) => find.read(caller, self.service, id).await,
            None => Ok(Some(element)),
        }
    }
}
