//! Decoding of requests in each protocol, and the errors for malformed ones.

use breakwater_protocols::{Protocol, Request, WireError};
use http::request::{Builder, Parts};
use serde_json::{Value, json};

fn parts(request: Builder) -> Parts {
    request.body(()).unwrap().into_parts().0
}

fn target(target: &str, content_type: &str) -> Parts {
    parts(http::Request::post("/").header("X-Amz-Target", target).header("Content-Type", content_type))
}

fn form() -> Parts {
    parts(http::Request::post("/").header("Content-Type", "application/x-www-form-urlencoded; charset=utf-8"))
}

fn read(service: &str, parts: &Parts, body: &[u8]) -> Result<(String, Value), WireError> {
    let model = breakwater_models::get(service).unwrap();
    let request = Request { parts, body };
    let protocol = model.protocol(&request).expect("the service has it");
    let operation = protocol.operation(model, &request)?;
    Ok((operation.name().to_owned(), protocol.read(operation, &request)?))
}

fn refused(service: &str, parts: &Parts, body: &[u8]) -> (String, String, u16) {
    let e = read(service, parts, body).unwrap_err();
    (e.code.into_owned(), e.message.into_owned(), e.status)
}

#[test]
fn cloudwatch_accepts_three_protocols() {
    let model = breakwater_models::get("cloudwatch").unwrap();
    let cbor = parts(
        http::Request::post("/service/GraniteServiceVersion20100801/operation/DescribeAlarms")
            .header("smithy-protocol", "rpc-v2-cbor"),
    );
    // {_ "AlarmNames": [_ "a"], "MaxRecords": 1_2} of indefinite lengths, with a member that the model lacks.
    let indefinite =
        b"\xBF\x6AAlarmNames\x9F\x61a\xFF\x6AMaxRecords\x19\x00\x05\x61x\x82\xC1\xFB\0\0\0\0\0\0\0\0\xF6\xFF";
    let json = target("GraniteServiceVersion20100801.DescribeAlarms", "application/x-amz-json-1.0");
    let expected = ("DescribeAlarms".to_owned(), json!({"AlarmNames": ["a"], "MaxRecords": 5}));
    for (parts, body, protocol) in [
        (&cbor, &indefinite[..], "smithy-rpc-v2-cbor"),
        (&json, br#"{"AlarmNames": ["a"], "MaxRecords": 5, "x": [1, null]}"#, "json"),
        (&form(), b"Action=DescribeAlarms&Version=2010-08-01&AlarmNames.member.1=a&MaxRecords=5&x.1=1", "query"),
    ] {
        let named = model.protocol(&Request { parts, body }).unwrap().name();
        assert_eq!((named, read("cloudwatch", parts, body).unwrap()), (protocol, expected.clone()));
    }
    // AWS returns 404 for the other version, without reading the body.
    let other = target("GraniteServiceVersion20100801.DescribeAlarms", "application/x-amz-json-1.1");
    assert!(model.protocol(&Request { parts: &other, body: b"{}" }).is_none());
}

#[test]
fn another_services_request_is_an_unknown_operation() {
    let unknown = ("UnknownOperationException".to_owned(), String::new(), 400);
    let json = "application/x-amz-json-1.1";
    assert_eq!(refused("kms", &target("TrentService.Explode", json), b"{}"), unknown);
    assert_eq!(refused("kms", &target("AmazonSSM.ListKeys", json), b"{}"), unknown);
    let other_version = (unknown.0.clone(), "Only version 2014-10-31 of this API is supported.".to_owned(), 400);
    assert_eq!(refused("rds", &form(), b"Action=DescribeDBInstances&Version=2010-05-08"), other_version);
    assert_eq!(refused("rds", &form(), b"Version=2014-10-31"), unknown);
}

#[test]
fn presigned_forms_are_read_without_their_signature() {
    let query = "/?Action=GetCallerIdentity&Version=2011-06-15&X-Amz-Signature=abc&X-Amz-Date=1";
    let signed = parts(http::Request::get(query).header("Accept", "application/json, text/xml;q=0.5"));
    assert_eq!(read("sts", &signed, b"").unwrap(), ("GetCallerIdentity".to_owned(), json!({})));
    let model = breakwater_models::get("sts").unwrap();
    let protocol = model.protocol(&Request { parts: &signed, body: b"" }).unwrap();
    let operation = model.operation("GetCallerIdentity").unwrap();
    let response = protocol.write(operation, &json!({"Account": "1"}), "id").unwrap();
    let expected = r#"{"GetCallerIdentityResponse":{"GetCallerIdentityResult":{"Account":"1"},"ResponseMetadata":{"RequestId":"id"}}}"#;
    assert_eq!(std::str::from_utf8(response.body()).unwrap(), expected);
}

#[test]
fn lists_of_forms_have_the_names_of_the_model_or_member() {
    let read = |body: &str| read("rds", &form(), format!("Action=DescribeDBInstances&{body}").as_bytes());
    let filters = json!({"Filters": [{"Name": "a", "Values": ["1", "2"]}]});
    for body in [
        "Filters.Filter.1.Name=a&Filters.Filter.1.Values.Value.1=1&Filters.Filter.1.Values.Value.2=2",
        "Filters.member.3.Name=a&Filters.member.3.Values.member.20=2&Filters.member.3.Values.member.3=1",
    ] {
        assert_eq!(read(body).unwrap().1, filters, "{body}");
    }
    assert_eq!(read("Filters=").unwrap().1, json!({"Filters": []}));
    for (body, code) in [
        ("Filters=a", "SerializationException"),
        ("Filters.Filter=a", "SerializationException"),
        ("Filters.1.Name=a", "SerializationException"),
        ("Filters.Filter.x.Name=a", "MalformedQueryString"),
        ("Filters.Filter.1.Name=a&Filters.member.1.Name=a", "MalformedQueryString"),
        ("Filters.Filter.1.Name=a&Filters.Filter.01.Name=a", "MalformedQueryString"),
        ("Marker=1&Marker.x=2", "MalformedQueryString"),
        ("Marker.x=2", "SerializationException"),
        ("MaxRecords=many", "ValidationException"),
    ] {
        assert_eq!(read(body).unwrap_err().code, code, "{body}");
    }
    assert_eq!(read("MaxRecords=many").unwrap_err().message, "many is not valid");
}

#[test]
fn malformed_json_gets_aws_messages() {
    let list = target("DynamoDB_20120810.Scan", "application/x-amz-json-1.0");
    let body = |body: &str| refused("dynamodb", &list, body.as_bytes());
    for (json, message) in [
        ("", ""),
        ("{", ""),
        ("[]", ""),
        ("7", ""),
        (r#"{"TableName":1}"#, "NUMBER_VALUE cannot be converted to String"),
        (r#"{"TableName":1.5}"#, "DECIMAL_VALUE cannot be converted to String"),
        (r#"{"TableName":true}"#, "TRUE_VALUE cannot be converted to String"),
        (r#"{"TableName":[]}"#, "Unrecognized collection type class java.lang.String"),
        (r#"{"TableName":{}}"#, "Start of structure or map found where not expected"),
        (r#"{"Limit":"a"}"#, "STRING_VALUE cannot be converted to Integer"),
        (r#"{"Limit":3000000000}"#, "NUMBER_VALUE cannot be converted to Integer"),
        (r#"{"ConsistentRead":"a"}"#, "Unexpected token received from parser"),
        (r#"{"AttributesToGet":"a"}"#, "Unexpected field type"),
        (r#"{"ScanFilter":[]}"#, "Start of list found where not expected"),
        (
            r#"{"ExclusiveStartKey":{"a":{"B":"AAA"}}}"#,
            "Base64 encoded length is expected a multiple of 4 bytes but found: 3",
        ),
        (r#"{"ExclusiveStartKey":{"a":{"B":"A?=="}}}"#, "Invalid Base64 character: '?'"),
    ] {
        assert_eq!(body(json), ("SerializationException".to_owned(), message.to_owned(), 400), "{json}");
    }
    assert_eq!(body(&"[".repeat(1_000_000)).1, "");
    assert_eq!(body(&format!(r#"{{"x":{}}}"#, "[".repeat(1_000_000))).1, "");
    let many = format!(r#"{{"x":[{}0]}}"#, "0,".repeat(1_000_000));
    assert_eq!(body(&many).1, "The request has too many values");
    let text = format!(r#"{{"TableName":"{}"}}"#, ",".repeat(3_000_000));
    assert!(read("dynamodb", &list, text.as_bytes()).is_ok());
    let metrics = target("AmazonSSM.GetInventory", "application/x-amz-json-1.1");
    assert_eq!(read("ssm", &metrics, br#"{"MaxResults":null,"maxResults":1}"#).unwrap().1, json!({}));
}

#[test]
fn cbor_that_is_malformed_is_refused() {
    let put = parts(
        http::Request::post("/service/GraniteServiceVersion20100801/operation/PutMetricData")
            .header("smithy-protocol", "rpc-v2-cbor"),
    );
    let metric = |value: &[u8]| {
        let mut body = b"\xA1\x6AMetricData\x81\xA1\x65Value".to_vec();
        body.extend(value);
        read("cloudwatch", &put, &body).map(|(_, input)| input["MetricData"][0]["Value"].clone())
    };
    for (bytes, value) in [
        (&b"\xF9\x3E\x00"[..], json!(1.5)),
        (b"\xF9\x7E\x00", json!("NaN")),
        (b"\xF9\xFC\x00", json!("-Infinity")),
        (b"\xF9\x00\x01", json!(2_f64.powi(-24))),
        (b"\xFA\x3F\xC0\x00\x00", json!(1.5)),
        (b"\x29", json!(-10)),
        (b"\xF6", Value::Null),
    ] {
        assert_eq!(metric(bytes), Ok(value), "{bytes:02X?}");
    }
    for bytes in [
        &b""[..],
        b"\x61a",
        b"\xFF",
        b"\xF9\x00",
        b"\x1C",
        b"\xF8\xFF",
        b"\x5F\x61a\xFF",
        b"\x01\x01",
        b"\x3B\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF",
    ] {
        assert_eq!(metric(bytes).unwrap_err().code, "SerializationException", "{bytes:02X?}");
    }
    for body in [
        &b"\x80"[..],
        b"\x01",
        b"\xBB\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF",
        b"\xA1\x01\x01",
        &vec![0xC1; 1_000_000],
        &vec![0x81; 1_000_000],
    ] {
        assert_eq!(refused("cloudwatch", &put, body).0, "SerializationException");
    }
    // A number in place of a list.
    assert_eq!(refused("cloudwatch", &put, b"\xA1\x6AMetricData\x01").0, "SerializationException");
    let mut deep = b"\xA1\x61x".to_vec();
    deep.resize(1_000_000, 0x81);
    assert_eq!(refused("cloudwatch", &put, &deep).0, "SerializationException");
    assert_eq!(read("cloudwatch", &put, b"").unwrap().1, json!({}));
}

#[test]
fn an_output_that_does_not_match_the_model_is_not_sent() {
    let mut problems = Vec::new();
    for (service, operation, output) in [
        ("kms", "DescribeKey", json!({"KeyMetaData": {}})),
        ("kms", "DescribeKey", json!({"KeyMetadata": {"CreationDate": "2020-01-01T00:00:00Z"}})),
        ("rds", "DescribeDBInstances", json!({"DBInstances": [{"AllocatedStorage": "20"}]})),
        ("rds", "DescribeDBInstances", json!([])),
    ] {
        let model = breakwater_models::get(service).unwrap();
        let protocol: &dyn Protocol = match service {
            "kms" => &breakwater_protocols::AwsJson::V1_1,
            _ => &breakwater_protocols::Query::XML,
        };
        problems.push(protocol.write(model.operation(operation).unwrap(), &output, "id").unwrap_err().to_string());
    }
    let expected = [
        "DescribeKeyResponse has no member KeyMetaData",
        "DateType must be a timestamp",
        "Integer must be an integer",
        "DBInstanceMessage must be a structure",
    ];
    assert_eq!(problems, expected);
}
