//! Exact response bytes, for clients that are stricter than botocore.

use breakwater_protocols::{AwsJson, Ec2Query, Protocol, Query, Response, RpcV2Cbor, WireError};
use serde_json::json;

fn text(response: &Response) -> &str {
    std::str::from_utf8(response.body()).unwrap()
}

#[test]
fn xml_has_results_as_the_model_does() {
    let iam = breakwater_models::get("iam").unwrap();
    let write = |operation, output| {
        let operation = iam.operation(operation).unwrap();
        text(&Query::XML.write(operation, &output, "id-1").unwrap()).to_owned()
    };
    let user =
        json!({"User": {"UserName": "a<b&\u{1}", "CreateDate": 1_514_869_445, "Tags": [{"Key": "k"}], "Path": null}});
    let namespace = "xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\"";
    assert_eq!(
        write("GetUser", user),
        format!(
            "<GetUserResponse {namespace}>\n<GetUserResult><User><UserName>a&lt;b&amp;\u{FFFD}</UserName><CreateDate>\
             2018-01-02T05:04:05Z</CreateDate><Tags><member><Key>k</Key></member></Tags></User></GetUserResult>\n\
             <ResponseMetadata><RequestId>id-1</RequestId></ResponseMetadata>\n</GetUserResponse>\n"
        )
    );
    assert!(!write("DeleteUser", json!({})).contains("Result"));
    // Terraform's SDK fails without it.
    assert!(write("UpdateRole", json!({})).contains("<UpdateRoleResult></UpdateRoleResult>"));
    let summary = write("GetAccountSummary", json!({"SummaryMap": {"Users": 1}}));
    assert!(summary.contains("<SummaryMap><entry><key>Users</key><value>1</value></entry></SummaryMap>"), "{summary}");
    // The Go SDK drops elements with another name.
    let rds = breakwater_models::get("rds").unwrap().operation("DescribeDBInstances").unwrap();
    let output = json!({"DBInstances": [{"VpcSecurityGroups": [{"Status": "active"}], "TagList": [{"Key": "k"}]}]});
    let response = Query::XML.write(rds, &output, "id").unwrap();
    let expected = "<DBInstances><DBInstance><VpcSecurityGroups><VpcSecurityGroupMembership><Status>active</Status>\
        </VpcSecurityGroupMembership></VpcSecurityGroups><TagList><Tag><Key>k</Key></Tag></TagList></DBInstance></DBInstances>";
    assert!(text(&response).contains(expected), "{}", text(&response));
}

#[test]
fn errors_are_written_as_at_aws() {
    let dynamodb = breakwater_models::get("dynamodb").unwrap();
    let json = |error: &WireError| text(&AwsJson::V1_0.write_error(dynamodb, error, "id")).to_owned();
    assert_eq!(
        json(&dynamodb.error("ResourceNotFoundException", "Requested resource not found")),
        r#"{"__type":"com.amazonaws.dynamodb.v20120810#ResourceNotFoundException","message":"Requested resource not found"}"#
    );
    assert_eq!(
        json(&dynamodb.error("ConditionalCheckFailedException", "Failed").with("Item", json!({"k": {"S": "a"}}))),
        r#"{"__type":"com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException","message":"Failed","Item":{"k":{"S":"a"}}}"#
    );
    assert_eq!(
        json(&WireError::validation("x")),
        r#"{"__type":"com.amazon.coral.validate#ValidationException","message":"x"}"#
    );
    let iam = breakwater_models::get("iam").unwrap();
    let xml = Query::XML.write_error(iam, &iam.error("NoSuchEntityException", "No <user>"), "id");
    assert_eq!(xml.status(), 404);
    assert!(
        text(&xml).contains("<Type>Sender</Type><Code>NoSuchEntity</Code><Message>No &lt;user&gt;</Message></Error>")
    );
    let invalid = Ec2Query.write_error(iam, &WireError::validation("x"), "id");
    assert!(text(&invalid).starts_with("<Response><Errors><Error><Code>ValidationError</Code>"));
}

/// CloudWatch clients use the Query code in the header. The Go SDK compares the full type and reads only `message`.
#[test]
fn cloudwatchs_errors_have_both_codes() {
    let model = breakwater_models::get("cloudwatch").unwrap();
    let error = model.error("DashboardNotFoundError", "No dashboard");
    for protocol in [&RpcV2Cbor as &dyn Protocol, &AwsJson::V1_0] {
        let response = protocol.write_error(model, &error, "id");
        assert_eq!(
            (response.status().as_u16(), &response.headers()["x-amzn-query-error"]),
            (404, &"ResourceNotFound;Sender".parse().unwrap())
        );
        let body = String::from_utf8_lossy(response.body()).into_owned();
        assert!(body.contains("com.amazonaws.cloudwatch#DashboardNotFoundError") && body.contains("message"), "{body}");
    }
    let invalid = AwsJson::V1_0.write_error(model, &WireError::validation("x"), "id");
    assert_eq!(invalid.headers()["x-amzn-query-error"], "ValidationError;Sender");
    let response = RpcV2Cbor.write_error(model, &error, "id");
    assert_eq!(
        (&response.headers()["smithy-protocol"], &response.headers()["content-type"]),
        (&"rpc-v2-cbor".parse().unwrap(), &"application/cbor".parse().unwrap())
    );
}
