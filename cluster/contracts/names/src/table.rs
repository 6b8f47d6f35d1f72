//! The form of names, and what they resolve to.

use crate::Mode;
use breakwater_types::hash::stable_hash;
use breakwater_types::{Region, Scope};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

/// ICANN reserves `.internal` for private use, so no public name ends in this.
pub const SUFFIX: &str = ".breakwater.internal";
/// The TTL of a name that doesn't move. It moves once its behaviour is on again.
pub(crate) const CONSTANT_TTL_S: u32 = 5;
/// This leaves room for the hash and a variant in a label's 63 bytes.
const TITLE_BYTES_MAX: usize = 40;

/// By name, in lower case and without the final dot.
pub type Table = BTreeMap<String, Record>;

/// The A records of a name, which may have none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub addresses: Vec<Ipv4Addr>,
    pub ttl_s: u32,
}

impl Record {
    #[must_use]
    pub fn constant(address: Ipv4Addr) -> Record {
        Record { addresses: vec![address], ttl_s: CONSTANT_TTL_S }
    }

    /// `ttl` is AWS's. It is scaled, like the time for which a previous address works.
    #[must_use]
    pub fn moving(addresses: Vec<Ipv4Addr>, ttl: Duration, mode: &Mode) -> Record {
        let ttl_s = mode.rehearsal().map_or(CONSTANT_TTL_S, |it| it.scaled(ttl).as_secs_f64().round() as u32);
        Record { addresses, ttl_s: ttl_s.max(1) }
    }
}

/// The kinds of resources that have names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    Database,
    Cache,
    LoadBalancer,
    Environment,
}

impl Domain {
    fn label(self) -> &'static str {
        match self {
            Domain::Database => "rds",
            Domain::Cache => "cache",
            Domain::LoadBalancer => "elb",
            Domain::Environment => "elasticbeanstalk",
        }
    }

    /// As `shop-1a2b3c4d.rds.us-east-1.breakwater.internal`. `title` is for people, and `identity` distinguishes the
    /// name within its account. All of that is in one label, because a certificate's wildcard covers only one.
    #[must_use]
    pub fn name(self, scope: &Scope, title: &str, identity: &str) -> String {
        let allowed = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
        let title: String = title.chars().map(allowed).take(TITLE_BYTES_MAX).collect();
        let hash = stable_hash(format!("{}/{identity}", scope.account).as_bytes());
        format!("{title}-{:08x}.{}.{}{SUFFIX}", (hash ^ (hash >> 32)) as u32, self.label(), scope.region)
    }
}

/// Whether only the region can resolve a name, which is in lower case.
#[must_use]
pub fn is_reserved(name: &str) -> bool {
    name.ends_with(SUFFIX) || name == &SUFFIX[1..]
}

/// The names for the certificates of front doors, databases and caches. Load balancers have their users' certificates.
pub fn certificate_names(region: &Region) -> impl Iterator<Item = String> {
    let of_servers = [Domain::Database, Domain::Cache].map(|domain| format!("*.{}.{region}{SUFFIX}", domain.label()));
    of_servers.into_iter().chain([format!("*.{region}{SUFFIX}")])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_valid_label_under_a_certified_wildcard_and_differs_by_account() {
        let scope = |digit: &str| Scope::new(digit.repeat(12).parse().unwrap(), "us-east-1".parse().unwrap());
        let title = format!("Shop.\n é{}", "x".repeat(70));
        let name = Domain::Database.name(&scope("1"), &title, &title);
        let (label, domain) = name.split_once('.').unwrap();
        assert!(label.starts_with("shop----x") && label.len() <= 63, "{label}");
        assert!(certificate_names(&scope("1").region).any(|wildcard| wildcard == format!("*.{domain}")));
        assert!(is_reserved(&name) && !is_reserved("notbreakwater.internal"));
        assert_ne!(name, Domain::Database.name(&scope("2"), &title, &title));
        assert_ne!(name, Domain::Database.name(&scope("1"), &title, &format!("{title}y")));
    }
}
