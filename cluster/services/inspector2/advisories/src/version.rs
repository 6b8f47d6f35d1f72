//! Debian's order of versions. The crate `debversion` would turn on all of `regex`'s features for every node.

use std::cmp::Ordering;

/// Compares `[epoch:]upstream[-revision]` as dpkg does. Any text has a place in the order.
pub fn compare_versions(a: &str, b: &str) -> Ordering {
    let mut parts =
        split_version(a).into_iter().zip(split_version(b)).map(|(a, b)| compare_part(a.as_bytes(), b.as_bytes()));
    parts.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// Returns the epoch, the upstream version and the revision. A missing part is empty.
pub fn split_version(version: &str) -> [&str; 3] {
    let (epoch, rest) = version.split_once(':').unwrap_or(("", version));
    let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, ""));
    [epoch, upstream, revision]
}

/// A part alternates between text and numbers. Numbers may have any length.
fn compare_part(mut a: &[u8], mut b: &[u8]) -> Ordering {
    while !a.is_empty() || !b.is_empty() {
        let (text_a, text_b) = (take(&mut a, |c| !c.is_ascii_digit()), take(&mut b, |c| !c.is_ascii_digit()));
        let by_text = weights(text_a).cmp(weights(text_b));
        let (number_a, number_b) = (take_number(&mut a), take_number(&mut b));
        let order = by_text.then(number_a.len().cmp(&number_b.len())).then(number_a.cmp(number_b));
        if order.is_ne() {
            return order;
        }
    }
    Ordering::Equal
}

/// A tilde comes before the end of the text, and letters come before other characters.
fn weights(text: &[u8]) -> impl Iterator<Item = i32> {
    let weight = |c: &u8| match c {
        b'~' => -1,
        c if c.is_ascii_alphabetic() => i32::from(*c),
        c => i32::from(*c) + 256,
    };
    text.iter().map(weight).chain([0])
}

fn take_number<'t>(text: &mut &'t [u8]) -> &'t [u8] {
    take(text, |c| *c == b'0');
    take(text, u8::is_ascii_digit)
}

fn take<'t>(text: &mut &'t [u8], accepts: impl Fn(&u8) -> bool) -> &'t [u8] {
    let (taken, rest) = text.split_at(text.iter().take_while(|c| accepts(c)).count());
    *text = rest;
    taken
}
