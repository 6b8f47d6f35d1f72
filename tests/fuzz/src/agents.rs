//! Fuzzes what root in an instance can send: an agent's requests, and the frames of a session.

use breakwater_commands_contract::AgentRequest;
use breakwater_commands_contract::sessions::{DATA_BYTES_MAX, Frame};

/// What is read is the same after it is forwarded.
pub(crate) fn run(data: &[u8]) {
    if let Ok(request) = postcard::from_bytes::<AgentRequest>(data) {
        let encoded = postcard::to_stdvec(&request);
        let again = postcard::from_bytes::<AgentRequest>(encoded.as_ref().expect("a request can be encoded"));
        assert_eq!(again.and_then(|again| postcard::to_stdvec(&again)), encoded);
    }
    let mut stream = &data[..data.len().min(DATA_BYTES_MAX)];
    while let Ok(frame) = Frame::read(&mut stream) {
        assert_eq!(Frame::read(&mut &frame.clone().encode()[..]).ok(), Some(frame));
    }
}
