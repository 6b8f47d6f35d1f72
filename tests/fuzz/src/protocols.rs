//! Fuzzes the decoders of AWS's protocols, and the checks of requests against their models.

use breakwater_protocols::{
    AwsJson, Ec2Query, Model, Operation, Protocol, Query, Request, RestJson, RestXml, RpcV2Cbor, Side,
};
use serde_json::Value;
use std::sync::LazyLock;

/// Its operation `Everything` has each kind of shape, in both its input and its output.
static SAMPLE: LazyLock<Model> =
    LazyLock::new(|| Model::parse(include_str!("../../../cluster/protocols/tests/service.json")).expect("a model"));

/// Does what the front door does with a request. Every error can be sent.
fn read(protocol: &dyn Protocol, operation: Operation<'_>, request: &Request<'_>) -> Option<Value> {
    let input = protocol.read(operation, request);
    let input = input.inspect_err(|error| drop(protocol.write_error(operation.model(), error, "id"))).ok()?;
    let _ = (operation.check(&input), operation.without_secrets(Side::Input, input.clone()));
    Some(input)
}

/// Whatever is decoded matches the model, and so can be encoded.
fn body(protocol: &dyn Protocol, body: &[u8]) {
    let operation = SAMPLE.operation("Everything").expect("an operation");
    // Only the Query protocols look at the content type here.
    let request = http::Request::post("/").header("content-type", "application/x-www-form-urlencoded");
    let (parts, ()) = request.body(()).expect("a request").into_parts();
    if let Some(input) = read(protocol, operation, &Request { parts: &parts, body }) {
        protocol.write(operation, &input, "id").expect("the input matches the model");
    }
}

pub(crate) fn cbor(data: &[u8]) {
    body(&RpcV2Cbor, data);
}

pub(crate) fn ec2_query(data: &[u8]) {
    body(&Ec2Query, data);
}

pub(crate) fn json(data: &[u8]) {
    body(&AwsJson::V1_0, data);
    body(&RestJson, data);
}

pub(crate) fn query(data: &[u8]) {
    body(&Query::XML, data);
}

pub(crate) fn xml(data: &[u8]) {
    body(&RestXml, data);
}

/// A request to a real service: `SERVICE METHOD TARGET`, a line for each header, an empty line, and the body.
pub(crate) fn request(data: &[u8]) {
    let head_bytes = data.windows(2).position(|pair| pair == b"\n\n").unwrap_or(data.len());
    let head = String::from_utf8_lossy(&data[..head_bytes]);
    let mut lines = head.lines();
    let [service, method, target] = lines.next().unwrap_or_default().split(' ').collect::<Vec<_>>()[..] else { return };
    let Some(model) = breakwater_models::get(service) else { return };
    let mut builder = http::Request::builder().method(method).uri(target);
    for (name, value) in lines.filter_map(|line| line.split_once(": ")) {
        builder = builder.header(name, value);
    }
    let Ok((parts, ())) = builder.body(()).map(http::Request::into_parts) else { return };
    let request = Request { parts: &parts, body: data.get(head_bytes + 2..).unwrap_or_default() };
    let Some(protocol) = model.protocol(&request) else { return };
    match protocol.operation(model, &request) {
        Ok(operation) => assert!(read(protocol, operation, &request).is_none_or(|input| input.is_object())),
        Err(error) => assert!(protocol.write_error(model, &error, "id").status().is_client_error()),
    }
}
