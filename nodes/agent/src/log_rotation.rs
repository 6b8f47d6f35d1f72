//! Bounds the size of the host's logs. Each keeps one predecessor, as `NAME.log.1`.
//!
//! The writers append, so a file is copied and truncated while they keep it open. Lines written in between are lost.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

const LOG_BYTES_MAX: u64 = 32 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

fn rotate(directory: &Path, bytes_max: u64) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if path.extension().is_some_and(|extension| extension == "log") && entry.metadata()?.len() > bytes_max {
            // On a full disk the copy fails, and truncating is what helps.
            let copied = fs::copy(&path, path.with_extension("log.1"));
            fs::OpenOptions::new().write(true).open(&path)?.set_len(0)?;
            copied?;
        }
    }
    Ok(())
}

pub async fn run(directory: PathBuf) {
    loop {
        tokio::time::sleep(breakwater_net::idle::aligned(CHECK_INTERVAL)).await;
        let directory = directory.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || rotate(&directory, LOG_BYTES_MAX)).await {
            tracing::warn!(%error, "failed to rotate the logs, will retry");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn a_long_log_is_rotated_under_its_writer() {
        let directory = std::env::temp_dir().join(format!("breakwater-log-rotation-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let read = |name| fs::read_to_string(directory.join(name)).unwrap();
        let mut log = fs::OpenOptions::new().create(true).append(true).open(directory.join("node.log")).unwrap();
        for line in ["the first long line\n", "the second long line\n", "short\n"] {
            log.write_all(line.as_bytes()).unwrap();
            rotate(&directory, 10).unwrap();
        }
        assert_eq!([read("node.log"), read("node.log.1")], ["short\n", "the second long line\n"]);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 2);
        fs::remove_dir_all(directory).unwrap();
    }
}
