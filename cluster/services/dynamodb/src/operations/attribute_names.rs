//! Checks the attribute names that a request writes, at every depth.
//!
//! Only requests are checked, not partitions or restores, because earlier versions stored items with invalid names.
//! Such an item can still be read, updated and restored, and its invalid attributes can be removed.

use super::errors::invalid;
use crate::rpc::WriteAction;
use breakwater_aws::AwsError;
use breakwater_items::expression::{Action, Path, SetOperand, SetValue, Step, Update};
use breakwater_items::{AttributeValue, Item};

const NAME_BYTES_MAX: usize = 65_535;

pub fn check_write(action: &WriteAction) -> Result<(), AwsError> {
    match action {
        WriteAction::Put { item } => check_item(item),
        WriteAction::Update { update, .. } => check_update(update),
        WriteAction::Delete { .. } => Ok(()),
    }
}

pub fn check_item(item: &Item) -> Result<(), AwsError> {
    item.iter().try_for_each(check_attribute)
}

pub fn check_update(update: &Update) -> Result<(), AwsError> {
    update.actions().iter().try_for_each(|action| match action {
        Action::Set(path, SetValue::Operand(operand)) => check_path(path).and_then(|()| check_operand(operand)),
        Action::Set(path, SetValue::Sum(..) | SetValue::Difference(..)) => check_path(path),
        Action::Add(path, value) => check_path(path).and_then(|()| check_value(value)),
        Action::Remove(_) | Action::Delete(..) => Ok(()),
    })
}

fn check_name(name: &str) -> Result<(), AwsError> {
    match name.len() {
        0 => Err(invalid("One or more parameter values were invalid: Empty attribute name")),
        1..=NAME_BYTES_MAX => Ok(()),
        _ => Err(invalid("Attribute name is too large, must be less than 65536 bytes")),
    }
}

fn check_attribute((name, value): (&String, &AttributeValue)) -> Result<(), AwsError> {
    check_name(name)?;
    check_value(value)
}

fn check_value(value: &AttributeValue) -> Result<(), AwsError> {
    match value {
        AttributeValue::M(map) => map.iter().try_for_each(check_attribute),
        AttributeValue::L(list) => list.iter().try_for_each(check_value),
        _ => Ok(()),
    }
}

fn check_path(path: &Path) -> Result<(), AwsError> {
    check_name(&path.attribute)?;
    path.steps.iter().try_for_each(|step| match step {
        Step::Name(name) => check_name(name),
        Step::Index(_) => Ok(()),
    })
}

fn check_operand(operand: &SetOperand) -> Result<(), AwsError> {
    match operand {
        SetOperand::Path(_) => Ok(()),
        SetOperand::Value(value) => check_value(value),
        SetOperand::IfNotExists(_, default) => check_operand(default),
        SetOperand::ListAppend(first, second) => check_operand(first).and_then(|()| check_operand(second)),
    }
}
