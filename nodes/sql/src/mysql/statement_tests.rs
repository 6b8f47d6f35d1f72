//! Tests of the preloaded library's recognition of statements.

#[path = "../../mysqlutils/handshake.rs"]
mod handshake;
#[path = "../../mysqlutils/statements.rs"]
mod statements;

use super::binlog::samples::{header, mariadb, query};
use proptest::prelude::*;
use statements::{EventFinder, UnrepeatableFinder, is_unrepeatable};

#[test]
fn the_handshake_of_a_semi_synchronous_replica_is_recognized() {
    for prefix in ["\x03", "\x03\0\x01", "\x3a\0\0\0\x03"] {
        let mut payload = format!("{prefix}SET @rpl_semi_sync_replica = 1, @rpl_semi_sync_slave = 1").into_bytes();
        assert!(handshake::is_handshake(&payload));
        handshake::rename_variables(&mut payload);
        assert_eq!(payload, format!("{prefix}SET @off_semi_sync_replica = 1, @off_semi_sync_slave = 1").into_bytes());
    }
    assert!(!handshake::is_handshake(b"\x03INSERT INTO t VALUES ('SET @rpl_semi_sync_slave = 1')"));
}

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
        "ALTER TABLE t ADD (a decimal(9, 2) DEFAULT 0, b serial)",
        "ALTER TABLE t ADD (a text DEFAULT concat('a', uuid()), b int)",
        "ALTER TABLE t ADD COLUMN IF NOT EXISTS `a``b` serial",
        "ALTER TABLE t ADD id int SERIAL DEFAULT VALUE",
        "ALTER TABLE t DROP a, CHANGE serial modify serial",
        "ALTER TABLE shop.modify MODIFY t.id serial",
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
        "ALTER TABLE t DROP COLUMN serial",
        "ALTER TABLE serial ADD UNIQUE (serial), ADD INDEX serial (a, serial)",
        "ALTER TABLE t CHANGE a serial tinyint, MODIFY serial binary(9), ADD b int AFTER serial",
        "ALTER TABLE t ADD x int DEFAULT 0 AFTER next",
        "ALTER TABLE t ADD (a int DEFAULT 0, b tinyint(1))",
        "ALTER USER a DEFAULT ROLE r",
    ] {
        assert!(!is_unrepeatable(&query(text)), "{text}");
    }
    assert!(!is_unrepeatable(&mariadb(1)));
}

#[test]
fn a_statement_that_is_too_long_to_examine_is_unrepeatable() {
    let mut finder = UnrepeatableFinder::<100>::NEW;
    let event = query(&format!("ALTER TABLE t COMMENT '{}'", "a".repeat(100)));
    assert!(!finder.advance(&event[..80]) && finder.advance(&event[80..]));
}

proptest! {
    #[test]
    fn a_long_statement_is_examined_at_its_last_write(write_bytes in 60_usize..6_000, is_disk_full: bool) {
        let mut finder = UnrepeatableFinder::<8_192>::NEW;
        for (last, expected) in [("int", false), ("serial", true), ("int", false)] {
            let event = query(&format!("ALTER TABLE t {}ADD z {last}", "ADD a int COMMENT 'serial', ".repeat(200)));
            for (index, bytes) in event.chunks(write_bytes).enumerate() {
                if is_disk_full {
                    finder.advance(bytes);
                    finder.rewind(bytes.len());
                }
                prop_assert_eq!(finder.advance(bytes), expected && (index + 1) * write_bytes >= event.len());
            }
        }
    }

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
