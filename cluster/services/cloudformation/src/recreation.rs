//! Replaces a resource that can't exist beside its replacement, such as a subnet's association with a route table.
//!
//! The resource keeps its record, so nothing is left for the cleanup, and a rollback replaces it again.

use crate::building::new_suffix;
use crate::prelude::*;
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Comparison, Interpreted, Properties, Stop, refusal};

const REASON: &str = "Requested update requires the replacement of the existing resource; deleting existing resource, \
                      then creating a new one.";

impl StackResource {
    /// Whether the resource is deleted and then created again. What a failed creation left may be in the way too.
    pub fn needs_recreation(&self, kind: &ResourceType, comparison: Option<&Comparison>) -> bool {
        let is_replaced = comparison.is_some_and(Comparison::is_replacement) && self.replace_policy != "Retain";
        kind.stack_type().deletion.is_before_replacement && (is_replaced || self.status == "CREATE_FAILED")
    }
}

impl Worker {
    pub async fn recreate(mut self, kind: &'static ResourceType, properties: Properties) -> Result<(), Stop> {
        let is_created = self.resource.status != "CREATE_FAILED";
        let failed_status = if is_created { "UPDATE_FAILED" } else { "CREATE_FAILED" };
        if let Some(reason) = refusal(&self.resource.logical, Interpreted::new(kind, &properties).findings.iter()) {
            return self.fail(failed_status, reason).await;
        }
        if is_created {
            self.set_status("UPDATE_IN_PROGRESS", REASON).await?;
        }
        match self.delete_resource(kind).await {
            Err(Stop::Failed(reason)) => return self.fail(failed_status, reason).await,
            result => result?,
        }
        // The creation stores this before its first call. With another suffix, it has another receipt.
        let resource = &mut self.resource;
        (resource.physical, resource.suffix, resource.may_exist) = (String::new(), new_suffix(), false);
        (resource.properties, resource.attributes) = (json!(properties).to_string(), "{}".to_owned());
        self.create(kind, properties).await
    }
}
