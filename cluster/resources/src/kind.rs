//! A kind of resource and how it is named: `aws/ACCOUNT/REGION/SERVICE/KIND/NAME` in the control store, and
//! `arn:aws:SERVICE:REGION:ACCOUNT:KIND:NAME`.

use breakwater_aws::{Arn, AwsError};
use breakwater_types::Scope;

#[derive(Clone, Copy, Debug)]
pub struct Kind {
    pub service: &'static str,
    /// As ARNs and policies have it.
    pub word: &'static str,
    pub not_found: fn(&str) -> AwsError,
}

impl PartialEq for Kind {
    fn eq(&self, other: &Kind) -> bool {
        (self.service, self.word) == (other.service, other.word)
    }
}

impl Kind {
    /// Which of these an ARN names.
    pub fn of(all: &[Kind], arn: &str) -> Option<Kind> {
        let mut parts = arn.strip_prefix("arn:")?.split(':').skip(1);
        let (service, word) = (parts.next()?, parts.nth(2)?);
        all.iter().find(|kind| kind.service == service && kind.word == word).copied()
    }

    pub fn prefix(self, scope: &Scope) -> Vec<u8> {
        format!("{}/{}/{}/", scope.key_prefix(), self.service, self.word).into_bytes()
    }

    /// From a name or an ARN, as requests have either.
    pub fn key(self, scope: &Scope, named: &str) -> Vec<u8> {
        [self.prefix(scope), name_of(named).into_bytes()].concat()
    }

    pub fn arn(self, scope: &Scope, named: &str) -> Arn {
        Arn::new(scope, self.service, &format!("{}:{}", self.word, name_of(named)))
    }
}

/// Names are kept in lower case.
pub fn name_of(named: &str) -> String {
    let name = if named.starts_with("arn:") { named.splitn(7, ':').nth(6).unwrap_or_default() } else { named };
    name.to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_in_an_arn() {
        let kind = |word| Kind { service: "rds", word, not_found: |_| AwsError::internal("") };
        let all = [kind("db"), kind("snapshot")];
        let arn = "arn:aws:rds:us-east-1:111122223333:snapshot:rds:Orders-2026-12-21-03-00";
        assert_eq!((Kind::of(&all, arn), name_of(arn).as_str()), (Some(all[1]), "rds:orders-2026-12-21-03-00"));
        assert_eq!((Kind::of(&all, "orders"), name_of("Orders").as_str()), (None, "orders"));
        assert_eq!(Kind::of(&all, "arn:aws:dax:us-east-1:111122223333:db:orders"), None);
    }
}
