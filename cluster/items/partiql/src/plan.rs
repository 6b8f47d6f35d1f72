//! Plans the reads or the write of a statement, given the table's key schema.
//!
//! If a SELECT's condition allows only a bounded number of partition keys, the plan reads those in turn. For each key,
//! the condition is simplified with the key's value, and any remaining constraint on the sort key narrows the read. So
//! every item is read at most once, however the condition is written.

use crate::error::StatementError;
use crate::statement::{Action, Column, Order, Returning, Statement};
use breakwater_items::expression::{
    Comparator, Condition, KeyCondition, Operand, Path, Projection, RangeCondition, Update, build,
};
use breakwater_items::key::PrimaryKey;
use breakwater_items::schema::{GlobalIndex, KeyAttribute, KeySchema, TableSchema};
use breakwater_items::{AttributeValue, Item, size};

/// AWS's bound on the keys that one statement reads.
const READS_MAX: usize = 50;

type Planned<T> = Result<T, StatementError>;

#[derive(Clone, Debug, PartialEq)]
pub enum Plan {
    Read(Reading),
    Write(Write),
}

/// The index that a SELECT names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Index {
    /// The ordinal of the local index.
    Local(u8),
    /// The position among the indexes passed to [`Statement::plan`].
    Global(usize),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub index: Option<Index>,
    /// The projection has top-level attributes only. [`Reading::shape`] extracts the selected paths.
    pub projection: Option<Projection>,
    /// Whether sort keys are read in ascending order.
    pub forward: bool,
    pub reads: Reads,
    columns: Option<Vec<Column>>,
    condition: Option<Condition>,
    /// The key schema of the table or index that is read.
    key: KeySchema,
    partition_keys: Vec<AttributeValue>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reads {
    Scan,
    /// The keys to read, in order. A key without a sort key reads a range, which [`Reading::key_read`] returns.
    Keys(Vec<PrimaryKey>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct KeyRead {
    pub condition: KeyCondition,
    pub filter: Option<Condition>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    pub key: PrimaryKey,
    pub action: WriteAction,
    pub condition: Option<Condition>,
    pub returning: Option<Returning>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum WriteAction {
    /// An insert succeeds only if the item doesn't exist.
    Insert(Item),
    Update(Update),
    Delete,
}

impl Plan {
    /// Returns the partition keys that the statement reads or writes, or `None` for a scan.
    pub fn partition_keys(&self) -> Option<&[AttributeValue]> {
        match self {
            Plan::Read(Reading { reads: Reads::Scan, .. }) => None,
            Plan::Read(reading) => Some(&reading.partition_keys),
            Plan::Write(write) => Some(std::slice::from_ref(&write.key.hash)),
        }
    }
}

impl Reading {
    /// Returns the key condition and filter for one of [`Reads::Keys`]. They are built on demand, because the condition
    /// may be large.
    pub fn key_read(&self, key: &PrimaryKey) -> KeyRead {
        let rest = self.condition.as_ref().map_or_else(always, |all| simplified(all, &self.key_attributes(key)));
        let (range, rest) = match (&key.range, &self.key.range) {
            (Some(value), _) => (Some(RangeCondition::Equal(value.clone())), rest),
            (None, Some(attribute)) => range_condition(rest, attribute),
            (None, None) => (None, rest),
        };
        let filter = (rest != always()).then_some(rest);
        KeyRead { condition: KeyCondition { hash: key.hash.clone(), range }, filter }
    }

    pub fn filter(&self) -> Option<&Condition> {
        self.condition.as_ref()
    }

    /// Returns the primary key if the statement reads exactly one item of the table by its full key.
    pub fn item_key(&self) -> Option<&PrimaryKey> {
        match &self.reads {
            Reads::Keys(keys) if self.index.is_none() => match &keys[..] {
                [key] if key.range.is_some() == self.key.range.is_some() => Some(key),
                _ => None,
            },
            _ => None,
        }
    }

    /// Extracts the selected paths of an item, under their column names.
    pub fn shape(&self, mut item: Item) -> Item {
        let Some(columns) = &self.columns else { return item };
        if columns.iter().all(|column| !column.path.is_nested()) {
            return item;
        }
        let found =
            columns.iter().filter_map(|column| Some((column.name.clone(), column.path.resolve(&item)?.clone())));
        item = found.collect();
        item
    }

    fn key_attributes(&self, key: &PrimaryKey) -> Item {
        key.to_item(&self.key)
    }
}

impl Statement {
    /// `global` holds the table's global indexes.
    pub fn plan(&self, schema: &TableSchema, global: &[&GlobalIndex]) -> Planned<Plan> {
        let (index, key) = match &self.index {
            None => (None, schema.key.clone()),
            Some(name) => match schema.local_index(name) {
                Some((ordinal, local)) => {
                    let key = KeySchema { hash: schema.key.hash.clone(), range: Some(local.range.clone()) };
                    (Some(Index::Local(ordinal)), key)
                }
                None => {
                    let position = global.iter().position(|index| index.name == *name);
                    let position = position.ok_or(StatementError::UnknownIndex)?;
                    (Some(Index::Global(position)), first_key(global[position])?)
                }
            },
        };
        if self.has_unused_parameters {
            return Err(StatementError::ParameterCount);
        }
        if let Action::Select { condition: Some(condition), .. }
        | Action::Update { condition: Some(condition), .. }
        | Action::Delete { condition: Some(condition), .. } = &self.action
        {
            check_keys(condition, &key)?;
        }
        Ok(match &self.action {
            Action::Select { columns, condition, order } => {
                Plan::Read(reading(index, key, columns.as_deref(), condition.as_ref(), order)?)
            }
            Action::Insert { item } => Plan::Write(insert(item, &key)?),
            Action::Update { update, condition, returning } => {
                update.check_keys(&key)?;
                let (key_value, rest) = full_key(condition.as_ref(), &key)?;
                // An UPDATE never creates an item.
                let exists = Condition::Exists(Path::attribute(&key.hash.name));
                Plan::Write(Write {
                    key: key_value,
                    action: WriteAction::Update(update.clone()),
                    condition: Some(if rest == always() { exists } else { Condition::All(vec![exists, rest]) }),
                    returning: *returning,
                })
            }
            Action::Delete { condition, returning } => {
                let (key_value, rest) = full_key(condition.as_ref(), &key)?;
                // A DELETE of a missing item does nothing, whatever its condition is.
                let absent = Condition::NotExists(Path::attribute(&key.hash.name));
                Plan::Write(Write {
                    key: key_value,
                    action: WriteAction::Delete,
                    condition: (rest != always()).then(|| Condition::Any(vec![absent, rest])),
                    returning: *returning,
                })
            }
        })
    }
}

/// Returns the key schema of an index that has one partition key attribute and at most one sort key attribute.
fn first_key(index: &GlobalIndex) -> Planned<KeySchema> {
    match (&index.hash[..], &index.range[..]) {
        ([hash], [] | [_]) => Ok(KeySchema { hash: hash.clone(), range: index.range.first().cloned() }),
        _ => Err(StatementError::Unsupported(format!("The key of index {} has several attributes", index.name))),
    }
}

fn insert(item: &Item, key: &KeySchema) -> Planned<Write> {
    for attribute in key.attributes() {
        match item.get(&attribute.name) {
            None => return Err(StatementError::KeyMissing(attribute.name.clone())),
            Some(value) if !attribute.key_type.matches(value) => {
                return Err(StatementError::KeyType(attribute.name.clone()));
            }
            Some(_) => {}
        }
    }
    size::check_item_size(item).map_err(|e| StatementError::Unsupported(e.to_string()))?;
    Ok(Write {
        key: PrimaryKey::from_item(key, item)?,
        action: WriteAction::Insert(item.clone()),
        condition: Some(Condition::NotExists(Path::attribute(&key.hash.name))),
        returning: None,
    })
}

/// Returns the primary key that a condition specifies, and the rest of the condition.
fn full_key(condition: Option<&Condition>, key: &KeySchema) -> Planned<(PrimaryKey, Condition)> {
    let mut fixed = Item::new();
    for attribute in key.attributes() {
        let values =
            condition.and_then(|condition| pinned(condition, &attribute.name, &Item::new())).unwrap_or_default();
        let [value] = &values[..] else { return Err(StatementError::KeyRequired) };
        fixed.insert(attribute.name.clone(), (*value).clone());
    }
    let rest = condition.map_or_else(always, |condition| simplified(condition, &fixed));
    Ok((PrimaryKey::from_key(key, &fixed)?, rest))
}

fn reading(
    index: Option<Index>,
    key: KeySchema,
    columns: Option<&[Column]>,
    condition: Option<&Condition>,
    order: &[Order],
) -> Planned<Reading> {
    let hashes = condition.and_then(|condition| pinned(condition, &key.hash.name, &Item::new()));
    let hashes: Option<Vec<AttributeValue>> = hashes.map(|values| values.into_iter().cloned().collect());
    check_order(order, condition, hashes.as_deref(), &key)?;
    let descending = |name: &str| order.iter().any(|order| order.descending && order.attribute == name);
    let forward = !key.range.as_ref().is_some_and(|range| descending(&range.name));
    let reads = match (condition, &hashes) {
        (Some(condition), Some(hashes)) => {
            if hashes.len() > READS_MAX {
                return Err(StatementError::TooManyReads);
            }
            let mut keys = keys(condition, hashes, &key, forward)?;
            if descending(&key.hash.name) {
                // The sort is stable, so the sort keys keep their order.
                keys.sort_by(|one, two| order_of(&two.hash, &one.hash));
            }
            Reads::Keys(keys)
        }
        _ => Reads::Scan,
    };
    let projection = columns.map(|columns| {
        let mut names: Vec<&str> = columns.iter().map(|column| &*column.path.attribute).collect();
        names.sort_unstable();
        names.dedup();
        build::projection(names.into_iter().map(Path::attribute).collect())
    });
    Ok(Reading {
        index,
        projection: projection.transpose()?,
        forward,
        reads,
        columns: columns.map(<[_]>::to_vec),
        condition: condition.cloned(),
        key,
        partition_keys: hashes.unwrap_or_default(),
    })
}

/// Lists the partition keys, each with its possible sort keys if the condition allows only specific ones.
fn keys(condition: &Condition, hashes: &[AttributeValue], key: &KeySchema, forward: bool) -> Planned<Vec<PrimaryKey>> {
    let partition = KeySchema { hash: key.hash.clone(), range: None };
    let mut keys = Vec::new();
    for hash in hashes {
        let mut fixed = Item::from([(key.hash.name.clone(), hash.clone())]);
        let partition_key = PrimaryKey::from_key(&partition, &fixed)?;
        if decided(condition, &fixed) == Some(false) {
            continue;
        }
        let sorts = key.range.as_ref().and_then(|range| Some((range, pinned(condition, &range.name, &fixed)?)));
        match sorts {
            None => keys.push(partition_key),
            Some((range, mut sorts)) => {
                if !forward {
                    sorts.reverse();
                }
                for sort in sorts {
                    fixed.insert(range.name.clone(), sort.clone());
                    if decided(condition, &fixed) != Some(false) {
                        keys.push(PrimaryKey::from_key(key, &fixed)?);
                    }
                    if keys.len() > READS_MAX {
                        return Err(StatementError::TooManyReads);
                    }
                }
            }
        }
        if keys.len() > READS_MAX {
            return Err(StatementError::TooManyReads);
        }
    }
    Ok(keys)
}

fn check_order(
    order: &[Order],
    condition: Option<&Condition>,
    hashes: Option<&[AttributeValue]>,
    key: &KeySchema,
) -> Planned<()> {
    if order.is_empty() {
        return Ok(());
    }
    if condition.is_none() {
        return Err(StatementError::OrderWithoutWhere);
    }
    if let Some(other) = order.iter().find(|order| !key.contains(&order.attribute)) {
        return Err(StatementError::OrderByAttribute(other.attribute.clone()));
    }
    match hashes {
        None => Err(StatementError::OrderWithoutKey),
        Some(hashes) if hashes.len() > 1 && order.iter().all(|order| order.attribute != key.hash.name) => {
            Err(StatementError::OrderWithoutHashKey)
        }
        Some(_) => Ok(()),
    }
}

/// Rejects paths into key attributes, and comparisons of a key with a value of another type.
fn check_keys(condition: &Condition, key: &KeySchema) -> Planned<()> {
    let checked = |operands: &[&Operand]| {
        for attribute in key.attributes() {
            let compared = operands.iter().any(|operand| is_attribute(operand, &attribute.name));
            let fits = |operand: &&Operand| !matches!(operand, Operand::Value(v) if !attribute.key_type.matches(v));
            if compared && !operands.iter().all(fits) {
                return Err(StatementError::KeyType(attribute.name.clone()));
            }
        }
        Ok(())
    };
    if let Some(path) = condition.document_paths().iter().find(|path| path.is_nested() && key.contains(&path.attribute))
    {
        return Err(StatementError::KeyPath(path.attribute.clone()));
    }
    match condition {
        Condition::All(parts) | Condition::Any(parts) => parts.iter().try_for_each(|part| check_keys(part, key)),
        Condition::Not(part) => check_keys(part, key),
        Condition::Compare { left, right, .. } => checked(&[left, right]),
        Condition::Between { value, lower, upper } => checked(&[value, lower, upper]),
        Condition::BeginsWith { value, prefix } => checked(&[value, prefix]),
        Condition::In { value, candidates } => checked(&std::iter::once(value).chain(candidates).collect::<Vec<_>>()),
        Condition::Exists(_) | Condition::NotExists(_) | Condition::HasType(..) | Condition::Contains { .. } => Ok(()),
    }
}

// ---- conditions

fn always() -> Condition {
    Condition::All(Vec::new())
}

fn never() -> Condition {
    Condition::Any(Vec::new())
}

fn is_attribute(operand: &Operand, name: &str) -> bool {
    matches!(operand, Operand::Path(path) if !path.is_nested() && path.attribute == name)
}

fn order_of(one: &AttributeValue, two: &AttributeValue) -> std::cmp::Ordering {
    one.compare(two).unwrap_or(std::cmp::Ordering::Equal)
}

/// Returns the only values of attribute `name` for which the condition can hold, given the `fixed` attributes. They are
/// sorted. Returns `None` if the attribute may have any value.
fn pinned<'c>(condition: &'c Condition, name: &str, fixed: &Item) -> Option<Vec<&'c AttributeValue>> {
    let mut values = match condition {
        Condition::Compare { left, comparator: Comparator::Equal, right } => match (left, right) {
            (path, Operand::Value(value)) | (Operand::Value(value), path) if is_attribute(path, name) => vec![value],
            _ => return None,
        },
        Condition::In { value, candidates } if is_attribute(value, name) => {
            let value = |candidate: &'c Operand| match candidate {
                Operand::Value(value) => Some(value),
                Operand::Path(_) | Operand::Size(_) => None,
            };
            candidates.iter().map(value).collect::<Option<Vec<_>>>()?
        }
        Condition::All(parts) => return parts.iter().filter_map(|part| pinned(part, name, fixed)).min_by_key(Vec::len),
        Condition::Any(parts) => {
            let possible = parts.iter().filter(|part| decided(part, fixed) != Some(false));
            possible.map(|part| pinned(part, name, fixed)).collect::<Option<Vec<_>>>()?.concat()
        }
        _ => return None,
    };
    values.sort_by(|one, two| order_of(one, two));
    values.dedup();
    Some(values)
}

/// Returns the condition's result if the `fixed` attributes alone determine it.
fn decided(condition: &Condition, fixed: &Item) -> Option<bool> {
    // Any part with the deciding value determines the result. If all parts have the other value, so does the result.
    let joined = |parts: &[Condition], deciding: bool| {
        let mut all_determined = true;
        for part in parts {
            match decided(part, fixed) {
                Some(value) if value == deciding => return Some(deciding),
                Some(_) => {}
                None => all_determined = false,
            }
        }
        all_determined.then_some(!deciding)
    };
    match condition {
        Condition::All(parts) => joined(parts, false),
        Condition::Any(parts) => joined(parts, true),
        Condition::Not(part) => decided(part, fixed).map(|value| !value),
        leaf if leaf.document_paths().iter().all(|path| fixed.contains_key(&path.attribute)) => {
            leaf.evaluate(Some(fixed)).ok()
        }
        _ => None,
    }
}

/// Returns what remains of the condition once the `fixed` attributes are substituted.
fn simplified(condition: &Condition, fixed: &Item) -> Condition {
    let joined = |parts: &[Condition], all: bool| {
        let mut left = Vec::new();
        for part in parts.iter().filter(|part| decided(part, fixed).is_none()) {
            match simplified(part, fixed) {
                Condition::All(more) if all => left.extend(more),
                Condition::Any(more) if !all => left.extend(more),
                part => left.push(part),
            }
        }
        match (left.len(), all) {
            (1, _) => left.remove(0),
            (_, true) => Condition::All(left),
            (_, false) => Condition::Any(left),
        }
    };
    match (decided(condition, fixed), condition) {
        (Some(true), _) => always(),
        (Some(false), _) => never(),
        (None, Condition::All(parts)) => joined(parts, true),
        (None, Condition::Any(parts)) => joined(parts, false),
        (None, Condition::Not(part)) => Condition::Not(Box::new(simplified(part, fixed))),
        (None, leaf) => leaf.clone(),
    }
}

/// Splits a condition into a range on the sort key, which narrows the read, and the rest.
fn range_condition(condition: Condition, sort: &KeyAttribute) -> (Option<RangeCondition>, Condition) {
    let parts = match condition {
        Condition::All(parts) => parts,
        other => vec![other],
    };
    let mut range = None;
    let mut rest = Vec::new();
    for part in parts {
        match (range.take(), bound(&part, &sort.name)) {
            (None, Some(first)) => range = Some(first),
            (Some(first), Some(second)) => match between(&first, &second) {
                Some(both) => range = Some(both),
                None => {
                    range = Some(first);
                    rest.push(part);
                }
            },
            (before, None) => {
                range = before;
                rest.push(part);
            }
        }
    }
    let rest = if rest.len() == 1 { rest.remove(0) } else { Condition::All(rest) };
    (range, rest)
}

fn between(one: &RangeCondition, two: &RangeCondition) -> Option<RangeCondition> {
    use RangeCondition::{Between, GreaterOrEqual, LessOrEqual};
    match (one, two) {
        (GreaterOrEqual(lower), LessOrEqual(upper)) | (LessOrEqual(upper), GreaterOrEqual(lower))
            if lower.compare(upper).is_some_and(std::cmp::Ordering::is_le) =>
        {
            Some(Between(lower.clone(), upper.clone()))
        }
        _ => None,
    }
}

fn bound(condition: &Condition, name: &str) -> Option<RangeCondition> {
    match condition {
        Condition::Compare { left, comparator, right: Operand::Value(value) } if is_attribute(left, name) => {
            RangeCondition::of(*comparator, value.clone())
        }
        Condition::Compare { left: Operand::Value(value), comparator, right } if is_attribute(right, name) => {
            RangeCondition::of(comparator.mirrored(), value.clone())
        }
        Condition::Between { value, lower: Operand::Value(lower), upper: Operand::Value(upper) }
            if is_attribute(value, name) =>
        {
            Some(RangeCondition::Between(lower.clone(), upper.clone()))
        }
        Condition::BeginsWith { value, prefix: Operand::Value(prefix) } if is_attribute(value, name) => {
            Some(RangeCondition::BeginsWith(prefix.clone()))
        }
        _ => None,
    }
}
