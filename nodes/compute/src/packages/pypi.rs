//! A project's page in pip's index (PEP 503). Instances get a page of our own, which links to the proxy.

use super::url::{encode_segment, is_plain_segment, percent_decode};
use std::fmt::Write;

/// What pip reads from a link, beside its target.
const COPIED_ATTRIBUTES: [&str; 4] =
    ["data-requires-python", "data-yanked", "data-core-metadata", "data-dist-info-metadata"];

pub struct Link<'a> {
    pub file_name: String,
    /// As the source gave it, without the fragment.
    pub reference: String,
    /// The algorithm and the hexadecimal digest.
    hash: Option<(&'a str, &'a str)>,
    /// Their values are still HTML.
    attributes: Vec<(&'a str, &'a str)>,
}

impl Link<'_> {
    pub fn sha256(&self) -> Option<String> {
        self.hash.filter(|(algorithm, _)| *algorithm == "sha256").map(|(_, digest)| digest.to_owned())
    }
}

/// Leaves out links whose file name no route would accept.
pub fn links(page: &str) -> impl Iterator<Item = Link<'_>> {
    let anchors = page.split('<').filter_map(|tag| tag.strip_prefix(['a', 'A'])?.strip_prefix(char::is_whitespace));
    anchors.filter_map(|anchor| {
        let mut attributes = attributes(anchor);
        let (_, href) = *attributes.iter().find(|(name, _)| name.eq_ignore_ascii_case("href"))?;
        attributes.retain(|(name, _)| COPIED_ATTRIBUTES.contains(name));
        let (reference, fragment) = href.split_once('#').unwrap_or((href, ""));
        let is_word = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let hash = fragment.split_once('=').filter(|(algorithm, digest)| is_word(algorithm) && is_word(digest));
        let file_name = percent_decode(reference.split('?').next()?.rsplit('/').next()?);
        is_plain_segment(&file_name).then(|| Link {
            file_name,
            reference: reference.replace("&amp;", "&"),
            hash,
            attributes,
        })
    })
}

/// Parses a tag from after its name up to its `>`.
fn attributes(mut rest: &str) -> Vec<(&str, &str)> {
    let mut found = Vec::new();
    let is_delimiter = |c: char| c.is_whitespace() || c == '>';
    loop {
        rest = rest.trim_start();
        let (name, tail) = rest.split_at(rest.find(|c| is_delimiter(c) || c == '=').unwrap_or(rest.len()));
        if name.is_empty() {
            return found;
        }
        let (value, tail) = match tail.trim_start().strip_prefix('=').map(str::trim_start) {
            None => ("", tail),
            Some(value) if value.starts_with(['"', '\'']) => value[1..].split_once(&value[..1]).unwrap_or_default(),
            Some(value) => value.split_at(value.find(is_delimiter).unwrap_or(value.len())),
        };
        found.push((name, value));
        rest = tail;
    }
}

pub fn rewrite(project: &str, page: &str) -> String {
    let mut out = String::from("<!DOCTYPE html>\n<html><body>\n");
    for link in links(page) {
        let fragment = link.hash.map(|(algorithm, digest)| format!("#{algorithm}={digest}")).unwrap_or_default();
        let _ = write!(out, "<a href=\"/pypi/files/{project}/{}{fragment}\"", encode_segment(&link.file_name));
        for (name, value) in link.attributes {
            let _ = write!(out, " {name}=\"{}\"", value.replace('"', "&quot;"));
        }
        let _ = writeln!(out, ">{}</a>", link.file_name);
    }
    out + "</body></html>\n"
}

/// A target of `tests/fuzz`. A rewritten page offers the same files, and all its links lead to the proxy.
pub fn fuzz_package_index(data: &[u8]) {
    let page = String::from_utf8_lossy(data);
    let base = super::url::Url::parse("https://mirror.example/simple/project/").expect("a URL");
    for url in links(&page).filter_map(|link| base.resolve(&link.reference)) {
        assert!(url.with_suffix(".metadata").location().ends_with(".metadata"));
    }
    let rewritten = rewrite("project", &page);
    let files = |page| links(page).map(|link| (link.sha256(), link.file_name)).collect::<Vec<_>>();
    assert_eq!(files(&rewritten), files(&page));
    assert!(links(&rewritten).all(|link| link.reference.starts_with("/pypi/files/project/")));
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{Rng, SeedableRng};

    #[test]
    fn a_link_keeps_its_hash_and_what_pip_reads() {
        let page = "<abbr href=x><a href=\"../\">up</a><A\nrel=internal href='https://f.example/a-1%2Bcpu.whl?k=1&amp;l=2#sha256=0f' \
                    data-yanked data-requires-python = \">=3.8,&lt;4\">a</A>";
        assert_eq!(links(page).next().unwrap().reference, "https://f.example/a-1%2Bcpu.whl?k=1&l=2");
        let link =
            "<a href=\"/pypi/files/a/a-1%2Bcpu.whl#sha256=0f\" data-yanked=\"\" data-requires-python=\">=3.8,&lt;4\">";
        assert_eq!(
            rewrite("a", page),
            format!("<!DOCTYPE html>\n<html><body>\n{link}a-1+cpu.whl</a>\n</body></html>\n")
        );
    }

    #[test]
    fn every_link_of_any_page_points_to_the_proxy() {
        let parts = [
            "<a ",
            "<a href=",
            "href",
            "=",
            "\"",
            "'",
            ">",
            " ",
            "#",
            "?",
            "/",
            "%2",
            "é",
            "f.whl",
            "data-yanked",
            "http://h/",
        ];
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..5_000 {
            let page: String = (0..rng.random_range(0..20)).map(|_| *parts.choose(&mut rng).unwrap()).collect();
            let rewritten = rewrite("p", &page);
            assert_eq!(links(&rewritten).count(), links(&page).count(), "{page}");
            assert!(
                links(&rewritten).all(|link| link.reference == format!("/pypi/files/p/{}", link.file_name)),
                "{page}"
            );
        }
    }
}
