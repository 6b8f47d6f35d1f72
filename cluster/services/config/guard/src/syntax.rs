//! The syntax tree of a policy.

use crate::data::Data;

pub struct File {
    pub variables: Vec<Variable>,
    /// Clauses outside of rules form a rule named `default`.
    pub rules: Vec<Rule>,
}

pub struct Rule {
    pub name: String,
    /// None for a rule that is evaluated by itself, and not only when it is called.
    pub parameters: Option<Vec<String>>,
    pub conditions: Clauses,
    pub body: Block,
}

pub struct Variable {
    pub name: String,
    pub value: Operand,
}

#[derive(Default)]
pub struct Block {
    pub variables: Vec<Variable>,
    pub clauses: Clauses,
}

/// All of the outer list must hold, and one of each inner list.
pub type Clauses = Vec<Vec<Clause>>;

pub struct Clause {
    pub kind: ClauseKind,
    /// What a failure of the clause itself reports.
    pub message: String,
}

pub enum ClauseKind {
    Check {
        query: Query,
        check: Check,
        is_negated: bool,
    },
    Compare {
        query: Query,
        comparison: Comparison,
        is_negated: bool,
        with: Operand,
    },
    /// `query { … }`, and `query !empty { … }`.
    ForEach {
        query: Query,
        is_required: bool,
        body: Block,
    },
    When {
        conditions: Clauses,
        body: Block,
    },
    Rule {
        name: String,
        arguments: Option<Vec<Operand>>,
        is_negated: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Check {
    Exists,
    Empty,
    IsString,
    IsList,
    IsStruct,
    IsBool,
    IsInt,
    IsFloat,
    IsNull,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    In,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

pub enum Operand {
    Literal(Data),
    Query(Query),
}

pub struct Query {
    /// With `some`, one result that holds is enough.
    pub is_some: bool,
    /// Without a variable, the query starts at the current value.
    pub variable: Option<String>,
    pub steps: Vec<Step>,
}

/// A `capture` is a variable that receives the keys of the selected entries.
pub enum Step {
    Key(String),
    /// `.%name`
    KeysOf(String),
    Index(usize),
    /// `[*]`
    Elements,
    /// `.*` and `[name]`
    Values {
        capture: Option<String>,
    },
    Filter {
        capture: Option<String>,
        clauses: Clauses,
    },
    /// `[ keys == … ]`
    KeyFilter {
        capture: Option<String>,
        comparison: Comparison,
        is_negated: bool,
        with: Operand,
    },
}
