//! The steps of command documents: their structure, preconditions and flow. [`crate::plugins`] has their actions.

use crate::placeholders::{Substitution, has_placeholder, parameter_names, visit_texts};
use crate::plugins::{self, Inputs};
use crate::syntax::{check_keys, scalar_text};
use crate::{Bound, Document, Invalid, Stored, invalid};
use breakwater_commands_contract::orders::{Action, Flow, Step};
use serde_json::Value;

const TIMEOUT_S_DEFAULT: u32 = 3_600;
const TIMEOUT_S_MAX: u32 = 172_800;
/// A command's record holds the output of all its steps.
const STEPS_MAX: usize = 100;
/// AWS's agent accepts `maxAttempts`, `onFailure` and `settings` here, and doesn't use them.
const STEP_PROPERTIES: &[&str] = &[
    "name",
    "action",
    "description",
    "precondition",
    "inputs",
    "timeoutSeconds",
    "maxAttempts",
    "onFailure",
    "settings",
];

/// A step as it is written.
struct Definition<'d> {
    name: String,
    plugin: &'d str,
    inputs: &'d Value,
    timeout: &'d Value,
    precondition: Option<Precondition<'d>>,
}

enum Precondition<'d> {
    Platform(&'d Value),
    Equal(&'d Value, &'d Value),
}

fn in_step(name: &str) -> impl Fn(Invalid) -> Invalid {
    move |Invalid(message)| Invalid(format!("Step \"{name}\": {message}"))
}

fn definitions(document: &Document) -> Result<Vec<Definition<'_>>, Invalid> {
    let (section, definitions) = match document.schema_version.as_str() {
        "1.2" => ("runtimeConfig", runtime_config(&document.body["runtimeConfig"])?),
        version @ ("2.0" | "2.2") => {
            let steps = document.body["mainSteps"].as_array().into_iter().flatten().zip(1..);
            ("mainSteps", steps.map(|(step, number)| main_step(step, number, version)).collect::<Result<_, _>>()?)
        }
        version => return invalid(format!("Command documents have schemaVersion 1.2, 2.0 or 2.2, not {version}.")),
    };
    check_keys(&document.body, &["schemaVersion", "description", "parameters", section], "The document")?;
    if !(1..=STEPS_MAX).contains(&definitions.len()) {
        return invalid(format!("\"{section}\" must have 1 to {STEPS_MAX} steps."));
    }
    for (index, step) in definitions.iter().enumerate() {
        if definitions.iter().take(index).any(|earlier| earlier.name == step.name) {
            return invalid(format!("Two steps have the name \"{}\".", step.name));
        }
    }
    Ok(definitions)
}

/// Schema 1.2 maps each plugin to one set of inputs, or to a list of them.
fn runtime_config(section: &Value) -> Result<Vec<Definition<'_>>, Invalid> {
    let mut definitions = Vec::new();
    for (plugin, config) in section.as_object().into_iter().flatten() {
        check_keys(config, &["properties", "settings", "description"], &format!("Plugin \"{plugin}\""))?;
        let properties = &config["properties"];
        let all = properties.as_array().map_or(std::slice::from_ref(properties), Vec::as_slice);
        for (index, inputs) in all.iter().enumerate() {
            let name = if all.len() == 1 { plugin.clone() } else { format!("{index}.{plugin}") };
            definitions.push(Definition { name, plugin, inputs, timeout: &Value::Null, precondition: None });
        }
    }
    Ok(definitions)
}

fn main_step<'d>(step: &'d Value, number: usize, schema_version: &str) -> Result<Definition<'d>, Invalid> {
    let is_valid = |name: &String| {
        (1..=128).contains(&name.len())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
            && name.chars().any(|c| c != '.')
    };
    let Some(name) = scalar_text(&step["name"]).filter(is_valid) else {
        return invalid(format!("Step {number} needs a name of 1 to 128 letters, digits and the characters _-."));
    };
    check_keys(step, STEP_PROPERTIES, &format!("Step \"{name}\""))?;
    let Some(plugin) = step["action"].as_str() else { return invalid(format!("Step \"{name}\" has no action.")) };
    let precondition = match &step["precondition"] {
        Value::Null => None,
        _ if schema_version != "2.2" => return invalid(format!("Step \"{name}\": A precondition needs schema 2.2.")),
        condition => Some(precondition(condition).map_err(in_step(&name))?),
    };
    Ok(Definition { name, plugin, inputs: &step["inputs"], timeout: &step["timeoutSeconds"], precondition })
}

fn precondition(condition: &Value) -> Result<Precondition<'_>, Invalid> {
    check_keys(condition, &["StringEquals"], "The precondition")?;
    let is_variable = |operand: &Value| operand.as_str().is_some_and(has_placeholder);
    match condition["StringEquals"].as_array().map(Vec::as_slice) {
        Some([key, platform] | [platform, key]) if key == "platformType" => Ok(Precondition::Platform(platform)),
        Some([left, right]) if is_variable(left) || is_variable(right) => Ok(Precondition::Equal(left, right)),
        _ => invalid("StringEquals compares two values, of which one is platformType or has a parameter."),
    }
}

pub fn validate(document: &Document) -> Result<(), Invalid> {
    definitions(document)?.iter().try_for_each(|step| step.validate(document).map_err(in_step(&step.name)))
}

pub fn platforms(document: &Document) -> Vec<&'static str> {
    let steps = definitions(document).unwrap_or_default();
    let can_run = |step: &Definition<'_>, platform: &str| match step.precondition {
        Some(Precondition::Platform(Value::String(name))) if !has_placeholder(name) => {
            name.eq_ignore_ascii_case(platform)
        }
        _ => plugins::platforms(step.plugin).is_some_and(|all| all.contains(&platform)),
    };
    plugins::PLATFORMS.iter().copied().filter(|platform| steps.iter().any(|step| can_run(step, platform))).collect()
}

pub fn steps(document: &Document, bound: &Bound, stored: &Stored) -> Result<Vec<Step>, Invalid> {
    let (mut in_scripts, mut environment) = (bound.clone(), Vec::new());
    for parameter in document.parameters.iter().filter(|parameter| parameter.is_environment_variable) {
        let variable = format!("SSM_{}", parameter.name);
        let value = in_scripts.insert(parameter.name.clone(), format!("${{{variable}}}").into());
        environment.push((variable, value.as_ref().and_then(scalar_text).unwrap_or_default()));
    }
    let mut builder = StepBuilder { substitution: Substitution::new(stored), bound, in_scripts, environment };
    let definitions = definitions(document)?;
    let build = |(step, number): (&Definition<'_>, usize)| {
        builder.build(step, number == definitions.len()).map_err(in_step(&step.name))
    };
    definitions.iter().zip(1..).map(build).collect()
}

impl Definition<'_> {
    /// Checks what doesn't depend on the values of parameters.
    fn validate(&self, document: &Document) -> Result<(), Invalid> {
        if plugins::platforms(self.plugin).is_none() {
            return invalid(format!("Unknown plugin name: {}", self.plugin));
        }
        let operands = match self.precondition {
            Some(Precondition::Platform(platform)) => vec![platform],
            Some(Precondition::Equal(left, right)) => vec![left, right],
            None => Vec::new(),
        };
        let mut undeclared = None;
        for value in operands.into_iter().chain([self.inputs, self.timeout]) {
            visit_texts(value, &mut |text| {
                let name = parameter_names(text).find(|name| !document.parameters.iter().any(|one| one.name == *name));
                undeclared = undeclared.take().or(name.map(str::to_owned));
            });
        }
        if let Some(name) = undeclared {
            return invalid(format!("Parameter \"{name}\" is not declared."));
        }
        let mut constants = self.inputs()?;
        if self.plugin == plugins::SHELL {
            plugins::script(constants.get(plugins::SCRIPT))?;
        }
        constants.0.retain(|_, value| !value.as_str().is_some_and(has_placeholder));
        self.step(&constants, Action::Inventory, true).map(drop)
    }

    fn inputs(&self) -> Result<Inputs, Invalid> {
        let mut inputs = Inputs::new(self.inputs)?;
        inputs.0.entry("timeoutseconds".to_owned()).or_insert_with(|| self.timeout.clone());
        Ok(inputs)
    }

    fn step(&self, inputs: &Inputs, action: Action, is_last: bool) -> Result<Step, Invalid> {
        let timeout_s = match inputs.text("timeoutSeconds")?.as_str() {
            "" => TIMEOUT_S_DEFAULT,
            text => match text.parse() {
                Ok(seconds @ 1..=TIMEOUT_S_MAX) => seconds,
                _ => return invalid(format!("timeoutSeconds must be a number from 1 to {TIMEOUT_S_MAX}.")),
            },
        };
        let on_failure = [("", Flow::Continue), ("exit", Flow::Exit), ("successAndExit", Flow::SucceedAndExit)];
        Ok(Step {
            name: self.name.clone(),
            action,
            timeout_s,
            on_success: inputs.choice("onSuccess", &[("", Flow::Continue), ("exit", Flow::Exit)])?,
            on_failure: inputs.choice("onFailure", &on_failure)?,
            // As at AWS, it has an effect only on the last step.
            is_finally: inputs.choice("finallyStep", &[("", false), ("true", true), ("false", false)])? && is_last,
        })
    }
}

struct StepBuilder<'b> {
    substitution: Substitution<'b>,
    bound: &'b Bound,
    /// Like `bound`, with a reference to its variable in place of each `ENV_VAR` parameter's value.
    in_scripts: Bound,
    environment: Vec<(String, String)>,
}

impl StepBuilder<'_> {
    fn build(&mut self, step: &Definition<'_>, is_last: bool) -> Result<Step, Invalid> {
        if let Some(precondition) = &step.precondition
            && !self.holds(precondition)?
        {
            let reason = format!("Step execution skipped due to unsatisfied preconditions. Step name: {}", step.name);
            return step.step(&Inputs::default(), Action::Skip(reason), is_last);
        }
        let mut inputs = step.inputs()?;
        for (key, value) in &mut inputs.0 {
            let bound = if key.eq_ignore_ascii_case(plugins::SCRIPT) { &self.in_scripts } else { self.bound };
            *value = self.substitution.apply(value, bound)?;
        }
        self.substitution.charge(self.environment.iter().map(|(name, value)| name.len() + value.len()).sum())?;
        step.step(&inputs, plugins::action(step.plugin, &inputs, &self.environment)?, is_last)
    }

    fn holds(&mut self, precondition: &Precondition<'_>) -> Result<bool, Invalid> {
        let mut text = |operand: &Value| {
            let text = scalar_text(&self.substitution.apply(operand, self.bound)?);
            text.ok_or_else(|| Invalid("A precondition can't compare lists or maps.".to_owned()))
        };
        Ok(match precondition {
            Precondition::Platform(platform) => text(platform)?.eq_ignore_ascii_case("Linux"),
            Precondition::Equal(left, right) => text(left)? == text(right)?,
        })
    }
}
