//! Decides what a change of properties does to a resource.

use crate::kinds::{Effect, Kind, Properties};
use crate::properties::{Finding, Interpreted};
use std::collections::BTreeSet;

/// The number of findings in one status reason.
const FINDINGS_MAX: usize = 10;

pub struct Comparison {
    pub old: Interpreted,
    pub new: Interpreted,
    /// The top-level properties that differ in more than their spelling.
    pub changes: Vec<(String, Effect)>,
    /// The changes for which [`Kind::is_uncertain`] holds.
    pub uncertain: Vec<String>,
}

impl Comparison {
    pub fn new(kind: &'static Kind, old: &Properties, new: &Properties) -> Comparison {
        let names: BTreeSet<&String> =
            old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name)).collect();
        let is_uncertain = |name: &String| new.contains_key(name) && (kind.is_uncertain)(name, old.get(name));
        let uncertain: Vec<String> = names.iter().copied().filter(|name| is_uncertain(name)).cloned().collect();
        let (old, new) = (Interpreted::new(kind, old), Interpreted::new(kind, new));
        let change = |name: &String| match new.differs(&old, name) || uncertain.contains(name) {
            true => Some((name.clone(), kind.effect_of(name, &old.canonical, &new.canonical))),
            false => (old.declared.get(name) != new.declared.get(name)).then(|| (name.clone(), Effect::Ignored)),
        };
        let changes = names.into_iter().filter_map(change).collect();
        Comparison { old, new, changes, uncertain }
    }

    /// The changed properties with this effect.
    pub fn with(&self, effect: Effect) -> impl Iterator<Item = &str> {
        self.changes.iter().filter(move |(_, its)| *its == effect).map(|(name, _)| name.as_str())
    }

    pub fn is_replacement(&self) -> bool {
        self.with(Effect::Replacement).next().is_some()
    }

    /// The reason to refuse an update in place. Unchanged properties pass: earlier releases accepted misspelt ones, and
    /// to correct one may replace the resource.
    pub fn refusal(&self, logical: &str) -> Option<String> {
        let changed: BTreeSet<&String> = self.changes.iter().map(|(name, _)| name).collect();
        let findings = self.new.findings.iter().filter(|finding| changed.contains(&finding.property));
        refusal(logical, findings).or_else(|| {
            let name = self.with(Effect::Refused).next()?;
            Some(format!("Updates to the property {name} are not supported in this region."))
        })
    }

    /// The status reason of a successful update.
    pub fn notice(&self) -> String {
        let is_supported = |name: &&str| self.new.differs(&self.old, name);
        notice(&self.new, self.with(Effect::Ignored).filter(is_supported))
    }
}

/// The reason to refuse a resource, in AWS's form.
pub fn refusal<'f>(logical: &str, findings: impl Iterator<Item = &'f Finding>) -> Option<String> {
    let reasons: BTreeSet<String> = findings.filter_map(Finding::refusal).take(FINDINGS_MAX).collect();
    let reasons = Some(Vec::from_iter(reasons).join(", ")).filter(|reasons| !reasons.is_empty())?;
    Some(format!("Properties validation failed for resource {logical} with message: [{reasons}]"))
}

/// A status reason that names the properties without effect; empty if there are none.
pub fn notice<'p>(properties: &'p Interpreted, more: impl Iterator<Item = &'p str>) -> String {
    if let Some(notice) = properties.kind.handler.and_then(|handler| handler.notice()) {
        return notice.to_owned();
    }
    let paths: BTreeSet<&str> = properties.findings.iter().map(|finding| finding.path.as_str()).chain(more).collect();
    match paths.is_empty() {
        true => String::new(),
        false => {
            format!("The following properties have no effect in this region: [{}]", Vec::from_iter(paths).join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds;
    use serde_json::{Value, json};

    fn compare(kind: &str, old: Value, new: Value) -> Comparison {
        Comparison::new(kinds::find(kind).unwrap(), old.as_object().unwrap(), new.as_object().unwrap())
    }

    fn effects(kind: &str, old: Value, new: Value) -> Vec<Effect> {
        compare(kind, old, new).changes.into_iter().map(|(_, effect)| effect).collect()
    }

    #[test]
    fn the_other_name_of_a_zone_is_no_change() {
        for (kind, property) in [
            ("AWS::ElastiCache::ReplicationGroup", "PreferredCacheClusterAZs"),
            ("AWS::DAX::Cluster", "AvailabilityZones"),
        ] {
            let is_refused =
                |zone| effects(kind, json!({property: ["az-a"]}), json!({property: [zone]})).contains(&Effect::Refused);
            assert_eq!(["us-east-1a", "us-east-1b"].map(is_refused), [false, true], "{kind}");
        }
    }

    #[test]
    fn spelling_defaults_and_order_are_no_change() {
        let index = |name: &str, attributes: [&str; 2]| json!({"IndexName": name, "Projection": {"NonKeyAttributes": attributes}});
        let cases = [
            (
                "AWS::KMS::Key",
                json!({"MultiRegion": false}),
                json!({"MultiRegion": "False", "KeySpec": "SYMMETRIC_DEFAULT", "Enabled": "yes"}),
            ),
            (
                "AWS::KMS::Key",
                json!({"KeyPolicy": {"a": true, "b": 1}}),
                json!({"KeyPolicy": r#"{"b": "1", "a": "true"}"#, "Tags": []}),
            ),
            (
                "AWS::FIS::ExperimentTemplate",
                json!({}),
                json!({"ExperimentOptions": {"AccountTargeting": "single-account", "EmptyTargetResolutionMode": "fail"}}),
            ),
            (
                "AWS::CloudWatch::Alarm",
                json!({"Threshold": 5, "Period": "60"}),
                json!({"Threshold": "5.0", "Period": 60}),
            ),
            (
                "AWS::RDS::DBInstance",
                json!({"DBInstanceIdentifier": "A"}),
                json!({"DBInstanceIdentifier": "a", "StorageEncrypted": "no", "DBSnapshotIdentifier": ""}),
            ),
            (
                "AWS::ElastiCache::CacheCluster",
                json!({"Engine": "memcached"}),
                json!({"Engine": "memcached", "Port": 11211}),
            ),
            (
                "AWS::DynamoDB::Table",
                json!({"LocalSecondaryIndexes": [index("a", ["x", "y"]), index("b", ["x", "y"])]}),
                json!({"LocalSecondaryIndexes": [index("b", ["y", "x"]), index("a", ["x", "y"])]}),
            ),
        ];
        for (kind, old, new) in cases {
            assert_eq!(effects(kind, old.clone(), new.clone()), [], "{new}");
            assert_eq!(effects(kind, new, old.clone()), [], "{old}");
        }
        let filter = |value: Value| json!({"FilterPolicy": {"size": [value]}});
        assert_eq!(effects("AWS::SNS::Subscription", filter(json!(1)), filter(json!("1"))), [Effect::InPlace]);
    }

    #[test]
    fn only_the_schema_and_its_conditions_replace_a_resource() {
        let (table, database) = ("AWS::DynamoDB::Table", "AWS::RDS::DBInstance");
        let (replica, restored) = (json!({"SourceDBInstanceIdentifier": "a"}), json!({"DBSnapshotIdentifier": "a"}));
        let cases = [
            (table, json!({}), json!({"TableName": "a"}), Effect::Replacement),
            (table, json!({}), json!({"KeySchema": [{"AttributeName": "a"}]}), Effect::Replacement),
            (table, json!({}), json!({"LocalSecondaryIndexes": [{"IndexName": "a"}]}), Effect::Refused),
            ("AWS::KMS::Key", json!({}), json!({"KeySpec": "RSA_2048"}), Effect::Refused),
            ("AWS::ElastiCache::ReplicationGroup", json!({}), json!({"Engine": "valkey"}), Effect::InPlace),
            ("AWS::DAX::Cluster", json!({}), json!({"AvailabilityZones": ["a"]}), Effect::Refused),
            (database, replica.clone(), json!({}), Effect::InPlace),
            (database, json!({}), replica, Effect::Refused),
            (database, restored.clone(), json!({}), Effect::InPlace),
            (database, restored, json!({"DBSnapshotIdentifier": "b"}), Effect::Replacement),
            (database, json!({"MasterUsername": "a"}), json!({"MasterUsername": "b"}), Effect::Replacement),
            (database, json!({}), json!({"MasterUsername": "b"}), Effect::Ignored),
        ];
        for (kind, old, new, effect) in cases {
            assert_eq!(effects(kind, old, new.clone()), [effect], "{new}");
        }
    }

    #[test]
    fn properties_that_earlier_releases_ignored_neither_block_nor_replace() {
        let stored = json!({"Tablename": "a", "ImportSourceSpecification": {"InputFormat": "CSV"},
            "ResourcePolicy": {"PolicyDocument": {"Version": "2012-10-17"}}});
        let removed = compare("AWS::DynamoDB::Table", stored.clone(), json!({}));
        assert_eq!((removed.is_replacement(), removed.refusal("T")), (false, None));
        let mut protected = stored.clone();
        protected["DeletionProtectionEnabled"] = true.into();
        let retained = compare("AWS::DynamoDB::Table", stored.clone(), protected);
        assert_eq!((retained.is_replacement(), retained.refusal("T")), (false, None));
        assert!(retained.notice().ends_with("[ImportSourceSpecification, ResourcePolicy, Tablename]"));
        assert!(compare("AWS::DynamoDB::Table", json!({}), stored).refusal("T").unwrap().contains("key [Tablename]"));
    }
}
