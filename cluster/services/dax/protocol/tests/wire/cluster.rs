//! The connection preamble, and requests about the cluster.

use std::net::{IpAddr, Ipv4Addr};

use breakwater_dax_protocol::{
    Endpoint, Failure, Lookups, Message, MessageReader, Role, attribute_list_id_reply, attribute_list_reply,
    endpoints_reply, key_schema_reply,
};

use crate::region::{PREAMBLE, Region, message};

#[test]
fn preambles_of_all_clients() {
    for (sent, agent) in [
        (PREAMBLE, "DaxPythonClient-2.1.0"),
        (
            "674a37796e653547005043b8c31f0c160cc845d371a5330fd772a169557365724167656e74734461784a535633436c69656e742d332e312e3000",
            "DaxJSV3Client-3.1.0",
        ),
        (
            "674a37796e653547006130a169557365724167656e7473446178476f5632436c69656e742d312e302e3300",
            "DaxGoV2Client-1.0.3",
        ),
    ] {
        let sent = hex::decode(sent).unwrap();
        let preamble = Message::Preamble { agent: Some(agent.to_owned()) };
        assert_eq!(MessageReader::default().next(&sent), Ok(Some((preamble, sent.len()))));
    }
    assert!(MessageReader::default().next(b"GET / HTTP/1.1\r\n").is_err());
}

#[test]
fn authorization() {
    let sent = "011a58c2336b6b414b49444558414d504c457840663634343334633366663033336165633363353734653330643665333666656130326462303830623963353635313761336639373636663739313764356234655886415753342d484d41432d5348413235360a3230323631313233543133353730315a0a32303236313132332f75732d776573742d322f6461782f617773345f726571756573740a37633766303237303135376566313862303636353032643431613134326162626635396562666563623436663136343064636531636534313834613735313864f675446178507974686f6e436c69656e742d322e312e30";
    let Message::AuthorizeConnection(authorization) = message(sent) else { panic!("no authorization") };
    assert_eq!(authorization.access_key_id, "AKIDEXAMPLE");
    assert_eq!(authorization.session_token, None);
    assert_eq!(authorization.agent.as_deref(), Some("DaxPythonClient-2.1.0"));
    let scope = authorization.scope().unwrap();
    assert_eq!((scope.time, scope.region), ("20261123T135701Z", "us-west-2"));
    assert_eq!(hex::encode(scope.signature), "f64434c3ff033aec3c574e30d6e36fea02db080b9c56517a3f9766f7917d5b4e");
}

#[test]
fn cluster_requests() {
    assert_eq!(message("011a1b2bcf02"), Message::Endpoints);
    let endpoint = Endpoint {
        node_id: 1,
        hostname: "localhost".to_owned(),
        address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        port: 8111,
        role: Role::Leader,
        availability_zone: "local-1a".to_owned(),
        leader_session_id: 7,
    };
    assert_eq!(
        hex::encode(endpoints_reply(&[endpoint])),
        "8081a7000101696c6f63616c686f737402447f00000103191faf040105686c6f63616c2d31610607"
    );

    let region = Region::captured();
    assert_eq!(message("013a2c43e27e454d75736963"), Message::DefineKeySchema { table: "Music".to_owned() });
    assert_eq!(
        hex::encode(key_schema_reply(&region.key_schema("Music").unwrap())),
        "80a266417274697374615369536f6e675469746c656153"
    );

    let names = region.attribute_names(2).unwrap();
    assert_eq!(
        message(
            "013a495927bb8d6a416c62756d5469746c65634269676342696e624273614c614d634e6567634e696c644e756d73624f6b65507269636564546167736459656172"
        ),
        Message::DefineAttributeListId { names: names.to_vec() }
    );
    assert_eq!(hex::encode(attribute_list_id_reply(2)), "8002");
    assert_eq!(message("011a27f9bd7102"), Message::DefineAttributeList { id: 2 });
    assert_eq!(
        hex::encode(attribute_list_reply(&names)),
        "808d6a416c62756d5469746c65634269676342696e624273614c614d634e6567634e696c644e756d73624f6b65507269636564546167736459656172"
    );
}

#[test]
fn an_unknown_table() {
    assert_eq!(message("013a2c43e27e444e6f7065"), Message::DefineKeySchema { table: "Nope".to_owned() });
    assert_eq!(
        hex::encode(Failure::unknown_table().reply()),
        "85041825182618271829781c526571756573746564207265736f75726365206e6f7420666f756e6483f678195265736f757263654e6f74466f756e64457863657074696f6e190190"
    );
}
