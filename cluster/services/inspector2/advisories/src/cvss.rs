//! The base score of a CVSS 3 vector, by section 7 of the CVSS 3.1 specification. OSV records have only the vector.

use crate::Cvss;

const VECTOR_BYTES_MAX: usize = 200;

pub fn parse(vector: &str) -> Option<Cvss> {
    let is_plain = vector.len() <= VECTOR_BYTES_MAX && vector.bytes().all(|c| c.is_ascii_graphic());
    if !is_plain || !(vector.starts_with("CVSS:3.0/") || vector.starts_with("CVSS:3.1/")) {
        return None;
    }
    let metric = |name: &str| vector.split('/').find_map(|part| part.strip_prefix(name)?.strip_prefix(':'));
    let weight = |name: &str, weights: &[(&str, f64)]| {
        let value = metric(name)?;
        weights.iter().find(|(letter, _)| *letter == value).map(|(_, weight)| *weight)
    };
    let scope = weight("S", &[("U", 1.0), ("C", 1.08)])?;
    let is_scope_changed = metric("S") == Some("C");
    let (low, high) = if is_scope_changed { (0.68, 0.5) } else { (0.62, 0.27) };
    let exploitability = 8.22
        * weight("AV", &[("N", 0.85), ("A", 0.62), ("L", 0.55), ("P", 0.2)])?
        * weight("AC", &[("L", 0.77), ("H", 0.44)])?
        * weight("PR", &[("N", 0.85), ("L", low), ("H", high)])?
        * weight("UI", &[("N", 0.85), ("R", 0.62)])?;
    let unharmed = |name| weight(name, &[("H", 0.56), ("L", 0.22), ("N", 0.0)]).map(|loss| 1.0 - loss);
    let loss = 1.0 - unharmed("C")? * unharmed("I")? * unharmed("A")?;
    let impact = if is_scope_changed { 7.52 * (loss - 0.029) - 3.25 * (loss - 0.02).powi(15) } else { 6.42 * loss };
    let score = if impact > 0.0 { (scope * (impact + exploitability)).min(10.0) } else { 0.0 };
    // Rounding to five decimals first keeps floating-point errors from raising the score.
    let score_tenths = ((score * 100_000.0).round() as u32).div_ceil(10_000) as u8;
    Some(Cvss { vector: vector.to_owned(), score_tenths })
}

#[cfg(test)]
mod tests {
    #[test]
    fn vectors_have_their_published_scores() {
        let score = |metrics: &str| super::parse(&format!("CVSS:3.1/{metrics}")).map(|cvss| cvss.score_tenths);
        assert_eq!(score("AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H"), Some(98));
        assert_eq!(score("AV:N/AC:L/PR:N/UI:N/S:C/C:H/I:H/A:H"), Some(100));
        assert_eq!(score("AV:N/AC:L/PR:N/UI:R/S:C/C:L/I:L/A:N"), Some(61));
        assert_eq!(score("AV:L/AC:L/PR:L/UI:N/S:U/C:N/I:N/A:H"), Some(55));
        assert_eq!(score("AV:N/AC:L/PR:N/UI:N/S:U/C:N/I:N/A:N"), Some(0));
        assert_eq!(score("AV:N/AC:L"), None);
    }
}
