//! The subset of SQL that AWS Config's advanced queries use, over JSON documents.
//!
//! This crate must not: do I/O, or know AWS Config's records. Start reading at [`Query`].

mod condition;
mod parse;
mod results;
mod tokens;

use breakwater_evaluation::Exceeded;
use condition::Condition;
pub use results::Results;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct QueryError(String);

impl From<Exceeded> for QueryError {
    fn from(exceeded: Exceeded) -> QueryError {
        QueryError(format!("The query is too large: {exceeded}. Name fewer properties, or narrow its WHERE clause."))
    }
}

/// A property, as `configuration.state.name`.
type Path = Vec<String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Function {
    Count,
    Sum,
    Min,
    Max,
    Avg,
}

#[derive(Debug, PartialEq, Eq)]
enum Field {
    /// `*`: the top-level properties that are scalars.
    All,
    Property(Path),
    /// The path of `COUNT(*)` is empty.
    Aggregate(Function, Path),
}

impl Field {
    fn name(&self) -> String {
        match self {
            Field::All => "*".to_owned(),
            Field::Property(path) => path.join("."),
            Field::Aggregate(function, path) => {
                let argument = if path.is_empty() { "*".to_owned() } else { path.join(".") };
                format!("{}({argument})", format!("{function:?}").to_uppercase())
            }
        }
    }
}

#[derive(Debug)]
pub struct Query {
    fields: Vec<Field>,
    condition: Option<Condition>,
    groups: Vec<Path>,
    /// Each field with whether the order is descending.
    order: Vec<(Field, bool)>,
}

impl Query {
    pub fn parse(text: &str) -> Result<Query, QueryError> {
        parse::query(text)
    }

    pub fn field_names(&self) -> Vec<String> {
        self.fields.iter().map(Field::name).collect()
    }

    fn is_aggregated(&self) -> bool {
        !self.groups.is_empty() || self.fields.iter().any(|field| matches!(field, Field::Aggregate(..)))
    }
}
