//! Randomly mutated messages must not make a decoder panic or run for long.

mod values;

use breakwater_protocols::{
    AwsJson, Ec2Query, Model, Operation, Protocol, Query, Request, RestJson, RestXml, RpcV2Cbor, Side,
};
use serde_json::{Value, json};
use values::Values;

const FORM: &str = "Action=Everything&Version=2020-01-02&Text=a+b&Flag=true&Integer=1&Double=1e3&Blob=AA%3D%3D&\
    Time=2018-01-02T05%3A04%3A05Z&Structure.Inner.Inner.number=3&";
const QUERY: &str = "Plain.member.1=a&Plain.member.2=b&Named.NamedElement.1=c&FlatElement.1=5&Flattened.1=x&\
    Nested.member.1.member.1=y&Map.entry.1.key=k&Map.entry.1.value=v&NamedMap.entry.1.Name=n&NamedMap.entry.1.Content.Value=1&\
    FlatMap.1.key=f&FlatMap.1.value=2&Structures.Inner.1.Value=z&renamedText=r";
const EC2: &str =
    "Plain.1=a&Plain.2=b&FlatElement.1=5&Structures.1.Value=z&QueriedText=q&Structures.1.Inners.1.Value=x";

fn read(protocol: &dyn Protocol, operation: Operation<'_>, uri: &str, body: &[u8]) -> Option<Value> {
    let parts = http::Request::post(uri).body(()).ok()?.into_parts().0;
    protocol.read(operation, &Request { parts: &parts, body }).ok()
}

const MARKS: &[u8] = b"<>&\"'{}[],:;=.%+\\/-0129eE\0\xFF\x9F\xBF\xC1";

fn changed(values: &mut Values, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..=values.number(4) {
        let at = values.number(bytes.len().max(1)).min(bytes.len().saturating_sub(1));
        match (values.number(6), bytes.is_empty()) {
            (_, true) => bytes.push(values.number(256) as u8),
            (0, _) => bytes[at] = values.number(256) as u8,
            (1, _) => bytes[at] ^= 1 << values.number(8),
            (2, _) => bytes.truncate(at),
            (3, _) => drop(bytes.remove(at)),
            (4, _) => bytes.insert(at, MARKS[values.number(MARKS.len())]),
            _ => {
                let end = (at + 1 + values.number(40)).min(bytes.len());
                let piece = bytes[at..end].to_vec();
                let to = values.number(bytes.len());
                bytes.splice(to..to, piece);
            }
        }
    }
    bytes
}

#[test]
fn changed_messages_are_read_or_refused() {
    let model = Model::parse(include_str!("service.json")).unwrap();
    let operation = model.operation("Everything").unwrap();
    let protocols: [&dyn Protocol; 6] = [&AwsJson::V1_0, &RestJson, &RestXml, &RpcV2Cbor, &Query::XML, &Ec2Query];
    let mut values = Values::new(7);
    for protocol in protocols {
        let form = match protocol.name() {
            "query" => Some(QUERY),
            "ec2" => Some(EC2),
            _ => None,
        };
        let mut read_count = 0;
        for _ in 0..600 {
            let value = values.of(&model, operation.input().unwrap());
            // Use one member only, because few mutations of a large message remain decodable.
            let (name, member) = value.as_object().unwrap().iter().nth(values.number(22)).unwrap();
            let value = json!({name: member});
            let body = match form {
                Some(lists) => format!("{FORM}{lists}").into_bytes(),
                None => protocol.write(operation, &value, "id").unwrap().into_body(),
            };
            let whole = read(protocol, operation, "/", &body).unwrap();
            assert!(form.is_some() || same(&whole, &value), "{}: {whole} {value}", protocol.name());
            for _ in 0..20 {
                if let Some(input) = read(protocol, operation, "/", &changed(&mut values, &body)) {
                    read_count += 1;
                    let _ = operation.check(&input);
                    // Any decoded value can be encoded.
                    protocol.write(operation, &input, "id").unwrap();
                    operation.without_secrets(Side::Input, input);
                }
            }
        }
        assert!(read_count > 500, "{}: {read_count}", protocol.name());
    }
}

/// Times have a decimal point when they come back from JSON.
fn same(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => {
            found.len() == expected.len()
                && expected.iter().all(|(name, value)| found.get(name).is_some_and(|found| same(found, value)))
        }
        (Value::Array(found), Value::Array(expected)) => {
            found.len() == expected.len() && found.iter().zip(expected).all(|(found, expected)| same(found, expected))
        }
        (Value::Number(found), Value::Number(expected)) => found == expected || found.as_f64() == expected.as_f64(),
        _ => found == expected,
    }
}

#[test]
fn changed_addresses_are_read_or_refused() {
    let model = Model::parse(include_str!("service.json")).unwrap();
    let address = "/things/a%2Fb/c//d?max-items=3&flag=true&since=2018-01-02T05:04:05Z&field=a&field=b&other=%C3%A9";
    let mut values = Values::new(8);
    let mut read_count = 0;
    for _ in 0..20_000 {
        let Ok(uri) = http::Uri::try_from(changed(&mut values, address.as_bytes())) else { continue };
        let method = ["GET", "PUT", "POST"][values.number(3)];
        let labels = String::from_utf8(changed(&mut values, b"a,\"b\\\",c\",d")).unwrap_or_default();
        let request = http::Request::builder().method(method).uri(uri).header("x-sample-labels", labels);
        let Ok(request) = request.header("x-sample-meta-a", "b").body(()) else { continue };
        let parts = request.into_parts().0;
        let request = Request { parts: &parts, body: b"{}" };
        let protocol = model.protocol(&request).unwrap();
        if let Ok(operation) = RestJson.operation(&model, &request) {
            read_count += usize::from(RestJson.read(operation, &request).is_ok());
        }
        let _ = protocol.operation(&model, &request);
    }
    assert!(read_count > 2_000, "{read_count}");
}

/// These inputs would take minutes with a quadratic algorithm.
#[test]
fn large_messages_take_linear_time() {
    let model = Model::parse(include_str!("service.json")).unwrap();
    let operation = model.operation("Everything").unwrap();
    let repeated = |head: &str, piece: &dyn Fn(usize) -> String, tail: &str| {
        let pieces: String = (0..50_000).map(piece).collect();
        format!("{head}{pieces}{tail}").into_bytes()
    };
    let json = repeated("{\"Map\":{", &|n| format!("\"{n}\":\"v\","), "\"x\":\"\"}}");
    assert!(read(&AwsJson::V1_0, operation, "/", &json).is_some());
    let json = repeated("{\"Structures\":[", &|_| "{\"a\":1},".to_owned(), "{}]}");
    assert!(read(&RestJson, operation, "/", &json).is_some());
    let xml = repeated("<a><Structures>", &|_| "<Inner/>".to_owned(), "</Structures></a>");
    assert!(read(&RestXml, operation, "/", &xml).is_some());
    let xml = repeated("<a>", &|n| format!("<Flattened>{n}</Flattened>"), "</a>");
    assert!(read(&RestXml, operation, "/", &xml).is_some());
    for bad in ["<a b='", "<a b", "<a><!--", "<a>&", "<a><![CDATA[", "<a></", "<a b='c' "] {
        let xml = repeated("", &|_| bad.to_owned(), "");
        assert_eq!(read(&RestXml, operation, "/", &xml), None, "{bad}");
    }
    let form = (0..9_000).map(|n| format!("&Structures.member.{n}.Value={n}")).collect::<String>();
    assert_eq!(
        read(&Query::XML, operation, "/", form.as_bytes()).unwrap()["Structures"][8_999],
        json!({"Value": "8999"})
    );
}
