//! Message framing.

use crate::region::{PREAMBLE, reader};
use breakwater_dax_protocol::{MESSAGE_BYTES_MAX, Message, MessageReader, fuzz};
use proptest::prelude::*;

const ENDPOINTS: &str = "011a1b2bcf02";

#[test]
fn messages_that_arrive_together() {
    let mut reader = MessageReader::default();
    let bytes = hex::decode([PREAMBLE, ENDPOINTS, ENDPOINTS].concat()).unwrap();
    let (mut rest, mut messages) = (&bytes[..], Vec::new());
    while let Some((message, length)) = reader.next(rest).unwrap() {
        messages.push(message);
        rest = &rest[length..];
    }
    assert!(rest.is_empty());
    assert!(matches!(messages[..], [Message::Preamble { .. }, Message::Endpoints, Message::Endpoints]));
}

#[test]
fn a_connection_begins_with_its_preamble() {
    assert!(MessageReader::default().next(&hex::decode(ENDPOINTS).unwrap()).is_err());
    assert!(reader().next(&hex::decode(PREAMBLE).unwrap()).is_err());
}

#[test]
fn unknown_methods_end_the_connection() {
    assert_eq!(reader().next(&[1, 0]).unwrap_err().to_string(), "malformed message: unknown method");
    assert_eq!(reader().next(&[2, 0]).unwrap_err().to_string(), "malformed message: unknown service");
}

#[test]
fn large_messages() {
    // getItem with a table's name of this many bytes.
    let get =
        |length: usize| [&[0x01, 0x1a, 0x0f, 0xb0, 0xcc, 0x6a, 0x5a], &(length as u32).to_be_bytes()[..]].concat();
    assert_eq!(reader().next(&get(MESSAGE_BYTES_MAX - 11)), Ok(None));
    assert!(reader().next(&get(MESSAGE_BYTES_MAX - 10)).is_err());
    let mut unauthorized = reader();
    unauthorized.limit(1_000);
    assert!(unauthorized.next(&get(1_000)).is_err());
}

proptest! {
    #[test]
    fn any_bytes_are_a_message_incomplete_or_an_error(bytes: Vec<u8>) {
        let _ = MessageReader::default().next(&bytes);
        fuzz::run(&bytes);
    }

    /// A valid method in front makes the parser read more of the random bytes.
    #[test]
    fn any_arguments(method in 0usize..15, bytes: Vec<u8>) {
        const METHODS: [&str; 15] = [
            "1a58c2336b", "1a1b2bcf02", "3a2c43e27e", "3a495927bb", "1a27f9bd71", "1a0fb0cc6a", "3a7d8e7e56", "1a54f89c0f",
            "1a3c696221", "3a3781c2ae", "3a6fc8309b", "3a29985cdb", "1a06ed585f", "1a6f3d49db", "3a4524c569",
        ];
        fuzz::run(&[vec![1], hex::decode(METHODS[method]).unwrap(), bytes].concat());
    }

    /// Tables with short names and keys, and parameters that are often the defaults.
    #[test]
    fn any_get(table in "[a-z]{0,9}", key in prop::collection::vec(any::<u8>(), 0..9),
        parameters in prop::collection::vec((0_u8..24, prop::sample::select(vec![0_u8, 1, 0xf4, 0xf5, 0xf6, 0x40])), 0..9)) {
        let string = |bytes: &[u8]| [&[0x40 + bytes.len() as u8], bytes].concat();
        let pairs: Vec<u8> = parameters.iter().flat_map(|(name, value)| [*name, *value]).collect();
        let begin = [&[0x01, 0x1a, 0x0f, 0xb0, 0xcc, 0x6a][..], &string(table.as_bytes()), &string(&key)].concat();
        fuzz::run(&[&begin[..], &[0xa0 + parameters.len() as u8], &pairs].concat());
        fuzz::run(&[&begin[..], &[0xbf], &pairs, &[0xff]].concat());
    }
}
