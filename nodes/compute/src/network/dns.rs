//! The resolver of a VPC. It answers queries for IPv4 addresses, and reverse queries for private addresses (RFC 1035).

use super::plan::VpcPlan;
use super::router::RouterHandle;
use super::splice::{ACCEPT_RETRY_DELAY, Purpose};
use crate::host::Host;
use breakwater_compute_contract::networks::private_dns_name;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::net::UdpSocket;

const HEADER_BYTES: usize = 12;
const NAME_BYTES_MAX: usize = 255;
/// So many fit into 512 bytes with any name, and no response is truncated.
const ADDRESSES_MAX: usize = 14;
const TTL_S: u32 = 30;
const TYPE_A: u16 = 1;
const TYPE_PTR: u16 = 12;
const CLASS_IN: [u8; 2] = [0, 1];

#[derive(Debug, PartialEq, Eq)]
struct Query {
    /// In lower case, without the final dot.
    name: String,
    record_type: u16,
    /// The header and the question, which the response repeats.
    bytes: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Addresses(Vec<Ipv4Addr>),
    Name(String),
    NoSuchName,
    ServerFailure,
}

pub async fn serve(host: Arc<Host>, router: Arc<RouterHandle>, socket: UdpSocket) {
    let socket = Arc::new(socket);
    let region = host.settings.common.region.to_string();
    let mut buffer = [0; 512];
    loop {
        let Ok((length, SocketAddr::V4(source))) = socket.recv_from(&mut buffer).await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let Some((query, caller)) = Query::parse(&buffer[..length]).zip(router.instance_at(*source.ip())) else {
            continue;
        };
        let has_way_out = caller.plan.network.has_way_out(&caller.member.interface);
        let answer = match answer_locally(&caller.plan, &region, &query.name) {
            Some(answer) => answer,
            None if !has_way_out => Answer::NoSuchName,
            None if breakwater_net::cuts().is_cut() => Answer::ServerFailure,
            None if query.record_type != TYPE_A => Answer::Addresses(Vec::new()),
            None => {
                let socket = socket.clone();
                // The client repeats a query that was dropped at the limit, or whose response was lost.
                caller.connections.spawn(Purpose::NameLookup, async move {
                    let _ = socket.send_to(&query.response(&look_up(&query.name).await), source).await;
                });
                continue;
            }
        };
        let _ = socket.try_send_to(&query.response(&answer), source.into());
    }
}

/// None if the name is the business of the machine's resolver.
fn answer_locally(plan: &VpcPlan, region: &str, name: &str) -> Option<Answer> {
    let exists = |address: &Ipv4Addr| plan.network.interfaces.iter().any(|other| other.private_address == *address);
    if let Some(reversed) = name.strip_suffix(".in-addr.arpa") {
        let address = reversed.parse().ok().map(|reversed: Ipv4Addr| Ipv4Addr::from(reversed.to_bits().swap_bytes()));
        let name = address.filter(exists).map(|address| private_dns_name(region, address));
        return Some(name.map_or(Answer::NoSuchName, Answer::Name));
    }
    if name == "localhost" || name.ends_with(".localhost") {
        return Some(Answer::Addresses(vec![Ipv4Addr::LOCALHOST]));
    }
    let (label, domain) = name.split_once('.').unwrap_or((name, ""));
    if !domain.is_empty() && !name.ends_with(".ec2.internal") && !name.ends_with(".compute.internal") {
        return None;
    }
    let address = label.strip_prefix("ip-").and_then(|address| address.replace('-', ".").parse().ok());
    let address = address.filter(exists).filter(|own| domain.is_empty() || private_dns_name(region, *own) == name);
    Some(address.map_or(Answer::NoSuchName, |address| Answer::Addresses(vec![address])))
}

async fn look_up(name: &str) -> Answer {
    match tokio::net::lookup_host((name, 0)).await {
        Ok(found) => Answer::Addresses(
            found
                .filter_map(|address| match address.ip() {
                    IpAddr::V4(address) => Some(address),
                    IpAddr::V6(_) => None,
                })
                .collect(),
        ),
        // The standard library reports the resolver's error only as text.
        Err(error) if error.to_string().contains("Temporary failure") => Answer::ServerFailure,
        Err(_) => Answer::NoSuchName,
    }
}

impl Query {
    /// None unless it is a standard query with one question about a host name.
    fn parse(message: &[u8]) -> Option<Query> {
        let (header, mut rest) = message.split_first_chunk::<HEADER_BYTES>()?;
        if header[2] & 0xf8 != 0 || header[4..6] != [0, 1] {
            return None;
        }
        let mut labels = Vec::new();
        loop {
            let (length, after) = rest.split_first().filter(|(length, _)| **length < 64)?;
            let (label, after) = after.split_at_checked(usize::from(*length))?;
            rest = after;
            if label.is_empty() {
                break;
            }
            if !label.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte)) {
                return None;
            }
            labels.push(String::from_utf8_lossy(label).to_ascii_lowercase());
        }
        let name_end = message.len() - rest.len();
        let (record_type, class) = rest.split_first_chunk()?;
        (class.starts_with(&CLASS_IN) && name_end - HEADER_BYTES <= NAME_BYTES_MAX).then(|| Query {
            name: labels.join("."),
            record_type: u16::from_be_bytes(*record_type),
            bytes: message[..name_end + 4].to_vec(),
        })
    }

    fn response(&self, answer: &Answer) -> Vec<u8> {
        let (code, records): (u8, Vec<Vec<u8>>) = match (answer, self.record_type) {
            (Answer::Addresses(addresses), TYPE_A) => {
                (0, addresses.iter().take(ADDRESSES_MAX).map(|address| address.octets().to_vec()).collect())
            }
            (Answer::Name(name), TYPE_PTR) => {
                let labels = name.split('.').chain([""]);
                (0, vec![labels.flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes())).collect()])
            }
            (Answer::Addresses(_) | Answer::Name(_), _) => (0, Vec::new()),
            (Answer::ServerFailure, _) => (2, Vec::new()),
            (Answer::NoSuchName, _) => (3, Vec::new()),
        };
        let mut response = self.bytes.clone();
        // The flags mean a response, recursion as requested, and recursion available.
        let header = [0x80 | (self.bytes[2] & 1), 0x80 | code, 0, 1, 0, records.len() as u8, 0, 0, 0, 0];
        response[2..HEADER_BYTES].copy_from_slice(&header);
        for data in records {
            // The record's name is a pointer to the question.
            response.extend([0xc0, HEADER_BYTES as u8]);
            response.extend(self.record_type.to_be_bytes());
            response.extend(CLASS_IN);
            response.extend(TTL_S.to_be_bytes());
            response.extend((data.len() as u16).to_be_bytes());
            response.extend(data);
        }
        response
    }
}

/// A target of `tests/fuzz`. Every response to an instance's query repeats the question, and fits a datagram.
pub fn fuzz_dns(data: &[u8]) {
    let Some(query) = Query::parse(data) else { return };
    let local = answer_locally(&VpcPlan::default(), "us-east-1", &query.name);
    let name = Answer::Name(private_dns_name("us-east-1", Ipv4Addr::BROADCAST));
    for answer in local.into_iter().chain([name, Answer::Addresses(vec![Ipv4Addr::LOCALHOST; 100])]) {
        let response = query.response(&answer);
        assert!(response.len() <= 512);
        assert_eq!(response[HEADER_BYTES..query.bytes.len()], data[HEADER_BYTES..query.bytes.len()]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    const QUERY: &[u8] = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x03WWW\x07example\0\0\x01\0\x01";

    #[test]
    fn a_response_repeats_the_question_and_adds_the_addresses() {
        let query = Query::parse(QUERY).unwrap();
        assert_eq!((query.name.as_str(), query.record_type), ("www.example", TYPE_A));
        let record = b"\xc0\x0c\0\x01\0\x01\0\0\0\x1e\0\x04\x0a\0\0\x05";
        let expected = [b"\x12\x34\x81\x80\0\x01\0\x01\0\0\0\0", &QUERY[HEADER_BYTES..], record].concat();
        assert_eq!(query.response(&Answer::Addresses(vec![Ipv4Addr::new(10, 0, 0, 5)])), expected);
    }

    #[test]
    fn private_names_never_reach_the_resolver_of_the_machine() {
        let answer = |name| answer_locally(&VpcPlan::default(), "us-east-1", name);
        for name in ["ip-10-0-0-5.ec2.internal", "www.example.ec2.internal", "control-node-a1", "5.0.0.10.in-addr.arpa"]
        {
            assert_eq!(answer(name), Some(Answer::NoSuchName), "{name}");
        }
        assert_eq!(answer("www.example"), None);
    }

    #[test]
    fn a_damaged_query_is_ignored_or_gets_a_response_that_fits_a_datagram() {
        let mut random = StdRng::seed_from_u64(53);
        for _ in 0..20_000 {
            let mut message = QUERY.to_vec();
            for _ in 0..random.random_range(0..12) {
                let length = random.random_range(1..70);
                message.splice(HEADER_BYTES..HEADER_BYTES, [length].into_iter().chain(vec![b'a'; length.into()]));
            }
            let position = random.random_range(0..message.len());
            match random.random_range(0..3) {
                0 => message.truncate(position),
                1 => message[position] = random.random(),
                _ => {}
            }
            if let Some(query) = Query::parse(&message) {
                assert!(message.starts_with(&query.bytes));
                assert!(query.response(&Answer::Addresses(vec![Ipv4Addr::LOCALHOST; 100])).len() <= 512);
            }
        }
    }
}
