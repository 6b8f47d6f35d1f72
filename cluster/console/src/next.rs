//! Validates the page to return to after sign-in. Any link can supply this value, so only GET pages of this console are
//! accepted.

/// The allowed pages. Sign-in, sign-out and POST targets are excluded.
const PAGES: [&str; 32] = [
    "users",
    "user",
    "roles",
    "role",
    "tables",
    "table",
    "databases",
    "database",
    "caches",
    "cache",
    "dax",
    "monitoring",
    "metrics",
    "alarm",
    "dashboard",
    "compliance",
    "rule",
    "buckets",
    "bucket",
    "topics",
    "topic",
    "stacks",
    "stack",
    "kms-keys",
    "kms-key",
    "secrets",
    "secret",
    "parameters",
    "parameter",
    "events",
    "event",
    "password",
];
/// Longer targets are ignored, because the target is also stored in an encrypted cookie.
const BYTES_MAX: usize = 1_000;

/// Returns the target if it is an allowed address below [`super::PATH`].
pub fn page(target: &str) -> Option<&str> {
    let path = target.split_once('?').map_or(target, |(path, _)| path);
    let plain = |b: u8| b.is_ascii_graphic() && !matches!(b, b'\\' | b'#' | b'"' | b'<' | b'>');
    (target.len() <= BYTES_MAX && PAGES.contains(&path) && target.bytes().all(plain)).then_some(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_console_pages_are_return_targets() {
        for ours in
            ["users", "user?name=ann%2Bx", "events?by=EventName&value=a%20b&from=2026-11-24&to=", "event?id=//x"]
        {
            assert_eq!(page(ours), Some(ours));
        }
        let long = format!("user?name={}", "a".repeat(BYTES_MAX));
        for other in [
            "",
            "/",
            "?",
            "//evil.example",
            "///evil.example",
            "/users",
            "https://evil.example",
            "https:users",
            "users/",
            "javascript:alert(1)",
            "\\\\evil.example",
            "/\\evil.example",
            "users\\",
            "@evil.example",
            ".evil.example",
            "../",
            "../x",
            "users/../../x",
            "users%2f..",
            "Users",
            "users#x",
            "user?name=a b",
            "user?name=a\r\nX: y",
            "user?name=\u{e4}",
            "\tusers",
            " users",
            "sign-in",
            "sign-out",
            "key/create",
            "style.css",
            &long,
        ] {
            assert_eq!(page(other), None, "{other:?}");
        }
    }
}
