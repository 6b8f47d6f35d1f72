//! Parses expressions: values, paths, functions, comparisons and logical operators. Whether an expression is valid in
//! its clause is checked when it is compiled.

use crate::error::StatementError;
use crate::lexer::{Token, TokenKind, tokens, unquoted};
use crate::words::{is_reserved, unexpected};
use breakwater_items::expression::build::{self, MAX_OPERATORS};
use breakwater_items::expression::{AttributeType, Comparator, Path, Problem, Step};

/// The maximum nesting of parentheses, lists, maps and NOTs. It is twice the nesting limit of a value.
pub const NESTING_MAX: usize = 64;

pub type Parse<T> = Result<T, StatementError>;

/// A byte range of the statement, for errors that report a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub start: usize,
    pub end: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub kind: Kind,
    pub span: Span,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Missing,
    Null,
    Bool(bool),
    Text(String),
    /// The text includes the sign.
    Number(String),
    /// The index of the parameter in the request.
    Parameter(usize),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
    Set(Vec<Node>),
    Path(Path),
    /// The name in lower case.
    Call(String, Vec<Node>),
    /// `+` or `-` before something that isn't a number.
    Signed(&'static str, Box<Node>),
    Arithmetic(&'static str, Box<[Node; 2]>),
    Compare(Comparator, Box<[Node; 2]>),
    Between(Box<[Node; 3]>),
    In(Box<Node>, Vec<Node>),
    Is(Box<Node>, Test),
    Not(Box<Node>),
    All(Vec<Node>),
    Any(Vec<Node>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Test {
    Missing,
    Type(AttributeType),
}

pub struct Parser<'a> {
    pub text: &'a str,
    tokens: Vec<Token>,
    position: usize,
    nesting: usize,
    operators: usize,
    pub parameters: usize,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str) -> Parse<Self> {
        Ok(Parser { text, tokens: tokens(text)?, position: 0, nesting: 0, operators: 0, parameters: 0 })
    }

    // ---- tokens

    pub fn peek(&self) -> Token {
        self.tokens[self.position.min(self.tokens.len() - 1)]
    }

    pub fn peek_next(&self) -> Token {
        self.tokens[(self.position + 1).min(self.tokens.len() - 1)]
    }

    pub fn text_of(&self, token: Token) -> &'a str {
        &self.text[token.start..token.end]
    }

    pub fn next(&mut self) -> Token {
        let token = self.peek();
        self.position += 1;
        token
    }

    pub fn at(&self, symbol: &str) -> bool {
        matches!(self.peek().kind, TokenKind::Symbol(found) if found == symbol)
    }

    pub fn accept(&mut self, symbol: &str) -> bool {
        let found = self.at(symbol);
        self.position += usize::from(found);
        found
    }

    pub fn expect(&mut self, symbol: &str, missing: &'static str) -> Parse<()> {
        if self.accept(symbol) { Ok(()) } else { Err(StatementError::Syntax(missing)) }
    }

    pub fn at_word(&self, word: &str) -> bool {
        let token = self.peek();
        token.kind == TokenKind::Word && self.text_of(token).eq_ignore_ascii_case(word)
    }

    pub fn accept_word(&mut self, word: &str) -> bool {
        let found = self.at_word(word);
        self.position += usize::from(found);
        found
    }

    /// Consumes a quoted or unquoted name. Returns `None` if the next token isn't a name.
    pub fn accept_name(&mut self) -> Option<String> {
        let token = self.peek();
        let name = match token.kind {
            TokenKind::Quoted => unquoted(self.text_of(token)),
            // `@` marks an attribute name. It changes nothing, because every name here is one.
            TokenKind::Word if !is_reserved(self.text_of(token)) => {
                self.text_of(token).trim_start_matches('@').to_owned()
            }
            _ => return None,
        };
        self.position += 1;
        Some(name)
    }

    // ---- bounds

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Parse<T>) -> Parse<T> {
        if self.nesting == NESTING_MAX {
            return StatementError::unsupported("The statement has too many nesting levels");
        }
        self.nesting += 1;
        let result = parse(self);
        self.nesting -= 1;
        result
    }

    /// Counts an operator and fails as soon as there are too many. This bounds the depth of the tree.
    fn operator(&mut self) -> Parse<()> {
        self.operators += 1;
        if self.operators > MAX_OPERATORS { Err(Problem::TooManyOperators(self.operators).into()) } else { Ok(()) }
    }

    /// Consumes an infix operator, and checks that something follows it.
    fn infix(&mut self) -> Parse<()> {
        self.position += 1;
        self.operator()?;
        match self.peek().kind {
            TokenKind::End => Err(StatementError::Syntax("Missing right-hand side expression of infix operator")),
            _ => Ok(()),
        }
    }

    fn node(&self, start: usize, kind: Kind) -> Node {
        let last = self.tokens[self.position.clamp(1, self.tokens.len()) - 1];
        Node { kind, span: Span { start, end: last.end } }
    }

    // ---- expressions

    pub fn expression(&mut self) -> Parse<Node> {
        let start = self.peek().start;
        let first = self.conjunction()?;
        if !self.at_word("OR") {
            return Ok(first);
        }
        let mut parts = vec![first];
        while self.at_word("OR") {
            self.infix()?;
            parts.push(self.conjunction()?);
        }
        Ok(self.node(start, Kind::Any(parts)))
    }

    fn conjunction(&mut self) -> Parse<Node> {
        let start = self.peek().start;
        let first = self.negation()?;
        if !self.at_word("AND") {
            return Ok(first);
        }
        let mut parts = vec![first];
        while self.at_word("AND") {
            self.infix()?;
            parts.push(self.negation()?);
        }
        Ok(self.node(start, Kind::All(parts)))
    }

    fn negation(&mut self) -> Parse<Node> {
        let start = self.peek().start;
        if !self.accept_word("NOT") {
            return self.comparison();
        }
        self.operator()?;
        let inner = self.nested(Self::negation)?;
        Ok(self.node(start, Kind::Not(Box::new(inner))))
    }

    fn comparison(&mut self) -> Parse<Node> {
        let start = self.peek().start;
        let mut left = self.sum()?;
        loop {
            let negated = self.at_word("NOT");
            if negated {
                self.position += 1;
            }
            let kind = if self.at_word("BETWEEN") {
                self.infix()?;
                let lower = self.sum()?;
                if !self.accept_word("AND") {
                    return Err(StatementError::Syntax("Expected AND keyword"));
                }
                if self.peek().kind == TokenKind::End {
                    return Err(StatementError::Syntax("Expected expression after AND"));
                }
                Kind::Between(Box::new([left, lower, self.sum()?]))
            } else if self.at_word("IN") {
                self.infix()?;
                Kind::In(Box::new(left), self.candidates()?)
            } else if negated {
                return Err(StatementError::Syntax("Unexpected token after expression"));
            } else if let Some(comparator) = self.comparator() {
                self.infix()?;
                Kind::Compare(comparator, Box::new([left, self.sum()?]))
            } else if self.at_word("LIKE") {
                self.infix()?;
                return StatementError::unsupported("Unsupported operator in Condition Expression. Operator: like");
            } else if self.accept_word("IS") {
                self.operator()?;
                let not = self.accept_word("NOT");
                let is = Kind::Is(Box::new(left), self.test()?);
                if not { Kind::Not(Box::new(self.node(start, is))) } else { is }
            } else {
                return Ok(left);
            };
            left = self.node(start, kind);
            if negated {
                left = self.node(start, Kind::Not(Box::new(left)));
            }
        }
    }

    fn comparator(&self) -> Option<Comparator> {
        let TokenKind::Symbol(symbol) = self.peek().kind else { return None };
        Some(match symbol {
            "=" => Comparator::Equal,
            "<>" | "!=" => Comparator::NotEqual,
            "<" => Comparator::Less,
            "<=" => Comparator::LessOrEqual,
            ">" => Comparator::Greater,
            ">=" => Comparator::GreaterOrEqual,
            _ => return None,
        })
    }

    /// Parses the right side of IN: `[…]`, `(…)` or `<<…>>`.
    fn candidates(&mut self) -> Parse<Vec<Node>> {
        let (close, missing) = match self.next().kind {
            TokenKind::Symbol("[") => ("]", "Expected RIGHT_BRACKET"),
            TokenKind::Symbol("(") => (")", "Expected RIGHT_PAREN"),
            TokenKind::Symbol("<<") => (">>", "Expected RIGHT_DOUBLE_ANGLE_BRACKET"),
            _ => {
                return StatementError::unsupported(
                    "IN operator must have a left hand argument of type Variable Reference and right hand argument of \
                     type Seq with at least one member",
                );
            }
        };
        self.nested(|parser| parser.listed(close, missing))
    }

    /// Parses comma-separated expressions up to the closing symbol.
    fn listed(&mut self, close: &'static str, missing: &'static str) -> Parse<Vec<Node>> {
        let mut nodes = Vec::new();
        if self.accept(close) {
            return Ok(nodes);
        }
        loop {
            nodes.push(self.expression()?);
            if !self.accept(",") {
                self.expect(close, missing)?;
                return Ok(nodes);
            }
        }
    }

    fn test(&mut self) -> Parse<Test> {
        let token = self.next();
        let word = if token.kind == TokenKind::Word { self.text_of(token).to_ascii_uppercase() } else { String::new() };
        Ok(Test::Type(match &*word {
            "MISSING" => return Ok(Test::Missing),
            "NULL" => AttributeType::Null,
            "BOOL" | "BOOLEAN" => AttributeType::Bool,
            "BLOB" => AttributeType::B,
            "STRING" => AttributeType::S,
            "NUMERIC" => AttributeType::N,
            "STRUCT" | "TUPLE" => AttributeType::M,
            "LIST" => AttributeType::L,
            word if is_reserved(word) => {
                return StatementError::unsupported(format!(
                    "Unsupported data type for IS operator: {word}. Supported data types are [MISSING, NULL, BOOLEAN, \
                     BLOB, STRING, NUMERIC, STRUCT, TUPLE, LIST]"
                ));
            }
            _ => return Err(StatementError::Syntax("Expected type name")),
        }))
    }

    fn sum(&mut self) -> Parse<Node> {
        let start = self.peek().start;
        let mut left = self.operand()?;
        while let TokenKind::Symbol(symbol @ ("+" | "-" | "*" | "/" | "%" | "||")) = self.peek().kind {
            self.infix()?;
            let right = self.operand()?;
            left = self.node(start, Kind::Arithmetic(symbol, Box::new([left, right])));
        }
        Ok(left)
    }

    fn operand(&mut self) -> Parse<Node> {
        let token = self.peek();
        if let TokenKind::Symbol(sign @ ("+" | "-")) = token.kind {
            self.position += 1;
            let mut inner = self.nested(Self::operand)?;
            match &mut inner.kind {
                Kind::Number(number) if sign == "-" => match number.strip_prefix('-') {
                    Some(positive) => *number = positive.to_owned(),
                    None => number.insert(0, '-'),
                },
                Kind::Number(_) => {}
                _ => return Ok(self.node(token.start, Kind::Signed(sign, Box::new(inner)))),
            }
            return Ok(inner);
        }
        let kind = match token.kind {
            TokenKind::Text => {
                self.position += 1;
                Kind::Text(unquoted(self.text_of(token)))
            }
            TokenKind::Number => {
                self.position += 1;
                Kind::Number(self.text_of(token).to_owned())
            }
            TokenKind::Parameter => {
                self.position += 1;
                self.parameters += 1;
                Kind::Parameter(self.parameters - 1)
            }
            TokenKind::Symbol("[") => {
                self.position += 1;
                Kind::List(self.nested(|parser| parser.listed("]", "Expected RIGHT_BRACKET"))?)
            }
            TokenKind::Symbol("<<") => {
                self.position += 1;
                Kind::Set(self.nested(|parser| parser.listed(">>", "Expected RIGHT_DOUBLE_ANGLE_BRACKET"))?)
            }
            TokenKind::Symbol("{") => {
                self.position += 1;
                Kind::Map(self.nested(Self::members)?)
            }
            TokenKind::Symbol("(") => {
                self.position += 1;
                let mut inner = self.nested(|parser| parser.listed(")", "Expected RIGHT_PAREN"))?;
                match inner.len() {
                    0 => return Err(StatementError::Syntax("Unexpected term")),
                    1 => match inner.remove(0) {
                        Node { kind: Kind::Path(path), .. } => Kind::Path(self.path(path.attribute, path.steps)?),
                        inner => return Ok(inner),
                    },
                    _ => Kind::List(inner),
                }
            }
            TokenKind::Word | TokenKind::Quoted => self.named(token)?,
            TokenKind::Symbol("=" | "<" | ">" | "<=" | ">=" | "<>" | "!=" | "*" | "/" | "%" | "||") => {
                return Err(StatementError::Syntax("Unexpected operator"));
            }
            TokenKind::Symbol(_) | TokenKind::End => return Err(StatementError::Syntax("Unexpected term")),
        };
        Ok(self.node(token.start, kind))
    }

    /// Parses a constant, a function call or a path.
    fn named(&mut self, token: Token) -> Parse<Kind> {
        let word = self.text_of(token);
        if token.kind == TokenKind::Word {
            if self.peek_next().kind == TokenKind::Symbol("(") {
                self.position += 2;
                self.operator()?;
                let arguments = self.nested(|parser| parser.listed(")", "Expected RIGHT_PAREN"))?;
                return Ok(Kind::Call(word.to_ascii_lowercase(), arguments));
            }
            let constant = match &*word.to_ascii_lowercase() {
                "missing" => Some(Kind::Missing),
                "null" => Some(Kind::Null),
                "true" => Some(Kind::Bool(true)),
                "false" => Some(Kind::Bool(false)),
                _ => None,
            };
            if let Some(constant) = constant {
                self.position += 1;
                return Ok(constant);
            }
        }
        match self.accept_name() {
            Some(attribute) => Ok(Kind::Path(self.path(attribute, Vec::new())?)),
            None => Err(StatementError::Syntax(unexpected(word))),
        }
    }

    /// Parses the steps after a path's attribute: `.name`, `[3]`, `['name']`.
    pub fn path(&mut self, attribute: String, mut steps: Vec<Step>) -> Parse<Path> {
        let named = |name: String| match name.is_empty() {
            true => StatementError::unsupported("Path component cannot be an empty string"),
            false => Ok(name),
        };
        let attribute = named(attribute)?;
        loop {
            if self.accept(".") {
                let name = self.accept_name().ok_or(StatementError::Syntax("Invalid path dot component"))?;
                steps.push(Step::Name(named(name)?));
            } else if self.accept("[") {
                let token = self.peek();
                let text = self.text_of(token);
                steps.push(match token.kind {
                    TokenKind::Number if text.bytes().all(|byte| byte.is_ascii_digit()) => {
                        self.position += 1;
                        let index = text.parse().map_err(|_| Problem::IndexOutOfRange(text.to_owned()))?;
                        Step::Index(index)
                    }
                    TokenKind::Text => {
                        self.position += 1;
                        Step::Name(named(unquoted(text))?)
                    }
                    TokenKind::Word if is_reserved(text) => return Err(StatementError::Syntax(unexpected(text))),
                    _ => match self.accept_name() {
                        Some(name) => Step::Name(named(name)?),
                        None => return StatementError::unsupported("Unexpected path component"),
                    },
                });
                self.expect("]", "Expected RIGHT_BRACKET")?;
            } else {
                return Ok(build::path(attribute, steps)?);
            }
        }
    }

    /// Parses `'name': value, …` up to the closing brace.
    fn members(&mut self) -> Parse<Vec<(String, Node)>> {
        let mut members = Vec::new();
        if self.accept("}") {
            return Ok(members);
        }
        loop {
            let token = self.next();
            if token.kind != TokenKind::Text {
                return Err(StatementError::Syntax("Unexpected term"));
            }
            self.expect(":", "Expected COLON")?;
            members.push((unquoted(self.text_of(token)), self.expression()?));
            if !self.accept(",") {
                self.expect("}", "Expected RIGHT_BRACE")?;
                return Ok(members);
            }
        }
    }
}

/// Formats a span as AWS does: `line:column:length`, counted in characters from 1.
pub fn format_span(text: &str, span: Span) -> String {
    let before = &text[..span.start];
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let line = before.matches('\n').count() + 1;
    let column = before[line_start..].chars().count() + 1;
    format!("{line}:{column}:{}", text[span.start..span.end].chars().count())
}
