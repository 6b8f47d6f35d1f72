//! Schedule expressions: `cron`, `rate` and `at`, in any time zone.
