//! Parses JSONPath as RFC 9535 defines it, without the functions `match` and `search`.
//!
//! The caller has limited the text's length and nesting.

use serde_json::{Number, Value};

/// The integers that JSON's doubles hold exactly.
const INDEX_MAX: i64 = (1 << 53) - 1;

#[derive(Clone, Debug)]
pub struct Path {
    /// Whether it begins with `$`, and not with `@`.
    pub is_absolute: bool,
    pub segments: Vec<Segment>,
}

#[derive(Clone, Debug)]
pub struct Segment {
    pub includes_descendants: bool,
    pub choices: Vec<Choice>,
}

/// What the RFC calls a selector.
#[derive(Clone, Debug)]
pub enum Choice {
    Name(String),
    Wildcard,
    Index(i64),
    Slice { start: Option<i64>, end: Option<i64>, step: i64 },
    Filter(Test),
}

#[derive(Clone, Debug)]
pub enum Test {
    Any(Vec<Test>),
    All(Vec<Test>),
    Not(Box<Test>),
    Exists(Path),
    Compare(Operand, Comparison, Operand),
}

#[derive(Clone, Copy, Debug)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Debug)]
pub enum Operand {
    Literal(Value),
    /// The only match of a path.
    Value(Path),
    Count(Path),
    Length(Box<Operand>),
}

/// Longer operators come first, because the others are their prefixes.
const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

impl Path {
    /// Returns None if the text is not valid.
    pub fn parse(text: &str) -> Option<Path> {
        let mut parser = Parser { rest: text };
        parser.path().filter(|path| path.is_absolute && parser.rest.is_empty())
    }

    /// Whether it has at most one match in any value.
    fn is_singular(&self) -> bool {
        self.segments.iter().all(|segment| {
            !segment.includes_descendants && matches!(segment.choices[..], [Choice::Name(_) | Choice::Index(_)])
        })
    }
}

struct Parser<'t> {
    rest: &'t str,
}

impl<'t> Parser<'t> {
    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }

    /// Consumes a token and the spaces before it, if it comes next.
    fn eat(&mut self, token: &str) -> bool {
        self.skip_spaces();
        self.rest.strip_prefix(token).inspect(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Option<()> {
        self.eat(token).then_some(())
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'t str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|c| !accepts(c)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn separated<T>(&mut self, separator: &str, item: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn is_at_path(&mut self) -> bool {
        self.skip_spaces();
        self.rest.starts_with(['$', '@'])
    }

    fn path(&mut self) -> Option<Path> {
        let is_absolute = self.eat("$");
        if !is_absolute {
            self.expect("@")?;
        }
        let mut segments = Vec::new();
        loop {
            let includes_descendants = self.eat("..");
            let choices = if self.eat("[") {
                let choices = self.separated(",", Self::choice)?;
                self.expect("]")?;
                choices
            } else if includes_descendants || self.eat(".") {
                vec![self.shorthand()?]
            } else {
                return Some(Path { is_absolute, segments });
            };
            segments.push(Segment { includes_descendants, choices });
        }
    }

    /// Reads what follows a dot.
    fn shorthand(&mut self) -> Option<Choice> {
        if self.eat("*") {
            return Some(Choice::Wildcard);
        }
        let name = self.take_while(|c| c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii());
        name.starts_with(|c: char| !c.is_ascii_digit()).then(|| Choice::Name(name.to_owned()))
    }

    fn choice(&mut self) -> Option<Choice> {
        if self.eat("*") {
            return Some(Choice::Wildcard);
        } else if self.eat("?") {
            return self.test().map(Choice::Filter);
        } else if self.rest.starts_with(['\'', '"']) {
            return self.string().map(Choice::Name);
        }
        let start = self.optional_integer()?;
        if !self.eat(":") {
            return start.map(Choice::Index);
        }
        let end = self.optional_integer()?;
        let step = if self.eat(":") { self.optional_integer()? } else { None };
        Some(Choice::Slice { start, end, step: step.unwrap_or(1) })
    }

    /// The outer None means that it is malformed.
    fn optional_integer(&mut self) -> Option<Option<i64>> {
        self.skip_spaces();
        match self.take_while(|c| c.is_ascii_digit() || c == '-') {
            "" => Some(None),
            digits => digits.parse().ok().filter(|number| (-INDEX_MAX..=INDEX_MAX).contains(number)).map(Some),
        }
    }

    /// Reads a string in single or double quotes. Apart from `\'`, its escapes are those of JSON.
    fn string(&mut self) -> Option<String> {
        let mut chars = self.rest.chars();
        let quote = chars.next()?;
        let mut json = String::from('"');
        loop {
            match chars.next()? {
                c if c == quote => break,
                '"' => json += "\\\"",
                '\\' => match chars.next()? {
                    '\'' => json.push('\''),
                    escaped => json.extend(['\\', escaped]),
                },
                c => json.push(c),
            }
        }
        self.rest = chars.as_str();
        serde_json::from_str(&(json + "\"")).ok()
    }

    fn test(&mut self) -> Option<Test> {
        self.separated("||", |parser| parser.separated("&&", Self::basic_test).map(Test::All)).map(Test::Any)
    }

    fn basic_test(&mut self) -> Option<Test> {
        let is_negated = self.eat("!");
        let test = if self.eat("(") {
            let test = self.test()?;
            self.expect(")")?;
            test
        } else if self.is_at_path() {
            let path = self.path()?;
            match self.comparison() {
                None => Test::Exists(path),
                Some(_) if is_negated || !path.is_singular() => return None,
                Some(comparison) => Test::Compare(Operand::Value(path), comparison, self.operand()?),
            }
        } else if is_negated {
            return None;
        } else {
            Test::Compare(self.operand()?, self.comparison()?, self.operand()?)
        };
        Some(if is_negated { Test::Not(Box::new(test)) } else { test })
    }

    fn comparison(&mut self) -> Option<Comparison> {
        COMPARISONS.into_iter().find(|(token, _)| self.eat(token)).map(|(_, comparison)| comparison)
    }

    fn operand(&mut self) -> Option<Operand> {
        if self.is_at_path() {
            return self.path().filter(Path::is_singular).map(Operand::Value);
        } else if self.rest.starts_with(['\'', '"']) {
            return self.string().map(|text| Operand::Literal(text.into()));
        }
        let word = self.take_while(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
        if !self.eat("(") {
            return Some(Operand::Literal(match word {
                "null" => Value::Null,
                "true" | "false" => Value::Bool(word == "true"),
                _ => Value::Number(word.parse::<Number>().ok()?),
            }));
        }
        let call = match word {
            "count" => Operand::Count(self.path()?),
            "length" => Operand::Length(Box::new(self.operand()?)),
            "value" => Operand::Value(self.path()?),
            _ => return None,
        };
        self.expect(")").map(|()| call)
    }
}
