//! Tests of the preloaded library's recognition of statements.

#[path = "../../mysqlutils/statements.rs"]
mod statements;

use super::binlog::samples::{header, mariadb, query};
use proptest::prelude::*;
use statements::{EventFinder, is_unrepeatable};

#[test]
fn changes_that_number_rows_or_compute_values_are_unrepeatable() {
    for text in [
        "ALTER TABLE t ADD id int AUTO_INCREMENT PRIMARY KEY",
        "/* a migration */ alter online table `t` add column id serial first",
        "ALTER TABLE t MODIFY id bigint NOT NULL AUTO_INCREMENT, AUTO_INCREMENT=7",
        "ALTER TABLE t ADD token char(36) DEFAULT (uuid())",
        "ALTER TABLE t ADD (a int DEFAULT 1, b double DEFAULT rand() NOT NULL)",
        "ALTER TABLE t ADD a text DEFAULT (concat('a', uuid()))",
        "ALTER TABLE t ADD n int DEFAULT NEXT VALUE FOR s",
        "ALTER TABLE t ADD n int DEFAULT (@@server_id)",
        "ALTER IGNORE TABLE t ADD UNIQUE (a)",
        "SET STATEMENT lock_wait_timeout = 1 FOR ALTER TABLE t /*!50000 ADD id int AUTO_INCREMENT KEY */",
        r"ALTER TABLE t COMMENT '\', ADD id int AUTO_INCREMENT KEY",
    ] {
        assert!(is_unrepeatable(&query(text)), "{text}");
    }
    assert!(is_unrepeatable(&query("ALTER TABLE t ADD a int, ADD b int")[..60]));
}

#[test]
fn ordinary_migrations_are_repeatable() {
    for text in [
        "CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, token char(36) DEFAULT (uuid()))",
        "ALTER TABLE t AUTO_INCREMENT = 100",
        "ALTER TABLE t AUTO_INCREMENT 100, DEFAULT CHARACTER SET utf8mb4",
        "ALTER TABLE t ADD at datetime(6) DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE now(6), ADD INDEX i (at)",
        "ALTER TABLE t ADD (a varchar(9) DEFAULT 'uuid()' COMMENT 'auto_increment', b varchar(9))",
        "ALTER TABLE t ADD serial varchar(20), ADD `auto_increment` int -- AUTO_INCREMENT",
        "ALTER TABLE t ADD a int DEFAULT 0 CHECK (abs(a) < 9), ADD UNIQUE (a)",
        "ALTER TABLE t ALTER token SET DEFAULT (uuid())",
        "ALTER USER a DEFAULT ROLE r",
    ] {
        assert!(!is_unrepeatable(&query(text)), "{text}");
    }
    assert!(!is_unrepeatable(&mariadb(1)));
}

proptest! {
    #[test]
    fn changes_of_events_are_found_however_the_log_is_split(write_bytes in 1_usize..6_000) {
        let count = |text: &str| {
            let long = query(&format!("CREATE TABLE t (a int) COMMENT '{}'", "event ".repeat(900)));
            let log = [header(), mariadb(1), long, query(text), mariadb(2)].concat();
            let mut finder = EventFinder::NEW;
            log.chunks(write_bytes).filter(|bytes| finder.advance(bytes)).count()
        };
        prop_assert_eq!(count("CREATE DEFINER=`app`@`%` EVENT e ON SCHEDULE EVERY 1 DAY DO SELECT 1"), 1);
        prop_assert_eq!(count("alter event e disable"), 1);
        prop_assert_eq!(count("ALTER TABLE event ADD a int"), 0);
    }

    #[test]
    fn any_text_is_read_without_a_panic(text in "(ALTER TABLE |ADD |DEFAULT |[-/*!#'`\\\\(), a1\n]){0,40}", cut in 0_usize..99) {
        let event = query(&text);
        is_unrepeatable(&event[..event.len().saturating_sub(cut)]);
        let mut finder = EventFinder::NEW;
        finder.advance(&event);
    }
}
