use crate::{
    Admission, Applicant, Certificate, Change, Connection, HostState, JoinRequest, Location, Member, Observed, Roster,
    Site, Tls, Token, View, ZONES, ca_fingerprint,
};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use breakwater_hosts_contract::Port;
use breakwater_identity::{Ca, new_request};
use breakwater_types::{NodeKind, NodeName, SystemClock};
use std::collections::BTreeMap;

fn name(text: &str) -> NodeName {
    text.parse().unwrap()
}

fn region(kind: NodeKind) -> (Roster, Token) {
    let token = Token::generate(kind, &"ab".repeat(32));
    let site = Site {
        region: "us-east-1".parse().unwrap(),
        account: "111122223333".parse().unwrap(),
        endpoint_range: "10.213.0.0/16".parse().unwrap(),
        zone_labels: ZONES.map(str::to_owned),
        endpoint_names: Vec::new(),
        open_until_unix_s: 100,
        fault_seconds_max: None,
        is_restoring: false,
    };
    let tokens = [(token.id(), token.record(Some(1_000)))].into();
    let operators = [(name("admin"), Some(0))].into();
    (
        Roster {
            epoch: u64::MAX,
            version: 1,
            site,
            hosts: BTreeMap::new(),
            tokens,
            candidates: BTreeMap::new(),
            operators,
        },
        token,
    )
}

/// The slot's first letter is its zone's.
fn applicant(token: &Token, slot: &str) -> Applicant {
    let key = hex::encode(rand::random::<[u8; 32]>());
    Applicant {
        token: token.clone(),
        zone_label: format!("az-{}", &slot[..1]),
        slot: slot.to_owned(),
        address: [10, 0, 0, 1].into(),
        key,
    }
}

/// Also checks that the step can be repeated, and that its result can be stored.
fn admit(roster: &mut Roster, applicant: &Applicant, observed: &Observed) -> String {
    let result = roster.admit(applicant, observed).map_err(|error| error.to_string());
    let mut stored = Roster::from_records(&roster.to_records()).unwrap();
    assert_eq!(stored.admit(applicant, observed).map_err(|error| error.to_string()), result);
    assert_eq!(stored, *roster);
    match result {
        Ok(Admission::Admitted(name)) => name.to_string(),
        Ok(Admission::Waiting(reason)) | Err(reason) => reason,
    }
}

#[test]
fn only_a_current_token_of_the_region_admits() {
    let (mut roster, token) = region(NodeKind::Sql);
    let now = Observed::default();
    let relabelled = Token::parse(token.reveal().replace(".sql.", ".control.").as_bytes()).unwrap();
    for wrong in [region(NodeKind::Sql).1, relabelled] {
        assert!(admit(&mut roster, &applicant(&wrong, "a"), &now).contains("isn't one of this region's"));
    }
    assert!(
        admit(&mut roster, &applicant(&token, "a"), &Observed { now_unix_s: 1_000, ..Observed::default() })
            .contains("expired")
    );
    assert!(admit(&mut roster, &applicant(&token, "d"), &now).contains("zones are"));
    assert!(admit(&mut roster, &applicant(&token, "a\n"), &now).contains("ASCII"));
    roster.apply(&Change::RevokeToken(token.id())).unwrap();
    assert!(admit(&mut roster, &applicant(&token, "a"), &now).contains("revoked"));
    assert!(roster.hosts.is_empty() && roster.candidates.is_empty());
}

#[test]
fn a_token_is_read_as_editors_save_it() {
    let text = region(NodeKind::Edge).1.reveal();
    let saved = format!("\u{feff}{text}\r\n\r\n");
    for file in [saved.encode_utf16().flat_map(u16::to_le_bytes).collect(), saved.into_bytes()] {
        assert_eq!(Token::parse(&file).unwrap().reveal(), text);
    }
    assert!((0..text.len()).all(|end| Token::parse(&text.as_bytes()[..end]).is_err()));
}

#[test]
fn an_empty_host_replaces_only_a_silent_one_whose_data_is_elsewhere() {
    let (mut roster, token) = region(NodeKind::Dynamo);
    let mut observed = Observed::default();
    let names = ["a", "b", "a-next"].map(|slot| admit(&mut roster, &applicant(&token, slot), &observed));
    assert_eq!(names, ["dynamo-node-a1", "dynamo-node-b1", "dynamo-node-a2"]);
    let first = Member { epoch: roster.epoch, kind: NodeKind::Dynamo, name: name(&names[0]), generation: 0 };
    let empty = applicant(&token, "a");
    assert!(admit(&mut roster, &empty, &observed).contains("was running"));
    observed.silent.insert(first.name.clone());
    assert!(admit(&mut roster, &empty, &observed).contains("once dynamo-node-b1 has settled"));
    observed.settled.insert(name(&names[1]));
    observed.sole_copies.push("volume".to_owned());
    assert!(admit(&mut roster, &empty, &observed).contains("only copy"));
    assert!(!roster.has_revoked(&first));
    roster.apply(&Change::ApproveHost(empty.id())).unwrap();
    assert_eq!(admit(&mut roster, &empty, &observed), names[0]);
    assert!(roster.has_revoked(&first) && !roster.has_revoked(&Member { generation: 1, ..first.clone() }));

    assert!(roster.apply(&Change::SetState(first.name.clone(), HostState::Removed)).is_err());
    assert!(roster.apply(&Change::SetState(name(&names[1]), HostState::Draining)).is_err());
    for state in [HostState::Draining, HostState::Removed] {
        roster.apply(&Change::SetState(first.name.clone(), state)).unwrap();
    }
    assert!(roster.has_revoked(&Member { generation: 1, ..first }));
    assert_eq!(admit(&mut roster, &applicant(&token, "a"), &observed), "dynamo-node-a3");
}

#[test]
fn only_the_first_control_hosts_get_the_keys_without_approval() {
    let (mut roster, token) = region(NodeKind::Control);
    let mut observed = Observed::default();
    assert_eq!(admit(&mut roster, &applicant(&token, "a"), &observed), "control-node-a1");
    let spare = applicant(&token, "a-next");
    assert!(admit(&mut roster, &spare, &observed).contains("needs approval"));
    let drain = Change::SetState(name("control-node-a1"), HostState::Draining);
    assert!(roster.apply(&drain).is_err());
    roster.apply(&Change::ApproveHost(spare.id())).unwrap();
    assert!(admit(&mut roster, &spare, &observed).contains("is a spare"));
    roster.apply(&drain).unwrap();
    assert!(admit(&mut roster.clone(), &applicant(&token, "a-next"), &observed).contains("needs approval"));
    assert_eq!(admit(&mut roster, &spare, &observed), "control-node-a1");
    observed.now_unix_s = 100;
    assert!(admit(&mut roster, &applicant(&token, "b"), &observed).contains("needs approval"));
}

#[test]
fn a_stale_address_never_replaces_a_newer_one() {
    let (mut roster, token) = region(NodeKind::Kms);
    let host = name(&admit(&mut roster, &applicant(&token, "a"), &Observed::default()));
    let mut view = View { roster, locations: BTreeMap::new() };
    for (generation, moves, last) in [(0, 7, 9), (1, 1, 2), (1, 0, 3), (0, 8, 4)] {
        view.locate(&host, Location { generation, moves, address: [10, 0, 0, last].into() });
    }
    assert_eq!(view.address(&host, Port::Rpc), Some(([10, 0, 0, 2], 7_410).into()));
}

#[test]
fn an_applicant_must_hold_its_key() {
    let key = Ed25519KeyPair::generate().unwrap();
    let other = applicant(&region(NodeKind::Sql).1, "a");
    let own = Applicant { key: hex::encode(key.public_key()), ..other.clone() };
    assert_eq!([own, other].map(|it| JoinRequest::new(it, "request".to_owned(), &key).is_signed()), [true, false]);
}

#[tokio::test]
async fn presenting_the_pinned_ca_does_not_make_a_foreign_certificate_valid() {
    let [ca, foreign] = [(); 2].map(|()| Ca::generate("us-east-1", SystemClock::shared()).unwrap());
    let member = Member { epoch: 1, kind: NodeKind::Control, name: name("a"), generation: 2 };
    let [genuine, forged] = [&ca, &foreign].map(|issuer| {
        let (key, request) = new_request().unwrap();
        let chain_pem = member.certify(issuer, &request).unwrap() + ca.certificate_pem();
        Tls::of_member(&Certificate { chain_pem, key_pem: key.to_string() }).unwrap()
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peers = async |client: &Tls, server: &Tls| {
        let accepted = async { Connection::accept(listener.accept().await?.0, server).await };
        let (opened, accepted) = tokio::join!(Connection::open(listener.local_addr().unwrap(), client), accepted);
        [opened, accepted].map(|side| side.ok().and_then(|it| it.peer) == Some(member.clone()))
    };
    let joining = Tls::new(None, Some(&ca_fingerprint(ca.certificate_pem()).unwrap())).unwrap();
    assert_eq!(peers(&genuine, &genuine).await, [true, true]);
    assert_eq!(peers(&joining, &genuine).await, [true, false]);
    assert_eq!(peers(&forged, &genuine).await, [true, false]);
    assert_eq!(peers(&joining, &forged).await, [false, false]);
    assert_eq!(peers(&Tls::new(None, None).unwrap(), &forged).await, [false, false]);
}
