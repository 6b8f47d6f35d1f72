//! The errors of invalid statements. `Display` gives the message of AWS's ValidationException.

use breakwater_items::expression::{ExpressionError, Problem};
use breakwater_items::key::KeyError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    /// The reason is empty if the text can't be tokenized.
    #[error("Statement wasn't well formed, can't be processed: {0}")]
    Syntax(&'static str),
    #[error("Number of parameters in request and statement don't match.")]
    ParameterCount,
    /// The statement uses a PartiQL feature that DynamoDB's dialect lacks, or a value that DynamoDB rejects.
    #[error("{0}")]
    Unsupported(String),
    #[error("{0}")]
    Expression(#[from] Problem),
    #[error("{0}")]
    Update(#[from] ExpressionError),
    #[error("{0}")]
    Key(#[from] KeyError),

    #[error("The table does not have the specified index")]
    UnknownIndex,
    #[error("Where clause does not contain a mandatory equality on all key attributes")]
    KeyRequired,
    #[error("Key attribute should be present in the item: Key {0}")]
    KeyMissing(String),
    #[error("Key attribute's data type should match its data type in table's schema: Key {0}")]
    KeyType(String),
    #[error("Key attributes must be scalars; list random access '[]' and map lookup '.' are not allowed: Key {0}")]
    KeyPath(String),
    #[error("Too many decomposed read operations for a given query.")]
    TooManyReads,
    #[error("Must have WHERE clause in the statement when using ORDER BY clause.")]
    OrderWithoutWhere,
    #[error("Must have at least one non-optional hash key condition in WHERE clause when using ORDER BY clause.")]
    OrderWithoutKey,
    #[error("Attribute {0} in ORDER BY clause must be part of the primary key")]
    OrderByAttribute(String),
    #[error("Must have hash key in ORDER BY clause when more than one hash key condition specified in WHERE clause.")]
    OrderWithoutHashKey,
}

impl StatementError {
    pub(crate) fn unsupported<T>(text: impl Into<String>) -> Result<T, StatementError> {
        Err(StatementError::Unsupported(text.into()))
    }
}
