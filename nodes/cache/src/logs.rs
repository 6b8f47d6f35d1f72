//! Reads a member's engine log and slow log for the control node that delivers them.

use crate::error::CacheError;
use crate::member::Key;
use crate::node::Host;
use crate::redis::{Session, field, internal_name};
use breakwater_cache_contract::logs::{SlowCommand, SlowLogPosition};
use breakwater_cache_contract::servers::{Engine, NodeResponse};
use breakwater_server_logs::{Position, Syntax};
use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

/// One request reads this many of the newest commands.
const COMMANDS_MAX: &str = "1024";
/// If a command has more words, Redis replaces the last of these with the number of words that it omits.
const WORDS_MAX: usize = 32;
const CLIENT_NAME_CHARS_MAX: usize = 256;
/// A server that is busy doesn't delay its stop for longer.
const SAVE_TIMEOUT: Duration = Duration::from_millis(500);

/// The id of a server's run, and its slow commands with the oldest first.
type SlowLog = (String, Vec<SlowCommand>);

/// The file that receives a server's output, and the one that it is rotated to.
pub fn files(host: &Host, (id, n): &Key) -> [PathBuf; 2] {
    ["log", "log.1"].map(|extension| host.log.join(format!("{id}-{n}.{extension}")))
}

pub async fn engine_log(host: &Host, key: &Key, from: Position) -> Result<NodeResponse, CacheError> {
    host.caches.get(&key.0)?.ok_or(CacheError::CacheNotFound)?;
    let [current, previous] = files(host, key);
    let read = move || breakwater_server_logs::read(File::open(current), File::open(previous), Syntax::Redis, from);
    Ok(NodeResponse::EngineLog(tokio::task::spawn_blocking(read).await.map_err(std::io::Error::other)??))
}

/// The file with the slow log that a server had when it was last stopped.
fn saved_file(host: &Host, (id, n): &Key) -> PathBuf {
    host.log.join(format!("{id}-{n}.slow.json"))
}

async fn read_slow_log(host: &Host, key: &Key, secret: &str) -> Result<SlowLog, CacheError> {
    let session = Session::open(&host.folder(key), secret).await?;
    let info = session.info("server").await?;
    let run_id = field(&info, "run_id").ok_or(CacheError::UnexpectedResponse("a run id"))?.to_owned();
    let rows = session.rows(&["SLOWLOG", "GET", COMMANDS_MAX]).await?;
    Ok((run_id, rows.iter().rev().filter_map(|row| parse(row)).collect()))
}

/// Saves the slow log of a server that is about to be stopped, because Redis has it only in memory.
pub async fn save_slow_log(host: &Host, key: &Key) {
    let Ok(Some((_, record))) = host.caches.get(&key.0) else { return };
    if record.engine != Engine::Redis {
        return;
    }
    // A server that isn't running, or doesn't respond, has nothing to save.
    let Ok(Ok(log)) = tokio::time::timeout(SAVE_TIMEOUT, read_slow_log(host, key, &record.secret)).await else {
        return;
    };
    if log.1.is_empty() {
        return;
    }
    let json = serde_json::to_vec(&log).map_err(std::io::Error::other);
    if let Err(error) = json.and_then(|json| fs::write(saved_file(host, key), json)) {
        tracing::warn!(cache = key.0, %error, "failed to save slow log, its last commands may not be delivered");
    }
}

pub async fn slow_log(host: &Host, key: &Key, from: SlowLogPosition) -> Result<NodeResponse, CacheError> {
    let (_, record) = host.caches.get(&key.0)?.ok_or(CacheError::CacheNotFound)?;
    let current = read_slow_log(host, key, &record.secret).await?;
    let file = saved_file(host, key);
    let saved: Option<SlowLog> = fs::read(&file).ok().and_then(|json| serde_json::from_slice(&json).ok());
    // The reader has moved on to a later run.
    if saved.as_ref().is_some_and(|saved| saved.0 != current.0) && from.run_id == current.0 {
        fs::remove_file(file)?;
    }
    let (commands, next) = unread(saved, current, &from);
    Ok(NodeResponse::SlowLog { commands, next })
}

/// Returns the commands that follow a position. Those of the previous run come first.
fn unread(saved: Option<SlowLog>, current: SlowLog, from: &SlowLogPosition) -> (Vec<SlowCommand>, SlowLogPosition) {
    let after = |(run_id, mut commands): SlowLog| {
        let first_id = if run_id == from.run_id { from.next_id } else { 0 };
        commands.retain(|slow| slow.id >= first_id);
        let next_id = commands.last().map_or(first_id, |last| last.id.saturating_add(1));
        (commands, SlowLogPosition { run_id, next_id })
    };
    let earlier = saved.filter(|_| from.run_id != current.0).map(after);
    earlier.filter(|(commands, _)| !commands.is_empty()).unwrap_or_else(|| after(current))
}

fn parse(row: &[String]) -> Option<SlowCommand> {
    let [id, unix_s, duration_us, name, arguments @ .., client_address, client_name] = row else { return None };
    let omitted = arguments
        .get(WORDS_MAX - 2)
        .and_then(|last| last.strip_prefix("... (")?.strip_suffix(" more arguments)")?.parse::<usize>().ok());
    Some(SlowCommand {
        id: id.parse().ok()?,
        unix_s: unix_s.parse().ok()?,
        duration_us: duration_us.parse().ok()?,
        name: name.trim_end_matches(&internal_name("")).to_owned(),
        argument_count: omitted.map_or(arguments.len(), |omitted| omitted.saturating_add(WORDS_MAX - 2)),
        client_address: client_address.clone(),
        client_name: client_name.chars().take(CLIENT_NAME_CHARS_MAX).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_of_a_stopped_server_are_read_once_before_those_of_its_next_run() {
        let log = |run_id: &str, count: u64| -> SlowLog {
            let command = |id: u64| parse(&[id.to_string().as_str(), "1", "1", "GET", "", ""].map(str::to_owned));
            (run_id.to_owned(), (0..count).filter_map(command).collect())
        };
        let mut position = SlowLogPosition { run_id: "old".to_owned(), next_id: 1 };
        let mut read = || {
            let (commands, next) = unread(Some(log("old", 3)), log("new", 1), &position);
            position = next;
            Vec::from_iter(commands.iter().map(|slow| slow.id))
        };
        assert_eq!([read(), read(), read()], [vec![1, 2], vec![0], vec![]]);
    }

    #[test]
    fn omitted_arguments_are_counted() {
        let count = |arguments: &[&str]| {
            let row = [&["7", "1000", "12", "DEL"], arguments, &["127.0.0.1:9", ""]].concat();
            parse(&Vec::from_iter(row.into_iter().map(str::to_owned))).unwrap().argument_count
        };
        assert_eq!([count(&[]), count(&["... (9 more arguments)"]), count(&["key"; 31])], [0, 1, 31]);
        assert_eq!(count(&[&["key"; 30][..], &["... (70 more arguments)"]].concat()), 100);
    }
}
