//! Follows a setting that changes while the node runs.

use crate::Source;
use std::time::Duration;
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_secs(1);

/// Reads the setting again every second. While that fails, the last value stays.
pub fn follow_setting<T: PartialEq + Send + Sync + 'static>(
    first: T,
    read: fn(&mut Source) -> T,
) -> watch::Receiver<T> {
    let (sender, receiver) = watch::channel(first);
    tokio::spawn(async move {
        while !sender.is_closed() {
            tokio::time::sleep(breakwater_net::idle::aligned(INTERVAL)).await;
            let reload = move || {
                let mut source = Source::from_process();
                Some(read(&mut source)).filter(|_| !source.has_problems())
            };
            if let Ok(Some(value)) = tokio::task::spawn_blocking(reload).await
                && *sender.borrow() != value
            {
                sender.send_replace(value);
            }
        }
    });
    receiver
}
