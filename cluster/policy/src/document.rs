//! A policy document, read whole or refused in AWS's words.

use crate::condition::{Bad, Condition};
use crate::json::Json;
use crate::pattern::{ArnPattern, Pattern};
use crate::principal::{self, PrincipalIds, Principals, USER_ID};
use crate::validate;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Allow,
    Deny,
}

/// Where a document is to be used: what it may and must hold differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Of a user, group or role, a session policy: names no principal.
    Identity,
    /// The same, but of the newest version of the language: what is to become a managed policy.
    Managed,
    /// Of a resource: names principals.
    Resource,
    /// The same, but statements may share a `Sid`, as S3 allows.
    Bucket,
    /// Who may assume a role: names principals, and no resource.
    Trust,
}

/// Whether a document was accepted before: then it has to stay readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    New,
    Stored,
}

/// AWS's message for a MalformedPolicyDocument.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub String);

const SYNTAX: &str = "Syntax errors in policy.";

impl Malformed {
    /// AWS's sentence, followed by what is wrong and where.
    fn syntax(detail: impl std::fmt::Display) -> Self {
        Malformed(format!("{SYNTAX} {detail}."))
    }
    /// Names the statement, counted from 1, in a syntax error.
    fn in_statement(self, index: usize) -> Self {
        match self.0.strip_prefix(SYNTAX) {
            Some(detail) => Malformed(format!("{SYNTAX} Statement {}:{detail}", index + 1)),
            None => self,
        }
    }
    pub(crate) fn legacy() -> Self {
        Malformed("The policy failed legacy parsing".to_owned())
    }
}

/// `Action` or `NotAction`, `Resource` or `NotResource`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Clause<T> {
    pub(crate) not: bool,
    pub(crate) any: Vec<T>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    pub sid: Option<String>,
    pub effect: Effect,
    pub(crate) actions: Clause<Pattern>,
    /// None in a policy of a resource that leaves it out: that resource.
    pub(crate) resources: Option<Clause<ArnPattern>>,
    pub(crate) principals: Option<Principals>,
    pub(crate) conditions: Vec<Condition>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    pub id: Option<String>,
    pub statements: Vec<Statement>,
}

/// A statement as it was written, its shape checked.
pub(crate) struct Raw<'a> {
    pub(crate) sid: Option<&'a str>,
    effect: &'a str,
    principal: Option<(bool, &'a Json)>,
    pub(crate) actions: Option<(bool, Vec<&'a str>)>,
    pub(crate) resources: Option<(bool, Vec<&'a str>)>,
    conditions: Vec<(&'a str, &'a str, &'a Json)>,
}

fn text<'a>(element: &str, json: &'a Json) -> Result<&'a str, Malformed> {
    match json {
        Json::Text(text) => Ok(text),
        _ => Err(Malformed::syntax(format_args!("{element} has a value that is not a string"))),
    }
}

fn texts<'a>(element: &str, json: &'a Json) -> Result<Vec<&'a str>, Malformed> {
    json.each().iter().map(|one| text(element, one)).collect()
}

/// Sets what may be set once: `X` and `NotX` exclude each other.
fn once<T>(element: &str, place: &mut Option<T>, value: T) -> Result<(), Malformed> {
    let element = element.trim_start_matches("Not");
    match place.replace(value) {
        None => Ok(()),
        Some(_) => Err(Malformed::syntax(format_args!("{element} and Not{element} exclude each other"))),
    }
}

fn unknown_element(name: &str) -> Malformed {
    Malformed::syntax(format_args!("Unknown element \"{name:.64}\""))
}

fn raw_conditions(json: &Json) -> Result<Vec<(&str, &str, &Json)>, Malformed> {
    let Json::Map(operators) = json else { return Err(Malformed::syntax("Condition must be an object")) };
    let mut conditions = Vec::new();
    for (operator, keys) in operators {
        let Json::Map(keys) = keys else {
            return Err(Malformed::syntax(format_args!("The condition {operator:.64} must be an object")));
        };
        conditions.extend(keys.iter().map(|(key, values)| (operator.as_str(), key.as_str(), values)));
    }
    Ok(conditions)
}

impl<'a> Raw<'a> {
    fn read(json: &'a Json) -> Result<Raw<'a>, Malformed> {
        let Json::Map(elements) = json else { return Err(Malformed::syntax("A statement must be an object")) };
        let (mut sid, mut effect, mut principal, mut actions, mut resources) = (None, None, None, None, None);
        let mut conditions = Vec::new();
        for (name, value) in elements {
            match name.as_str() {
                "Sid" => sid = Some(text(name, value)?),
                "Effect" => effect = Some(text(name, value)?),
                "Principal" => once(name, &mut principal, (false, value))?,
                "NotPrincipal" => once(name, &mut principal, (true, value))?,
                "Action" => once(name, &mut actions, (false, texts(name, value)?))?,
                "NotAction" => once(name, &mut actions, (true, texts(name, value)?))?,
                "Resource" => once(name, &mut resources, (false, texts(name, value)?))?,
                "NotResource" => once(name, &mut resources, (true, texts(name, value)?))?,
                "Condition" => conditions = raw_conditions(value)?,
                _ => return Err(unknown_element(name)),
            }
        }
        let effect =
            effect.filter(|effect| effect.eq_ignore_ascii_case("allow") || effect.eq_ignore_ascii_case("deny"));
        let effect = effect.ok_or_else(|| Malformed::syntax("Effect must be Allow or Deny"))?;
        Ok(Raw { sid, effect, principal, actions, resources, conditions })
    }

    fn compile(self, variables: bool) -> Result<Statement, Malformed> {
        let effect = if self.effect == "Allow" { Effect::Allow } else { Effect::Deny };
        let (not, any) = self.actions.unwrap_or_default();
        let actions = Clause { not, any: any.into_iter().map(Pattern::folded).collect() };
        let resources = match self.resources {
            None => None,
            Some((not, any)) => {
                let any = any.into_iter().map(|arn| ArnPattern::of_resource(arn, variables));
                let any = any.collect::<Result<_, _>>().map_err(|_| Malformed::legacy())?;
                Some(Clause { not, any })
            }
        };
        let principals = match self.principal {
            None => None,
            Some((not, names)) => Some(Principals::parse(names, not).map_err(|bad| match bad {
                principal::Bad::Syntax => {
                    Malformed::syntax(r#"Principal must be "*" or an object of principals by type"#)
                }
                principal::Bad::Invalid(name) => Malformed(format!("Invalid principal in policy: {name}")),
            })?),
        };
        let conditions = self.conditions.into_iter().map(|(operator, key, values)| {
            Condition::parse(operator, key, values, variables).map_err(|bad| match bad {
                Bad::Operator => Malformed(format!("Invalid Condition type : {operator}.")),
                Bad::Value => Malformed::legacy(),
            })
        });
        let conditions = conditions.collect::<Result<_, _>>()?;
        Ok(Statement { sid: self.sid.map(str::to_owned), effect, actions, resources, principals, conditions })
    }
}

impl Policy {
    /// Reads a document that a caller brings for this use. It refuses more than [`Policy::parse`]: what AWS refuses, but
    /// earlier versions have stored.
    pub fn parse_new(document: &str, used: Use) -> Result<Policy, Malformed> {
        // Editors on Windows write one, and don't show it.
        if document.starts_with('\u{feff}') {
            let cause = "the document begins with a byte order mark (U+FEFF). Save it as UTF-8 without one.";
            return Err(Malformed(format!("Syntax errors in policy: {cause}")));
        }
        Self::read(document, used, Age::New)
    }

    /// Reads a stored document for this use.
    pub fn parse(document: &str, used: Use) -> Result<Policy, Malformed> {
        Self::read(document, used, Age::Stored)
    }

    fn read(document: &str, used: Use, age: Age) -> Result<Policy, Malformed> {
        let json: Json =
            serde_json::from_str(document).map_err(|e| Malformed::syntax(format_args!("Invalid JSON: {e}")))?;
        let Json::Map(elements) = &json else { return Err(Malformed::syntax("A policy must be an object")) };
        let (mut version, mut id, mut statements) = (None, None, None);
        for (name, value) in elements {
            match name.as_str() {
                "Version" => version = Some(text(name, value)?),
                "Id" => id = Some(text(name, value)?.to_owned()),
                "Statement" => statements = Some(value),
                _ => return Err(unknown_element(name)),
            }
        }
        let variables = match version {
            Some("2012-10-17") => true,
            Some("2008-10-17") | None => false,
            Some(_) => return Err(Malformed::syntax("Version must be 2012-10-17 or 2008-10-17")),
        };
        let (used, managed) = match used {
            Use::Managed => (Use::Identity, true),
            other => (other, false),
        };
        let statements = match statements {
            Some(one @ Json::Map(_)) => std::slice::from_ref(one),
            Some(Json::List(many)) if !many.is_empty() => many,
            _ => return Err(Malformed::syntax("Statement must be an object or a list of at least one")),
        };
        let raw = statements.iter().enumerate().map(|(index, one)| Raw::read(one).map_err(|e| e.in_statement(index)));
        let raw = raw.collect::<Result<Vec<_>, _>>()?;
        for statement in &raw {
            match (used, &statement.principal, &statement.resources) {
                (Use::Identity, Some(_), _) => {
                    return Err(Malformed("Policy document should not specify a principal.".to_owned()));
                }
                (Use::Resource | Use::Bucket | Use::Trust, None, _) => {
                    return Err(Malformed("Missing required field Principal".to_owned()));
                }
                (Use::Trust, _, Some(_)) => return Err(Malformed("Has prohibited field Resource".to_owned())),
                // As AWS: it would trust everybody but a few, of any account.
                (Use::Trust, Some((true, _)), _) => {
                    return Err(Malformed("Has prohibited field NotPrincipal".to_owned()));
                }
                (Use::Resource | Use::Bucket, Some((true, _)), _) if statement.effect.eq_ignore_ascii_case("allow") => {
                    return Err(Malformed("Allow with NotPrincipal is not allowed.".to_owned()));
                }
                _ => {}
            }
        }
        // AWS takes any version everywhere else; in older ones variables are text.
        if managed && !variables {
            return Err(Malformed("Policy document must be version 2012-10-17 or greater.".to_owned()));
        }
        if raw.iter().any(|statement| !["Allow", "Deny"].contains(&statement.effect)) {
            return Err(Malformed::legacy());
        }
        validate::statements(&raw, used, age)?;
        let statements = raw.into_iter().enumerate();
        let statements = statements.map(|(index, one)| one.compile(variables).map_err(|e| e.in_statement(index)));
        Ok(Policy { id, statements: statements.collect::<Result<_, _>>()? })
    }

    /// Makes the principals that have an entry in `ids` match by their unique id instead of their ARN.
    #[must_use]
    pub fn bound_to(mut self, ids: &PrincipalIds) -> Policy {
        for principals in self.statements.iter_mut().filter_map(|statement| statement.principals.as_mut()) {
            principals.bind(ids);
        }
        self
    }
}

impl Policy {
    /// Whether a decision by it may depend on the context: it has conditions or variables.
    pub fn asks(&self) -> bool {
        self.keys().next().is_some()
    }

    /// About the memory that it takes, which is much more than its text does.
    pub fn bytes(&self) -> usize {
        let statements = self.statements.iter().map(|statement| {
            let actions = statement.actions.any.iter().map(Pattern::bytes).sum::<usize>();
            let resources = statement.resources.iter().flat_map(|clause| &clause.any);
            let conditions = statement.conditions.iter().map(Condition::bytes).sum::<usize>();
            let principals = statement.principals.as_ref().map_or(0, Principals::bytes);
            let sid = statement.sid.as_ref().map_or(0, String::len);
            let resources = resources.map(ArnPattern::bytes).sum::<usize>();
            size_of::<Statement>() + sid + actions + resources + principals + conditions
        });
        size_of::<Policy>() + self.id.as_ref().map_or(0, String::len) + statements.sum::<usize>()
    }

    /// The condition keys that a decision by it may depend on: of conditions, and of variables anywhere.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.statements.iter().flat_map(|statement| {
            let resources =
                statement.resources.iter().flat_map(|clause| &clause.any).flat_map(|arn| arn.variables(true));
            let conditions =
                statement.conditions.iter().flat_map(|one| std::iter::once(one.key()).chain(one.variables(true)));
            let user_id = statement.principals.as_ref().is_some_and(Principals::is_bound).then_some(USER_ID);
            resources.chain(conditions).chain(user_id)
        })
    }
}

impl Statement {
    /// The condition keys that it asks for.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.conditions.iter().map(Condition::key)
    }
}
