//! Replies to requests about the cluster, its tables and attribute lists.

use std::net::IpAddr;

use breakwater_items::KeySchema;

use crate::cbor::Writer;

/// A node of the cluster, as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub node_id: i64,
    pub hostname: String,
    /// The address must be reachable from clients.
    pub address: IpAddr,
    pub port: u16,
    pub role: Role,
    pub availability_zone: String,
    pub leader_session_id: i64,
}

/// Clients send writes to a leader. The Python client fails to start without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Replica,
}

fn success(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut out = Writer::default();
    out.array(0);
    write(&mut out);
    out.out
}

/// The reply to [`Message::Endpoints`](crate::Message::Endpoints).
pub fn endpoints_reply(endpoints: &[Endpoint]) -> Vec<u8> {
    success(|out| {
        out.array(endpoints.len());
        for endpoint in endpoints {
            // The Python client fails if a member is missing or unknown.
            out.map(7);
            out.unsigned(0);
            out.integer(endpoint.node_id);
            out.unsigned(1);
            out.text(&endpoint.hostname);
            out.unsigned(2);
            match endpoint.address.to_canonical() {
                IpAddr::V4(address) => out.bytes(&address.octets()),
                IpAddr::V6(address) => out.bytes(&address.octets()),
            }
            out.unsigned(3);
            out.unsigned(u64::from(endpoint.port));
            out.unsigned(4);
            out.unsigned(match endpoint.role {
                Role::Leader => 1,
                Role::Replica => 2,
            });
            out.unsigned(5);
            out.text(&endpoint.availability_zone);
            out.unsigned(6);
            out.integer(endpoint.leader_session_id);
        }
    })
}

/// The reply to [`Message::DefineKeySchema`](crate::Message::DefineKeySchema).
pub fn key_schema_reply(schema: &KeySchema) -> Vec<u8> {
    success(|out| {
        out.map(schema.attributes().count());
        for attribute in schema.attributes() {
            out.text(&attribute.name);
            out.text(attribute.key_type.name());
        }
    })
}

/// The reply to [`Message::DefineAttributeListId`](crate::Message::DefineAttributeListId).
pub fn attribute_list_id_reply(id: u64) -> Vec<u8> {
    success(|out| out.unsigned(id))
}

/// The reply to [`Message::DefineAttributeList`](crate::Message::DefineAttributeList).
pub fn attribute_list_reply(names: &[String]) -> Vec<u8> {
    success(|out| {
        out.array(names.len());
        names.iter().for_each(|name| out.text(name));
    })
}
