//! Parses the string of `Fn::Sub`.

use crate::{TemplateError, invalid};

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Part<'t> {
    Text(&'t str),
    /// `${Name}` or `${Name.Attribute}`.
    Name(&'t str),
}

/// `${!Name}` stands for `${Name}`.
pub(crate) fn parts(text: &str) -> Result<Vec<Part<'_>>, TemplateError> {
    let (mut parts, mut rest) = (Vec::new(), text);
    while let Some(begin) = rest.find("${") {
        let Some(end) = rest[begin..].find('}').map(|end| begin + end) else { break };
        let name = &rest[begin + 2..end];
        if let Some(literal) = name.strip_prefix('!') {
            parts.extend([Part::Text(&rest[..begin]), Part::Text("${"), Part::Text(literal), Part::Text("}")]);
        } else {
            let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, ':' | '.' | '_' | '-');
            if name.trim().is_empty() || !name.trim().chars().all(is_name) {
                return invalid(
                    "Template error: variable names in Fn::Sub syntax must contain only alphanumeric characters, underscores, \
                     periods, and colons",
                );
            }
            parts.extend([Part::Text(&rest[..begin]), Part::Name(name.trim())]);
        }
        rest = &rest[end + 1..];
    }
    parts.push(Part::Text(rest));
    parts.retain(|part| *part != Part::Text(""));
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_literals_and_dollars() {
        let all = parts("a${B}$${C.D}${!E}$ {F}${").unwrap();
        let expected = [
            Part::Text("a"),
            Part::Name("B"),
            Part::Text("$"),
            Part::Name("C.D"),
            Part::Text("${"),
            Part::Text("E"),
            Part::Text("}"),
            Part::Text("$ {F}${"),
        ];
        assert_eq!(all, expected);
        assert!(parts("${a b}").is_err());
    }
}
