//! Applies a CloudFormation template as a stack. Each step follows from the stack's status, so any can be repeated.

use super::timed_out;
use crate::signed_calls::Client;
use anyhow::{Context, Result, anyhow, bail, ensure};
use breakwater_templates::{decode, read_document};
use roxmltree::{Document, Node};
use serde_json::Value;
use std::time::{Duration, Instant};

pub const EXTENSIONS: [&str; 4] = ["yaml", "yml", "json", "template"];

const API_VERSION: &str = "2010-05-15";
/// CloudFormation's limit for a template in a request.
const BODY_BYTES_MAX: usize = 51_200;
const STACK_NAME_CHARACTERS_MAX: usize = 128;
const VERSION_KEY: &str = "AWSTemplateFormatVersion";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A stack in one of these can't be updated.
const DEAD_STATUSES: [&str; 5] =
    ["CREATE_FAILED", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED", "DELETE_FAILED", "REVIEW_IN_PROGRESS"];

pub struct StackTemplate {
    pub stack_name: String,
    pub body: String,
}

impl StackTemplate {
    /// Returns None if the file is data. `name` is its path within the folder of hooks.
    pub fn parse(name: &str, stored: Vec<u8>) -> Result<Option<StackTemplate>> {
        // A template with a mistake must not pass for data. Without the zeros, UTF-16 can be searched too.
        let approximate = String::from_utf8_lossy(&stored).replace(['\0', '\u{feff}', '\u{fffd}'], "");
        let resembles_template = !approximate.trim_start().starts_with('[')
            && (approximate.contains(VERSION_KEY) || (has_resources_key(&approximate) && approximate.contains("::")));
        if !resembles_template && !approximate.contains("Resources") {
            return Ok(None);
        }
        let parsed = decode(stored).and_then(|text| Ok((read_document(&text)?, text)));
        let (document, text) = match parsed {
            Ok(parsed) => parsed,
            Err(error) if resembles_template => return Err(error.into()),
            Err(_) => return Ok(None),
        };
        let resources = document.get("Resources").and_then(Value::as_object);
        let is_resource = |resource: &Value| resource.get("Type").or(resource.get("Properties")).is_some();
        if !document.contains_key(VERSION_KEY)
            && !document.contains_key("Transform")
            && !resources.is_some_and(|resources| resources.values().any(is_resource))
        {
            return Ok(None);
        }
        let mut body = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        if body.len() > BODY_BYTES_MAX {
            body = Value::Object(document).to_string();
        }
        Ok(Some(StackTemplate { stack_name: stack_name(name), body }))
    }

    pub fn check(&self) -> Result<()> {
        ensure!(
            self.body.len() <= BODY_BYTES_MAX,
            "even without whitespace it exceeds CloudFormation's limit of {BODY_BYTES_MAX} bytes in a request; deploy it \
             from a script, with `aws cloudformation deploy --s3-bucket`"
        );
        Ok(())
    }
}

/// Whether `Resources` is a key, of a mapping if the text is JSON.
fn has_resources_key(text: &str) -> bool {
    let is_json_key = |rest: &str| rest.trim_start_matches([':', ' ', '\t', '\r', '\n']).starts_with('{');
    text.lines().any(|line| line.starts_with("Resources")) || text.split("\"Resources\"").skip(1).any(is_json_key)
}

/// `network/10-main.cfn.yaml` gives `network-main`. Without the numbers, reordering the hooks doesn't rename a stack.
pub fn stack_name(path: &str) -> String {
    let stem = path.rsplit_once('.').map_or(path, |(stem, _)| stem);
    let parts = stem.split('/').map(|part| part.trim_start_matches(|c: char| !c.is_ascii_alphabetic()));
    let parts: Vec<&str> = parts.filter_map(|part| part.split('.').next()).filter(|part| !part.is_empty()).collect();
    let name = if parts.is_empty() { format!("stack-{stem}") } else { parts.join("-") };
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(STACK_NAME_CHARACTERS_MAX).collect()
}

/// An error response that a retry wouldn't change.
#[derive(Debug, thiserror::Error)]
#[error("{action} returned {code}: {message}")]
struct Refusal {
    action: &'static str,
    code: String,
    message: String,
}

struct Deployment<'a> {
    client: &'a Client,
    template: &'a StackTemplate,
    timeout: Duration,
    deadline: Instant,
}

/// Creates or updates the stack, and waits for the result.
pub fn deploy(client: &Client, template: &StackTemplate, timeout: Duration) -> Result<()> {
    let deployment = Deployment { client, template, timeout, deadline: Instant::now() + timeout };
    let mut status = deployment.settled_status()?;
    if status.as_deref().is_some_and(|status| DEAD_STATUSES.contains(&status)) {
        deployment.change("DeleteStack", &[])?;
        status = deployment.settled_status()?;
        if let Some(status) = &status {
            bail!(deployment.failure(status));
        }
    }
    let (action, success) =
        if status.is_some() { ("UpdateStack", "UPDATE_COMPLETE") } else { ("CreateStack", "CREATE_COMPLETE") };
    let members = [
        ("TemplateBody", template.body.as_str()),
        ("Capabilities.member.1", "CAPABILITY_IAM"),
        ("Capabilities.member.2", "CAPABILITY_NAMED_IAM"),
        ("Capabilities.member.3", "CAPABILITY_AUTO_EXPAND"),
    ];
    match deployment.change(action, &members) {
        Err(error) if is_refusal(&error, "No updates are to be performed") => return Ok(()),
        submitted => submitted?,
    }
    match deployment.settled_status()? {
        Some(status) if status == success => Ok(()),
        Some(status) => bail!(deployment.failure(&status)),
        None => bail!("the stack {} was deleted meanwhile", template.stack_name),
    }
}

fn is_refusal(error: &anyhow::Error, text: &str) -> bool {
    error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.message.contains(text))
}

fn text_of<'a>(node: Node<'a, '_>, element: &str) -> Option<&'a str> {
    node.descendants().find(|node| node.has_tag_name(element))?.text()
}

impl Deployment<'_> {
    /// Retries until the deadline while the region is unavailable. Returns the response's XML.
    fn call(&self, action: &'static str, members: &[(&str, &str)]) -> Result<String> {
        let common = [("Action", action), ("Version", API_VERSION), ("StackName", &self.template.stack_name)];
        loop {
            let error = match self.client.query("cloudformation", &[&common, members].concat()) {
                Ok((200, response)) => return Ok(response),
                Ok((status, response)) => {
                    let document = Document::parse(&response).ok();
                    let field = |name| Some(text_of(document.as_ref()?.root(), name)?.to_owned());
                    let code = field("Code").unwrap_or_else(|| format!("HTTP status {status}"));
                    let refusal = Refusal { action, code, message: field("Message").unwrap_or_default() };
                    if status < 500 && !refusal.code.contains("Throttl") {
                        return Err(refusal.into());
                    }
                    anyhow!("{refusal}")
                }
                Err(error) => error.context(format!("{action} got no response")),
            };
            if Instant::now() > self.deadline {
                return Err(error.context(timed_out(self.timeout)));
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// The token makes retries safe.
    fn change(&self, action: &'static str, members: &[(&str, &str)]) -> Result<()> {
        let token = format!("init-{:032x}", rand::random::<u128>());
        self.call(action, &[members, &[("ClientRequestToken", &token)]].concat()).map(drop)
    }

    /// Waits until no operation is in progress. Returns None if there is no such stack.
    fn settled_status(&self) -> Result<Option<String>> {
        loop {
            let response = match self.call("DescribeStacks", &[]) {
                Err(error) if is_refusal(&error, "does not exist") => return Ok(None),
                response => response?,
            };
            let document = Document::parse(&response).context("DescribeStacks returned invalid XML")?;
            let status = text_of(document.root(), "StackStatus").context("DescribeStacks returned no status")?;
            if !status.ends_with("_IN_PROGRESS") || DEAD_STATUSES.contains(&status) {
                return Ok(Some(status.to_owned()));
            }
            if Instant::now() > self.deadline {
                bail!("{}: {}", timed_out(self.timeout), self.failure(status));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn failure(&self, status: &str) -> String {
        let cause = self.first_failed_event().unwrap_or_else(|error| Some(format!("{error:#}")));
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        format!("the stack {} is {status}{cause}", self.template.stack_name)
    }

    /// Returns the resource that made the latest operation fail, with the reason.
    fn first_failed_event(&self) -> Result<Option<String>> {
        let mut first = None;
        let mut next_token: Option<String> = None;
        loop {
            let members = Vec::from_iter(next_token.as_deref().map(|token| ("NextToken", token)));
            let response = self.call("DescribeStackEvents", &members)?;
            let document = Document::parse(&response).context("DescribeStackEvents returned invalid XML")?;
            // The newest event comes first.
            for event in document.descendants().filter(|node| node.has_tag_name("member")) {
                let field = |name| text_of(event, name).unwrap_or_default();
                let reason = field("ResourceStatusReason");
                if reason == "User Initiated" {
                    return Ok(first);
                }
                if field("ResourceStatus").ends_with("_FAILED") && !reason.ends_with(" cancelled") {
                    first = Some(format!("{}: {reason}", field("LogicalResourceId")));
                } else if first.is_none() && field("ResourceStatus").ends_with("ROLLBACK_IN_PROGRESS") {
                    // A stack can also fail without a resource, for example in an output.
                    first = Some(reason.to_owned()).filter(|reason| !reason.is_empty());
                }
            }
            next_token = text_of(document.root(), "NextToken").map(str::to_owned);
            if next_token.is_none() {
                return Ok(first);
            }
        }
    }
}
