//! Compares the patterns of policies, in which `*` stands for any text and `?` for one character.

/// Whether the first pattern matches everything that the second does. It may miss that for unusual pairs, such as `*?`
/// and `?*`.
pub fn covers(pattern: &str, other: &str) -> bool {
    align(pattern.as_bytes(), other.as_bytes(), false)
}

/// Whether some text matches both patterns.
pub fn overlaps(pattern: &str, other: &str) -> bool {
    align(pattern.as_bytes(), other.as_bytes(), true)
}

/// Takes time in proportion to the product of the lengths. The wildcards of `right` match only if `is_symmetric`.
fn align(left: &[u8], right: &[u8], is_symmetric: bool) -> bool {
    let is_star = |j: usize| is_symmetric && right.get(j) == Some(&b'*');
    // `row[j]` is whether the rest of `left` from the current position aligns with the rest of `right` from `j`.
    let (mut row, mut next) = (vec![false; right.len() + 1], vec![false; right.len() + 1]);
    for i in (0..=left.len()).rev() {
        std::mem::swap(&mut row, &mut next);
        for j in (0..=right.len()).rev() {
            row[j] = match (left.get(i), right.get(j)) {
                (None, None) => true,
                (Some(b'*'), other) => next[j] || other.is_some() && row[j + 1],
                (own, _) if is_star(j) => row[j + 1] || own.is_some() && next[j],
                (Some(own), Some(other)) => {
                    (own == other || *own == b'?' && *other != b'*' || is_symmetric && *other == b'?') && next[j + 1]
                }
                _ => false,
            };
        }
    }
    row[0]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all strings over an alphabet, up to a length.
    fn strings(alphabet: &str, length: usize) -> Vec<String> {
        let mut all = vec![String::new()];
        if length > 0 {
            let shorter = strings(alphabet, length - 1);
            all.extend(alphabet.chars().flat_map(|first| shorter.iter().map(move |rest| format!("{first}{rest}"))));
        }
        all
    }

    fn is_match(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern.split_first(), text.split_first()) {
            (Some((b'*', rest)), _) => (0..=text.len()).any(|skipped| is_match(rest, &text[skipped..])),
            (Some((own, rest)), Some((other, text))) => (own == other || *own == b'?') && is_match(rest, text),
            (own, other) => own.is_none() && other.is_none(),
        }
    }

    #[test]
    fn comparisons_agree_with_the_sets_of_matching_texts() {
        let texts = strings("ab", 6);
        let matching = |pattern: String| {
            let set: Vec<bool> = texts.iter().map(|text| is_match(pattern.as_bytes(), text.as_bytes())).collect();
            (pattern, set)
        };
        let patterns: Vec<_> = strings("ab*?", 3).into_iter().map(matching).collect();
        for (left, left_set) in &patterns {
            for (right, right_set) in &patterns {
                let pairs = || left_set.iter().zip(right_set);
                assert_eq!(overlaps(left, right), pairs().any(|(one, other)| *one && *other), "{left} {right}");
                let is_superset = pairs().all(|(one, other)| *one || !*other);
                let is_exact = !right.contains(['*', '?']) || left == right;
                assert!(covers(left, right) == is_superset || is_superset && !is_exact, "{left} {right}");
            }
        }
    }
}
