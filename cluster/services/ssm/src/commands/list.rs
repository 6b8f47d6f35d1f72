//! GetCommandInvocation, ListCommands and ListCommandInvocations.

use super::describe::{self, InvocationView};
use super::records::{self, COMMANDS, Command, INVOCATIONS, Invocation};
use super::status::Status;
use super::store;
use crate::prelude::*;
use breakwater_meta::RangeRequest;
use breakwater_resources::{Blob, Versioned};
use serde::de::DeserializeOwned;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const PAGE_SIZE_MAX: usize = 50;
const READ_SIZE: usize = 100;
/// A page ends early, with a token, once this many records have been examined.
const EXAMINED_MAX: usize = 2_000;

pub fn invalid_command_id() -> AwsError {
    AwsError::client("InvalidCommandId", "The specified command ID isn't valid.")
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    command_id: String,
    instance_id: String,
    plugin_name: Option<String>,
}

pub struct GetCommandInvocation;

impl ResourceOperation for GetCommandInvocation {
    operation!(GetCommandInvocation, GetRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        let (account, id) = (&call.scope.account, &request.command_id);
        if !records::is_command_id(id) {
            return Err(invalid_command_id());
        }
        let found = tokio::try_join!(
            store::command(ctx, account, id),
            store::invocation(ctx, account, id, &request.instance_id)
        )?;
        let (Some(command), Some(Versioned { record: invocation, .. })) = found else {
            return Err(AwsError::client("InvocationDoesNotExist", "The command wasn't sent to this node."));
        };
        let step_index = |name: &str| {
            let index = command.steps.iter().position(|step| step.name == name);
            index.ok_or_else(|| AwsError::client("InvalidPluginName", "The document has no step of this name."))
        };
        let index = request.plugin_name.as_deref().map(step_index).transpose()?;
        // It is read after the invocation, so it is complete if that has ended.
        let results = store::results(ctx, &invocation).await?;
        Ok(InvocationView { scope: &call.scope, command: &command, invocation: &invocation, results: &results }
            .response(index))
    }
}

#[derive(Deserialize)]
pub struct CommandFilter {
    key: String,
    value: String,
}

enum Filter {
    After(i64),
    Before(i64),
    Status(String),
    HasEnded(bool),
    Document(String),
}

impl Filter {
    fn parse(CommandFilter { key, value }: CommandFilter) -> Result<Filter, AwsError> {
        let invalid = || AwsError::validation(format!("The value {value} isn't valid for the filter {key}."));
        let unix_ms =
            || OffsetDateTime::parse(&value, &Rfc3339).map(|at| (at.unix_timestamp_nanos() / 1_000_000) as i64);
        Ok(match (key.as_str(), value.as_str()) {
            ("InvokedAfter", _) => Filter::After(unix_ms().map_err(|_| invalid())?),
            ("InvokedBefore", _) => Filter::Before(unix_ms().map_err(|_| invalid())?),
            ("Status", _) => Filter::Status(value),
            ("ExecutionStage", "Executing") => Filter::HasEnded(false),
            ("ExecutionStage", "Complete") => Filter::HasEnded(true),
            ("ExecutionStage", _) => return Err(invalid()),
            ("DocumentName", _) => Filter::Document(value),
            _ => return Err(AwsError::client("InvalidFilterKey", format!("The filter key {key} isn't supported."))),
        })
    }

    fn matches(&self, command: &Command, status: Status) -> bool {
        match self {
            Filter::After(unix_ms) => command.requested_unix_ms >= *unix_ms,
            Filter::Before(unix_ms) => command.requested_unix_ms < *unix_ms,
            Filter::Status(name) => status.name == name || status.details == name,
            Filter::HasEnded(has_ended) => status.has_ended == *has_ended,
            Filter::Document(name) => command.document_name == *name,
        }
    }
}

/// Reads records in key order, which has the newest command first, for one page of a response.
struct Pager<T> {
    /// A token is the part of the last examined key that follows this.
    prefix: Vec<u8>,
    range: RangeRequest,
    read: std::vec::IntoIter<Versioned<T>>,
    last_key: Vec<u8>,
    examined: usize,
    size: usize,
    page: Page<Value>,
}

impl<T: DeserializeOwned> Pager<T> {
    fn new(prefix: Vec<u8>, within: &str, token: Option<&str>, size: Option<usize>) -> Result<Pager<T>, AwsError> {
        let mut range = RangeRequest::prefix(&[&prefix, within.as_bytes()].concat(), READ_SIZE);
        if let Some(token) = token {
            let is_ours = |name: &Blob| {
                str::from_utf8(&name.0)
                    .is_ok_and(|name| name.len() < 100 && name.split('/').next().is_some_and(records::is_command_id))
            };
            let name = Blob::read(token).filter(is_ours);
            let Blob(name) =
                name.ok_or_else(|| AwsError::client("InvalidNextToken", "The specified token isn't valid."))?;
            range.start = range.start.max([&prefix[..], &name, &[0]].concat());
        }
        let (read, size) = (Vec::new().into_iter(), size.unwrap_or(PAGE_SIZE_MAX));
        let page = Page { items: Vec::new(), next: None };
        Ok(Pager { prefix, range, read, last_key: Vec::new(), examined: 0, size, page })
    }

    /// Returns None when the page is full or no record is left.
    async fn next(&mut self, ctx: &Context) -> Result<Option<T>, AwsError> {
        if self.read.len() == 0 && self.range.start < self.range.end {
            self.read = store::range(ctx, self.range.clone()).await?.into_iter();
        }
        let Some(stored) = self.read.next() else { return Ok(None) };
        if self.page.items.len() >= self.size || self.examined >= EXAMINED_MAX {
            self.page.next = self.last_key.strip_prefix(&self.prefix[..]).map(Blob::text);
            return Ok(None);
        }
        self.examined += 1;
        self.range.start = [&stored.key[..], &[0]].concat();
        self.last_key = stored.key;
        Ok(Some(stored.record))
    }
}

/// The prefix of the keys that belong to the request's command, or to all commands.
fn within(command_id: Option<&str>) -> Result<&str, AwsError> {
    match command_id {
        Some(id) if !records::is_command_id(id) => Err(invalid_command_id()),
        id => Ok(id.unwrap_or_default()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CommandsRequest {
    command_id: Option<String>,
    instance_id: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
    #[serde(default)]
    filters: Vec<CommandFilter>,
}

pub struct ListCommands;

impl ResourceOperation for ListCommands {
    operation!(ListCommands, CommandsRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CommandsRequest) -> Result<Value, AwsError> {
        let filters = request.filters.into_iter().map(Filter::parse).collect::<Result<Vec<_>, _>>()?;
        let (account, within) = (&call.scope.account, within(request.command_id.as_deref())?);
        let prefix = records::key(COMMANDS, account, "");
        let mut pager = Pager::<Command>::new(prefix, within, request.next_token.as_deref(), request.max_results)?;
        while let Some(command) = pager.next(ctx).await? {
            if let Some(node_id) = &request.instance_id
                && !command.instance_ids.contains(node_id)
                && (command.targets.is_empty()
                    || store::invocation(ctx, account, &command.id, node_id).await?.is_none())
            {
                continue;
            }
            let tally = store::tally(ctx, &command).await?;
            if filters.iter().all(|filter| filter.matches(&command, command.status(&tally))) {
                pager.page.items.push(describe::command(&call.scope, &command, &tally));
            }
        }
        Ok(API.page_response("Commands", pager.page, |item| item))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InvocationsRequest {
    command_id: Option<String>,
    instance_id: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
    #[serde(default)]
    filters: Vec<CommandFilter>,
    #[serde(default)]
    details: bool,
}

pub struct ListCommandInvocations;

impl ResourceOperation for ListCommandInvocations {
    operation!(ListCommandInvocations, InvocationsRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: InvocationsRequest) -> Result<Value, AwsError> {
        let filters = request.filters.into_iter().map(Filter::parse).collect::<Result<Vec<_>, _>>()?;
        if filters.iter().any(|filter| matches!(filter, Filter::HasEnded(_))) {
            return Err(AwsError::client("InvalidFilterKey", "ExecutionStage can be used only with ListCommands."));
        }
        let (account, within) = (&call.scope.account, within(request.command_id.as_deref())?);
        let prefix = records::key(INVOCATIONS, account, "");
        let mut pager = Pager::<Invocation>::new(prefix, within, request.next_token.as_deref(), request.max_results)?;
        let mut current: Option<Command> = None;
        while let Some(invocation) = pager.next(ctx).await? {
            if request.instance_id.as_ref().is_some_and(|id| *id != invocation.node_id) {
                continue;
            }
            if current.as_ref().is_none_or(|command| command.id != invocation.command_id) {
                current = store::command(ctx, account, &invocation.command_id).await?;
            }
            let Some(command) = &current else { continue };
            if filters.iter().all(|filter| filter.matches(command, invocation.state.status())) {
                let results = if request.details { store::results(ctx, &invocation).await? } else { Vec::new() };
                let view = InvocationView { scope: &call.scope, command, invocation: &invocation, results: &results };
                pager.page.items.push(view.item(request.details));
            }
        }
        Ok(API.page_response("CommandInvocations", pager.page, |item| item))
    }
}
