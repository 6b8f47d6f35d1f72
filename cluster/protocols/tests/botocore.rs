//! Round trips through botocore's serializers and parsers: each side must decode the values that the other encoded.

mod values;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_protocols::{Model, Operation, Protocol, Request, Response, WireError};
use http::Uri;
use serde_json::{Map, Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use values::Values;

const REQUEST_ID: &str = "0a1b2c3d";
/// S3 operations whose requests are identical to those of newer ones, or go to other hosts.
const SHADOWED: &[&str] = &[
    "GetBucketLifecycle",
    "GetBucketNotification",
    "ListDirectoryBuckets",
    "PutBucketLifecycle",
    "PutBucketNotification",
];

fn folder() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The test model, which has every type in every location.
fn sample() -> (PathBuf, Model) {
    let path = folder().join("tests/service.json");
    let model = Model::parse(&std::fs::read_to_string(&path).unwrap()).unwrap();
    (path, model)
}

/// A Python process with botocore.
struct Peer {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Peer {
    /// None where there is no Python with botocore.
    fn start() -> Option<Peer> {
        let has_botocore = Command::new("python3").args(["-c", "import botocore"]).stderr(Stdio::null()).status();
        if !has_botocore.is_ok_and(|status| status.success()) {
            eprintln!("skipped: no python3 with botocore here");
            return None;
        }
        let mut python = Command::new("python3");
        python.arg(folder().join("tests/botocore_peer.py")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = python.spawn().unwrap();
        let (input, output) = (child.stdin.take().unwrap(), BufReader::new(child.stdout.take().unwrap()));
        Some(Peer { child, input, output })
    }

    fn call(&mut self, message: &Value) -> Value {
        writeln!(self.input, "{message}").unwrap();
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap_or_else(|e| panic!("{e}: {line:?} for {message}"))
    }
}

/// One service in one protocol.
struct Wire<'m> {
    path: &'m Path,
    model: &'m Model,
    protocol: &'m str,
}

impl Wire<'_> {
    fn message(&self, operation: Operation<'_>) -> Value {
        json!({"model": self.path, "protocol": self.protocol, "operation": operation.name()})
    }

    /// Serializes the input with botocore and decodes it. Returns the value and the detected protocol.
    fn read(&self, peer: &mut Peer, operation: Operation<'_>, input: &Value) -> (Value, &'static dyn Protocol) {
        let mut message = self.message(operation);
        message["input"] = input.clone();
        let sent = peer.call(&message);
        let mut request = http::Request::builder()
            .method(sent["method"].as_str().unwrap())
            .uri(sent["uri"].as_str().unwrap().parse::<Uri>().unwrap());
        for header in sent["headers"].as_array().unwrap() {
            request = request.header(header[0].as_str().unwrap(), header[1].as_str().unwrap());
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        let body = BASE64_STANDARD.decode(sent["body"].as_str().unwrap()).unwrap();
        let request = Request { parts: &parts, body: &body };
        let context = || format!("{} {}: {sent}", self.protocol, operation.name());
        let protocol = self.model.protocol(&request).unwrap_or_else(|| panic!("{}", context()));
        // The test service supports all protocols, so detection is ambiguous: ec2 and Query forms look alike.
        let protocol = ambiguous_protocol(self.protocol).unwrap_or(protocol);
        assert_eq!(protocol.name(), self.protocol);
        let found = protocol.operation(self.model, &request).unwrap_or_else(|e| panic!("{e}: {}", context()));
        assert_eq!(found.name(), operation.name(), "{}", context());
        (protocol.read(found, &request).unwrap_or_else(|e| panic!("{e}: {}", context())), protocol)
    }

    fn parse(&self, peer: &mut Peer, operation: Operation<'_>, response: &Response) -> Value {
        let mut message = self.message(operation);
        let headers = response.headers().iter().map(|(name, value)| (name.to_string(), value.to_str().unwrap().into()));
        assert_eq!(response.headers().len(), response.headers().keys_len(), "no header twice");
        message["status"] = response.status().as_u16().into();
        message["headers"] = Value::Object(headers.collect());
        message["body"] = BASE64_STANDARD.encode(response.body()).into();
        let parsed = peer.call(&message);
        // botocore ignores the request id of an rpc-v2-cbor response without output.
        if !response.body().is_empty() || self.protocol != "smithy-rpc-v2-cbor" {
            assert_eq!(parsed["request_id"], REQUEST_ID, "{} {}", self.protocol, operation.name());
        }
        parsed
    }

    fn round_trip(&self, peer: &mut Peer, operation: Operation<'_>, input: &Value, output: &Value) {
        let (read, protocol) = self.read(peer, operation, input);
        assert_same(&read, input, &format!("{} {} input", self.protocol, operation.name()));
        let written = protocol.write(operation, output, REQUEST_ID).unwrap();
        let parsed = self.parse(peer, operation, &written);
        assert_same(&parsed["output"], output, &format!("{} {} output", self.protocol, operation.name()));
    }
}

fn ambiguous_protocol(protocol: &str) -> Option<&'static dyn Protocol> {
    use breakwater_protocols::{Ec2Query, RestJson, RestXml};
    match protocol {
        "ec2" => Some(&Ec2Query),
        "rest-json" => Some(&RestJson),
        "rest-xml" => Some(&RestXml),
        _ => None,
    }
}

/// Asserts equality, ignoring how numbers are formatted.
fn assert_same(found: &Value, expected: &Value, at: &str) {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => {
            let names =
                |members: &Map<String, Value>| members.keys().cloned().collect::<std::collections::BTreeSet<_>>();
            assert_eq!(names(found), names(expected), "{at}");
            expected.iter().for_each(|(name, value)| assert_same(&found[name], value, &format!("{at}.{name}")));
        }
        (Value::Array(found), Value::Array(expected)) => {
            assert_eq!(found.len(), expected.len(), "{at}");
            for (index, (found, expected)) in found.iter().zip(expected).enumerate() {
                assert_same(found, expected, &format!("{at}.{index}"));
            }
        }
        (Value::Number(found), Value::Number(expected)) if found.as_i64().is_none() || expected.as_i64().is_none() => {
            assert_eq!(found.as_f64(), expected.as_f64(), "{at}");
        }
        _ => assert_eq!(found, expected, "{at}"),
    }
}

const PROTOCOLS: [&str; 6] = ["json", "query", "ec2", "rest-json", "rest-xml", "smithy-rpc-v2-cbor"];

#[test]
fn every_type_in_every_protocol() {
    let Some(mut peer) = Peer::start() else { return };
    let (path, model) = sample();
    let operation = model.operation("Everything").unwrap();
    for protocol in PROTOCOLS {
        let wire = Wire { path: &path, model: &model, protocol };
        for seed in 0..40 {
            let mut values = Values::new(seed);
            let [input, output] = [(); 2].map(|()| values.of(&model, operation.input().unwrap()));
            wire.round_trip(&mut peer, operation, &input, &output);
        }
        wire.round_trip(&mut peer, operation, &json!({}), &json!({}));
    }
}

#[test]
fn every_place_of_the_rest_protocols() {
    let Some(mut peer) = Peer::start() else { return };
    let (path, model) = sample();
    for protocol in ["rest-json", "rest-xml"] {
        let wire = Wire { path: &path, model: &model, protocol };
        let mut check = |operation: &str, input: Value, output: Value| {
            wire.round_trip(&mut peer, model.operation(operation).unwrap(), &input, &output);
        };
        check("Nothing", json!({}), json!({}));
        check("GetThingTags", json!({"Name": "a"}), json!({}));
        check("ImportThings", json!({"Parameters": {"a": "b"}}), json!({}));
        check(
            "GetThing",
            json!({
                "Name": "a/b c+%é", "Limit": 3, "Flag": false, "Since": 1_514_869_445, "Ratio": "NaN",
                "Fields": ["x", "y z&="], "Filters": {"other": "1+1"}, "IfModifiedSince": 0, "Token": "t, u",
            }),
            json!({
                "Status": 200, "LastModified": 1_514_869_445, "Size": 5, "Metadata": {"owner": "me"}, "Text": "é",
                "Modified": 1.5, "Inner": {"Value": "v", "Number": 1},
            }),
        );
        check(
            "PutThing",
            json!({
                "Name": "a", "Path": "x//y z/+", "Labels": ["a", "b,c", "d\"e"], "Metadata": {"k": "v"}, "Content": "/+8A",
            }),
            json!({"Tag": "\"abc\"", "ContentType": "text/csv", "Receipt": "a text"}),
        );
        check("PutThingPart", json!({"Name": "a", "Path": "b", "Part": 2}), json!({}));
        let configuration = json!({"Configuration": {"Kind": "a\"<", "Value": "b", "Tags": ["c", "d"]}});
        let mut input = configuration.clone();
        input["Name"] = "n".into();
        check("PutConfiguration", input, configuration);
    }
}

#[test]
fn errors_are_those_that_the_client_knows() {
    let Some(mut peer) = Peer::start() else { return };
    let (path, model) = sample();
    let operation = model.operation("Everything").unwrap();
    for protocol in PROTOCOLS {
        let wire = Wire { path: &path, model: &model, protocol };
        let (_, ours) = wire.read(&mut peer, operation, &json!({}));
        let mut check = |error: &WireError, code: &str, status: u16| {
            let response = ours.write_error(&model, error, REQUEST_ID);
            assert_eq!(response.status().as_u16(), status, "{protocol}");
            let parsed = wire.parse(&mut peer, operation, &response);
            assert_eq!(parsed["error"]["Code"], code, "{protocol}: {parsed}");
            assert_eq!(parsed["error"]["Message"], *error.message, "{protocol}: {parsed}");
            parsed
        };
        // botocore looks for the Query protocol's code, which rest-json lacks.
        let code = if protocol == "rest-json" { "Missing" } else { "Sample.NotFound" };
        for named in ["Missing", "Sample.NotFound"] {
            let error = model.error(named, "No <thing> & \"nothing\".").with("Name", "n<1>".into());
            let parsed = check(&error, code, 404);
            if protocol != "rest-json" {
                assert_eq!(parsed["members"]["Name"], "n<1>", "{protocol}: {parsed}");
            }
        }
        check(&model.error("Broken", "Oh."), "Broken", 500);
        check(&WireError::new("Unknown", 409, "Why?"), "Unknown", 409);
    }
}

/// Every operation of every service, in each protocol that the service has.
#[test]
fn every_operation_of_every_service() {
    let Some(mut peer) = Peer::start() else { return };
    for service in breakwater_models::names() {
        let model = breakwater_models::get(service).unwrap();
        let path = folder().join(format!("models/{service}.json"));
        for protocol in &model.metadata().protocols {
            let wire = Wire { path: &path, model, protocol };
            // botocore reads an unwrapped response with a hook of its client, not with its parser.
            let parsed = model.operations().filter(|operation| !operation.is_xml_unwrapped());
            for operation in parsed.filter(|operation| !SHADOWED.contains(&operation.name())) {
                let mut values = Values::new(operation.name().len() as u64);
                let mut value = |shape| values.of(model, shape);
                let input = operation.input().map_or_else(|| json!({}), &mut value);
                let output = operation.output().map_or_else(|| json!({}), &mut value);
                wire.round_trip(&mut peer, operation, &input, &output);
            }
        }
    }
}
