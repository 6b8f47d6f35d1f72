//! The ways to refer to a parameter: by name or ARN, with or without a leading slash, and with a version or a label.

use super::public;
use breakwater_types::Scope;

/// `name` and `/name` have the same ARN.
pub fn arn(scope: &Scope, name: &str) -> String {
    if public::is_public(name) {
        return public::arn(scope, name);
    }
    scope.arn("ssm", &format!("parameter/{}", name.strip_prefix('/').unwrap_or(name)))
}

/// Splits a name or an ARN into the parameter's name and the version or label that may follow it.
pub fn parse<'n>(scope: &Scope, id: &'n str) -> (String, Option<&'n str>) {
    let id = id.strip_prefix(&public::arn(scope, "")).filter(|name| public::is_public(name)).unwrap_or(id);
    let (rest, is_arn) = match id.strip_prefix(&arn(scope, "")) {
        Some(rest) => (rest, true),
        // An ARN of another account or Region matches no parameter.
        None if id.starts_with("arn:aws:") => return (id.to_owned(), None),
        None => (id, false),
    };
    let (name, selector) = rest.split_once(':').map_or((rest, None), |(name, selector)| (name, Some(selector)));
    (if is_arn && name.contains('/') { format!("/{name}") } else { name.to_owned() }, selector)
}

/// Returns the other spelling of a name that has the same ARN: with a leading slash, or without it.
pub fn alternate(name: &str) -> Option<String> {
    match name.strip_prefix('/') {
        Some(rest) => (!rest.contains('/')).then(|| rest.to_owned()),
        None => Some(format!("/{name}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_named_by_name_version_label_and_arn() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let foreign = "arn:aws:ssm:us-east-1:444455556666:parameter/db";
        for (id, name, selector) in [
            ("/app/db", "/app/db", None),
            ("db:3", "db", Some("3")),
            ("arn:aws:ssm:us-east-1:111122223333:parameter/app/db:live", "/app/db", Some("live")),
            ("arn:aws:ssm:us-east-1:111122223333:parameter/db", "db", None),
            (foreign, foreign, None),
        ] {
            assert_eq!(parse(&scope, id), (name.to_owned(), selector));
        }
        assert_eq!(arn(&scope, "/app/db"), "arn:aws:ssm:us-east-1:111122223333:parameter/app/db");
        // Otherwise a policy on the ARN could be bypassed.
        for name in ["db", "/db", "//db", "app/db", "/app/db", "/", ""] {
            assert!(alternate(name).is_none_or(|other| arn(&scope, &other) == arn(&scope, name)), "{name}");
        }
    }
}
