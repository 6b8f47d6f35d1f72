//! Applies a template's transforms when a stack or a change set is requested.

use crate::context::template_error;
use crate::environment::{Environment, RegionState};
use crate::evaluation::evaluate;
use crate::prelude::*;
use crate::template_url;
use breakwater_templates::{Template, Values};

const SNIPPETS_MAX: usize = 50;
/// A stack's record has both stages of two templates, so together they get the size limit of one.
const STAGES_BYTES_MAX: usize = 460_800;

/// What the two evaluations of a template's transforms share.
struct Input {
    stack: Arc<Stack>,
    region: RegionState,
    outline: Arc<Template>,
    text: String,
    parameters: Values,
}

impl Input {
    fn environment(&self) -> Environment<'_> {
        Environment::new(&self.stack, &self.region)
    }
}

/// Returns the processed template. Snippets are read with the caller's permissions.
pub async fn process(
    ctx: &Context,
    call: &Call,
    stack: &Arc<Stack>,
    outline: &Arc<Template>,
    original: &str,
    parameters: &Values,
) -> Result<String, AwsError> {
    ctx.require_format("Transforms")?;
    let input = Arc::new(Input {
        stack: stack.clone(),
        region: RegionState::of(ctx, &[]),
        outline: outline.clone(),
        text: original.to_owned(),
        parameters: parameters.clone(),
    });
    let read = input.clone();
    let locate = move || read.outline.snippet_locations(&read.text, &read.parameters, &read.environment());
    let locations = evaluate(&stack.scope, locate).await?.map_err(template_error)?;
    let mut snippets = BTreeMap::new();
    if locations.len() > SNIPPETS_MAX {
        return Err(invalid(format!("A template can include at most {SNIPPETS_MAX} snippets.")));
    }
    for location in locations {
        let Some(path) = location.strip_prefix("s3://") else {
            return Err(invalid("Transform AWS::Include failed with: The location parameter is not a valid S3 uri."));
        };
        let url =
            format!("https://s3.amazonaws.com/{}", path.replace('%', "%25").replace('?', "%3F").replace('#', "%23"));
        snippets.insert(location, template_url::read(ctx, call, &url).await?);
    }
    let process = move || input.outline.process(&input.text, &input.parameters, &input.environment(), &snippets);
    let processed = evaluate(&stack.scope, process).await?.map_err(template_error)?;
    match original.len() + processed.len() <= STAGES_BYTES_MAX {
        true => Ok(processed),
        false => Err(invalid(format!(
            "The original and the processed template together may not exceed {STAGES_BYTES_MAX} bytes in size."
        ))),
    }
}
