//! Parses rules, clauses and queries.

use crate::data::Data;
use crate::literals::literal;
use crate::scanner::{Parsed, Scanner};
use crate::syntax::{
    Block, Check, Clause, ClauseKind, Clauses, Comparison, File, Operand, Query, Rule, Step, Variable,
};
use std::collections::HashSet;

/// AWS Config allows 10,000 characters.
const POLICY_BYTES_MAX: usize = 64 << 10;
/// How much of a clause without a custom message its failure quotes.
const QUOTED_CHARS_MAX: usize = 160;

const CHECKS: [(&str, Check); 9] = [
    ("exists", Check::Exists),
    ("empty", Check::Empty),
    ("is_string", Check::IsString),
    ("is_list", Check::IsList),
    ("is_struct", Check::IsStruct),
    ("is_bool", Check::IsBool),
    ("is_int", Check::IsInt),
    ("is_float", Check::IsFloat),
    ("is_null", Check::IsNull),
];

/// The symbol, what it compares, and whether it negates that.
const COMPARISONS: [(&str, Comparison, bool); 6] = [
    ("==", Comparison::Equal, false),
    ("!=", Comparison::Equal, true),
    ("<=", Comparison::LessOrEqual, false),
    (">=", Comparison::GreaterOrEqual, false),
    ("<", Comparison::Less, false),
    (">", Comparison::Greater, false),
];

/// A use of a rule or a variable, which is checked once the whole policy is read.
enum Reference {
    Rule { name: String, arguments: Option<usize> },
    Variable(String),
}

struct Parser<'t> {
    scanner: Scanner<'t>,
    references: Vec<(usize, Reference)>,
    variables: HashSet<String>,
}

pub fn file(text: &str) -> Parsed<File> {
    let mut parser = Parser { scanner: Scanner::new(text), references: Vec::new(), variables: HashSet::new() };
    if text.len() > POLICY_BYTES_MAX {
        return Err(parser.scanner.error_at(0, format!("the policy has more than {POLICY_BYTES_MAX} bytes")));
    }
    let (mut rules, mut outside) = (Vec::new(), Block::default());
    while !parser.scanner.rest().is_empty() {
        match parser.scanner.attempt(|scanner| scanner.keyword("rule").then(|| scanner.name()).flatten()) {
            Some(name) => rules.push(parser.rule(name)?),
            None => parser.statement(&mut outside)?,
        }
    }
    if !outside.clauses.is_empty() {
        let body = Block { variables: Vec::new(), clauses: outside.clauses };
        rules.insert(0, Rule { name: "default".to_owned(), parameters: None, conditions: Vec::new(), body });
    }
    if rules.is_empty() {
        return Err(parser.scanner.expected("a rule"));
    }
    parser.check_references(&rules)?;
    Ok(File { variables: outside.variables, rules })
}

impl Parser<'_> {
    fn check_references(&self, rules: &[Rule]) -> Parsed<()> {
        let defined: HashSet<_> =
            rules.iter().map(|rule| (&rule.name, rule.parameters.as_ref().map(Vec::len))).collect();
        for (at, reference) in &self.references {
            let message = match reference {
                Reference::Rule { name, arguments } if !defined.contains(&(name, *arguments)) => match arguments {
                    Some(count) => format!("there is no rule {name} with {count} parameters"),
                    None => format!("expected an operator after {name}, or a rule of that name"),
                },
                Reference::Variable(name) if !self.variables.contains(name) => format!("there is no variable {name}"),
                Reference::Rule { .. } | Reference::Variable(_) => continue,
            };
            return Err(self.scanner.error_at(*at, message));
        }
        Ok(())
    }

    fn declaration(&mut self) -> Parsed<String> {
        let name = self.scanner.required_name()?;
        self.variables.insert(name.clone());
        Ok(name)
    }

    /// Reads a list after its opening parenthesis.
    fn in_parentheses<T>(&mut self, read: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.scanner.enter()?;
        let mut all = Vec::new();
        while !self.scanner.rest().starts_with(')') && (all.is_empty() || self.scanner.symbol(",")) {
            all.push(read(self)?);
        }
        self.scanner.leave(")").map(|()| all)
    }

    fn rule(&mut self, name: &str) -> Parsed<Rule> {
        let parameters = self.scanner.symbol("(").then(|| self.in_parentheses(Self::declaration)).transpose()?;
        let conditions = if self.scanner.keyword("when") { self.conditions()? } else { Vec::new() };
        Ok(Rule { name: name.to_owned(), parameters, conditions, body: self.block()? })
    }

    /// Reads the clauses between `when` and the block.
    fn conditions(&mut self) -> Parsed<Clauses> {
        self.scanner.enter()?;
        let mut clauses = vec![self.alternatives(true)?];
        while !self.scanner.rest().starts_with('{') {
            clauses.push(self.alternatives(true)?);
        }
        self.scanner.leave("").map(|()| clauses)
    }

    fn block(&mut self) -> Parsed<Block> {
        self.scanner.require("{")?;
        self.scanner.enter()?;
        let mut block = Block::default();
        self.statement(&mut block)?;
        while !self.scanner.rest().is_empty() && !self.scanner.rest().starts_with('}') {
            self.statement(&mut block)?;
        }
        self.scanner.leave("}").map(|()| block)
    }

    fn statement(&mut self, block: &mut Block) -> Parsed<()> {
        if !self.scanner.keyword("let") {
            block.clauses.push(self.alternatives(false)?);
            return Ok(());
        }
        let name = self.declaration()?;
        if !self.scanner.symbol(":=") {
            self.scanner.require("=")?;
        }
        block.variables.push(Variable { name, value: self.operand()? });
        Ok(())
    }

    /// In a condition, a `{` begins the block that depends on it, not a block of the clause.
    fn alternatives(&mut self, is_condition: bool) -> Parsed<Vec<Clause>> {
        let mut all = vec![self.clause(is_condition)?];
        while self.scanner.keyword("or") || self.scanner.symbol("|OR|") {
            all.push(self.clause(is_condition)?);
        }
        Ok(all)
    }

    fn clause(&mut self, is_condition: bool) -> Parsed<Clause> {
        let start = self.scanner.position();
        let kind = self.clause_kind(is_condition)?;
        let source = self.scanner.text[start..self.scanner.at].lines().next().unwrap_or_default();
        let quoted: String = source.chars().take(QUOTED_CHARS_MAX).take_while(|c| *c != '#').collect();
        let mut message = format!("The check failed: {}", quoted.trim_end_matches([' ', '{']));
        if self.scanner.symbol("<<") {
            let rest = &self.scanner.text[self.scanner.at..];
            let (custom, _) =
                rest.split_once(">>").ok_or_else(|| self.scanner.error_at(start, "the message lacks '>>'"))?;
            self.scanner.at += custom.len() + 2;
            message = custom.split_whitespace().collect::<Vec<_>>().join(" ");
        }
        Ok(Clause { kind, message })
    }

    fn clause_kind(&mut self, is_condition: bool) -> Parsed<ClauseKind> {
        if !is_condition {
            if self.scanner.keyword("when") {
                return Ok(ClauseKind::When { conditions: self.conditions()?, body: self.block()? });
            }
            if let Some(name) = self.scanner.attempt(type_name) {
                return self.type_block(name);
            }
        }
        let (is_negated, start) = (self.scanner.negation(), self.scanner.position());
        if let Some(name) = self.scanner.attempt(|scanner| scanner.name().filter(|_| scanner.symbol("("))) {
            let arguments = self.in_parentheses(Self::operand)?;
            return Ok(self.rule_clause(start, name.to_owned(), Some(arguments), is_negated));
        }
        let query = self.query()?;
        if !is_condition && !is_negated {
            let before_block = |scanner: &mut Scanner<'_>| {
                (scanner.negation() && scanner.keyword("empty") && scanner.rest().starts_with('{')).then_some(())
            };
            let is_required = self.scanner.attempt(before_block).is_some();
            if self.scanner.rest().starts_with('{') {
                return Ok(ClauseKind::ForEach { query, is_required, body: self.block()? });
            }
        }
        if let Some((check, negates)) = self.scanner.attempt(check) {
            return Ok(ClauseKind::Check { query, check, is_negated: is_negated != negates });
        }
        if let Some((comparison, negates)) = self.scanner.attempt(comparison) {
            return Ok(ClauseKind::Compare {
                query,
                comparison,
                is_negated: is_negated != negates,
                with: self.operand()?,
            });
        }
        match (query.is_some, query.variable, &query.steps[..]) {
            (false, None, [Step::Key(name)]) => Ok(self.rule_clause(start, name.clone(), None, is_negated)),
            _ => Err(self.scanner.expected("an operator")),
        }
    }

    fn rule_clause(
        &mut self,
        at: usize,
        name: String,
        arguments: Option<Vec<Operand>>,
        is_negated: bool,
    ) -> ClauseKind {
        self.references.push((at, Reference::Rule { name: name.clone(), arguments: arguments.as_ref().map(Vec::len) }));
        ClauseKind::Rule { name, arguments, is_negated }
    }

    /// `AWS::S3::Bucket { … }` stands for `Resources.*[ Type == "AWS::S3::Bucket" ] { … }`.
    fn type_block(&mut self, name: String) -> Parsed<ClauseKind> {
        let conditions = self.scanner.keyword("when").then(|| self.conditions()).transpose()?;
        let body = match self.scanner.rest().starts_with('{') {
            true => self.block()?,
            false => Block { variables: Vec::new(), clauses: vec![vec![self.clause(true)?]] },
        };
        let message = format!("The check failed: {name}");
        let only = |kind| vec![vec![Clause { kind, message: message.clone() }]];
        let path = |steps| Query { is_some: false, variable: None, steps };
        let has_type = ClauseKind::Compare {
            query: path(vec![Step::Key("Type".to_owned())]),
            comparison: Comparison::Equal,
            is_negated: false,
            with: Operand::Literal(Data::Text(name)),
        };
        let filter = Step::Filter { capture: None, clauses: only(has_type) };
        let query = path(vec![Step::Key("Resources".to_owned()), Step::Values { capture: None }, filter]);
        let for_each = ClauseKind::ForEach { query, is_required: false, body };
        Ok(match conditions {
            Some(conditions) => {
                ClauseKind::When { conditions, body: Block { variables: Vec::new(), clauses: only(for_each) } }
            }
            None => for_each,
        })
    }

    fn operand(&mut self) -> Parsed<Operand> {
        if let Some(value) = literal(&mut self.scanner)? {
            return Ok(Operand::Literal(value));
        }
        let start = self.scanner.position();
        if let Some(name) = self.scanner.attempt(|scanner| scanner.name().filter(|_| scanner.symbol("("))) {
            return Err(self.scanner.error_at(start, format!("Guard 2 has no functions, such as {name}")));
        }
        self.query().map(Operand::Query)
    }

    fn variable(&mut self) -> Parsed<Option<String>> {
        let at = self.scanner.position();
        let name = self.scanner.symbol("%").then(|| self.scanner.required_name()).transpose()?;
        self.references.extend(name.clone().map(|name| (at, Reference::Variable(name))));
        Ok(name)
    }

    fn key(&mut self) -> Parsed<Step> {
        let key = self.scanner.string()?.or_else(|| self.scanner.name().map(str::to_owned));
        key.map(Step::Key).ok_or_else(|| self.scanner.expected("a property's name"))
    }

    fn index(&mut self) -> Option<Step> {
        self.scanner.attempt(|scanner| scanner.take_while(|c| c.is_ascii_digit()).parse().ok()).map(Step::Index)
    }

    fn query(&mut self) -> Parsed<Query> {
        let mut query = Query { is_some: self.scanner.keyword("some"), variable: self.variable()?, steps: Vec::new() };
        if query.variable.is_some() {
            // A variable already stands for each of its values.
            self.scanner.symbol("[*]");
        } else if !self.scanner.keyword("this") {
            query.steps.push(self.key()?);
        }
        loop {
            if self.scanner.symbol(".") {
                query.steps.push(self.step_after_dot()?);
            } else if self.scanner.symbol("[") {
                self.scanner.enter()?;
                query.steps.push(self.step_in_brackets()?);
                self.scanner.leave("]")?;
            } else {
                return Ok(query);
            }
        }
    }

    fn step_after_dot(&mut self) -> Parsed<Step> {
        if self.scanner.symbol("*") {
            return Ok(Step::Values { capture: None });
        }
        match self.variable()?.map(Step::KeysOf).or_else(|| self.index()) {
            Some(step) => Ok(step),
            None => self.key(),
        }
    }

    fn step_in_brackets(&mut self) -> Parsed<Step> {
        if self.scanner.symbol("*") {
            return Ok(Step::Elements);
        }
        if let Some(index) = self.index() {
            return Ok(index);
        }
        let is_last = |scanner: &mut Scanner<'_>| scanner.rest().starts_with(']');
        if let Some(key) = self.scanner.attempt(|scanner| scanner.string().ok()?.filter(|_| is_last(scanner))) {
            return Ok(Step::Key(key));
        }
        let capture =
            self.scanner.attempt(|scanner| scanner.name().filter(|_| is_last(scanner) || scanner.symbol("|")));
        let capture = capture.map(str::to_owned);
        self.variables.extend(capture.clone());
        if capture.is_some() && is_last(&mut self.scanner) {
            return Ok(Step::Values { capture });
        }
        let key_comparison =
            self.scanner.attempt(|scanner| scanner.keyword("keys").then(|| comparison(scanner)).flatten());
        if let Some((comparison, is_negated)) = key_comparison {
            return Ok(Step::KeyFilter { capture, comparison, is_negated, with: self.operand()? });
        }
        let mut clauses = vec![self.alternatives(false)?];
        while !self.scanner.rest().is_empty() && !is_last(&mut self.scanner) {
            clauses.push(self.alternatives(false)?);
        }
        Ok(Step::Filter { capture, clauses })
    }
}

fn type_name(scanner: &mut Scanner<'_>) -> Option<String> {
    let mut parts = vec![scanner.name()?];
    while scanner.symbol("::") {
        parts.push(scanner.name()?);
    }
    (parts.len() > 1).then(|| parts.join("::"))
}

fn check(scanner: &mut Scanner<'_>) -> Option<(Check, bool)> {
    let is_negated = scanner.negation();
    CHECKS.iter().find(|(word, _)| scanner.keyword(word)).map(|(_, check)| (*check, is_negated))
}

fn comparison(scanner: &mut Scanner<'_>) -> Option<(Comparison, bool)> {
    if scanner.rest().starts_with("<<") {
        return None;
    }
    if let Some((_, comparison, is_negated)) = COMPARISONS.iter().find(|(symbol, ..)| scanner.symbol(symbol)) {
        return Some((*comparison, *is_negated));
    }
    let is_negated = scanner.negation();
    scanner.keyword("in").then_some((Comparison::In, is_negated))
}
