//! Evaluates a template's resources one by one, as those that they refer to become complete.

use crate::environment::{Environment, RegionState};
use crate::evaluation::evaluate;
use crate::prelude::*;
use crate::record::Output;
use crate::signals::CreationPolicy;
use crate::update_policy::UpdatePolicy;
use crate::{metadata, outputs};
use breakwater_descriptions::stack::{Properties, Stop};
use breakwater_templates::{Budget, Policies, Resource, Scope, Template, TemplateError, Values};

/// The limit of all resource properties of a stack. A record also holds those of replaced resources.
const PROPERTIES_BYTES_MAX: usize = 256 << 10;

/// A template with what its functions refer to.
pub struct Inputs {
    pub template: Arc<Template>,
    pub region: Arc<RegionState>,
    parameters: Arc<Values>,
    /// All evaluations of one build share it.
    budget: Budget,
    properties_bytes: usize,
    metadata_bytes: usize,
}

/// A resource with its functions resolved.
pub struct Evaluated {
    pub properties: Properties,
    /// None if it has an error that must not block the resource.
    pub metadata: Option<String>,
    pub policies: Policies,
    /// An error matters only if the resource is created.
    pub creation_policy: Result<Option<CreationPolicy>, Stop>,
    pub update_policy: UpdatePolicy,
}

fn creation_policy(scope: &Scope<'_>, resource: &Resource) -> Result<Option<CreationPolicy>, Stop> {
    let Some(policy) = &resource.creation_policy else { return Ok(None) };
    scope.resolve(policy)?.map_or(Ok(None), |policy| CreationPolicy::read(&policy))
}

impl Inputs {
    pub fn new(template: Arc<Template>, parameters: Values, region: RegionState) -> Inputs {
        Inputs {
            template,
            region: Arc::new(region),
            parameters: Arc::new(parameters),
            budget: Budget::default(),
            properties_bytes: 0,
            metadata_bytes: 0,
        }
    }

    async fn evaluate<T: Send + 'static>(
        &mut self,
        stack: &Stack,
        work: impl FnOnce(&Template, &Scope<'_>) -> Result<T, Stop> + Send + 'static,
    ) -> Result<T, Stop> {
        let template = self.template.clone();
        let parameters = self.parameters.clone();
        let region = self.region.clone();
        let budget = std::mem::take(&mut self.budget);
        let current = stack.clone();
        let evaluated = evaluate(&stack.scope, move || {
            let environment = Environment::new(&current, &region);
            let result = work(&template, &Scope::with_budget(&template, &parameters, &environment, &budget));
            (budget, result)
        });
        let (budget, result) = evaluated.await?;
        self.budget = budget;
        result
    }

    /// Returns None if the resource's condition is false.
    pub async fn resource(&mut self, stack: &Stack, name: &str) -> Result<Option<Evaluated>, Stop> {
        let logical = name.to_owned();
        let evaluated = self.evaluate(stack, move |template, scope| {
            let resource = &template.resources[&logical];
            if !scope.holds(resource.condition.as_deref())? {
                return Ok(None);
            }
            let evaluated = Evaluated {
                properties: scope.properties(resource)?,
                metadata: None,
                policies: scope.policies(resource)?,
                creation_policy: creation_policy(scope, resource),
                update_policy: UpdatePolicy::evaluate(scope, resource)?,
            };
            Ok(Some((evaluated, metadata::evaluate(scope, resource))))
        });
        let Some((evaluated, metadata)) = evaluated.await? else { return Ok(None) };
        self.properties_bytes += json!(evaluated.properties).to_string().len();
        if self.properties_bytes > PROPERTIES_BYTES_MAX {
            return Err(Stop::Failed(format!(
                "The resources' properties have more than {PROPERTIES_BYTES_MAX} bytes."
            )));
        }
        Ok(Some(Evaluated { metadata: self.accept_metadata(stack, name, metadata)?, ..evaluated }))
    }

    /// Earlier releases didn't evaluate metadata. An error in it must not block their resources, nor a rollback.
    fn accept_metadata(
        &mut self,
        stack: &Stack,
        name: &str,
        evaluated: Result<String, TemplateError>,
    ) -> Result<Option<String>, Stop> {
        let is_older = stack.resource(name).is_some_and(|deployed| stack.metadata(deployed).is_none());
        match evaluated {
            Ok(text) if self.metadata_bytes + text.len() <= metadata::BYTES_MAX => {
                self.metadata_bytes += text.len();
                Ok(Some(text))
            }
            _ if is_older || stack.is_rollback() => Ok(None),
            Ok(_) => Err(Stop::Failed(format!("The resources' metadata has more than {} bytes.", metadata::BYTES_MAX))),
            Err(e) => Err(e.into()),
        }
    }

    pub async fn outputs(&mut self, stack: &Stack) -> Result<Vec<Output>, Stop> {
        self.evaluate(stack, |template, scope| Ok(outputs::of(template, scope)?)).await
    }
}
