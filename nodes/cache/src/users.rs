//! Applies a cache's users to a Redis server.

use crate::error::CacheError;
use crate::redis::{INTERNAL_COMMANDS, Session};
use breakwater_cache_contract::servers::{INTERNAL_USER, User};

/// The administrative commands that a user may be granted. A name stands for its subcommands too. All others are denied,
/// including those of versions that are newer than this list, because they would let a user bypass access control or
/// change the cluster.
const ALLOWED: &str = "acl|dryrun acl|users client|kill client|list client|no-evict client|pause client|unblock \
    client|unpause cluster|count-failure-reports cluster|replicas cluster|slaves commandlog lastsave latency monitor \
    pfdebug pfselftest role slowlog";
/// These aren't in the category `admin`. Each is denied where the server has it.
const ALSO_DENIED: [&str; 4] = ["client|import-source", "cluster|links", "sflush", "trimslots"];

/// Selects the rules that follow each user's own, from a server's administrative commands and from all of its commands.
fn denials(administrative: &[String], all: &[String]) -> Vec<String> {
    let is_denied = |command: &&String| {
        let parent = command.split('|').next().unwrap_or_default();
        // A renamed command is denied by its original name.
        let is_internal = |name: &&str| parent.split('.').next().is_some_and(|own| own.eq_ignore_ascii_case(name));
        !ALLOWED.split_whitespace().any(|name| name == *command || name == parent)
            && !INTERNAL_COMMANDS.iter().any(is_internal)
    };
    let others = all.iter().filter(|command| ALSO_DENIED.contains(&command.as_str()));
    let denied = administrative.iter().filter(is_denied).chain(others).map(String::as_str);
    denied.chain(INTERNAL_COMMANDS).map(|command| format!("-{command}")).collect()
}

/// A user's rules, in the syntax of `ACL SETUSER`.
fn rules(user: &User) -> Vec<String> {
    let mut rules = vec!["reset".to_owned(), if user.is_enabled { "on" } else { "off" }.to_owned()];
    match user.passwords.is_empty() {
        true => rules.push("nopass".to_owned()),
        false => rules.extend(user.passwords.iter().map(|hash| format!("#{hash}"))),
    }
    // With `acl-pubsub-default allchannels`, `reset` grants all channels, and Redis then refuses a pattern for some.
    if user.access.split_whitespace().any(|rule| rule.starts_with('&')) {
        rules.push("resetchannels".to_owned());
    }
    rules.extend(user.access.split_whitespace().map(str::to_owned));
    rules
}

impl Session {
    /// Creates or updates these users, and deletes all others except the internal one.
    pub async fn set_users(&self, users: &[User]) -> Result<(), CacheError> {
        let denials =
            denials(&self.command(&["ACL", "CAT", "admin"]).await?, &self.command(&["COMMAND", "LIST"]).await?);
        for user in users {
            let rules = rules(user);
            let rules = rules.iter().chain(&denials).map(String::as_str);
            let words: Vec<&str> = ["ACL", "SETUSER", &user.name].into_iter().chain(rules).collect();
            if let Err(error) = self.command(&words).await {
                tracing::warn!(user = user.name, %error, "failed to apply a user's rules, disabling the user");
                self.command(&["ACL", "SETUSER", &user.name, "reset"]).await?;
            }
        }
        let existing = self.command(&["ACL", "USERS"]).await?;
        for name in
            existing.iter().filter(|name| *name != INTERNAL_USER && !users.iter().any(|user| user.name == **name))
        {
            self.command(&["ACL", "DELUSER", name]).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_administrative_command_is_denied() {
        let administrative =
            ["acl|setuser", "slowlog|get", "cluster|migration", "config|set", "role"].map(str::to_owned);
        let denials = denials(&administrative, &["get", "sflush"].map(str::to_owned));
        assert_eq!(denials[..4], ["-acl|setuser", "-cluster|migration", "-sflush", "-BGREWRITEAOF"]);
    }

    #[test]
    fn a_user_without_a_password_needs_none() {
        let access = "~app:* +@all".to_owned();
        let user = User { name: "app".to_owned(), is_enabled: true, passwords: vec!["ab".to_owned()], access };
        assert_eq!(rules(&user).join(" "), "reset on #ab ~app:* +@all");
        assert!(rules(&User { passwords: vec![], ..user }).contains(&"nopass".to_owned()));
    }
}
