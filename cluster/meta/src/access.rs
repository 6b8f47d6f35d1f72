//! Which keys of the control store each kind of node may read and write. A key that matches no rule is accessible only
//! to control nodes, so a service's new records are private by default.

use crate::formats::{ACTIVE, DECLARED};
use crate::model::{Compare, Entry, Event, Op, OpResponse, Request, Response, Txn};
use crate::prefix_end;
use breakwater_types::{NodeKind, NodeName};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Permission {
    Read,
    Write,
    /// Allows puts, but not reads or deletes.
    Add,
    /// Allows a put to the key that ends in the caller's name. No rule allows a change of the others.
    Own,
}

/// A key prefix and its permission. `*` matches one path segment.
type Rule = (&'static str, Permission);

/// For every kind of node that has rules: membership and formats.
const CLUSTER: &[Rule] = &[
    ("cluster/", Permission::Read),
    ("cluster/node/", Permission::Own),
    ("cluster/format/reads/", Permission::Own),
    ("cluster/format/declared", Permission::Add),
];

/// The switches of rehearsal mode, and the faults of scenarios.
const REHEARSAL: Rule = ("faults/rehearsal/", Permission::Read);

const DYNAMO: &[Rule] = &[
    // Reports about partitions, whose leadership moves among the data nodes.
    ("cluster/leader/", Permission::Write),
    ("cluster/feed/", Permission::Write),
    ("cluster/stats/", Permission::Write),
    ("cluster/stats/load/", Permission::Own),
    ("cluster/next-group", Permission::Write),
    ("aws/*/*/dynamodb/", Permission::Write),
    // Policies for authorization, and trails for auditing.
    ("iam/", Permission::Read),
    ("trail/", Permission::Read),
    ("faults/api/", Permission::Read),
    REHEARSAL,
    (OUTBOX, Permission::Add),
];

/// The root key's id. Sealed master keys arrive with each request.
const KMS: &[Rule] = &[("kms-root", Permission::Write)];

/// Databases and their primaries, which sql-nodes change on failover, and the records of backups and WAL archives.
const SQL: &[Rule] = &[
    ("engines/sql/", Permission::Write),
    ("engines/sql-backups/", Permission::Write),
    ("engines/sql-archives/", Permission::Write),
    REHEARSAL,
];

/// Caches and their primaries.
const CACHE: &[Rule] = &[("engines/cache/", Permission::Write), REHEARSAL];

/// DAX clusters and the attribute name lists that their clients use.
const DAX: &[Rule] = &[("engines/dax/", Permission::Write), REHEARSAL];

/// EC2's records, which only control nodes change.
const COMPUTE: &[Rule] = &[("ec2/", Permission::Read), REHEARSAL];

/// Blob-nodes read the catalogue through the control nodes' own service for blobs.
const BLOB: &[Rule] = &[("cluster/node/", Permission::Read)];

/// Audit events that were committed together with what they record.
pub const OUTBOX: &str = "audit/outbox/";

fn rules(kind: NodeKind) -> &'static [Rule] {
    match kind {
        NodeKind::Dynamo => DYNAMO,
        NodeKind::Kms => KMS,
        NodeKind::Sql => SQL,
        NodeKind::Cache => CACHE,
        NodeKind::Dax => DAX,
        NodeKind::Compute => COMPUTE,
        NodeKind::Blob => BLOB,
        NodeKind::Edge | NodeKind::Control | NodeKind::Agent | NodeKind::Operator => &[],
    }
}

/// Returns the start of `key` that matches the rule's prefix.
fn matched<'k>(prefix: &str, key: &'k [u8]) -> Option<&'k [u8]> {
    let mut rest = key;
    for (n, literal) in prefix.split('*').enumerate() {
        if n > 0 {
            rest = &rest[rest.iter().position(|b| *b == b'/')?..];
        }
        rest = rest.strip_prefix(literal.as_bytes())?;
    }
    Some(&key[..key.len() - rest.len()])
}

fn with_cluster_rules(rules: &[Rule]) -> impl Iterator<Item = &Rule> {
    rules.iter().chain(if rules.is_empty() { &[] } else { CLUSTER })
}

fn may_read(rules: &[Rule], key: &[u8]) -> bool {
    with_cluster_rules(rules)
        .any(|(prefix, permission)| *permission != Permission::Add && matched(prefix, key).is_some())
}

/// Returns the name of the node that `key` belongs to, if it belongs to one.
fn owner<'k>(rules: &[Rule], key: &'k [u8]) -> Option<&'k [u8]> {
    let owned = with_cluster_rules(rules).filter(|(_, permission)| *permission == Permission::Own);
    owned.filter_map(|(prefix, _)| key.strip_prefix(prefix.as_bytes())).next()
}

fn may_put(rules: &[Rule], caller: &NodeName, key: &[u8]) -> bool {
    match owner(rules, key) {
        Some(owner) => owner == caller.as_str().as_bytes(),
        None => with_cluster_rules(rules)
            .any(|(prefix, permission)| *permission != Permission::Read && matched(prefix, key).is_some()),
    }
}

fn may_delete(rules: &[Rule], caller: &NodeName, key: &[u8]) -> bool {
    owner(rules, key).is_none_or(|owner| owner == caller.as_str().as_bytes())
        && rules.iter().any(|(prefix, permission)| *permission == Permission::Write && matched(prefix, key).is_some())
}

/// Whether all keys of the range may be deleted. No node deletes ranges of the cluster's records.
fn may_delete_range(rules: &[Rule], start: &[u8], end: &[u8]) -> bool {
    !start.starts_with(b"cluster/")
        && rules.iter().any(|(prefix, permission)| {
            *permission == Permission::Write
                && matched(prefix, start).is_some_and(|prefix| end <= &prefix_end(prefix)[..])
        })
}

/// The first node of a new region sets the active format, and that may be a data node.
fn founds_region(rules: &[Rule], txn: &Txn, key: &[u8]) -> bool {
    let requires_absent = |key: &[u8]| txn.compares.contains(&Compare::Absent(key.to_vec()));
    key == ACTIVE && !rules.is_empty() && txn.failure.is_empty() && requires_absent(ACTIVE) && requires_absent(DECLARED)
}

/// Whether any key in the range is readable. Any other range is a bug, which an empty response would hide.
fn may_read_some(rules: &[Rule], start: &[u8], end: &[u8]) -> bool {
    with_cluster_rules(rules).filter(|(_, permission)| *permission != Permission::Add).any(|(prefix, _)| {
        let literal = prefix.split('*').next().unwrap_or_default().as_bytes();
        start < &prefix_end(literal)[..] && end > literal
    })
}

/// The permissions of one kind of node. None means unrestricted.
#[derive(Clone, Copy)]
pub(crate) struct Access(Option<&'static [Rule]>);

impl Access {
    pub(crate) fn of(kind: NodeKind) -> Self {
        Access((kind != NodeKind::Control).then(|| rules(kind)))
    }

    /// Whether the request is permitted. [`Access::filter`] removes unreadable keys from the results of ranges.
    pub(crate) fn allows(self, caller: &NodeName, request: &Request) -> bool {
        let Some(rules) = self.0 else { return true };
        let some = |start: &[u8], end: &[u8]| may_read_some(rules, start, end);
        match request {
            Request::Txn { txn: txn @ Txn { compares, success, failure }, .. } => {
                let compared = compares.iter().all(|compare| match compare {
                    Compare::Exists(key)
                    | Compare::Absent(key)
                    | Compare::ModRevision(key, _)
                    | Compare::Value(key, _) => may_read(rules, key),
                });
                compared
                    && success.iter().chain(failure).all(|op| match op {
                        Op::Put { key, .. } => may_put(rules, caller, key) || founds_region(rules, txn, key),
                        Op::Delete { key } => may_delete(rules, caller, key),
                        Op::DeleteRange { start, end } => may_delete_range(rules, start, end),
                        Op::Get { key } => may_read(rules, key),
                        Op::Range { start, end, .. } => some(start, end),
                    })
            }
            Request::Range(range) => range.start == range.end || some(&range.start, &range.end),
            Request::List { prefix } | Request::ListPage { prefix, .. } | Request::Watch { prefix, .. } => {
                some(prefix, &prefix_end(prefix))
            }
            Request::LeaseGrant { .. } | Request::LeaseKeepAlive { .. } | Request::LeaseRevoke { .. } => true,
        }
    }

    pub(crate) fn reads(self, key: &[u8]) -> bool {
        self.0.is_none_or(|rules| may_read(rules, key))
    }

    /// Removes the entries that this kind of node may not read.
    pub(crate) fn filter(self, mut response: Response) -> Response {
        if self.0.is_none() {
            return response;
        }
        let keep = |entries: &mut Vec<Entry>| entries.retain(|entry| self.reads(&entry.key));
        match &mut response {
            Response::Txn(outcome) => {
                for one in &mut outcome.responses {
                    if let OpResponse::Range { entries, .. } = one {
                        keep(entries);
                    }
                }
            }
            Response::Range(range) => keep(&mut range.entries),
            Response::List { entries, .. } | Response::ListPage { entries, .. } => keep(entries),
            Response::Events { events, .. } => events.retain(|event: &Event| self.reads(&event.key)),
            Response::Compacted
            | Response::Lease(_)
            | Response::Done
            | Response::NoLease
            | Response::NotLeader { .. }
            | Response::Busy(_)
            | Response::Unknown(_)
            | Response::Invalid(_) => {}
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RangeRequest;

    fn allows(request: &Request) -> bool {
        let caller = "a".parse().unwrap();
        assert!(Access::of(NodeKind::Control).allows(&caller, request));
        assert!(!Access::of(NodeKind::Edge).allows(&caller, request));
        Access::of(NodeKind::Dynamo).allows(&caller, request)
    }

    fn txn(op: Op) -> Request {
        Request::Txn { request_id: 1, txn: Txn { success: vec![op], ..Txn::default() } }
    }

    #[test]
    fn keys_without_a_rule_are_private_to_control_nodes() {
        let reads = |key: &str| Access::of(NodeKind::Dynamo).reads(key.as_bytes());
        assert!(reads("aws/111122223333/us-east-1/dynamodb/table/Music") && reads("iam/aws/1/user/ann"));
        for key in [
            "aws/111122223333/us-east-1/secretsmanager/secret/db",
            "aws/1/us-east-1/secretsmanager/dynamodb/x",
            "aws/1/dynamodb/",
            "control/access-key/x",
            "audit/outbox/x",
            "trail-delivery/x",
            "new-service/x",
            "aws",
            "",
        ] {
            assert!(!reads(key), "{key}");
            assert!(!allows(&txn(Op::Get { key: key.into() })), "{key}");
        }
    }

    #[test]
    fn ranges_that_hold_nothing_readable_are_refused() {
        let range = |start: &str, end: &str| {
            allows(&Request::Range(RangeRequest { start: start.into(), end: end.into(), limit: 1 }))
        };
        assert!(range("", "z") && range("aws/", "aws0") && range("cluster/node/", "cluster/node0"));
        assert!(!range("control/", "control0") && !range("audit/", "audit0") && !range("j", "k"));
        assert!(!allows(&Request::Watch { prefix: b"control/".to_vec(), after: 0 }));
        assert!(allows(&Request::ListPage { prefix: b"aws/".to_vec(), start: vec![] }));
    }

    #[test]
    fn only_control_nodes_write_permissions() {
        let put = |key: &str| allows(&txn(Op::put(key, vec![])));
        let delete = |key: &str| allows(&txn(Op::Delete { key: key.into() }));
        let delete_range = |start: &str, end: &str| {
            allows(&txn(Op::DeleteRange { start: start.as_bytes().to_vec(), end: end.as_bytes().to_vec() }))
        };
        let table = "aws/1/us-east-1/dynamodb/table/Music";
        assert!(put(table) && delete(table) && put("cluster/node/a") && put("audit/outbox/x"));
        assert!(
            !put("iam/aws/1/user/ann") && !put("trail/aws/1/x") && !put("control/x") && !put("aws/1/us-east-1/sns/x")
        );
        assert!(!delete("iam/x") && !delete("audit/outbox/x") && !delete("trail-delivery/x"));
        assert!(delete_range("aws/1/us-east-1/dynamodb/table/a", "aws/1/us-east-1/dynamodb/table/b"));
        assert!(!delete_range("aws/1/us-east-1/dynamodb/table/a", "aws/1/us-east-1/sns/"));
        assert!(!delete_range("aws/", "aws0") && !delete_range("a", "z") && !delete_range("audit/outbox/", "b"));
    }

    #[test]
    fn a_node_writes_only_its_own_records_of_the_cluster() {
        let put = |key: &str| allows(&txn(Op::put(key, vec![])));
        let delete = |key: &str| allows(&txn(Op::Delete { key: key.into() }));
        for prefix in ["cluster/node/", "cluster/format/reads/", "cluster/stats/load/"] {
            assert!(put(&format!("{prefix}a")), "{prefix}");
            assert!(!put(&format!("{prefix}ab")) && !put(&format!("{prefix}b")) && !delete(&format!("{prefix}b")));
        }
        for key in ["cluster/node-state/a/removed", "cluster/format/active", "cluster/crashes/x"] {
            assert!(!put(key) && !delete(key), "{key}");
            assert!(allows(&txn(Op::Get { key: key.into() })));
        }
        assert!(!allows(&txn(Op::DeleteRange { start: b"cluster/stats/".to_vec(), end: b"cluster/stats0".to_vec() })));
        assert!(put("cluster/leader/01") && delete("cluster/stats/01") && delete("cluster/stats/load/a"));
        let founding = |failure: Vec<Op>| {
            let compares = vec![Compare::Absent(ACTIVE.to_vec()), Compare::Absent(DECLARED.to_vec())];
            let txn = Txn { compares, success: vec![Op::put(ACTIVE, vec![])], failure };
            allows(&Request::Txn { request_id: 1, txn })
        };
        assert!(founding(vec![]) && !founding(vec![Op::put(ACTIVE, vec![])]));
    }

    #[test]
    fn responses_omit_unreadable_keys() {
        let entry = |key: &str| Entry {
            key: key.as_bytes().to_vec().into(),
            value: Default::default(),
            create_revision: 1,
            mod_revision: 1,
            lease: None,
        };
        let entries = ["aws/1/r/dynamodb/table/a", "aws/1/r/sns/topic/b"].map(entry).to_vec();
        let listed = |kind| match Access::of(kind).filter(Response::List { revision: 7, entries: entries.clone() }) {
            Response::List { revision: 7, entries } => entries.len(),
            other => panic!("{other:?}"),
        };
        assert_eq!((listed(NodeKind::Control), listed(NodeKind::Dynamo), listed(NodeKind::Edge)), (2, 1, 0));
        assert_eq!(listed(NodeKind::Kms), 0);
    }
}
