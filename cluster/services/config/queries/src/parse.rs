//! Parses `SELECT fields [WHERE condition] [GROUP BY properties] [ORDER BY fields]`.

use crate::condition::{Condition, Test};
use crate::tokens::{Token, tokens};
use crate::{Field, Function, Path, Query, QueryError};
use serde_json::Value;
use std::cmp::Ordering::{self, Equal, Greater, Less};

const QUERY_CHARS_MAX: usize = 4_096;
const NESTING_MAX: usize = 32;
/// Matching takes up to the product of this and the value's length.
const PATTERN_CHARS_MAX: usize = 256;
const KEYWORDS: [&str; 10] = ["select", "from", "where", "group", "order", "and", "or", "not", "distinct", "null"];
const FUNCTIONS: [(&str, Function); 5] = [
    ("count", Function::Count),
    ("sum", Function::Sum),
    ("min", Function::Min),
    ("max", Function::Max),
    ("avg", Function::Avg),
];
const COMPARISONS: [(&str, &[Ordering]); 5] =
    [("=", &[Equal]), ("<", &[Less]), ("<=", &[Less, Equal]), (">", &[Greater]), (">=", &[Greater, Equal])];

type Parsed<T> = Result<T, QueryError>;

struct Parser<'t> {
    /// The remaining tokens, last first.
    tokens: Vec<Token<'t>>,
    depth: usize,
}

pub fn query(text: &str) -> Parsed<Query> {
    if text.chars().count() > QUERY_CHARS_MAX {
        return Err(QueryError(format!("A query has at most {QUERY_CHARS_MAX} characters.")));
    }
    let mut parser = Parser { tokens: tokens(text)?.into_iter().rev().collect(), depth: 0 };
    parser.require("SELECT")?;
    let fields = parser.separated(",", Parser::field)?;
    let condition = parser.accept("WHERE").then(|| parser.condition()).transpose()?;
    let (groups, order) = (parser.by("GROUP", Parser::path)?, parser.by("ORDER", Parser::sort_key)?);
    parser.accept(";");
    if !parser.tokens.is_empty() {
        return Err(parser.expected("the end of the query"));
    }
    let query = Query { fields, condition, groups, order };
    for field in query.fields.iter().chain(query.order.iter().map(|(field, _)| field)) {
        let is_valid = match field {
            Field::All => !query.is_aggregated(),
            Field::Property(path) => !query.is_aggregated() || query.groups.contains(path),
            Field::Aggregate(..) => query.is_aggregated(),
        };
        if !is_valid {
            return Err(QueryError(format!("{} doesn't match the query's GROUP BY.", field.name())));
        }
    }
    Ok(query)
}

impl Parser<'_> {
    fn expected(&self, what: &str) -> QueryError {
        let found = match self.tokens.last() {
            Some(Token::Word(text) | Token::Symbol(text)) => (*text).to_owned(),
            Some(Token::Text(text)) => format!("'{text}'"),
            Some(Token::Number(number)) => number.to_string(),
            None => "the end of the query".to_owned(),
        };
        QueryError(format!("Expected {what}, but found {found}."))
    }

    /// Consumes a keyword or a symbol, if it is next.
    fn accept(&mut self, expected: &str) -> bool {
        let matches = |token: &mut Token<'_>| match &*token {
            Token::Word(text) | Token::Symbol(text) => text.eq_ignore_ascii_case(expected),
            Token::Text(_) | Token::Number(_) => false,
        };
        self.tokens.pop_if(matches).is_some()
    }

    fn require(&mut self, expected: &str) -> Parsed<()> {
        if self.accept(expected) { Ok(()) } else { Err(self.expected(expected)) }
    }

    fn separated<T>(&mut self, separator: &str, read: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut all = vec![read(self)?];
        while self.accept(separator) {
            all.push(read(self)?);
        }
        Ok(all)
    }

    fn by<T>(&mut self, keyword: &str, read: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        if !self.accept(keyword) {
            return Ok(Vec::new());
        }
        self.require("BY")?;
        self.separated(",", read)
    }

    fn path(&mut self) -> Parsed<Path> {
        let is_property = |word: &str| {
            let is_keyword = KEYWORDS.iter().any(|keyword| word.eq_ignore_ascii_case(keyword));
            !is_keyword && !word.split('.').any(str::is_empty) && word.split('.').count() <= NESTING_MAX
        };
        match self.tokens.pop_if(|token| matches!(token, Token::Word(word) if is_property(word))) {
            Some(Token::Word(word)) => Ok(word.split('.').map(str::to_owned).collect()),
            _ => Err(self.expected("a property")),
        }
    }

    fn field(&mut self) -> Parsed<Field> {
        if self.accept("*") {
            return Ok(Field::All);
        }
        let path = self.path()?;
        if !self.accept("(") {
            return Ok(Field::Property(path));
        }
        let name = path.join(".");
        let function = FUNCTIONS.iter().find(|(known, _)| name.eq_ignore_ascii_case(known));
        let (_, function) = function.ok_or_else(|| QueryError(format!("There is no function {name}.")))?;
        let argument = if *function == Function::Count && self.accept("*") { Vec::new() } else { self.path()? };
        self.require(")").map(|()| Field::Aggregate(*function, argument))
    }

    fn sort_key(&mut self) -> Parsed<(Field, bool)> {
        Ok((self.field()?, !self.accept("ASC") && self.accept("DESC")))
    }

    fn literal(&mut self) -> Parsed<Value> {
        let value = match self.tokens.last() {
            Some(Token::Text(text)) => Value::from(text.as_str()),
            Some(Token::Number(number)) => Value::from(*number),
            Some(Token::Word(word)) if word.eq_ignore_ascii_case("true") => Value::Bool(true),
            Some(Token::Word(word)) if word.eq_ignore_ascii_case("false") => Value::Bool(false),
            _ => return Err(self.expected("a value")),
        };
        self.tokens.pop();
        Ok(value)
    }

    fn condition(&mut self) -> Parsed<Condition> {
        self.separated("OR", |parser| parser.separated("AND", Parser::term).map(Condition::All)).map(Condition::Any)
    }

    fn term(&mut self) -> Parsed<Condition> {
        if self.depth >= NESTING_MAX {
            return Err(QueryError(format!("A condition has at most {NESTING_MAX} levels.")));
        }
        self.depth += 1;
        let term = if self.accept("NOT") {
            Condition::Not(Box::new(self.term()?))
        } else if self.accept("(") {
            let condition = self.condition()?;
            self.require(")").map(|()| condition)?
        } else {
            self.comparison()?
        };
        self.depth -= 1;
        Ok(term)
    }

    fn comparison(&mut self) -> Parsed<Condition> {
        let path = self.path()?;
        let (is_negated, test) = match self.accept("!=") || self.accept("<>") {
            true => (true, Test::Compare(&[Equal], self.literal()?)),
            false => (self.accept("NOT"), self.test()?),
        };
        let condition = Condition::Property(path, test);
        Ok(if is_negated { Condition::Not(Box::new(condition)) } else { condition })
    }

    fn test(&mut self) -> Parsed<Test> {
        if let Some((_, orders)) = COMPARISONS.iter().find(|(symbol, _)| self.accept(symbol)) {
            return Ok(Test::Compare(orders, self.literal()?));
        }
        if self.accept("IN") {
            self.require("(")?;
            let literals = self.separated(",", Parser::literal)?;
            return self.require(")").map(|()| Test::In(literals));
        }
        if self.accept("BETWEEN") {
            let low = self.literal()?;
            self.require("AND")?;
            return Ok(Test::Between(low, self.literal()?));
        }
        if !self.accept("LIKE") {
            return Err(self.expected("an operator"));
        }
        match self.literal()? {
            Value::String(pattern) if pattern.chars().count() <= PATTERN_CHARS_MAX => {
                Ok(Test::Like(pattern.chars().collect()))
            }
            _ => Err(QueryError(format!("LIKE takes a string of at most {PATTERN_CHARS_MAX} characters."))),
        }
    }
}
