//! The operations on configuration templates (saved configurations), and DescribeConfigurationOptions.

use crate::account::TEMPLATES_MAX;
use crate::applications::{self, APPLICATION};
use crate::environments::{ENVIRONMENT, ENVIRONMENT_BY_ID};
use crate::errors::{configuration_error, invalid, invalid_combination, missing_parameter};
use crate::events::{Severity, Subject};
use crate::names::{self, NestedName};
use crate::{API, Context, environment_queries, platforms};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_beanstalk_configuration::namespaces::DATABASE;
use breakwater_beanstalk_configuration::{
    Language, OptionSetting, OptionSpecification, Options, Settings, SolutionStack,
};
use breakwater_meta::{Compare, Op};
use breakwater_resources::{
    Change, Record, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Tagged, Tags, Versioned,
    operation, put, seconds,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

pub const TEMPLATE: ResourceKind = ResourceKind {
    not_found: |path| invalid(format!("No Configuration Template named '{path}' found.")),
    ..names::kind::<Template>("configurationtemplate")
};

#[derive(Serialize, Deserialize)]
pub struct Template {
    /// `APPLICATION/NAME`.
    path: String,
    pub application: String,
    pub name: String,
    description: Option<String>,
    pub solution_stack: SolutionStack,
    pub settings: Settings,
    created_unix_ms: i64,
    updated_unix_ms: i64,
    tags: Tags,
}

impl Record for Template {
    const KIND: ResourceKind = TEMPLATE;

    fn name(&self) -> &str {
        self.path.as_str()
    }
}

impl Tagged for Template {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl Template {
    /// Returns a `ConfigurationSettingsDescription`, or fails if an option is invalid.
    pub fn describe(&self, ctx: &Context) -> Result<Value, AwsError> {
        let options = Options::partial(self.solution_stack.language, &self.settings).map_err(configuration_error)?;
        Ok(json!({
            "ApplicationName": self.application,
            "TemplateName": self.name,
            "Description": self.description,
            "SolutionStackName": self.solution_stack.name(),
            "PlatformArn": self.solution_stack.arn(ctx.region()),
            "DateCreated": seconds(self.created_unix_ms),
            "DateUpdated": seconds(self.updated_unix_ms),
            "OptionSettings": options.describe(),
        }))
    }

    /// `verb` is as `Created`.
    fn event(&self, ctx: &Context, call: &Call, verb: &str) -> Result<Op, AwsError> {
        let subject =
            Subject { template_name: Some(self.name.clone()), ..Subject::of_application(call, &self.application) };
        ctx.event(&call.scope, &subject, Severity::Info, format!("{verb} Configuration Template: {}", self.name))
    }
}

pub async fn get(ctx: &Context, call: &Call, application: &str, name: &str) -> Result<Versioned<Template>, AwsError> {
    ctx.get(call, &names::nested(application, name)).await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SourceConfiguration {
    application_name: Option<String>,
    template_name: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    application_name: String,
    template_name: String,
    description: Option<String>,
    solution_stack_name: Option<String>,
    platform_arn: Option<String>,
    source_configuration: Option<SourceConfiguration>,
    environment_id: Option<String>,
    #[serde(default)]
    option_settings: Vec<OptionSetting>,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(skip)]
    path: NestedName,
    #[serde(skip)]
    source_path: NestedName,
}

impl CreateRequest {
    fn source_path(&self) -> Option<&str> {
        let source = self.source_configuration.as_ref()?;
        let application = source.application_name.as_ref().unwrap_or(&self.application_name);
        Some(self.source_path.of(application, source.template_name.as_deref().unwrap_or_default()))
    }

    /// Returns the platform and the options that the template starts from.
    async fn base(&self, ctx: &Context, call: &Call) -> Result<(SolutionStack, Settings), AwsError> {
        let requested = platforms::requested(ctx, self.solution_stack_name.as_deref(), self.platform_arn.as_deref())?;
        let (solution_stack, mut settings) = match (self.source_path(), &self.environment_id) {
            (Some(_), Some(_)) => {
                return Err(invalid_combination("Specify either SourceConfiguration or EnvironmentId.".to_owned()));
            }
            (Some(path), None) => {
                let source = ctx.get::<Template>(call, path).await?.record;
                (source.solution_stack, source.settings)
            }
            (None, Some(id)) => {
                let source = environment_queries::live(ctx, call).await?.into_iter().find(|one| one.id == *id);
                let source =
                    source.ok_or_else(|| invalid(format!("No Environment found for EnvironmentId = '{id}'.")))?;
                (source.solution_stack, source.settings)
            }
            (None, None) => {
                let message = "Specify a SolutionStackName, PlatformArn, SourceConfiguration or EnvironmentId.";
                (requested.clone().ok_or_else(|| missing_parameter(message.to_owned()))?, Settings::default())
            }
        };
        // The instances of an environment with this template could reveal the source's password.
        settings.remove(DATABASE, "DBPassword");
        Ok((requested.unwrap_or(solution_stack), settings))
    }
}

pub struct CreateConfigurationTemplate;

impl ResourceOperation for CreateConfigurationTemplate {
    operation!(CreateConfigurationTemplate, CreateRequest, Access::Write, TEMPLATE);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let path = request.path.of(&request.application_name, &request.template_name);
        let mut resources = vec![(TEMPLATE, path)];
        resources.extend(request.source_path().map(|source| (TEMPLATE, source)));
        resources.extend(request.environment_id.as_deref().map(|id| (ENVIRONMENT_BY_ID, id)));
        Ok(resources)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        names::check("TemplateName", &request.template_name)?;
        let (solution_stack, mut settings) = request.base(ctx, call).await?;
        settings.apply(&request.option_settings, &[]);
        let now_unix_ms = ctx.now_ms();
        let template = Template {
            path: names::nested(&request.application_name, &request.template_name),
            application: request.application_name,
            name: request.template_name,
            description: request.description,
            solution_stack,
            settings,
            created_unix_ms: now_unix_ms,
            updated_unix_ms: now_unix_ms,
            tags: API.new_tags(&request.tags)?,
        };
        ctx.commit(call, || async {
            let application = applications::get(ctx, call, &template.application).await?;
            let existing = ctx.all::<Template>(call).await?;
            if existing.iter().any(|other| other.path == template.path) {
                return Err(invalid(format!("Configuration Template {} already exists.", template.name)));
            }
            if existing.len() >= TEMPLATES_MAX {
                let message = format!("You cannot have more than {TEMPLATES_MAX} Configuration Templates.");
                return Err(AwsError::client("TooManyConfigurationTemplatesException", message));
            }
            let (response, key) = (template.describe(ctx)?, TEMPLATE.key(&call.scope, &template.path));
            let ops = vec![application.put()?, put(key.clone(), &template)?, template.event(ctx, call, "Created")?];
            Ok(Change { compares: vec![application.unchanged(), Compare::Absent(key)], ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    application_name: String,
    template_name: String,
    description: Option<String>,
    #[serde(default)]
    option_settings: Vec<OptionSetting>,
    #[serde(default)]
    options_to_remove: Vec<OptionSpecification>,
    #[serde(skip)]
    path: NestedName,
}

pub struct UpdateConfigurationTemplate;

impl ResourceOperation for UpdateConfigurationTemplate {
    operation!(UpdateConfigurationTemplate, UpdateRequest, Access::Write, TEMPLATE);

    fn name(request: &UpdateRequest) -> &str {
        request.path.of(&request.application_name, &request.template_name)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut stored = get(ctx, call, &request.application_name, &request.template_name).await?;
            let template = &mut stored.record;
            template.description = request.description.clone().or(template.description.take());
            template.settings.apply(&request.option_settings, &request.options_to_remove);
            template.updated_unix_ms = ctx.now_ms();
            let (response, event) = (template.describe(ctx)?, template.event(ctx, call, "Updated")?);
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?, event], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    application_name: String,
    template_name: String,
    #[serde(skip)]
    path: NestedName,
}

pub struct DeleteConfigurationTemplate;

impl ResourceOperation for DeleteConfigurationTemplate {
    operation!(DeleteConfigurationTemplate, DeleteRequest, Access::Write, TEMPLATE);

    fn name(request: &DeleteRequest) -> &str {
        request.path.of(&request.application_name, &request.template_name)
    }

    /// Environments have a copy of their template, and don't prevent its deletion.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let stored = get(ctx, call, &request.application_name, &request.template_name).await?;
            let ops = vec![stored.delete(), stored.record.event(ctx, call, "Deleted")?];
            Ok(Change { compares: vec![stored.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OptionsRequest {
    application_name: Option<String>,
    template_name: Option<String>,
    environment_name: Option<String>,
    solution_stack_name: Option<String>,
    platform_arn: Option<String>,
    #[serde(default)]
    options: Vec<OptionSpecification>,
    #[serde(skip)]
    path: NestedName,
}

impl OptionsRequest {
    fn template_path(&self) -> Option<&str> {
        Some(self.path.of(self.application_name.as_deref().unwrap_or_default(), self.template_name.as_ref()?))
    }
}

pub struct DescribeConfigurationOptions;

impl ResourceOperation for DescribeConfigurationOptions {
    operation!(DescribeConfigurationOptions, OptionsRequest, Access::Read, TEMPLATE);

    fn resources(request: &OptionsRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let application = request.application_name.as_deref().map(|name| (APPLICATION, name));
        let environment = request.environment_name.as_deref().map(|name| (ENVIRONMENT, name));
        Ok(request
            .template_path()
            .map(|path| (TEMPLATE, path))
            .or(application)
            .into_iter()
            .chain(environment)
            .collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: OptionsRequest) -> Result<Value, AwsError> {
        let (solution_stack, settings) = if let Some(path) = request.template_path() {
            let template = ctx.get::<Template>(call, path).await?.record;
            (Some(template.solution_stack), template.settings)
        } else if let Some(name) = &request.environment_name {
            let source = environment_queries::live(ctx, call).await?.into_iter().find(|one| one.name == *name);
            let source =
                source.ok_or_else(|| invalid(format!("No Environment found for EnvironmentName = '{name}'.")))?;
            (Some(source.solution_stack), source.settings)
        } else {
            let (name, arn) = (request.solution_stack_name.as_deref(), request.platform_arn.as_deref());
            (platforms::requested(ctx, name, arn)?, Settings::default())
        };
        // Without a platform, the response has the options that all share. Node.js has none of its own.
        let language = solution_stack.as_ref().map_or(Language::NodeJs, |stack| stack.language);
        let options = Options::partial(language, &settings).map_err(configuration_error)?;
        Ok(json!({
            "SolutionStackName": solution_stack.as_ref().map(SolutionStack::name),
            "PlatformArn": solution_stack.map(|stack| stack.arn(ctx.region())),
            "Options": options.describe_definitions(&request.options),
        }))
    }
}
