//! The parameters whose values this node validates, because PostgreSQL doesn't know them before it loads a library, or
//! accepts more than is safe.

use breakwater_sql_contract::Parameter;

/// These give no access to the server's files or programs.
const LIBRARIES: &[&str] = &["auto_explain", "pg_prewarm", "pg_stat_statements"];
const INTEGER_MAX: i64 = i32::MAX as i64;
const STATIC: [&str; 3] = ["pg_prewarm.autoprewarm", "pg_stat_statements.max", "rds.logical_replication"];

#[derive(Clone, Copy)]
enum Values {
    /// RDS's own booleans are only 0 or 1.
    Switch,
    Boolean,
    Integer(i64, i64),
    /// Milliseconds or a number with a unit, or -1.
    Duration,
    Fraction,
    OneOf(&'static [&'static str]),
    Libraries(&'static [&'static str]),
}

const LEVELS: &[&str] =
    &["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "info", "notice", "warning", "log"];
const ADDED: [(&str, Values, &str); 21] = [
    ("auto_explain.log_analyze", Values::Boolean, "Logs actual row counts and times with each plan."),
    ("auto_explain.log_buffers", Values::Boolean, "Logs buffer usage with each plan."),
    ("auto_explain.log_format", Values::OneOf(&["text", "xml", "json", "yaml"]), "The format of logged plans."),
    ("auto_explain.log_level", Values::OneOf(LEVELS), "The level at which plans are logged."),
    ("auto_explain.log_min_duration", Values::Duration, "Logs the plans of statements that take this long (ms)."),
    ("auto_explain.log_nested_statements", Values::Boolean, "Also logs the plans of statements in functions."),
    ("auto_explain.log_settings", Values::Boolean, "Logs the changed settings that affect each plan."),
    ("auto_explain.log_timing", Values::Boolean, "Measures the time of each node of a plan."),
    ("auto_explain.log_triggers", Values::Boolean, "Logs trigger statistics with each plan."),
    ("auto_explain.log_verbose", Values::Boolean, "Logs plans as EXPLAIN VERBOSE does."),
    ("auto_explain.log_wal", Values::Boolean, "Logs WAL usage with each plan."),
    ("auto_explain.sample_rate", Values::Fraction, "The fraction of statements whose plans are logged."),
    ("pg_prewarm.autoprewarm", Values::Boolean, "Reloads the buffers after a restart."),
    ("pg_prewarm.autoprewarm_interval", Values::Integer(0, 2_147_483), "Seconds between lists of the buffers."),
    ("pg_stat_statements.max", Values::Integer(100, INTEGER_MAX / 2), "The number of statements that are tracked."),
    ("pg_stat_statements.save", Values::Boolean, "Retains the statistics across restarts."),
    ("pg_stat_statements.track", Values::OneOf(&["none", "top", "all"]), "Which statements are tracked."),
    ("pg_stat_statements.track_planning", Values::Boolean, "Also tracks the time spent on planning."),
    ("pg_stat_statements.track_utility", Values::Boolean, "Also tracks utility commands."),
    ("rds.force_ssl", Values::Switch, "Refuses connections without TLS."),
    ("rds.logical_replication", Values::Switch, "Writes what logical replication needs to the log."),
];
/// PostgreSQL's own parameters. Replicas and the archive need the WAL, in megabytes, that the minimums retain.
const RESTRICTED: [(&str, Values); 5] = [
    ("io_method", Values::OneOf(&["sync", "worker"])),
    ("max_slot_wal_keep_size", Values::Integer(1_024, INTEGER_MAX)),
    ("session_preload_libraries", Values::Libraries(&["auto_explain"])),
    ("shared_preload_libraries", Values::Libraries(LIBRARIES)),
    ("wal_keep_size", Values::Integer(256, INTEGER_MAX)),
];

fn is_duration(value: &str) -> bool {
    let units = [("ms", 1), ("min", 60_000), ("s", 1_000), ("h", 3_600_000), ("", 1)];
    let ms =
        units.into_iter().find_map(|(unit, ms)| value.strip_suffix(unit)?.trim().parse::<i64>().ok()?.checked_mul(ms));
    ms.is_some_and(|ms| (-1..=INTEGER_MAX).contains(&ms))
}

impl Values {
    fn contains(self, value: &str) -> bool {
        let is_among = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(value));
        match self {
            Values::Switch => is_among(&["0", "1"]),
            Values::Boolean => is_among(&["0", "1", "off", "on", "false", "true", "no", "yes"]),
            Values::Integer(min, max) => value.parse().is_ok_and(|number: i64| (min..=max).contains(&number)),
            Values::Duration => is_duration(value),
            Values::Fraction => value.parse().is_ok_and(|number: f64| (0.0..=1.0).contains(&number)),
            Values::OneOf(words) => is_among(words),
            Values::Libraries(names) => value.is_empty() || value.split(',').all(|name| names.contains(&name.trim())),
        }
    }

    /// The data type and the allowed values, as RDS lists them.
    fn describe(self) -> (&'static str, String) {
        match self {
            Values::Switch | Values::Boolean => ("boolean", "0,1".to_owned()),
            Values::Integer(min, max) => ("integer", format!("{min}-{max}")),
            Values::Duration => ("integer", format!("-1-{INTEGER_MAX}")),
            Values::Fraction => ("real", "0-1".to_owned()),
            Values::OneOf(words) => ("enum", words.join(",")),
            Values::Libraries(names) => ("list", names.join(",")),
        }
    }
}

/// The parameters of RDS and of the libraries that users may load.
pub fn added() -> impl Iterator<Item = Parameter> {
    ADDED.into_iter().map(|(name, values, description)| {
        let (kind, range) = values.describe();
        Parameter {
            name: name.to_owned(),
            kind: kind.to_owned(),
            range: Some(range),
            description: description.to_owned(),
            is_static: STATIC.contains(&name),
            is_modifiable: true,
        }
    })
}

fn values_of(name: &str) -> Option<Values> {
    let mut all = ADDED.into_iter().map(|(name, values, _)| (name, values)).chain(RESTRICTED);
    all.find(|(parameter, _)| parameter.eq_ignore_ascii_case(name)).map(|(_, values)| values)
}

/// The allowed values, if this node validates the parameter.
pub fn range(name: &str) -> Option<String> {
    values_of(name).map(|values| values.describe().1)
}

pub fn check(name: &str, value: &str) -> Result<(), String> {
    match values_of(name).filter(|values| !values.contains(value)) {
        Some(values) => Err(format!(
            "invalid value for parameter \"{name}\": \"{value}\". Allowed values are: {}",
            values.describe().1
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_libraries_can_be_loaded() {
        for good in ["", "pg_stat_statements", "auto_explain, pg_stat_statements"] {
            assert_eq!(check("shared_preload_libraries", good), Ok(()));
        }
        for bad in ["basebackup_to_shell", "/tmp/auto_explain", "auto_explain,", "AUTO_EXPLAIN", "auto_explain,../x"] {
            assert!(
                check("shared_preload_libraries", bad).is_err() && check("session_preload_libraries", bad).is_err()
            );
        }
    }

    #[test]
    fn durations_may_have_a_unit() {
        assert!(["-1", "0", "250ms", "3 s", "1min"].into_iter().all(is_duration));
        assert!(!["", "-2", "s", "1x", "9999999h"].into_iter().any(is_duration));
    }
}
