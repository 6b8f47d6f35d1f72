//! The calls of other services, and the scripts of runbooks.

use super::execute::{response, session};
use super::operation::decode_client_context;
use super::resolve::{Source, find};
use super::trace::Trace;
use super::{Execution, Resolved, check_payload, dispatch};
use crate::context::Context;
use crate::errors::{invalid, no_function};
use crate::functions::{STORAGE_MIB, TIMEOUT_S_MAX, check_invocable, check_runtime};
use crate::hosts::{Hosts, cannot_run};
use crate::names::{Address, LATEST, function_arn};
use crate::record::{Version, new_uuid};
use breakwater_aws::audit::{Pending, new_id};
use breakwater_aws::{AwsError, Call, Principal};
use breakwater_lambda_contract::{self as contract, Code, NodeRequest, Readiness, Setup};
use breakwater_resources::functions::{
    FunctionResponse, FunctionRunner, Invocation, InvocationType, Invoker, Script, ScriptCode,
};
use breakwater_resources::resource_policies::allows_service;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ACTION: &str = "lambda:InvokeFunction";
/// No function can have this name.
const SCRIPT_NAME: &str = "aws.executeScript";
const SCRIPT_MEMORY_MIB: u32 = 512;
const SCRIPT_LOG_BYTES: u32 = 100 << 10;
/// A script's code travels with its payload in one frame of 16 MiB.
const SCRIPT_BYTES_MAX: usize = 9 << 20;
const SCRIPT_SESSION: Duration = Duration::from_secs(3_600);
const INSTALL_TIMEOUT: Duration = Duration::from_secs(900);
const INSTALL_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub struct Runner(pub Arc<Context>);

/// Kills a script unless it has ended.
struct CancelOnDrop<'h>(&'h Arc<Hosts>, Option<NodeRequest>);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(request) = self.1.take() {
            self.0.broadcast(request);
        }
    }
}

impl Runner {
    fn call_of(&self, invoker: Invoker<'_>, deadline: Instant) -> Call {
        match invoker {
            Invoker::Principal(principal) => self.0.internal_call(principal.clone(), deadline),
            Invoker::Client(client) => {
                let mut call = self.0.internal_call(client.principal().clone(), deadline);
                call.provenance.called_via = client.called_via();
                call
            }
            Invoker::Service(source) => {
                let mut call = self.0.internal_call(Arc::new(Principal::anonymous(source.account.clone())), deadline);
                call.provenance.called_via = Some(source.service);
                call
            }
        }
    }

    async fn authorize(
        &self,
        call: &Call,
        invoker: Invoker<'_>,
        address: &Address,
        source: Source,
    ) -> Result<Resolved, AwsError> {
        let target = find(&self.0, source, address).await?;
        let function = target.as_ref().map(|target| &target.function);
        let arn = address.arn();
        match invoker {
            Invoker::Principal(_) | Invoker::Client(_) => self.0.authorize(call, ACTION, arn.clone(), function)?,
            // Only its own account learns that a function is missing.
            Invoker::Service(service) if function.is_none() && *service.account == address.scope.account => {}
            Invoker::Service(service) => {
                let policy = function.and_then(|function| function.policy.as_deref());
                if !policy.is_some_and(|policy| allows_service(policy, service, ACTION, &arn, &address.scope.account)) {
                    return Err(AwsError::access_denied(format!(
                        "User: {} is not authorized to perform: {ACTION} on resource: {arn} because no resource-based \
                         policy allows the {ACTION} action",
                        service.service
                    )));
                }
            }
        }
        target.ok_or_else(|| no_function(arn))
    }

    async fn perform(
        &self,
        call: &Call,
        address: &Address,
        invocation: &Invocation<'_>,
    ) -> Result<FunctionResponse, AwsError> {
        let target = match self.authorize(call, invocation.invoker, address, Source::Mirror).await {
            Ok(target) if check_invocable(&target.version).is_ok() => target,
            // Callers drop an event that is refused, so a mirror that lags must not be the reason.
            _ => self.authorize(call, invocation.invoker, address, Source::Store(call.deadline)).await?,
        };
        let execution = Execution {
            request_id: call.request_id.to_string(),
            client_context: invocation.client_context.map(decode_client_context).transpose()?,
            wants_log_tail: address.scope.account == call.scope.account,
            ..Execution::new(invocation.payload.clone(), invocation.trace_header)
        };
        dispatch(&self.0, target, invocation.kind, execution, call.deadline).await
    }

    /// These calls bypass the front door, which records the data events of clients.
    fn data_event(&self, call: &Call, address: &Address, invocation: &Invocation<'_>) -> Pending {
        let mut members = json!({"InvocationType": format!("{:?}", invocation.kind)});
        if let Invoker::Service(source) = invocation.invoker {
            members["SourceArn"] = source.arn.into();
        }
        Pending {
            modelled: None,
            id: new_id(),
            service: "lambda",
            operation: "Invoke",
            read_only: false,
            logs_response: false,
            query: false,
            region: self.0.region.to_string(),
            principal_id: self.0.authorizer.unique_id(&call.principal),
            host: None,
            tls: None,
            request: Value::Null,
            more: Default::default(),
            data: Some(members.to_string().into()),
            resources: vec![address.arn()].into(),
            owner: Default::default(),
            federated: Default::default(),
            written: false.into(),
        }
    }

    async fn install(&self, version: &Version) -> Result<(), AwsError> {
        let started = Instant::now();
        loop {
            match self.0.hosts.prepare(version).await {
                Readiness::Ready => return Ok(()),
                Readiness::Installing(_) if started.elapsed() < INSTALL_TIMEOUT => {
                    tokio::time::sleep(INSTALL_POLL_INTERVAL).await;
                }
                Readiness::Installing(reason) | Readiness::Failed(reason) | Readiness::Unavailable(reason) => {
                    return Err(cannot_run(&reason));
                }
            }
        }
    }

    async fn script_setup(&self, script: &Script, timeout_s: u32) -> Result<Setup, AwsError> {
        let code = match &script.code {
            ScriptCode::Zip(zip) if zip.len() > SCRIPT_BYTES_MAX => {
                return Err(invalid(format!("A script's zip file can have at most {SCRIPT_BYTES_MAX} bytes.")));
            }
            ScriptCode::Zip(zip) => Code::Inline { zip: Some(zip.clone()), files: Vec::new() },
            ScriptCode::Files(files) => Code::Inline { zip: None, files: files.clone() },
        };
        Ok(Setup {
            region: self.0.region.to_string(),
            runtime: script.runtime.clone(),
            handler: script.handler.clone(),
            code,
            layers: Vec::new(),
            memory_mib: SCRIPT_MEMORY_MIB,
            storage_mib: *STORAGE_MIB.start(),
            timeout_s,
            variables: Vec::new(),
            credentials: session(&self.0, script.client.credentials(SCRIPT_SESSION, Vec::new()).await?),
            logging: None,
            vpc: None,
        })
    }
}

impl FunctionRunner for Runner {
    fn invoke<'i>(
        &'i self,
        invocation: Invocation<'i>,
        deadline: Instant,
    ) -> BoxFuture<'i, Result<FunctionResponse, AwsError>> {
        Box::pin(async move {
            let mut call = self.call_of(invocation.invoker, deadline);
            let address = Address::parse(&call.scope, invocation.function)?;
            let result = self.perform(&call, &address, &invocation).await;
            if self.0.recorder.hears_data() {
                call.audit = Some(Arc::new(self.data_event(&call, &address, &invocation)));
                self.0.recorder.offer(&call, result.as_ref().map(|_| ()));
            }
            result
        })
    }

    fn run_script(&self, script: Script) -> BoxFuture<'_, Result<FunctionResponse, AwsError>> {
        Box::pin(async move {
            let ctx = &self.0;
            ctx.check_format()?;
            check_runtime(&script.runtime)?;
            let version = Version {
                runtime: script.runtime.clone(),
                architecture: if cfg!(target_arch = "aarch64") { "arm64" } else { "x86_64" }.to_owned(),
                timeout_s: script.timeout.as_secs().clamp(1, TIMEOUT_S_MAX.into()) as u32,
                ..Version::default()
            };
            self.install(&version).await?;
            let account = script.client.principal().account.clone();
            let id = new_uuid();
            let invocation = contract::Invocation {
                account: account.clone(),
                function: SCRIPT_NAME.to_owned(),
                version: LATEST.to_owned(),
                revision: id.clone(),
                request_id: id.clone(),
                invoked_arn: function_arn(&ctx.scope_of(&account), SCRIPT_NAME),
                trace: Trace::default().header(ctx.clock.unix_s()),
                depth: 0,
                client_context: None,
                payload: check_payload(script.payload.clone(), InvocationType::RequestResponse)?,
                concurrency_max: None,
                log_tail_bytes: SCRIPT_LOG_BYTES,
                setup: None,
            };
            let mut cancel = CancelOnDrop(&ctx.hosts, Some(NodeRequest::Cancel { account, request_id: id.clone() }));
            let completion = ctx
                .hosts
                .run(&id, &version, invocation, &|| Box::pin(self.script_setup(&script, version.timeout_s)))
                .await?;
            cancel.1.take();
            Ok(response(id, LATEST.to_owned(), completion))
        })
    }
}
