//! Fuzzes DynamoDB's parameters from before expressions: filters, Expected and AttributeUpdates.

use breakwater_items::json::WireItem;
use breakwater_items::legacy::{self, AttributeCondition, AttributeUpdate, ExpectedAttribute, Operator, UpdateAction};
use breakwater_items::{AttributeValue, Item};

/// An operator or an action, a space, and an item. Its attribute `a` is the subject, and the others are the operands.
pub(crate) fn run(data: &[u8]) {
    let Some((word, json)) = std::str::from_utf8(data).ok().and_then(|text| text.split_once(' ')) else { return };
    let Some(item) = serde_json::from_str::<WireItem>(json).ok().and_then(|wire| wire.into_item().ok()) else { return };
    let values: Vec<_> = item.iter().filter(|(name, _)| *name != "a").map(|(_, value)| value.clone()).collect();
    if let Some(operator) = Operator::parse(word) {
        compare(&item, operator, values);
    } else if let Some(action) = UpdateAction::parse(word) {
        update(&item, AttributeUpdate { action, value: values.into_iter().next() });
    }
}

/// A filter and Expected agree.
fn compare(item: &Item, operator: Operator, values: Vec<AttributeValue>) {
    let filter = [("a".to_owned(), AttributeCondition { operator, values: values.clone() })];
    let expected = ExpectedAttribute { operator: Some(operator), values: Some(values), ..Default::default() };
    let (Ok(Some(filter)), Ok(Some(expected))) =
        (legacy::filter(filter.into(), None), legacy::expected([("a".to_owned(), expected)].into(), None))
    else {
        return;
    };
    assert_eq!(filter.evaluate(Some(item)), expected.evaluate(Some(item)));
}

/// An update changes no other attribute.
fn update(item: &Item, update: AttributeUpdate) {
    let Ok(update) = legacy::updates([("a".to_owned(), update)].into()) else { return };
    let mut updated = item.clone();
    if update.apply(&mut updated, true).is_ok() {
        assert!(item.iter().all(|(name, value)| name == "a" || updated.get(name) == Some(value)));
    }
}
