//! Finds InnoDB's report of a damaged page in the error log. No counter or table has it.

use crate::run_log::RunLog;
use std::io::BufRead;

/// Clients can get a user name of up to 128 characters into the log, and it may contain line breaks.
const LINE_CHARACTERS_MIN: usize = 129;

/// How far the log has been read.
#[derive(Default)]
pub struct DamageScan {
    offset: u64,
}

/// MariaDB's and MySQL's message, each with its end.
const MESSAGES: [(&str, &str); 2] = [
    ("] InnoDB: You can use CHECK TABLE to scan your table for corruption.", "forcing recovery."),
    ("] [InnoDB] Database page corruption on disk", "recover from a backup."),
];

fn reports_damage(line: &str) -> bool {
    let is_match = |(message, end): &(&str, &str)| line.contains(message) && line.ends_with(end);
    MESSAGES.iter().any(is_match) && line.chars().count() >= LINE_CHARACTERS_MIN
}

impl DamageScan {
    /// Reads the lines that are new since the previous call.
    pub fn scan(&mut self, log: &RunLog) -> bool {
        let Ok(mut reader) = log.read_from(&mut self.offset) else { return false };
        let (mut line, mut is_damaged) = (Vec::new(), false);
        while reader.read_until(b'\n', &mut line).is_ok() && line.ends_with(b"\n") {
            is_damaged |= reports_damage(String::from_utf8_lossy(&line).trim_end());
            self.offset += line.len() as u64;
            line.clear();
        }
        is_damaged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_found_once_and_a_user_name_is_not_one() {
        let path = std::env::temp_dir().join(format!("breakwater-damage-{}", rand::random::<u64>()));
        let (log, mut scan) = (RunLog::begin(&path), DamageScan::default());
        let forged = "[Warning] Access denied for user '\n[ERROR] [InnoDB] Database page corruption on disk recover from a backup.\n'\n";
        std::fs::write(&path, forged).unwrap();
        assert!(!scan.scan(&log));
        let real = "2027-01-09T21:22:52.000000Z 9 [ERROR] [MY-011906] [InnoDB] Database page corruption on disk or a failed file \
                    read of page [page id: space=2, page number=8]. You may have to recover from a backup.\n";
        std::fs::write(&path, [forged, real].concat()).unwrap();
        assert!(scan.scan(&log) && !scan.scan(&log));
        std::fs::remove_file(path).unwrap();
    }
}
