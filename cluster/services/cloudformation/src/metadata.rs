//! A resource's `Metadata`. It is stored with its functions resolved, and no service receives it.

use crate::prelude::*;
use crate::worker::Worker;
use breakwater_descriptions::stack::Stop;
use breakwater_templates::{Resource, Scope, TemplateError};

/// The limit of the metadata of all resources of a stack.
pub const BYTES_MAX: usize = 256 << 10;

/// Returns JSON, or an empty text if the resource has no metadata.
pub fn evaluate(scope: &Scope<'_>, resource: &Resource) -> Result<String, TemplateError> {
    let resolved = resource.metadata.as_ref().map(|metadata| scope.resolve(metadata)).transpose()?;
    Ok(resolved.flatten().map(|metadata| metadata.to_string()).unwrap_or_default())
}

impl Stack {
    /// Returns None if the resource is from an earlier release, which didn't store it.
    pub fn metadata(&self, deployed: &StackResource) -> Option<&str> {
        self.details.get(&deployed.suffix)?.metadata.as_deref()
    }

    /// Whether the stored metadata is known to be other than this.
    pub fn has_other_metadata(&self, deployed: &StackResource, metadata: &str) -> bool {
        let parsed = |text: &str| serde_json::from_str::<Value>(text).ok();
        self.metadata(deployed).is_some_and(|stored| stored != metadata && parsed(stored) != parsed(metadata))
    }
}

impl Worker {
    /// Records an update of nothing but the metadata, which the worker's details already have.
    pub async fn update_metadata(mut self, properties: Map<String, Value>) -> Result<(), Stop> {
        self.resource.properties = Value::Object(properties).to_string();
        self.begin("UPDATE_IN_PROGRESS").await?;
        self.set_status("UPDATE_COMPLETE", "").await
    }
}
