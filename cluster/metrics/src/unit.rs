//! The units of CloudWatch.

use serde::{Deserialize, Serialize};

/// A unit is stored as its index in this list, so new units must be appended.
const NAMES: [&str; 27] = [
    "Bits",
    "Bits/Second",
    "Bytes",
    "Bytes/Second",
    "Count",
    "Count/Second",
    "Gigabits",
    "Gigabits/Second",
    "Gigabytes",
    "Gigabytes/Second",
    "Kilobits",
    "Kilobits/Second",
    "Kilobytes",
    "Kilobytes/Second",
    "Megabits",
    "Megabits/Second",
    "Megabytes",
    "Megabytes/Second",
    "Microseconds",
    "Milliseconds",
    "None",
    "Percent",
    "Seconds",
    "Terabits",
    "Terabits/Second",
    "Terabytes",
    "Terabytes/Second",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Unit(u8);

impl Unit {
    pub const BYTES: Unit = Unit(2);
    pub const BYTES_PER_SECOND: Unit = Unit(3);
    pub const COUNT: Unit = Unit(4);
    pub const COUNT_PER_SECOND: Unit = Unit(5);
    pub const MILLISECONDS: Unit = Unit(19);
    pub const NONE: Unit = Unit(20);
    pub const PERCENT: Unit = Unit(21);
    pub const SECONDS: Unit = Unit(22);

    pub fn of(name: &str) -> Option<Unit> {
        let at = NAMES.iter().position(|known| *known == name)?;
        u8::try_from(at).ok().map(Unit)
    }

    /// Returns the index that blocks store.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Accepts any number, because a later version may have stored a unit that this one doesn't know.
    pub fn numbered(number: u8) -> Unit {
        Unit(number)
    }

    /// "None" for a unit that this version doesn't know.
    pub fn name(self) -> &'static str {
        NAMES.get(usize::from(self.0)).unwrap_or(&"None")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_found_by_name_and_keep_their_order() {
        for name in NAMES {
            assert_eq!(Unit::of(name).map(Unit::name), Some(name));
        }
        assert!(NAMES.is_sorted() && Unit::of("Apples").is_none());
        let named = [
            (Unit::BYTES, "Bytes"),
            (Unit::BYTES_PER_SECOND, "Bytes/Second"),
            (Unit::COUNT, "Count"),
            (Unit::COUNT_PER_SECOND, "Count/Second"),
            (Unit::MILLISECONDS, "Milliseconds"),
            (Unit::NONE, "None"),
            (Unit::PERCENT, "Percent"),
            (Unit::SECONDS, "Seconds"),
        ];
        assert!(named.iter().all(|(unit, name)| unit.name() == *name));
    }
}
