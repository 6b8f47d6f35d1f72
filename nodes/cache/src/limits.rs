//! How many client connections a cache-node accepts. Clients beyond a limit wait until another one disconnects.

use breakwater_cache_contract::servers::Engine;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The client's socket, its lifeline, and the socket or lifeline to the server.
const FILES_PER_CONNECTION: usize = 3;
/// Clients must not use up the files that the node needs for leases, state files and supervision.
const RESERVED_FILES_MAX: usize = 1_024;
/// memcached counts its own descriptors as connections, and sees a client disconnect slightly later than the proxy.
const MEMCACHED_SPARE_CONNECTIONS: usize = 128;

pub struct ConnectionLimits {
    redis_max: usize,
    memcached_max: usize,
    open_files: usize,
    /// Shared by all servers on the host.
    host: Arc<Semaphore>,
}

/// The limits that apply to the clients of one server.
pub struct ServerLimit {
    server: Arc<Semaphore>,
    host: Arc<Semaphore>,
}

impl ConnectionLimits {
    /// `open_files` is this process's limit on open files.
    pub fn new(redis_max: usize, memcached_max: usize, open_files: usize) -> Self {
        let host_max = (open_files - (open_files / 4).min(RESERVED_FILES_MAX)) / FILES_PER_CONNECTION;
        ConnectionLimits {
            redis_max: redis_max.min(host_max),
            memcached_max: memcached_max.min(host_max),
            open_files,
            host: Arc::new(Semaphore::new(host_max)),
        }
    }

    pub fn for_server(&self, engine: Engine) -> ServerLimit {
        let connections_max = match engine {
            Engine::Redis => self.redis_max,
            Engine::Memcached => self.memcached_max,
        };
        ServerLimit { server: Arc::new(Semaphore::new(connections_max)), host: self.host.clone() }
    }

    /// The value for memcached's `-c`. memcached sets its own limit on open files to it, and exits if it isn't allowed
    /// to.
    pub fn memcached_connections(&self) -> usize {
        (self.memcached_max + MEMCACHED_SPARE_CONNECTIONS).min(self.open_files)
    }
}

impl ServerLimit {
    /// Waits until one more client may connect. The semaphores are never closed, so this doesn't return None.
    pub async fn acquire(&self) -> Option<[OwnedSemaphorePermit; 2]> {
        Some([self.server.clone().acquire_owned().await.ok()?, self.host.clone().acquire_owned().await.ok()?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn memcached_accepts_all_proxied_clients_within_the_limit_on_open_files() {
        assert_eq!(ConnectionLimits::new(8_192, 65_000, 524_288).memcached_max, 65_000);
        for open_files in [256, 1_024, 4_096, 20_000, 524_288] {
            let limits = ConnectionLimits::new(8_192, 65_000, open_files);
            assert!(limits.memcached_connections() <= open_files, "{open_files}");
            assert_eq!(limits.memcached_connections(), limits.memcached_max + MEMCACHED_SPARE_CONNECTIONS);
        }
    }

    #[test]
    fn the_servers_of_a_host_share_its_open_files() {
        let limits = ConnectionLimits::new(2, 10, 12);
        let (redis, memcached) = (limits.for_server(Engine::Redis), limits.for_server(Engine::Memcached));
        let try_acquire = |limit: &ServerLimit| limit.acquire().now_or_never().flatten();
        let redis_clients = [try_acquire(&redis).unwrap(), try_acquire(&redis).unwrap()];
        assert!(try_acquire(&redis).is_none(), "the server's limit applies");
        let _memcached_client = try_acquire(&memcached).unwrap();
        assert!(try_acquire(&memcached).is_none(), "the host's limit applies");
        drop(redis_clients);
        assert!(try_acquire(&memcached).is_some());
    }
}
