//! Projections.
//!
//! A reply has one value for each document path. DynamoDB's response doesn't always show which path a value belongs to:
//! for `l[0].a` and `l[1].a` it returns one list without gaps. So top-level attributes are requested from DynamoDB, and
//! the paths are resolved here.

use breakwater_items::expression::build::projection;
use breakwater_items::expression::compile::MAX_EXPRESSION_BYTES;
use breakwater_items::expression::{ExpressionError, ExpressionKind, Path, Problem, Step};
use serde_json::{Map, Value};

use super::{PATH, Placeholders, VERSION};
use crate::cbor::{Budget, Head, Malformed, Reader, Writer, tag};
use crate::failure::Failure;
use crate::reply::ReplyError;
use crate::value;

pub(crate) struct Projection(Vec<Path>);

impl Projection {
    pub(crate) fn read(encoded: &[u8]) -> Result<Self, Failure> {
        let invalid = |problem| {
            Failure::invalid(ExpressionError::Invalid { kind: ExpressionKind::Projection, problem }.to_string())
        };
        let paths = Self::paths(encoded)?;
        // A path takes at least two bytes, a name and a comma. This check bounds the pairwise comparison of paths.
        if paths.len() > MAX_EXPRESSION_BYTES / 2 {
            return Err(invalid(Problem::TooLong(2 * paths.len())));
        }
        // DynamoDB never sees the paths, so overlaps have to be rejected here.
        projection(paths.clone()).map_err(invalid)?;
        Ok(Projection(paths))
    }

    fn paths(encoded: &[u8]) -> Result<Vec<Path>, Malformed> {
        let budget = Budget::default();
        let mut reader = Reader::new(encoded, &budget);
        let mut outer = reader.array()?;
        reader.expect(&mut outer)?;
        if reader.integer()? != VERSION {
            return Err(Malformed("unknown version of an expression"));
        }
        reader.expect(&mut outer)?;
        let paths = reader.list(Self::path)?;
        reader.end(outer)?;
        reader.finish()?;
        Ok(paths)
    }

    fn path(reader: &mut Reader<'_>) -> Result<Path, Malformed> {
        let mut left = reader.array()?;
        reader.expect(&mut left)?;
        if reader.integer()? != PATH {
            return Err(Malformed("expected a document path"));
        }
        reader.expect(&mut left)?;
        let mut path = Path::attribute(reader.text()?);
        while reader.more(&mut left)? {
            reader.budget.take()?;
            path.steps.push(match reader.peek()? {
                Head::Tag(tag::LIST_INDEX) => {
                    reader.head()?;
                    Step::Index(u32::try_from(reader.integer()?).map_err(|_| Malformed("list index out of range"))?)
                }
                _ => Step::Name(reader.text()?.to_owned()),
            });
        }
        Ok(path)
    }

    /// Returns the ProjectionExpression, which names each top-level attribute once.
    pub(crate) fn text(&self, placeholders: &mut Placeholders) -> String {
        let mut text = String::new();
        for (position, path) in self.0.iter().enumerate() {
            if self.0[..position].iter().any(|earlier| earlier.attribute == path.attribute) {
                continue;
            }
            if !text.is_empty() {
                text.push(',');
            }
            placeholders.name(&path.attribute, &mut text);
        }
        text
    }

    /// Writes a map from the indexes of the paths to their values, omitting paths that the item lacks.
    pub(crate) fn write(&self, item: &Map<String, Value>, out: &mut Writer) -> Result<(), ReplyError> {
        let values = self.0.iter().map(|path| resolve(path, item)).enumerate();
        let found: Vec<_> = values.filter_map(|(position, value)| Some((position, value?))).collect();
        out.map(found.len());
        for (position, value) in found {
            out.unsigned(position as u64);
            value::write(value, out)?;
        }
        Ok(())
    }
}

fn resolve<'i>(path: &Path, item: &'i Map<String, Value>) -> Option<&'i Value> {
    path.steps.iter().try_fold(item.get(&path.attribute)?, |value, step| match step {
        Step::Name(name) => value.get("M")?.get(name),
        Step::Index(index) => value.get("L")?.get(usize::try_from(*index).ok()?),
    })
}
