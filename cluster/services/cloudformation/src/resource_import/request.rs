//! The members of CreateChangeSet that ask for an import, and their checks.

use super::identifiers::{check_unowned, identifiers, locate};
use crate::prelude::*;
use crate::record::ResourceImport;
use crate::request::Planned;
use crate::resource_types;
use breakwater_descriptions::ResourceType;
use breakwater_templates::Template;

pub const IMPORT_RESOURCE_TYPES: &str = "cloudformation:ImportResourceTypes";

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ResourceToImport {
    resource_type: String,
    logical_resource_id: String,
    resource_identifier: BTreeMap<String, String>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImportInput {
    #[serde(default)]
    resources_to_import: Vec<ResourceToImport>,
}

impl ImportInput {
    pub fn conditions(&self, keys: &mut ConditionKeys) {
        if !self.resources_to_import.is_empty() {
            let kinds: Vec<String> = self.resources_to_import.iter().map(|one| one.resource_type.clone()).collect();
            keys.set_many(IMPORT_RESOURCE_TYPES, kinds);
        }
    }

    /// Checks that the members agree with the change set's type.
    pub fn check(&self, ctx: &Context, is_import: bool) -> Result<(), AwsError> {
        match (is_import, self.resources_to_import.is_empty()) {
            (true, true) => Err(invalid("Must Provide at least one resource to import")),
            (true, false) => ctx.require_format("Resource import"),
            (false, false) => Err(invalid("ResourcesToImport requires the ChangeSetType IMPORT.")),
            (false, true) => Ok(()),
        }
    }

    /// Finds the resources with the permissions that the stack will have, and turns their additions among `changes` into
    /// imports. Returns nothing for other types of change sets.
    pub async fn resolve(
        &self,
        ctx: &Context,
        call: &Call,
        stack: &Stack,
        Planned { plan, template, .. }: &Planned,
        changes: &mut [Value],
    ) -> Result<Vec<ResourceImport>, AwsError> {
        if self.resources_to_import.is_empty() {
            return Ok(Vec::new());
        }
        if !stack.resources.is_empty() && plan.tags != stack.plan.tags {
            return Err(invalid("As part of the import operation, you cannot modify or add [Tags]"));
        }
        let requested = self.resources_to_import.iter().map(|one| one.check(template));
        let requested = requested.collect::<Result<Vec<_>, _>>()?;
        self.check_changes(changes)?;
        let (client, mut stacks) = (ctx.stack_client(stack).await?, ctx.all::<Stack>(call).await?);
        // The last of the stacks collects the imports, so that a resource can't be imported twice.
        stacks.push(Stack { imports: Vec::new(), ..stack.clone() });
        let own = stacks.len() - 1;
        for (one, (kind, id)) in self.resources_to_import.iter().zip(requested) {
            let (logical, physical) = (one.logical_resource_id.clone(), locate(&client, kind, &id).await?.0);
            let import = ResourceImport { logical, kind: kind.name.to_owned(), physical };
            check_unowned(&stacks, stack, kind, &import)?;
            for change in changes.iter_mut().map(|change| &mut change["ResourceChange"]) {
                if change["LogicalResourceId"] == import.logical {
                    change["Action"] = "Import".into();
                    change["PhysicalResourceId"] = import.physical.clone().into();
                }
            }
            stacks[own].imports.push(import);
        }
        Ok(stacks.swap_remove(own).imports)
    }

    /// The template must add exactly the resources to import, and change no other.
    fn check_changes(&self, changes: &[Value]) -> Result<(), AwsError> {
        let mut missing: Vec<&str> = self.resources_to_import.iter().map(|one| &*one.logical_resource_id).collect();
        let mut others = Vec::new();
        for change in changes.iter().map(|change| &change["ResourceChange"]) {
            let logical = change["LogicalResourceId"].as_str().unwrap_or_default();
            // Every change set lists nested stacks, but an import leaves them alone.
            let details = change["Details"].as_array().filter(|details| !details.is_empty());
            let is_automatic = details.is_some_and(|all| all.iter().all(|one| one["ChangeSource"] == "Automatic"));
            match missing.iter().position(|name| *name == logical).filter(|_| change["Action"] == "Add") {
                Some(position) => drop(missing.remove(position)),
                None if is_automatic => {}
                None => others.push(logical),
            }
        }
        match (missing.join(", ").as_str(), others.join(", ").as_str()) {
            ("", "") => Ok(()),
            ("", others) => Err(invalid(format!(
                "You have modified resources [{others}] in your template that are not being imported. Update, create or \
                 delete operations cannot be executed during import operations."
            ))),
            (missing, _) => Err(invalid(format!(
                "Resources [{missing}] can't be imported: each must be listed once, be new to the stack, and have no false \
                 condition."
            ))),
        }
    }
}

impl ResourceToImport {
    /// Returns the type, and the id to find the resource by.
    fn check(&self, template: &Template) -> Result<(&'static ResourceType, String), AwsError> {
        let (logical, name) = (&self.logical_resource_id, &self.resource_type);
        let Some(resource) = template.resources.get(logical).filter(|resource| resource.kind == *name) else {
            return Err(invalid(format!("The template has no resource {logical} of the type {name} to import.")));
        };
        let (Some(kind), Some(keys)) = (resource_types::find(name), identifiers(name)) else {
            return Err(invalid(format!("ResourceTypes [{name}] are not supported for Import")));
        };
        if resource.deletion_policy.is_none() {
            return Err(invalid(format!(
                "The following resources to import [{logical}] must have DeletionPolicy attribute specified in the template."
            )));
        }
        let parts: Option<Vec<&str>> =
            keys.iter().map(|key| self.resource_identifier.get(*key).map(String::as_str)).collect();
        match parts.filter(|parts| parts.len() == self.resource_identifier.len()) {
            Some(parts) => Ok((kind, parts.join("|"))),
            None => Err(invalid(format!(
                "Invalid resource identifier for resource type {name}. Expected [{}]",
                keys.join(", ")
            ))),
        }
    }
}
