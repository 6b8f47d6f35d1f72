//! Parses a pattern into a tree.

use crate::PatternError::{Invalid, TooComplex};
use crate::class::{self, Class, LINE_ENDS};
use crate::{Budget, PatternError};

/// The limit of nested groups and classes. It bounds every recursion in this crate.
const DEPTH_MAX: usize = 64;
/// The cost of building a class, for each of its ranges.
const RANGE_STEPS: usize = 8;
const VERTICAL_SPACE: &str = "\n\r\u{85}\u{85}\u{2028}\u{2029}";
const HORIZONTAL_SPACE: &str = "\t\t  \u{A0}\u{A0}\u{1680}\u{1680}\u{180E}\u{180E}\
    \u{2000}\u{200A}\u{202F}\u{202F}\u{205F}\u{205F}\u{3000}\u{3000}";

type Parsed<T> = Result<T, PatternError>;

pub enum Node {
    /// An index into [`Tree::classes`].
    Class(usize),
    Assert(Assertion),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Capture(usize, Box<Node>),
    BackReference {
        group: usize,
        ignores_case: bool,
    },
    Repeat {
        body: Box<Node>,
        min: usize,
        max: Option<usize>,
        is_lazy: bool,
    },
    Nested(Nested, Box<Node>),
}

#[derive(Clone, Copy)]
pub enum Assertion {
    Start,
    End,
    /// The end, or the position before a line end that is the last character.
    LastLineEnd,
    LineStart,
    LineEnd,
    WordBoundary {
        is_negated: bool,
    },
}

/// A group that isn't entered again once it has matched.
#[derive(Clone, Copy)]
pub enum Nested {
    Atomic,
    Ahead { is_negated: bool },
    Behind { is_negated: bool },
}

pub struct Tree {
    pub root: Node,
    pub classes: Vec<Class>,
    /// The number of capturing groups.
    pub groups: usize,
    pub has_back_references: bool,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    unicode_case: bool,
    unicode_classes: bool,
    multiline: bool,
    dot_all: bool,
    unix_lines: bool,
    comments: bool,
}

enum Escape {
    CodePoint(u32),
    Class(Class),
}

struct Parser<'p> {
    rest: &'p str,
    flags: Flags,
    depth: usize,
    classes: Vec<Class>,
    /// The name of each capturing group so far; empty if it has none.
    groups: Vec<&'p str>,
    has_back_references: bool,
    budget: &'p Budget,
}

pub fn parse(text: &str, budget: &Budget) -> Parsed<Tree> {
    let text = without_quotations(text);
    let (flags, classes, groups) = Default::default();
    let mut parser = Parser { rest: &text, flags, depth: 0, classes, groups, has_back_references: false, budget };
    let root = parser.alternatives()?;
    if !parser.rest.is_empty() {
        return Err(Invalid("unmatched closing parenthesis"));
    }
    let Parser { classes, groups, has_back_references, .. } = parser;
    Ok(Tree { root, classes, groups: groups.len(), has_back_references })
}

/// Replaces the characters between `\Q` and `\E` with escapes.
fn without_quotations(mut text: &str) -> String {
    let mut out = String::new();
    while let Some((before, after)) = text.split_once('\\') {
        out.push_str(before);
        if let Some(after) = after.strip_prefix('Q') {
            let (quoted, rest) = after.split_once(r"\E").unwrap_or((after, ""));
            out.extend(quoted.chars().map(|c| format!(r"\x{{{:x}}}", u32::from(c))));
            text = rest;
        } else {
            let mut chars = after.chars();
            out.push('\\');
            out.extend(chars.next());
            text = chars.as_str();
        }
    }
    out + text
}

impl<'p> Parser<'p> {
    fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next();
        self.rest = chars.as_str();
        next
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes the text up to and including `end`.
    fn until(&mut self, end: char) -> Parsed<&'p str> {
        let (text, rest) = self.rest.split_once(end).ok_or(Invalid("unclosed name or number"))?;
        self.rest = rest;
        Ok(text)
    }

    fn skip_comments(&mut self) {
        while self.flags.comments {
            self.rest = self.rest.trim_ascii_start();
            if !self.eat("#") {
                break;
            }
            self.rest = self.rest.trim_start_matches(|c| !LINE_ENDS.contains(&c));
        }
    }

    fn deeper<T>(&mut self, parse: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == DEPTH_MAX {
            return Err(TooComplex);
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn alternatives(&mut self) -> Parsed<Node> {
        let (mut alternatives, mut sequence) = (Vec::new(), Vec::new());
        loop {
            self.skip_comments();
            if self.rest.is_empty() || self.rest.starts_with([')', '|']) {
                alternatives.push(Node::Sequence(std::mem::take(&mut sequence)));
                if !self.eat("|") {
                    return Ok(Node::Alternatives(alternatives));
                }
            } else if let Some(atom) = self.atom()? {
                sequence.push(self.quantified(atom)?);
            }
        }
    }

    fn quantified(&mut self, atom: Node) -> Parsed<Node> {
        self.skip_comments();
        let (min, max) = match () {
            () if self.eat("*") => (0, None),
            () if self.eat("+") => (1, None),
            () if self.eat("?") => (0, Some(1)),
            () if self.eat("{") => {
                let counts = self.until('}')?;
                let (min, max) = counts.split_once(',').unwrap_or((counts, counts));
                let count = |text: &str| text.trim().parse::<usize>().map_err(|_| Invalid("illegal repetition"));
                (count(min)?, Some(max).filter(|max| !max.is_empty()).map(count).transpose()?)
            }
            () => return Ok(atom),
        };
        if max.is_some_and(|max| max < min) {
            return Err(Invalid("illegal repetition range"));
        }
        let is_lazy = self.eat("?");
        let mut repeat = Node::Repeat { body: Box::new(atom), min, max, is_lazy };
        if !is_lazy && self.eat("+") {
            repeat = Node::Nested(Nested::Atomic, Box::new(repeat));
        }
        Ok(repeat)
    }

    /// Returns None for a group that only sets flags.
    fn atom(&mut self) -> Parsed<Option<Node>> {
        let Flags { multiline, dot_all, unix_lines, .. } = self.flags;
        // Java reads a count without an atom, as the second one in `a{1}{2}`, as a repetition of nothing.
        if self.rest.starts_with('{') {
            return Ok(Some(Node::Sequence(Vec::new())));
        }
        let class = match self.next().ok_or(Invalid("unexpected end"))? {
            '(' => return self.deeper(Self::group),
            '^' => return Ok(Some(Node::Assert(if multiline { Assertion::LineStart } else { Assertion::Start }))),
            '$' => return Ok(Some(Node::Assert(if multiline { Assertion::LineEnd } else { Assertion::LastLineEnd }))),
            '*' | '+' | '?' => return Err(Invalid("dangling quantifier")),
            '[' => self.deeper(Self::class)?,
            '.' if dot_all => class::negated(Class::empty()),
            '.' if unix_lines => class::negated(class::ranges("\n\n")),
            '.' => class::negated(class::ranges("\n\n\r\r\u{85}\u{85}\u{2028}\u{2029}")),
            '\\' => match self.escape_outside_class()? {
                Some(node) => return Ok(Some(node)),
                None => match self.escape()? {
                    Escape::CodePoint(point) => self.range(point, point)?,
                    Escape::Class(class) => class,
                },
            },
            c => self.range(c.into(), c.into())?,
        };
        self.node(class).map(Some)
    }

    fn node(&mut self, class: Class) -> Parsed<Node> {
        self.budget.charge(class.ranges().len() * RANGE_STEPS)?;
        self.classes.push(class);
        Ok(Node::Class(self.classes.len() - 1))
    }

    fn group(&mut self) -> Parsed<Option<Node>> {
        let outer = self.flags;
        let (mut nested, mut name) = (None, None);
        match () {
            () if !self.eat("?") => name = Some(""),
            () if self.eat(">") => nested = Some(Nested::Atomic),
            () if self.eat("=") => nested = Some(Nested::Ahead { is_negated: false }),
            () if self.eat("!") => nested = Some(Nested::Ahead { is_negated: true }),
            () if self.eat("<=") => nested = Some(Nested::Behind { is_negated: false }),
            () if self.eat("<!") => nested = Some(Nested::Behind { is_negated: true }),
            () if self.eat("<") || self.eat("P<") => name = Some(self.group_name()?),
            () if self.set_flags()? == ')' => return Ok(None),
            () => {}
        }
        self.groups.extend(name);
        let number = self.groups.len();
        let body = self.alternatives()?;
        if !self.eat(")") {
            return Err(Invalid("unclosed group"));
        }
        self.flags = outer;
        Ok(Some(match (nested, name) {
            (Some(nested), _) => Node::Nested(nested, Box::new(body)),
            (None, Some(_)) => Node::Capture(number, Box::new(body)),
            (None, None) => body,
        }))
    }

    fn group_name(&mut self) -> Parsed<&'p str> {
        let name = self.until('>')?;
        let is_valid = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if is_valid { Ok(name) } else { Err(Invalid("invalid group name")) }
    }

    /// Returns the character after the flags: a colon or a parenthesis.
    fn set_flags(&mut self) -> Parsed<char> {
        let mut on = true;
        loop {
            match self.next() {
                Some(end @ (':' | ')')) => return Ok(end),
                Some('-') if on => on = false,
                Some('i') => self.flags.ignores_case = on,
                Some('u') => self.flags.unicode_case = on,
                Some('U') => (self.flags.unicode_classes, self.flags.unicode_case) = (on, on),
                Some('m') => self.flags.multiline = on,
                Some('s') => self.flags.dot_all = on,
                Some('d') => self.flags.unix_lines = on,
                Some('x') => self.flags.comments = on,
                _ => return Err(Invalid("unknown inline flag")),
            }
        }
    }

    /// Parses what follows `[`.
    fn class(&mut self) -> Parsed<Class> {
        let is_negated = self.eat("^");
        // `&&` separates operands, whose intersection is the class.
        let (mut operands, mut operand): (Vec<Class>, Option<Class>) = (Vec::new(), None);
        loop {
            self.skip_comments();
            // A bracket at the start is an ordinary character.
            if (operand.is_some() || !operands.is_empty()) && self.eat("]") {
                break;
            }
            if self.eat("&&") {
                operands.extend(operand.take());
                continue;
            }
            let member = self.class_member()?;
            let operand = operand.get_or_insert_with(Class::empty);
            operand.union(&member);
            self.budget.charge(operand.ranges().len() * RANGE_STEPS)?;
        }
        let mut class = class::negated(Class::empty());
        for operand in operands.iter().chain(&operand) {
            class.intersect(operand);
            self.budget.charge(class.ranges().len())?;
        }
        Ok(if is_negated { class::negated(class) } else { class })
    }

    fn class_member(&mut self) -> Parsed<Class> {
        if let Some((name, rest)) = self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]"))
            && name.len() > 3
            && let Ok(class) = self.property(name)
        {
            self.rest = rest;
            return Ok(class);
        }
        if self.eat("[") {
            return self.deeper(Self::class);
        }
        // A hyphen after a class, as in `[\w-.]`, or before a bracket, is an ordinary character.
        let first = match self.class_character()? {
            Escape::Class(class) => return Ok(class),
            Escape::CodePoint(first) => first,
        };
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.eat("-") {
            return self.range(first, first);
        }
        match self.class_character()? {
            Escape::CodePoint(last) if first <= last => self.range(first, last),
            _ => Err(Invalid("illegal character range")),
        }
    }

    fn class_character(&mut self) -> Parsed<Escape> {
        match self.next().ok_or(Invalid("unclosed character class"))? {
            '\\' => self.escape(),
            c => Ok(Escape::CodePoint(c.into())),
        }
    }

    fn range(&mut self, first: u32, last: u32) -> Parsed<Class> {
        self.folded(class::range(first, last))
    }

    fn property(&mut self, name: &str) -> Parsed<Class> {
        let class = class::property(name, self.flags.unicode_classes, self.budget)?;
        self.folded(class)
    }

    fn folded(&mut self, mut class: Class) -> Parsed<Class> {
        if self.flags.ignores_case {
            class::fold_case(&mut class, self.flags.unicode_case, self.budget)?;
        }
        Ok(class)
    }

    /// Parses what follows a backslash, if it is an escape that a class can't contain.
    fn escape_outside_class(&mut self) -> Parsed<Option<Node>> {
        let before = self.rest;
        let group = match self.next() {
            Some('A' | 'G') => return Ok(Some(Node::Assert(Assertion::Start))),
            Some('z') => return Ok(Some(Node::Assert(Assertion::End))),
            Some('Z') => return Ok(Some(Node::Assert(Assertion::LastLineEnd))),
            Some(c @ ('b' | 'B')) => return Ok(Some(Node::Assert(Assertion::WordBoundary { is_negated: c == 'B' }))),
            Some('R') => {
                let pair = Node::Sequence(vec![self.node(class::ranges("\r\r"))?, self.node(class::ranges("\n\n"))?]);
                return Ok(Some(Node::Alternatives(vec![pair, self.node(class::ranges(VERTICAL_SPACE))?])));
            }
            Some('k') if self.eat("<") => {
                let name = self.group_name()?;
                self.groups.iter().position(|group| *group == name).ok_or(Invalid("unknown group name"))? + 1
            }
            Some(first @ '1'..='9') => {
                // Further digits belong to the number as long as there is such a group.
                let mut group = first as usize - '0' as usize;
                while let Some(digit) = self.rest.chars().next().and_then(|c| c.to_digit(10))
                    && group * 10 + digit as usize <= self.groups.len()
                {
                    group = group * 10 + digit as usize;
                    self.next();
                }
                group
            }
            _ => {
                self.rest = before;
                return Ok(None);
            }
        };
        self.has_back_references = true;
        Ok(Some(Node::BackReference { group, ignores_case: self.flags.ignores_case }))
    }

    /// Parses what follows a backslash.
    fn escape(&mut self) -> Parsed<Escape> {
        let illegal = Invalid("illegal escape sequence");
        let letter = self.next().ok_or(illegal)?;
        let class = match letter {
            'd' | 'D' => self.property("Digit")?,
            'w' | 'W' => self.property("Word")?,
            's' | 'S' => self.property("Space")?,
            'h' | 'H' => class::ranges(HORIZONTAL_SPACE),
            'v' | 'V' => class::ranges(VERTICAL_SPACE),
            'p' | 'P' => {
                let name = if self.eat("{") { self.until('}')?.to_owned() } else { self.next().ok_or(illegal)?.into() };
                self.property(&name)?
            }
            _ => return self.code_point(letter).map(Escape::CodePoint).ok_or(illegal),
        };
        Ok(Escape::Class(if letter.is_ascii_uppercase() { class::negated(class) } else { class }))
    }

    fn code_point(&mut self, letter: char) -> Option<u32> {
        match letter {
            't' => Some(0x09),
            'n' => Some(0x0A),
            'f' => Some(0x0C),
            'r' => Some(0x0D),
            'a' => Some(0x07),
            'e' => Some(0x1B),
            'c' => Some(u32::from(self.next().filter(char::is_ascii)?) ^ 0x40),
            '0' => {
                let digits_max = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
                self.number(self.rest.chars().take(digits_max).take_while(|c| c.is_digit(8)).count(), 8)
            }
            'x' if self.eat("{") => {
                let point = self.number(self.rest.find('}')?, 16).filter(|point| *point <= char::MAX.into())?;
                self.next().map(|_| point)
            }
            'x' => self.number(2, 16),
            'u' => {
                let (unit, after) = (self.number(4, 16)?, self.rest);
                if (0xD800..0xDC00).contains(&unit)
                    && self.eat(r"\u")
                    && let Some(low @ 0xDC00..0xE000) = self.number(4, 16)
                {
                    return Some(0x10000 + ((unit - 0xD800) << 10) + (low - 0xDC00));
                }
                self.rest = after;
                Some(unit)
            }
            _ => (!letter.is_ascii_alphanumeric()).then(|| letter.into()),
        }
    }

    fn number(&mut self, digits: usize, radix: u32) -> Option<u32> {
        let (number, rest) = self.rest.split_at_checked(digits).filter(|(number, _)| !number.starts_with('+'))?;
        self.rest = rest;
        u32::from_str_radix(number, radix).ok()
    }
}
