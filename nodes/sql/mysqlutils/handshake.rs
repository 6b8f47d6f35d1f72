//! Recognizes the queries with which a replica becomes semi-synchronous. The node's crate includes this file, to test it.

const PAYLOAD_BYTES_MAX: usize = 512;
const NAME: &[u8] = b"rpl_semi_sync_";
/// A replica that doesn't find its source's variable continues asynchronously. Otherwise it sets one of its own.
const QUERIES: [&[u8]; 4] = [
    b"SHOW VARIABLES LIKE 'rpl_semi_sync_master_enabled'",
    b"SELECT @@global.rpl_semi_sync_master_enabled",
    b"SELECT @@global.rpl_semi_sync_source_enabled",
    b"SET @rpl_semi_sync_",
];

fn starts_with(text: &[u8], prefix: &[u8]) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// A server reads a packet's header and its payload separately.
pub fn is_handshake(payload: &[u8]) -> bool {
    // In the compressed protocol, a short packet is sent as it is, after a second header.
    let command = match payload {
        [_, 0, 0, 0, command @ ..] => command,
        command => command,
    };
    // `COM_QUERY` may have an empty list of MySQL's query attributes.
    let ([3, 0, 1, text @ ..] | [3, text @ ..]) = command else { return false };
    payload.len() <= PAYLOAD_BYTES_MAX && QUERIES.iter().any(|query| starts_with(text, query))
}

/// Gives the variables names that mean nothing to the server.
pub fn rename_variables(payload: &mut [u8]) {
    for start in 0..payload.len() {
        if starts_with(&payload[start..], NAME) {
            payload[start..][..3].copy_from_slice(b"off");
        }
    }
}
