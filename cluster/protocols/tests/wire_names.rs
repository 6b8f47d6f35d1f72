//! Names in XML responses that botocore ignores and other SDKs check.

use breakwater_protocols::{Protocol, Query, RestXml};
use serde_json::{Value, json};

fn body(protocol: &dyn Protocol, service: &str, operation: &str, output: &Value) -> String {
    let operation = breakwater_models::get(service).unwrap().operation(operation).unwrap();
    String::from_utf8(protocol.write(operation, output, "id").unwrap().into_body()).unwrap()
}

#[test]
fn s3_responses_have_their_root_element_and_namespace() {
    let date = json!({"CopyObjectResult": {"LastModified": 1}});
    for (operation, output, root, contents) in [
        ("ListObjectsV2", json!({"Name": "b"}), "ListBucketResult", "<Name>b</Name>"),
        ("GetBucketVersioning", json!({}), "VersioningConfiguration", ""),
        ("GetBucketLocation", json!({}), "LocationConstraint", ""),
        ("GetBucketLocation", json!({"LocationConstraint": "eu-west-1"}), "LocationConstraint", "eu-west-1"),
        ("CopyObject", date, "CopyObjectResult", "<LastModified>1970-01-01T00:00:01.000Z</LastModified>"),
    ] {
        let expected = format!("?>\n<{root} xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{contents}</{root}>");
        let body = body(&RestXml, "s3", operation, &output);
        assert!(body.ends_with(&expected), "{body}");
    }
}

#[test]
fn every_query_response_has_its_namespace_and_wrapper() {
    for service in breakwater_models::names() {
        let model = breakwater_models::get(service).unwrap();
        if !model.metadata().protocols.iter().any(|protocol| protocol == "query") {
            continue;
        }
        let namespace = model.metadata().xml_namespace().unwrap();
        for operation in model.operations() {
            let name = operation.name();
            let body = body(&Query::XML, service, name, &json!({}));
            assert!(body.starts_with(&format!("<{name}Response xmlns=\"{namespace}\">")), "{body}");
            assert_eq!(body.contains(&format!("<{name}Result>")), operation.output().is_some(), "{body}");
        }
    }
}
