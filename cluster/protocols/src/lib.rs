//! AWS's protocols and service models: requests and responses as canonical values, constraint checks, secret members.
//!
//! This crate must not: do input or output, hold an operation's logic, or depend on other crates of the workspace.
//!
//! Invariants: client input never causes a panic, and costs time and memory linear in its length within [`limits`]; a
//! response that doesn't match the model is never sent; values of secret members never appear in a message.
//!
//! Start reading at [`Model`] and [`Protocol`]. `breakwater-models` has AWS's models.
//!
//! ```
//! use breakwater_protocols::{Request, Side};
//! # use http::header::CONTENT_TYPE;
//! let model = breakwater_models::get("rds").unwrap();
//! let (parts, body) = http::Request::post("/")
//!     .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
//!     .body("Action=DeleteDBInstance&Version=2014-10-31&DBInstanceIdentifier=db1&SkipFinalSnapshot=true")
//!     .unwrap()
//!     .into_parts();
//! let request = Request { parts: &parts, body: body.as_bytes() };
//! let protocol = model.protocol(&request).unwrap();
//! let operation = protocol.operation(model, &request).unwrap();
//! let input = protocol.read(operation, &request).unwrap();
//! assert_eq!(input, serde_json::json!({"DBInstanceIdentifier": "db1", "SkipFinalSnapshot": true}));
//! operation.check(&input).unwrap();
//! let for_the_event = operation.without_secrets(Side::Input, input);
//! # let _ = for_the_event;
//! let error = model.error("DBInstanceNotFoundFault", "DBInstance db1 not found.");
//! assert_eq!(protocol.write_error(model, &error, "request-1").status(), 404);
//! ```

mod aws_json;
mod cbor;
mod constraints;
mod error;
mod json;
pub mod limits;
mod model;
mod pattern;
mod protocol;
mod query;
mod rest;
mod scalar;
mod secrets;
mod timestamp;
mod xml;

pub use aws_json::AwsJson;
pub use cbor::RpcV2Cbor;
pub use constraints::{Violation, Violations};
pub use error::{ErrorSource, WireError, WriteError};
pub use model::{
    ErrorModel, Kind, Location, Member, Metadata, Model, ModelError, Operation, Shape, ShapeId, Structure,
    TimestampFormat,
};
pub use pattern::Pattern;
pub use protocol::{Protocol, Request, Response};
pub use query::{Ec2Query, Query};
pub use rest::{RestJson, RestXml};
pub use secrets::Side;
