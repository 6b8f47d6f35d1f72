//! Access strings, which define a user's permissions in Redis's ACL syntax.

use crate::prelude::*;

/// The commands of Redis 7.0, with their subcommands.
const COMMANDS: &str = include_str!("commands.txt");
const CATEGORIES: &str = "all keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast slow \
                          blocking dangerous connection transaction scripting";
const KEYWORDS: &str = "on off allkeys resetkeys allchannels resetchannels allcommands nocommands";
const CHARS_MAX: usize = 8_192;

fn contains_word(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|entry| entry == word)
}

/// Passwords and selectors aren't allowed in an access string.
fn is_rule(word: &str) -> bool {
    let pattern = ["~", "&", "%R~", "%W~", "%RW~"].iter().find_map(|prefix| word.strip_prefix(prefix));
    if let Some(pattern) = pattern {
        return !pattern.is_empty() && pattern.chars().all(|c| c.is_ascii_graphic());
    }
    match word.strip_prefix(['+', '-']) {
        Some(identifier) => match identifier.strip_prefix('@') {
            Some(category) => contains_word(CATEGORIES, category),
            None => contains_word(COMMANDS, &identifier.to_lowercase()),
        },
        None => contains_word(KEYWORDS, word),
    }
}

/// Checks that Redis will accept the access string, and normalizes its white space.
pub fn validate_access_string(access: &str) -> Result<String, AwsError> {
    let words: Vec<&str> = access.split_whitespace().collect();
    if let Some(invalid) = words.iter().find(|word| !is_rule(word)) {
        return Err(invalid_parameter(format!(
            "Invalid access string: {invalid} is not a rule for keys, channels or commands."
        )));
    }
    for (all, others, reset) in
        [(["~*", "allkeys"], &["~", "%"][..], "resetkeys"), (["&*", "allchannels"], &["&"], "resetchannels")]
    {
        let mut has_all = false;
        for word in &words {
            if all.contains(word) {
                has_all = true;
            } else if *word == reset {
                has_all = false;
            } else if has_all && others.iter().any(|prefix| word.starts_with(prefix)) {
                return Err(invalid_parameter(format!(
                    "Invalid access string: {word} has no effect after {}. Put {reset} before it to start with an empty list.",
                    all[0]
                )));
            }
        }
    }
    match words.is_empty() || access.len() > CHARS_MAX {
        true => Err(invalid_parameter(format!("An access string has 1 to {CHARS_MAX} characters."))),
        false => Ok(words.join(" ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_strings_have_rules_but_no_passwords() {
        assert_eq!(
            validate_access_string("on  ~app:* %R~log:* &news.* +@read -@dangerous +SET +client|id").unwrap().len(),
            61
        );
        assert!(validate_access_string("~* resetkeys ~app:* &* +@all").is_ok());
        for bad in [
            "",
            "on >secret",
            "on #ab",
            "nopass",
            "reset",
            "+@everything",
            "+fly",
            "(~a +get)",
            "~",
            "~a\u{e4}",
            "~* ~app:*",
            "allkeys %R~a",
            "&* &a",
        ] {
            assert!(validate_access_string(bad).is_err(), "{bad}");
        }
    }
}
