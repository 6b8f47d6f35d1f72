//! Fuzzes PartiQL: parses and plans a statement, and checks the planned reads against the full condition.

use breakwater_items::{AttributeValue, Item, KeyAttribute, KeySchema, KeyType, TableSchema};
use breakwater_partiql::{Action, Plan, Reads, Statement, redacted};

/// The partition key is `pk`, a string, and the sort key `sk`, a number.
pub(crate) fn run(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    redacted(text, |_, name| name == "pk");
    let parameters = [AttributeValue::from("a"), AttributeValue::from(1)];
    let statement = (0..=2).find_map(|given| Statement::parse(text, &parameters[..given]).ok());
    let Some(statement) = statement else { return };
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    let key = KeySchema { hash: attribute("pk", KeyType::S), range: Some(attribute("sk", KeyType::N)) };
    let Ok(plan) = statement.plan(&TableSchema { key, local_indexes: Vec::new() }, &[]) else { return };
    let (Plan::Read(reading), Action::Select { condition: Some(condition), .. }) = (&plan, &statement.action) else {
        return;
    };
    let Reads::Keys(keys) = &reading.reads else { return };
    for (pk, sk) in [("a", 1), ("a", 2), ("b", 1)] {
        let item =
            Item::from([("pk".to_owned(), pk.into()), ("sk".to_owned(), sk.into()), ("x".to_owned(), sk.into())]);
        let found = keys.iter().map(|key| reading.key_read(key)).filter(|read| {
            read.condition.hash == item["pk"]
                && read.condition.range.as_ref().is_none_or(|range| range.matches(&item["sk"]))
                && read.filter.as_ref().is_none_or(|filter| filter.evaluate(Some(&item)) == Ok(true))
        });
        assert_eq!(found.count(), usize::from(condition.evaluate(Some(&item)) == Ok(true)));
    }
}
