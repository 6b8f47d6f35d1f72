//! Finds the reason that a program exited in its log.

use serde_json::Value;

/// Returns the last error in a log. Lines are JSON, except for panics and startup errors such as `dynamo-node: …`.
pub fn last_error(log: &str, program: &str) -> Option<String> {
    log.lines().rev().find_map(|line| {
        if let Some(words) = line.strip_prefix(program).and_then(|rest| rest.strip_prefix(": ")) {
            return Some(words.to_owned());
        }
        if line.contains(" panicked at ") {
            return Some(line.to_owned());
        }
        let entry: Value = serde_json::from_str(line).ok()?;
        if entry["level"] != "ERROR" {
            return None;
        }
        let fields = &entry["fields"];
        let texts = [&fields["message"], &fields["error"]];
        let texts: Vec<&str> = texts.into_iter().filter_map(Value::as_str).collect();
        (!texts.is_empty()).then(|| texts.join(": "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_error_is_found_in_any_form() {
        let logged = |level: &str, message: &str| {
            serde_json::json!({"level": level, "fields": {"message": message, "error": "no space left"}}).to_string()
        };
        let log =
            [logged("ERROR", "first"), logged("ERROR", "can't open the store"), logged("INFO", "ends")].join("\n");
        assert_eq!(last_error(&log, "edge-node").as_deref(), Some("can't open the store: no space left"));
        let log = format!("{log}\nedge-node: front: is missing\n\n");
        assert_eq!(last_error(&log, "edge-node").as_deref(), Some("front: is missing"));
        assert_eq!(last_error(&logged("INFO", "ready"), "edge-node"), None);
    }
}
