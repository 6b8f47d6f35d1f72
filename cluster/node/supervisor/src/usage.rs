//! The resource usage of a server's processes, and the resource that it is reported for.

use breakwater_types::AccountId;
use std::fs;

/// Parses the account and name of a server's owner from its key, `aws/ACCOUNT/REGION/SERVICE/KIND/NAME`.
pub fn owner(key: &[u8]) -> Option<(AccountId, &str)> {
    let key = std::str::from_utf8(key).ok()?;
    let account = AccountId::new(key.split('/').nth(1)?).ok()?;
    Some((account, key.rsplit('/').next()?))
}

/// Reads the parent's pid and the CPU ticks from `/proc/PID/stat`. They follow the name in parentheses.
fn stat(pid: u32) -> Option<(u32, [f64; 4])> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let tick = |at: usize| fields.get(at).and_then(|field| field.parse().ok()).unwrap_or(0.0);
    Some((fields.get(1)?.parse().ok()?, [tick(11), tick(12), tick(13), tick(14)]))
}

/// The CPU time of a process and its children, including children that have exited.
pub fn cpu_seconds(pid: u32) -> Option<f64> {
    let (_, own) = stat(pid)?;
    let others = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let children = others.filter_map(stat).filter(|(parent, _)| *parent == pid);
    let ticks = own.iter().sum::<f64>() + children.map(|(_, ticks)| ticks[0] + ticks[1]).sum::<f64>();
    Some(ticks / rustix::param::clock_ticks_per_second() as f64)
}

/// The bytes of memory that are available on this host without swapping.
pub fn free_memory() -> Option<f64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find(|line| line.starts_with("MemAvailable:"))?;
    Some(line.split_whitespace().nth(1)?.parse::<f64>().ok()? * 1_024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_owner_is_parsed_from_a_key() {
        let (account, name) = owner(b"aws/111122223333/us-east-1/rds/db/orders").unwrap();
        assert_eq!((account.as_str(), name), ("111122223333", "orders"));
        assert!(owner(b"aws").is_none() && owner(b"aws/x/y").is_none());
    }

    #[test]
    fn cpu_time_includes_children_that_have_exited() {
        let me = std::process::id();
        let before = cpu_seconds(me).unwrap();
        let busy =
            std::process::Command::new("sh").args(["-c", "i=0; while [ $i -lt 200000 ]; do i=$((i+1)); done"]).status();
        assert!(busy.unwrap().success());
        assert!(cpu_seconds(me).unwrap() > before && free_memory().unwrap() > 0.0);
    }
}
