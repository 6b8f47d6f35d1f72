//! Keeps a stack from adopting a resource that exists, which the stack would later delete.

use crate::prelude::*;
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Comparison, Interpreted, Properties, Stop, is_missing};

impl Worker {
    /// Makes the type's search for the resource with these properties. Returns false if the type has none.
    pub async fn find_existing(&self, kind: &'static ResourceType, properties: &Properties) -> Result<bool, AwsError> {
        let Some(existing) = kind.stack_type().calls.existing else { return Ok(false) };
        let mut properties = properties.clone();
        // The template may only give a resource another logical id.
        for other in &self.stack.resources {
            let exists = !other.physical.is_empty() && other.status != "DELETE_COMPLETE";
            if exists && other.kind == self.resource.kind && other.suffix != self.resource.suffix {
                let shared = Interpreted::new(kind, &other.properties()).effective;
                (kind.stack_type().deletion.exclude_shared)(&mut properties, &shared);
            }
        }
        let requests = (existing.requests)(&properties);
        let mut resolved = Value::Object(properties);
        self.resolve(&mut resolved).await?;
        for (operation, request) in requests {
            match self.call_pages(kind, operation, request).await {
                Ok(response) if (existing.matches)(&resolved, &response) => return Ok(true),
                Err(e) if !is_missing(&e) => return Err(e),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(false)
    }

    /// Fails if the type's search finds the resource.
    pub async fn check_absent(&self, kind: &'static ResourceType, properties: &Properties) -> Result<(), Stop> {
        if !self.find_existing(kind, properties).await.map_err(|e| kind.failure(&e))? {
            return Ok(());
        }
        let subject = match kind.stack_type().naming {
            Some(_) => self.name(kind, properties),
            None => format!("A resource of type {} with these properties", kind.name),
        };
        Err(Stop::Failed(format!("{subject} already exists in this account.")))
    }

    /// The same for the resources that an update in place adds.
    pub async fn check_additions_absent(&self, comparison: &Comparison) -> Result<(), Stop> {
        let kind = comparison.new.kind;
        if !kind.stack_type().calls.existing.is_some_and(|existing| existing.is_checked_on_update) {
            return Ok(());
        }
        let mut added = comparison.new.effective.clone();
        (kind.stack_type().deletion.exclude_shared)(&mut added, &comparison.old.effective);
        self.check_absent(kind, &added).await
    }
}
