//! A service with its context, its types erased: what the front routes to.

use crate::metrics::{Metrics, OperationMetrics};
use breakwater_aws::authorize::Authorizer;
use breakwater_aws::call::Call;
use breakwater_aws::coverage::UNSIGNED;
use breakwater_aws::error::AwsError;
use breakwater_aws::mount::{BoundService, OperationSummary};
use breakwater_aws::operation::{Access, OperationLimits, Plane, Protocol};
use breakwater_protocols::{Model, Request};
use bytes::Bytes;
use http::request::Parts;
use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::OnceLock;

pub struct Names {
    pub service: &'static str,
    pub global: bool,
    pub model_namespace: &'static str,
    pub protocol: Protocol,
}

/// An operation as the front needs it.
pub struct Described<'a> {
    pub name: &'static str,
    pub event_name: &'static str,
    pub access: Access,
    pub plane: Plane,
    pub read_only: bool,
    pub logs_response: bool,
    pub unsigned: bool,
    pub limits: OperationLimits,
    pub members: fn() -> Option<&'static [&'static str]>,
    pub metrics: &'a OperationMetrics,
}

pub struct Mount {
    names: Names,
    model: OnceLock<Option<&'static Model>>,
    service: BoundService,
    index: HashMap<&'static str, usize>,
    metrics: Vec<OperationMetrics>,
    /// The largest limit that an operation has for its body.
    body_bytes_max: Option<usize>,
}

impl Mount {
    pub fn new(service: BoundService, metrics: &Metrics) -> Self {
        for operation in service.operations.iter().filter(|operation| operation.unsigned) {
            assert!(UNSIGNED.contains(&(service.name, operation.name)), "{} is open to all", operation.name);
        }
        if let Protocol::Model(name) = service.protocol {
            assert!(breakwater_models::names().any(|known| known == name), "there is no model of {name}");
        }
        Mount {
            model: OnceLock::new(),
            body_bytes_max: service.operations.iter().filter_map(|operation| operation.limits.body_bytes_max).max(),
            names: Names {
                service: service.name,
                global: service.global,
                model_namespace: service.model_namespace,
                protocol: service.protocol,
            },
            index: service.operations.iter().enumerate().map(|(i, o)| (o.name, i)).collect(),
            metrics: service.operations.iter().map(|o| metrics.operation(service.name, o.name)).collect(),
            service,
        }
    }

    pub fn names(&self) -> &Names {
        &self.names
    }

    /// AWS's, where the service is described by it. It is parsed on first use, because all models take 13 MB.
    pub fn model(&self) -> Option<&'static Model> {
        *self.model.get_or_init(|| match self.names.protocol {
            Protocol::Model(name) => breakwater_models::get(name),
            Protocol::AwsJson10 | Protocol::AwsJson11 | Protocol::Query => None,
        })
    }

    /// The operation's place in the list.
    pub fn find(&self, operation: &str) -> Option<usize> {
        self.index.get(operation).copied()
    }

    /// Whether AWS's service has the operation, and this one doesn't.
    pub fn lacks(&self, operation: &str) -> bool {
        let in_model = self.model().is_some_and(|model| model.operation(operation).is_some());
        self.service.missing.contains(&operation) || in_model && !self.index.contains_key(operation)
    }

    /// Returns the limit for a request's body, if it isn't the front door's. A form names its operation only in the body, so
    /// it gets the service's largest limit.
    pub fn body_bytes_max(&self, parts: &Parts) -> Option<usize> {
        let (largest, model) = self.body_bytes_max.zip(self.model())?;
        let head = Request { parts, body: b"" };
        let named = model.protocol(&head).and_then(|protocol| protocol.operation(model, &head).ok());
        match named.and_then(|operation| self.find(operation.name())) {
            Some(index) => self.service.operations[index].limits.body_bytes_max,
            None => Some(largest),
        }
    }

    pub fn operation(&self, index: usize) -> Described<'_> {
        let &OperationSummary { name, event_name, access, plane, read_only, logs_response, unsigned, limits, members } =
            &self.service.operations[index];
        Described {
            name,
            event_name,
            access,
            plane,
            read_only,
            logs_response,
            unsigned,
            limits,
            members,
            metrics: &self.metrics[index],
        }
    }

    pub fn invoke<'a>(
        &'a self,
        index: usize,
        call: &'a Call,
        body: Bytes,
        authorizer: &'a dyn Authorizer,
    ) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, AwsError>> + Send + 'a>> {
        self.service.invoke(index, call, body, authorizer)
    }
}
