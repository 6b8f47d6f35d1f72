//! Finds the service and operation that a request names, by its Query form, `X-Amz-Target` or signature.

use crate::absent::{self, truncated};
use crate::mount::Mount;
use crate::objects;
use crate::relay::Relay;
use breakwater_aws::content::Authenticated;
use breakwater_aws::error::AwsError;
use breakwater_aws::operation::Protocol;
use breakwater_aws::query::Form;
use breakwater_protocols::{Model, Request};
use breakwater_signatures as signatures;
use http::HeaderMap;
use http::request::Parts;
use std::collections::HashMap;
use std::sync::Arc;

/// The service and operation that a request names, with the request's form if it uses the Query protocol.
pub struct Target<'a> {
    pub mount: &'a Arc<Mount>,
    pub index: usize,
    pub form: Option<Form>,
}

#[derive(Default)]
pub struct Mounts {
    /// Services by the prefix of `X-Amz-Target`, or by API version if they use the Query protocol.
    by_prefix: HashMap<&'static str, Arc<Mount>>,
    /// Services that a model describes, by signing name.
    by_signature: HashMap<&'static str, Arc<Mount>>,
    /// S3 Control, which has S3's signing name.
    s3_control: Option<Arc<Mount>>,
    /// Classic load balancing, which has the signing name of version 2.
    classic_balancing: Option<Arc<Mount>>,
    first: Option<&'static str>,
    queries: bool,
    /// The relay to the region's front doors that have more services.
    others: Option<Arc<dyn Relay>>,
    /// Operations of local services that only those front doors can perform.
    relayed: &'static [&'static str],
}

/// Whether a request whose signature names no service is for a bucket. The path `/` also belongs to other services.
fn names_bucket(parts: &Parts) -> bool {
    let is_for_s3 = || {
        let is_legacy = signatures::is_legacy(parts.uri.query()) && objects::bucket_of(&parts.headers).is_some();
        is_legacy || parts.extensions.get::<Authenticated>().is_some()
    };
    parts.uri.path() != "/" || is_for_s3()
}

impl Mounts {
    pub fn add(&mut self, prefix: &'static str, mount: Arc<Mount>) {
        let names = mount.names();
        self.first.get_or_insert(names.service);
        self.queries |= names.protocol == Protocol::Query;
        let service = names.service;
        let is_first = match names.protocol {
            Protocol::Model("s3control") => self.s3_control.replace(mount).is_none(),
            Protocol::Model("elb") => self.classic_balancing.replace(mount).is_none(),
            Protocol::Model(_) => self.by_signature.insert(service, mount).is_none(),
            Protocol::AwsJson10 | Protocol::AwsJson11 | Protocol::Query => {
                self.by_prefix.insert(prefix, mount).is_none()
            }
        };
        assert!(is_first, "two services as {service} or {prefix}");
    }

    pub fn set_others(&mut self, relay: Arc<dyn Relay>, relayed: &'static [&'static str]) {
        self.others = Some(relay);
        self.relayed = relayed;
    }

    /// Returns the modelled service that the request is signed for. The signature isn't verified yet.
    pub fn modelled(&self, parts: &Parts) -> Option<(&Arc<Mount>, &'static Model)> {
        if self.by_signature.is_empty() || self.target(parts).is_some() {
            return None;
        }
        let named = match signatures::service_of(&parts.headers, parts.uri.query()) {
            Some(service) if service == objects::SERVICE && objects::is_control(parts) => self.s3_control.as_ref(),
            Some(service) => self.by_signature.get(&*service),
            // Only S3 gets requests without credentials, or with a signature that names no service.
            None if names_bucket(parts) && objects::is_plain(parts) => self.by_signature.get(objects::SERVICE),
            None => None,
        };
        named.and_then(|mount| Some((mount, mount.model()?)))
    }

    /// Selects between two APIs with one signing name by the `Version` in the request's form.
    pub fn of_version<'m>(
        &'m self,
        named: (&'m Arc<Mount>, &'static Model),
        request: &Request<'_>,
    ) -> (&'m Arc<Mount>, &'static Model) {
        let is_served_by = |model: &'static Model| {
            model.protocol(request).is_some_and(|protocol| protocol.operation(model, request).is_ok())
        };
        match &self.classic_balancing {
            Some(classic) if classic.names().service == named.0.names().service && !is_served_by(named.1) => {
                classic.model().filter(|model| is_served_by(model)).map_or(named, |model| (classic, model))
            }
            _ => named,
        }
    }

    /// Returns the operation in `X-Amz-Target`, if it belongs to a service without a model. This covers nearly all
    /// requests, and is cheaper than parsing the signature.
    fn target<'p>(&self, parts: &'p Parts) -> Option<&'p str> {
        let target = parts.headers.get("x-amz-target").and_then(|target| target.to_str().ok());
        let (prefix, operation) = target.and_then(|target| target.rsplit_once('.'))?;
        self.by_prefix.contains_key(prefix).then_some(operation)
    }

    /// Returns the relay if this front door lacks the service that the request is signed for, or relays the operation.
    pub fn relay_of(&self, parts: &Parts) -> Option<&dyn Relay> {
        let relay = self.others.as_ref()?;
        if let Some(operation) = self.target(parts) {
            return self.relayed.contains(&operation).then_some(&**relay);
        }
        let service = signatures::service_of(&parts.headers, parts.uri.query())?;
        (!self.serves(&service)).then_some(&**relay)
    }

    /// Whether a request is for S3, on this front door or another.
    pub fn is_for_s3(&self, parts: &Parts) -> bool {
        let is_signed =
            signatures::service_of(&parts.headers, parts.uri.query()).is_some_and(|s| s == objects::SERVICE);
        is_signed || self.modelled(parts).is_some_and(|(mount, _)| mount.names().service == objects::SERVICE)
    }

    /// The service under which requests that name no service are counted.
    pub fn first_service(&self) -> &'static str {
        self.first.unwrap_or("aws")
    }

    pub fn serves(&self, service: &str) -> bool {
        self.by_signature.contains_key(service) || self.by_prefix.values().any(|mount| mount.names().service == service)
    }

    /// Whether any service uses the Query protocol.
    pub fn has_queries(&self) -> bool {
        self.queries
    }

    /// `service` is a signing name, or `s3control` or `elb`, which share theirs with another service.
    pub fn named(&self, service: &str, operation: &str) -> Option<Target<'_>> {
        let modelled = match service {
            "s3control" => self.s3_control.as_ref(),
            "elb" => self.classic_balancing.as_ref(),
            _ => self.by_signature.get(service),
        };
        // DynamoDB and DynamoDB Streams have the same signing name.
        let without_model = self.by_prefix.values().filter(|mount| mount.names().service == service);
        let mut named = modelled.into_iter().chain(without_model);
        named.find_map(|mount| Some(Target { mount, index: mount.find(operation)?, form: None }))
    }

    /// Returns the error message for a signing name, or None if the service is served here.
    pub fn unavailable_message(&self, service: &str) -> Option<String> {
        if self.serves(service) {
            return None;
        }
        let name = truncated(service);
        Some(absent::not_available(format_args!("The service {name}")))
    }

    /// Finds a form's operation by API version, because several services share operation names. `signed_for` returns
    /// the request's signing name.
    pub fn find_query(&self, form: Form, signed_for: impl Fn() -> Option<String>) -> Result<Target<'_>, AwsError> {
        let Some(action) = form.get("Action").filter(|action| !action.is_empty()) else {
            return Err(AwsError::new("MissingAction", 400, "The request must contain the parameter Action"));
        };
        let version = form.get("Version").unwrap_or_default();
        let unknown = || {
            let (action, version) = (truncated(action), truncated(version));
            AwsError::new("InvalidAction", 400, format!("Could not find operation {action} for version {version}"))
        };
        let mount = self.by_prefix.get(version).filter(|m| m.names().protocol == Protocol::Query);
        let Some(mount) = mount else {
            let message = signed_for().and_then(|service| self.unavailable_message(&service));
            return Err(message.map_or_else(unknown, absent::unknown));
        };
        match mount.find(action) {
            Some(index) => Ok(Target { mount, index, form: Some(form) }),
            None if mount.lacks(action) => Err(absent::operation(action)),
            None => Err(unknown()),
        }
    }

    /// Finds the operation that `X-Amz-Target` names.
    pub fn find_target(
        &self,
        headers: &HeaderMap,
        signed_for: impl Fn() -> Option<String>,
    ) -> Result<Target<'_>, AwsError> {
        let target = headers.get("x-amz-target").and_then(|target| target.to_str().ok());
        let (prefix, operation) =
            target.and_then(|target| target.rsplit_once('.')).ok_or_else(AwsError::unknown_operation)?;
        // Some SDKs omit the model's package before the service's name, as Go's does for CloudTrail.
        let short = || {
            let mut all = self.by_prefix.iter();
            all.find(|(target, _)| target.rsplit('.').next() == Some(prefix)).map(|(_, mount)| mount)
        };
        let mount = self.by_prefix.get(prefix).or_else(short).filter(|m| m.names().protocol != Protocol::Query);
        let Some(mount) = mount else {
            // The target may be another API of a service that is served here, as DynamoDB Streams is.
            let message = signed_for().map(|service| self.unavailable_message(&service));
            return Err(match message {
                Some(Some(message)) => absent::unknown(message),
                Some(None) => absent::operation(operation),
                None => AwsError::unknown_operation(),
            });
        };
        match mount.find(operation) {
            Some(index) => Ok(Target { mount, index, form: None }),
            None if mount.lacks(operation) => Err(absent::operation(operation)),
            None => Err(AwsError::unknown_operation()),
        }
    }
}
