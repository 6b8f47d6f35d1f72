//! A decision takes a bounded amount of work, and one that would take more grants nothing.

use breakwater_policy::{Caller, CallerKind, Context, Named, Policy, Question, Sources, Use, decide};
use serde_json::{Value, json};

const ACCOUNT: &str = "111122223333";

fn statement(effect: &str, operator: &str, pattern: &str) -> Value {
    json!({"Effect": effect, "Action": "*", "Resource": "*", "Condition": {operator: {"aws:UserAgent": pattern}}})
}

fn is_allowed(statements: &[Value], user_agent: &str) -> bool {
    let document = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    let policy = Policy::parse(&document, Use::Identity).unwrap();
    let arn = format!("arn:aws:iam::{ACCOUNT}:user/ann");
    let caller = Caller { arn, account: ACCOUNT.to_owned(), kind: CallerKind::User };
    let mut context = Context::default();
    context.set("aws:UserAgent", user_agent);
    let question = Question { caller: &caller, action: "s:Get", resource: "*", account: ACCOUNT, context: &context };
    let identity = [Named { name: "p", policy: &policy }];
    decide(&question, &Sources { identity: &identity, ..Sources::default() }).is_allowed()
}

#[test]
fn a_statement_that_takes_too_long_to_match_grants_nothing() {
    let pattern = format!("*{}b", "a".repeat(5_000));
    let everything = json!({"Effect": "Allow", "Action": "*", "Resource": "*"});
    // Neither text matches. The longer one takes 125 million steps to find that out.
    for (user_agent, expected) in [("a".repeat(5_100), true), ("a".repeat(30_000), false)] {
        assert_eq!(is_allowed(&[statement("Allow", "StringNotLike", &pattern)], &user_agent), expected);
        assert_eq!(is_allowed(&[everything.clone(), statement("Deny", "StringLike", &pattern)], &user_agent), expected);
    }
}

#[test]
fn variables_are_not_expanded_beyond_the_length_of_the_text() {
    let user_agent = "a".repeat(1 << 20);
    // It would expand to 8 GB.
    let pattern = "${aws:UserAgent}".repeat(8_000);
    for operator in ["StringNotEquals", "StringNotLike", "StringNotEqualsIgnoreCase"] {
        assert!(is_allowed(&[statement("Allow", operator, &pattern)], &user_agent), "{operator}");
    }
    assert!(is_allowed(&[statement("Allow", "StringEquals", "${aws:UserAgent}")], &user_agent));
}
