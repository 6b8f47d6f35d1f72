//! Runs the parsing and evaluation of templates on the kit's pool.

use crate::context::template_error;
use crate::prelude::*;
use breakwater_resources::Evaluator;
use breakwater_templates::{Template, TemplateError};
use breakwater_types::Scope;

/// The limits of steps and bytes are those of `breakwater_templates::Budget`, which may span several evaluations.
const TEMPLATES: Evaluator = Evaluator::new("cloudformation.template");

pub async fn evaluate<T: Send + 'static>(
    scope: &Scope,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, AwsError> {
    let result = breakwater_resources::evaluate(&TEMPLATES, scope, move |_| work()).await;
    result.map_err(|e| match &*e.code {
        "ValidationException" => invalid(e.message),
        "ThrottlingException" => AwsError::client("Throttling", e.message),
        _ => e,
    })
}

/// Reads a template with one of the constructors of [`Template`].
pub async fn read_template(
    scope: &Scope,
    text: &str,
    read: fn(&str) -> Result<Template, TemplateError>,
) -> Result<Template, AwsError> {
    let text = text.to_owned();
    evaluate(scope, move || read(&text)).await?.map_err(template_error)
}
