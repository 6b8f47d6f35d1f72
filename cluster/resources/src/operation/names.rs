//! Joins names at compile time, so that an operation's action and condition keys follow from its declaration.

use crate::resource_kind::ResourceKind;

const ACTION_BYTES_MAX: usize = 96;
const NAMES_MAX: usize = 40;

/// An IAM action, as `rds:CreateDBInstance`.
pub struct Action {
    bytes: [u8; ACTION_BYTES_MAX],
    len: usize,
}

impl Action {
    pub const fn new(service: &str, operation: &str) -> Action {
        Action { bytes: [0; ACTION_BYTES_MAX], len: 0 }.with(service).with(":").with(operation)
    }

    const fn with(mut self, text: &str) -> Action {
        self.bytes.split_at_mut(self.len).1.split_at_mut(text.len()).0.copy_from_slice(text.as_bytes());
        self.len += text.len();
        self
    }

    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(text) => text,
            Err(_) => panic!("joined strings are UTF-8"),
        }
    }
}

/// A list of actions or condition keys.
pub struct Names {
    names: [&'static str; NAMES_MAX],
    len: usize,
}

impl Names {
    pub const EMPTY: Names = Names { names: [""; NAMES_MAX], len: 0 };

    /// Condition keys and actions ignore case.
    const fn contains(&self, name: &str) -> bool {
        let mut names = self.as_slice();
        while let [first, rest @ ..] = names {
            if first.eq_ignore_ascii_case(name) {
                return true;
            }
            names = rest;
        }
        false
    }

    /// Adds the names that aren't listed yet.
    pub const fn with_if(mut self, applies: bool, mut names: &[&'static str]) -> Names {
        while let [name, rest @ ..] = names {
            if applies && !self.contains(name) {
                self.names[self.len] = *name;
                self.len += 1;
            }
            names = rest;
        }
        self
    }

    pub const fn with_keys_of(mut self, mut kinds: &[ResourceKind]) -> Names {
        while let [kind, rest @ ..] = kinds {
            self = self.with_if(true, kind.tag_key.as_slice()).with_if(true, kind.attribute_keys);
            kinds = rest;
        }
        self
    }

    pub const fn as_slice(&self) -> &[&'static str] {
        self.names.split_at(self.len).0
    }
}
