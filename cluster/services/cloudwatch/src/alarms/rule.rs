//! The rules of composite alarms, as `ALARM(cpu) AND NOT OK("disk full")`.

use super::record::State;
use std::collections::BTreeSet;

const DEPTH_MAX: usize = 50;
const ELEMENTS_MAX: usize = 500;
const CHILDREN_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    Is(bool),
    /// A name or an ARN.
    Child(State, String),
    Not(Box<Rule>),
    AlarmsByKey(Vec<Rule>),
    Any(Vec<Rule>),
}

impl Rule {
    pub fn parse(text: &str) -> Result<Rule, String> {
        let mut parser = Parser { rest: text, depth: 0, elements: 0 };
        let rule = parser.any()?;
        match parser.rest.trim().is_empty() {
            true if rule.children().len() > CHILDREN_MAX => {
                Err(format!("AlarmRule has more than {CHILDREN_MAX} children"))
            }
            true => Ok(rule),
            false => Err(parser.syntax_error()),
        }
    }

    pub fn children(&self) -> BTreeSet<&str> {
        match self {
            Rule::Is(_) => BTreeSet::new(),
            Rule::Child(_, name) => BTreeSet::from([name.as_str()]),
            Rule::Not(rule) => rule.children(),
            Rule::AlarmsByKey(all) | Rule::Any(all) => all.iter().flat_map(Rule::children).collect(),
        }
    }

    pub fn holds(&self, state_of: &dyn Fn(&str) -> Option<State>) -> bool {
        match self {
            Rule::Is(is) => *is,
            Rule::Child(state, name) => state_of(name) == Some(*state),
            Rule::Not(rule) => !rule.holds(state_of),
            Rule::AlarmsByKey(all) => all.iter().all(|rule| rule.holds(state_of)),
            Rule::Any(all) => all.iter().any(|rule| rule.holds(state_of)),
        }
    }
}

struct Parser<'t> {
    rest: &'t str,
    depth: usize,
    elements: usize,
}

impl Parser<'_> {
    fn syntax_error(&self) -> String {
        format!("AlarmRule has a syntax error at '{}'", self.rest.trim_start().chars().take(40).collect::<String>())
    }

    fn take(&mut self, word: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(word);
        let ends = |after: &&str| {
            !word.ends_with(char::is_alphabetic) || !after.starts_with(|c: char| c.is_alphanumeric() || c == '_')
        };
        let after = after.filter(ends);
        if let Some(after) = after {
            self.rest = after;
        }
        after.is_some()
    }

    fn any(&mut self) -> Result<Rule, String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err("AlarmRule is nested too deeply".to_owned());
        }
        let mut all = vec![self.all()?];
        while self.take("OR") {
            all.push(self.all()?);
        }
        self.depth -= 1;
        Ok(if all.len() == 1 { all.remove(0) } else { Rule::Any(all) })
    }

    fn all(&mut self) -> Result<Rule, String> {
        let mut all = vec![self.one()?];
        while self.take("AND") {
            all.push(self.one()?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { Rule::AlarmsByKey(all) })
    }

    fn one(&mut self) -> Result<Rule, String> {
        self.elements += 1;
        if self.elements > ELEMENTS_MAX {
            return Err(format!("AlarmRule has more than {ELEMENTS_MAX} elements"));
        }
        if self.take("NOT") {
            self.depth += 1;
            if self.depth > DEPTH_MAX {
                return Err(self.syntax_error());
            }
            let rule = self.one()?;
            self.depth -= 1;
            return Ok(Rule::Not(Box::new(rule)));
        }
        if self.take("(") {
            let rule = self.any()?;
            return if self.take(")") { Ok(rule) } else { Err(self.syntax_error()) };
        }
        for (word, is) in [("TRUE", true), ("FALSE", false)] {
            if self.take(word) {
                return Ok(Rule::Is(is));
            }
        }
        for state in [State::Alarm, State::Ok, State::InsufficientData] {
            if self.take(state.name()) {
                return self.child(state);
            }
        }
        Err(self.syntax_error())
    }

    fn child(&mut self, state: State) -> Result<Rule, String> {
        if !self.take("(") {
            return Err(self.syntax_error());
        }
        let inner = self.rest.trim_start();
        let (name, rest) = match inner.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').ok_or_else(|| self.syntax_error())?,
            None => inner.split_at(inner.find(')').ok_or_else(|| self.syntax_error())?),
        };
        self.rest = rest;
        if name.trim().is_empty() || !self.take(")") {
            return Err(self.syntax_error());
        }
        Ok(Rule::Child(state, name.trim().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn rules_hold_by_their_childrens_states() {
        let state = |name: &str| match name {
            "cpu" => Some(State::Alarm),
            "disk full" => Some(State::Ok),
            "new" => Some(State::InsufficientData),
            _ => None,
        };
        for (text, holds) in [
            ("ALARM(cpu)", true),
            ("ALARM(\"cpu\") AND OK(\"disk full\")", true),
            ("ALARM(cpu) AND NOT OK(disk full)", false),
            ("ALARM(gone) OR INSUFFICIENT_DATA(new)", true),
            ("(ALARM(gone) OR FALSE) AND TRUE", false),
            ("NOT (ALARM(gone))", true),
            ("OK(new) OR ALARM(cpu) AND FALSE", false),
        ] {
            assert_eq!(Rule::parse(text).unwrap().holds(&state), holds, "{text}");
        }
        assert_eq!(Rule::parse("ALARM(a) OR OK(a) OR OK(b)").unwrap().children(), BTreeSet::from(["a", "b"]));
    }

    #[test]
    fn invalid_rules_are_rejected() {
        let many = |count: usize| (0..count).map(|n| format!("ALARM(a{n})")).collect::<Vec<_>>().join(" OR ");
        for text in [
            "",
            "ALARM",
            "ALARM()",
            "ALARM(a",
            "ALARM(a) ALARM(b)",
            "alarm(a)",
            "NOT",
            "(TRUE",
            &"NOT ".repeat(500),
            &"(".repeat(500),
            &many(101),
        ] {
            assert!(Rule::parse(text).is_err(), "{text}");
        }
        assert!(Rule::parse(&many(100)).is_ok());
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, rng_seed: proptest::test_runner::RngSeed::Fixed(4), ..ProptestConfig::default() })]

        #[test]
        fn parsing_never_panics(text in r#"(ALARM|OK|AND|OR|NOT|TRUE|[()"é a]){0,30}"#) {
            let _ = Rule::parse(&text);
        }
    }
}
