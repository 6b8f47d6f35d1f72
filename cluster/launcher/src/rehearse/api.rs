//! Calls the region's APIs, and retries while they are unavailable.

use crate::signed_calls::{Client, error_message};
use anyhow::{Context, Result, anyhow, bail};
use roxmltree::{Document, Node};
use serde_json::Value;
use std::time::{Duration, Instant};

const RETRY_TIMEOUT: Duration = Duration::from_secs(45);
const RETRY_DELAY: Duration = Duration::from_millis(500);
const PAGES_MAX: usize = 2_000;
/// Parts of the codes of errors that pass. A cache reports the last one until a replica is in sync.
const TRANSIENT_CODES: [&str; 3] = ["Throttl", "RequestLimitExceeded", "InvalidReplicationGroupState"];

/// A service with the Query protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Service {
    name: &'static str,
    version: &'static str,
    /// The names of a page's token in a request and in a response.
    tokens: [&'static str; 2],
}

pub const AUTO_SCALING: Service = Service { name: "autoscaling", version: "2011-01-01", tokens: ["NextToken"; 2] };
pub const EC2: Service = Service { name: "ec2", version: "2016-11-15", tokens: ["NextToken", "nextToken"] };
pub const ELASTICACHE: Service = Service { name: "elasticache", version: "2015-02-02", tokens: ["Marker"; 2] };
pub const ELB: Service =
    Service { name: "elasticloadbalancing", version: "2015-12-01", tokens: ["Marker", "NextMarker"] };
pub const RDS: Service = Service { name: "rds", version: "2014-10-31", tokens: ["Marker"; 2] };
pub const STS: Service = Service { name: "sts", version: "2011-06-15", tokens: ["NextToken"; 2] };

#[derive(Clone, Debug, Default)]
pub struct Element {
    name: String,
    pub text: String,
    children: Vec<Element>,
}

impl Element {
    pub fn parse(xml: &str) -> Result<Element> {
        Ok(Element::of(Document::parse(xml)?.root_element()))
    }

    fn of(node: Node<'_, '_>) -> Element {
        Element {
            name: node.tag_name().name().to_owned(),
            text: node.text().unwrap_or_default().to_owned(),
            children: node.children().filter(Node::is_element).map(Element::of).collect(),
        }
    }

    /// `path` has the names of nested elements, separated by slashes.
    pub fn child(&self, path: &str) -> Option<&Element> {
        path.split('/').try_fold(self, |parent, name| parent.children.iter().find(|child| child.name == name))
    }

    /// The text is empty if there is no such element.
    pub fn text(&self, path: &str) -> String {
        self.child(path).map_or_else(String::new, |child| child.text.clone())
    }

    pub fn list(&self, path: &str) -> &[Element] {
        self.child(path).map_or(&[], |list| &list.children)
    }
}

pub struct Api(pub Client);

impl Api {
    fn retrying(&self, action: &str, send: impl Fn(&Client) -> Result<(u16, String)>) -> Result<String> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let error = match send(&self.0) {
                Ok((200, response)) => return Ok(response),
                Ok((status, response)) => {
                    let xml = Element::parse(&response).ok();
                    let error = xml.as_ref().and_then(|xml| xml.child("Error").or(xml.child("Errors/Error")));
                    let message = error.map_or_else(|| error_message(&response), |error| error.text("Message"));
                    if status < 500 && !TRANSIENT_CODES.iter().any(|code| response.contains(code)) {
                        bail!("{action} failed: {message}");
                    }
                    anyhow!("{action} failed: {message}")
                }
                Err(error) => error.context(format!("{action} got no response")),
            };
            if Instant::now() > deadline {
                return Err(error);
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// Returns the element that has the response's members.
    pub fn query(&self, service: Service, action: &str, members: &[(&str, &str)]) -> Result<Element> {
        let form = [&[("Action", action), ("Version", service.version)], members].concat();
        let response = self.retrying(action, |client| client.query(service.name, &form))?;
        let root = Element::parse(&response).with_context(|| format!("{action} returned invalid XML"))?;
        Ok(root.child(&format!("{action}Result")).cloned().unwrap_or(root))
    }

    /// Returns the entries of `list` on all pages.
    pub fn query_all(&self, service: Service, action: &str, list: &str) -> Result<Vec<Element>> {
        let mut entries = Vec::new();
        let mut token = String::new();
        for _ in 0..PAGES_MAX {
            let members = Vec::from_iter((!token.is_empty()).then_some((service.tokens[0], token.as_str())));
            let page = self.query(service, action, &members)?;
            entries.extend_from_slice(page.list(list));
            token = page.text(service.tokens[1]);
            if token.is_empty() {
                return Ok(entries);
            }
        }
        bail!("{action} returned more than {PAGES_MAX} pages")
    }

    /// Calls a service with the JSON protocol. `target` is the value of `X-Amz-Target`.
    pub fn call(&self, service: &str, target: &str, request: &Value) -> Result<Value> {
        let action = target.rsplit('.').next().unwrap_or(target);
        let response = self.retrying(action, |client| client.call(service, target, request))?;
        serde_json::from_str(&response).with_context(|| format!("{action} returned invalid JSON"))
    }

    pub fn call_all(&self, service: &str, target: &str, list: &str, tokens: [&str; 2]) -> Result<Vec<Value>> {
        let mut entries = Vec::new();
        let mut request = serde_json::json!({});
        for _ in 0..PAGES_MAX {
            let page = self.call(service, target, &request)?;
            entries.extend(page[list].as_array().into_iter().flatten().cloned());
            match page[tokens[1]].as_str() {
                Some(token) => request[tokens[0]] = token.into(),
                None => return Ok(entries),
            }
        }
        bail!("{target} returned more than {PAGES_MAX} pages")
    }

    /// Calls the region's own API.
    pub fn region(&self, operation: &str, request: &Value) -> Result<Value> {
        self.call("breakwater", &format!("Breakwater.{operation}"), request)
    }
}
