//! Search expressions, as `{AWS/EC2,InstanceId} MetricName="CPUUtilization" NOT test`.

use breakwater_metrics::MetricName;
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};

const CHARS_MAX: usize = 1_024;
const DEPTH_MAX: usize = 30;

#[derive(Debug, PartialEq)]
pub struct Search {
    pub namespace: Option<String>,
    /// If set, a metric must have exactly these dimensions.
    dimensions: Option<BTreeSet<String>>,
    terms: Option<Term>,
    /// How many terms are in quotes, and how many aren't.
    exact_terms: usize,
    partial_terms: usize,
}

#[derive(Debug, PartialEq)]
enum Term {
    Any(Vec<Term>),
    All(Vec<Term>),
    Not(Box<Term>),
    /// A text, with the `property=` before it if there is one. It is exact if it is quoted, and otherwise in lower
    /// case.
    Text {
        property: Option<String>,
        text: String,
        is_exact: bool,
    },
}

/// Splits a name at capitals, digits and punctuation. Returns the parts and the complete name, in lower case.
fn tokens(name: &str) -> BTreeSet<String> {
    #[derive(PartialEq, Clone, Copy)]
    enum Class {
        Upper,
        Lower,
        Digit,
        Other,
    }
    let class = |c: char| match c {
        _ if c.is_uppercase() => Class::Upper,
        _ if c.is_alphabetic() => Class::Lower,
        _ if c.is_numeric() => Class::Digit,
        _ => Class::Other,
    };
    let (mut all, mut word, mut before) = (BTreeSet::from([name.to_lowercase()]), String::new(), Class::Other);
    for c in name.chars() {
        let now = class(c);
        let continues = now == before || (before == Class::Upper && now == Class::Lower);
        if !continues && !word.is_empty() {
            all.insert(std::mem::take(&mut word));
        }
        // Of several capitals, the last one begins the word that follows: `CPU`, `Utilization`.
        if continues && now == Class::Lower && before == Class::Upper && word.chars().count() > 1 {
            let first = word.pop();
            all.insert(std::mem::take(&mut word));
            word.extend(first);
        }
        if now != Class::Other {
            word.extend(c.to_lowercase());
        }
        before = now;
    }
    if !word.is_empty() {
        all.insert(word);
    }
    // `AWS/EC2` is found by `ec2` too.
    all.extend(name.split(|c: char| !c.is_alphanumeric()).filter(|part| !part.is_empty()).map(str::to_lowercase));
    all
}

/// The tokens of a metric's names and values, which are computed once for all terms.
type TokenCache<'m> = RefCell<HashMap<&'m str, BTreeSet<String>>>;

impl Term {
    fn accepts<'m>(&self, metric: &'m MetricName, cache: &TokenCache<'m>) -> bool {
        match self {
            Term::Any(all) => all.iter().any(|term| term.accepts(metric, cache)),
            Term::All(all) => all.iter().all(|term| term.accepts(metric, cache)),
            Term::Not(term) => !term.accepts(metric, cache),
            Term::Text { property, text, is_exact } => {
                let matches = |value: &'m str| match is_exact {
                    true => value == text,
                    false => cache.borrow_mut().entry(value).or_insert_with(|| tokens(value)).contains(text),
                };
                let dimension =
                    |expected: &str| metric.dimensions.iter().any(|(name, value)| name == expected && matches(value));
                match property.as_deref() {
                    Some("MetricName") => matches(&metric.name),
                    Some("Namespace") => matches(&metric.namespace),
                    Some(name) => dimension(name),
                    None => {
                        matches(&metric.name)
                            || matches(&metric.namespace)
                            || metric.dimensions.iter().any(|(name, value)| matches(name) || matches(value))
                    }
                }
            }
        }
    }
}

impl Search {
    pub fn parse(text: &str) -> Result<Search, String> {
        let malformed = || "the search expression has a syntax error".to_owned();
        if text.chars().count() > CHARS_MAX {
            return Err(format!("a search expression has at most {CHARS_MAX} characters"));
        }
        let text = text.trim();
        let (schema, rest) = match text.strip_prefix('{') {
            Some(inner) => inner.split_once('}').map(|(schema, rest)| (Some(schema), rest)).ok_or_else(malformed)?,
            None => (None, text),
        };
        let (mut namespace, mut dimensions) = (None, None);
        if let Some(schema) = schema {
            let mut names = schema.split(',').map(|name| name.trim().trim_matches('"').to_owned());
            namespace = names.next().filter(|name| !name.is_empty());
            let others: BTreeSet<String> = names.collect();
            dimensions = Some(others).filter(|others| !others.is_empty());
        }
        let mut parser = Parser { rest, depth: 0, exact_terms: 0, partial_terms: 0 };
        let terms = if rest.trim().is_empty() { None } else { Some(parser.any().ok_or_else(malformed)?) };
        match parser.rest.trim().is_empty() || terms.is_none() {
            true => Ok(Search {
                namespace,
                dimensions,
                terms,
                exact_terms: parser.exact_terms,
                partial_terms: parser.partial_terms,
            }),
            false => Err(malformed()),
        }
    }

    /// The cost of [`Search::accepts`] for this metric, in steps of a [`crate::math::PointBudget`].
    pub fn steps(&self, metric: &MetricName) -> usize {
        let texts = 1 + metric.dimensions.len();
        // Each partial term hashes every text, after they have been cut into tokens once.
        let partial = if self.partial_terms == 0 {
            0
        } else {
            metric.bytes() * (16 + self.partial_terms) / 16 + self.partial_terms * texts
        };
        texts + self.exact_terms * texts / 4 + partial
    }

    pub fn accepts(&self, metric: &MetricName) -> bool {
        let names = || metric.dimensions.iter().map(|(name, _)| name.clone()).collect::<BTreeSet<String>>();
        self.namespace.as_ref().is_none_or(|namespace| *namespace == metric.namespace)
            && self.dimensions.as_ref().is_none_or(|expected| *expected == names())
            && self.terms.as_ref().is_none_or(|terms| terms.accepts(metric, &TokenCache::default()))
    }
}

struct Parser<'t> {
    rest: &'t str,
    depth: usize,
    exact_terms: usize,
    partial_terms: usize,
}

impl Parser<'_> {
    fn peek(&self, word: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(word);
        after.is_some_and(|after| after.is_empty() || after.starts_with([' ', '(', ')']))
    }

    fn take(&mut self, word: &str) -> bool {
        let is_there = self.peek(word);
        if is_there {
            self.rest = self.rest.trim_start().get(word.len()..).unwrap_or_default();
        }
        is_there
    }

    fn any(&mut self) -> Option<Term> {
        self.depth += 1;
        let mut all = vec![self.all()?];
        while self.take("OR") {
            all.push(self.all()?);
        }
        self.depth -= 1;
        Some(if all.len() == 1 { all.remove(0) } else { Term::Any(all) })
    }

    fn all(&mut self) -> Option<Term> {
        let mut all = vec![self.one()?];
        loop {
            let rest = self.rest.trim_start();
            if rest.is_empty() || rest.starts_with(')') || self.peek("OR") {
                return Some(if all.len() == 1 { all.remove(0) } else { Term::All(all) });
            }
            // Adjacent terms are joined by AND.
            self.take("AND");
            all.push(self.one()?);
        }
    }

    fn one(&mut self) -> Option<Term> {
        if self.depth > DEPTH_MAX {
            return None;
        }
        if self.take("NOT") {
            self.depth += 1;
            let term = self.one()?;
            self.depth -= 1;
            return Some(Term::Not(Box::new(term)));
        }
        self.rest = self.rest.trim_start();
        if let Some(inner) = self.rest.strip_prefix('(') {
            self.rest = inner;
            let term = self.any()?;
            self.rest = self.rest.trim_start().strip_prefix(')')?;
            return Some(term);
        }
        let (first, is_exact) = self.text()?;
        match self.rest.strip_prefix('=') {
            Some(rest) => {
                self.rest = rest;
                let (text, is_exact) = self.text()?;
                Some(self.term(Some(first), text, is_exact))
            }
            None => Some(self.term(None, first, is_exact)),
        }
    }

    fn term(&mut self, property: Option<String>, text: String, is_exact: bool) -> Term {
        *(if is_exact { &mut self.exact_terms } else { &mut self.partial_terms }) += 1;
        Term::Text { property, text: if is_exact { text } else { text.to_lowercase() }, is_exact }
    }

    fn text(&mut self) -> Option<(String, bool)> {
        if let Some(quoted) = self.rest.strip_prefix('"') {
            let (text, rest) = quoted.split_once('"')?;
            self.rest = rest;
            return Some((text.to_owned(), true));
        }
        let end = self.rest.find(|c: char| c.is_whitespace() || "()=\"".contains(c)).unwrap_or(self.rest.len());
        let (text, rest) = self.rest.split_at(end);
        self.rest = rest;
        (!text.is_empty()).then(|| (text.to_owned(), false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_types::AccountId;
    use proptest::prelude::*;

    #[test]
    fn terms_match_parts_of_names() {
        let account = AccountId::new("111122223333").unwrap();
        let metric = MetricName::new(&account, "AWS/EC2", "CPUUtilization", &[("InstanceId", "i-0ab12")]);
        for (text, matches) in [
            ("{AWS/EC2,InstanceId} MetricName=\"CPUUtilization\"", true),
            ("{AWS/EC2} utilization", true),
            ("{AWS/EC2,InstanceId,Other}", false),
            ("{AWS/EC2,InstanceId}", true),
            ("cpuutilization", true),
            ("\"cpuutilization\"", false),
            ("util", false),
            ("NOT ec2", false),
            ("(rds OR ec2) instance", true),
            ("ec2 AND NOT InstanceId=\"i-1\"", true),
            ("InstanceId=\"i-0ab12\"", true),
            ("ORDERS OR EC", true),
        ] {
            assert_eq!(Search::parse(text).unwrap().accepts(&metric), matches, "{text}");
        }
    }

    #[test]
    fn invalid_searches_are_rejected() {
        for text in
            ["{AWS/EC2", "(a", "a )", "a OR", "=b", "NOT", &"NOT ".repeat(200), &"(".repeat(1_000), &"a".repeat(2_000)]
        {
            assert!(Search::parse(text).is_err(), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, rng_seed: proptest::test_runner::RngSeed::Fixed(8), ..ProptestConfig::default() })]

        #[test]
        fn parsing_never_panics(text in r#"([a-zé{}()="' ,]|AND|OR|NOT| ){0,40}"#) {
            let _ = Search::parse(&text);
        }
    }
}
