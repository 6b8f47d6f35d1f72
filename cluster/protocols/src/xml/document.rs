//! A single-pass parser for XML requests. It supports no DTD and only the five predefined entities, and ignores
//! namespaces, as AWS does. roxmltree is not used because it compares all attributes and namespaces pairwise, which
//! takes minutes on a hostile document.

use crate::limits::{ATTRIBUTES_MAX, DEPTH_MAX, ELEMENTS_MAX};
use std::borrow::Cow;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Element<'t> {
    /// The name without its prefix.
    pub name: &'t str,
    /// Attribute names include their prefix, as in `xsi:type`.
    pub attributes: Vec<(&'t str, Cow<'t, str>)>,
    /// The text directly inside the element.
    pub text: String,
    pub children: Vec<Element<'t>>,
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\n')
}

fn local(name: &str) -> &str {
    name.rsplit(':').next().unwrap_or(name)
}

/// Returns the root element, or None if the document is malformed or exceeds the limits.
pub(crate) fn parse(text: &str) -> Option<Element<'_>> {
    let mut rest = text.strip_prefix('\u{FEFF}').unwrap_or(text);
    // The stack of open elements with their qualified names. The first entry represents the document.
    let mut open = vec![("", Element::default())];
    let mut elements = 0;
    while let Some((before, markup)) = rest.split_once('<') {
        unescape(before, &mut open.last_mut()?.1.text)?;
        rest = if let Some(data) = markup.strip_prefix("![CDATA[") {
            let (data, after) = data.split_once("]]>")?;
            open.last_mut()?.1.text.push_str(data);
            after
        } else if let Some(comment) = markup.strip_prefix("!--") {
            comment.split_once("-->")?.1
        } else if let Some(instruction) = markup.strip_prefix('?') {
            instruction.split_once("?>")?.1
        } else if let Some(end) = markup.strip_prefix('/') {
            let (name, after) = end.split_once('>')?;
            let (opened, element) = open.pop()?;
            if opened.is_empty() || opened != name.trim_end_matches(is_space) {
                return None;
            }
            open.last_mut()?.1.children.push(element);
            after
        } else {
            elements += 1;
            let (name, element, is_empty, after) = tag(markup)?;
            if elements > ELEMENTS_MAX || open.len() > DEPTH_MAX {
                return None;
            }
            match is_empty {
                true => open.last_mut()?.1.children.push(element),
                false => open.push((name, element)),
            }
            after
        };
    }
    let (_, mut document) = open.pop()?;
    let whole =
        open.is_empty() && rest.trim_matches(is_space).is_empty() && document.text.trim_matches(is_space).is_empty();
    let root = document.children.pop()?;
    (whole && document.children.is_empty()).then_some(root)
}

/// Parses a start tag after its `<`. Returns the qualified name, the element, whether it is self-closing, and the rest.
fn tag(markup: &str) -> Option<(&str, Element<'_>, bool, &str)> {
    let end = markup.find(|c| is_space(c) || c == '>' || c == '/')?;
    let (name, mut rest) = markup.split_at(end);
    // This also rejects a DTD, which starts with `!`.
    if !name.starts_with(|c: char| c.is_alphabetic() || c == '_') || name.contains(['<', '=', '"', '\'', '&']) {
        return None;
    }
    let mut element = Element { name: local(name), ..Element::default() };
    loop {
        rest = rest.trim_start_matches(is_space);
        if let Some(after) = rest.strip_prefix("/>") {
            return Some((name, element, true, after));
        }
        if let Some(after) = rest.strip_prefix('>') {
            return Some((name, element, false, after));
        }
        let (attribute, value) = rest.split_once('=')?;
        let attribute = attribute.trim_end_matches(is_space);
        let value = value.trim_start_matches(is_space);
        let quote = value.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
        let (value, after) = value[1..].split_once(quote)?;
        let is_name =
            !attribute.is_empty() && !attribute.contains(|c| is_space(c) || matches!(c, '<' | '>' | '"' | '\''));
        if !is_name || value.contains('<') || element.attributes.len() >= ATTRIBUTES_MAX {
            return None;
        }
        let mut text = String::new();
        let value = if value.contains('&') {
            unescape(value, &mut text)?;
            Cow::Owned(text)
        } else {
            Cow::Borrowed(value)
        };
        element.attributes.push((attribute, value));
        rest = after;
    }
}

fn unescape(text: &str, out: &mut String) -> Option<()> {
    let mut pieces = text.split('&');
    out.push_str(pieces.next()?);
    for piece in pieces {
        let (entity, after) = piece.split_once(';')?;
        out.push(match entity {
            "lt" => '<',
            "gt" => '>',
            "amp" => '&',
            "quot" => '"',
            "apos" => '\'',
            entity => {
                let number = entity.strip_prefix('#')?;
                let code = match number.strip_prefix('x') {
                    Some(hexadecimal) => u32::from_str_radix(hexadecimal, 16).ok()?,
                    None => number.parse().ok()?,
                };
                char::from_u32(code)?
            }
        });
        out.push_str(after);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_trees() {
        let text = "\u{FEFF}<?xml version=\"1.0\"?>\n<!-- > --><a:b xmlns:a='u' x = \"1&lt;\">t&#x41;<c/><![CDATA[<&]]><c >&#66;</c ></a:b>\n";
        let root = parse(text).unwrap();
        assert_eq!((root.name, &*root.text), ("b", "tA<&"));
        assert_eq!(root.attributes, [("xmlns:a", "u".into()), ("x", "1<".into())]);
        assert_eq!(root.children.iter().map(|c| (c.name, &*c.text)).collect::<Vec<_>>(), [("c", ""), ("c", "B")]);
    }

    #[test]
    fn what_is_not_well_formed_or_too_large_is_refused() {
        let deep = format!("{}{}", "<a>".repeat(100_000), "</a>".repeat(100_000));
        let wide = format!("<a>{}</a>", "<b/>".repeat(ELEMENTS_MAX));
        let attributes: String = (0..=ATTRIBUTES_MAX).map(|n| format!(" a{n}=''")).collect();
        for bad in [
            "",
            "text",
            "<",
            "<a",
            "<a>",
            "</a>",
            "<a></b>",
            "<a/><b/>",
            "<a>&x;</a>",
            "<a>&amp</a>",
            "<a>&#xD800;</a>",
            "<!DOCTYPE a [<!ENTITY x 'y'>]><a>&x;</a>",
            "<a b></a>",
            "<a b=c/>",
            "<a 'b'='c'",
            "x<a/>",
            "<a/>x",
            "<></>",
            &deep,
            &wide,
            &format!("<a{attributes}/>"),
        ] {
            assert_eq!(parse(bad), None, "{}", bad.chars().take(80).collect::<String>());
        }
    }
}
