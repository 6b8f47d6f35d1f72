//! Ports that browsers refuse to connect to.

/// The entries of Chromium's list that a console port can have. Other browsers block a subset of them.
/// <https://source.chromium.org/chromium/chromium/src/+/main:net/base/port_util.cc>
const RESTRICTED: [u16; 12] = [5060, 5061, 6000, 6566, 6665, 6666, 6667, 6668, 6669, 6679, 6697, 10080];

pub fn is_restricted(port: u16) -> bool {
    RESTRICTED.contains(&port)
}
