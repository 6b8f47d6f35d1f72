//! A user-supplied access key for the administrator, for test suites that have fixed credentials.

use crate::Region;
use anyhow::{Result, bail};
use std::fmt;

const ID: &str = "BREAKWATER_ACCESS_KEY_ID";
const SECRET: &str = "BREAKWATER_SECRET_ACCESS_KEY";
/// The launcher removes these variables from the environment of nodes.
pub(crate) const VARIABLES: [&str; 2] = [ID, SECRET];

/// IAM's maximum length of a key id. Its minimum, 16, isn't enforced, because test suites use shorter ids.
const CHARACTERS_MAX: usize = 128;

#[derive(Clone, PartialEq, Eq)]
pub struct AdminKey {
    pub id: String,
    pub secret: String,
}

impl fmt::Debug for AdminKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl AdminKey {
    /// Reads `BREAKWATER_ACCESS_KEY_ID` and `BREAKWATER_SECRET_ACCESS_KEY`. These aren't flags, because all users of a
    /// machine can see arguments.
    pub fn from_environment() -> Result<Option<AdminKey>> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        match (variable(ID), variable(SECRET)) {
            (Some(id), Some(secret)) => AdminKey::new(id, secret).map(Some),
            (None, None) => Ok(None),
            _ => bail!("set both {ID} and {SECRET}, or neither"),
        }
    }

    /// Restricts the characters: signatures put the id between slashes, and AWS's credentials file has one value per
    /// line.
    fn new(id: String, secret: String) -> Result<AdminKey> {
        if !id.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') || id.len() > CHARACTERS_MAX {
            bail!("{ID} must be at most {CHARACTERS_MAX} letters, digits and \"_\"");
        }
        if !secret.chars().all(|c| c.is_ascii_graphic()) || secret.len() > CHARACTERS_MAX {
            bail!("{SECRET} must be at most {CHARACTERS_MAX} ASCII characters without spaces");
        }
        Ok(AdminKey { id, secret })
    }
}

impl Region {
    /// Fails if the region exists and was created with a different key.
    pub fn must_have_key(&self, chosen: Option<&AdminKey>) -> Result<()> {
        let Some(chosen) = chosen.filter(|_| self.is_kept()) else { return Ok(()) };
        let admin = self.admin()?;
        if (&admin.access_key_id, &admin.secret_access_key) != (&chosen.id, &chosen.secret) {
            bail!(
                "the region {:?} was created with a different access key than the one in {ID}: {} removes it and its data",
                self.settings.name,
                self.hints.command("down --wipe")
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chosen_key_fits_into_signatures_and_files() {
        let key = |id: &str, secret: &str| AdminKey::new(id.to_owned(), secret.to_owned());
        assert!(key("test", "test").is_ok() && key("AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG+bPx").is_ok());
        for (id, secret) in [("a/b", "x"), ("a b", "x"), ("a\n", "x"), ("a", "x y"), ("a", "x\n[b]"), ("ä", "x")] {
            assert!(key(id, secret).is_err(), "{id:?} {secret:?}");
        }
        assert!(!format!("{:?}", key("test", "hidden").unwrap()).contains("hidden"));
    }
}
