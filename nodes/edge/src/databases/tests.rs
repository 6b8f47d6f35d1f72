//! An endpoint with real sockets, between a client and a server that the test controls.

use super::listener::Endpoint;
use super::probes::Probes;
use super::route::Route;
use crate::silence;
use breakwater_outages::{RouteFaults, Slowness};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

const SILENCE: Duration = Duration::from_millis(300);

struct Connected {
    client: TcpStream,
    server: TcpStream,
    route: watch::Sender<Route>,
    connections: Arc<Semaphore>,
    probes: Arc<Probes>,
    status_page: TcpListener,
}

async fn connected() -> Connected {
    silence::set_capacity(1);
    let bind = || async { TcpListener::bind("127.0.0.1:0").await.unwrap() };
    let (server, status_page) = tokio::join!(bind(), bind());
    let address = bind().await.local_addr().unwrap();
    let rehearsal = Some(RouteFaults { withholds_close: true, ..RouteFaults::default() });
    let route = watch::Sender::new(Route { to: server.local_addr().ok(), rehearsal, ..Route::default() });
    let connections = Arc::new(Semaphore::new(1));
    let probes = Arc::new(Probes::new([status_page.local_addr().unwrap().port()].into()));
    let endpoint =
        Endpoint { address, route: route.subscribe(), connections: connections.clone(), probes: probes.clone() };
    tokio::spawn(endpoint.serve());
    // This runs the endpoint until it listens.
    tokio::task::yield_now().await;
    let client = TcpStream::connect(address).await.unwrap();
    Connected { client, server: server.accept().await.unwrap().0, route, connections, probes, status_page }
}

#[tokio::test]
async fn a_lost_host_s_close_is_withheld_and_the_connection_is_reset_when_the_mode_ends() {
    let Connected { mut client, server, route, .. } = connected().await;
    drop(server);
    assert!(timeout(SILENCE, client.read_u8()).await.is_err());
    route.send_modify(|route| route.rehearsal = Some(route.faults().retired()));
    assert!(timeout(SILENCE, client.read_u8()).await.is_err());
    assert!(timeout(SILENCE, TcpStream::connect(client.peer_addr().unwrap())).await.is_err());
    route.send_modify(|route| route.rehearsal = None);
    assert_eq!(client.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn a_living_server_s_last_bytes_and_its_close_arrive() {
    let Connected { mut client, mut server, route: _route, probes, status_page, .. } = connected().await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = status_page.accept().await {
            let _ = stream.read(&mut [0; 256]).await;
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n{\"cut\": false}").await;
        }
    });
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_millis(10)).await;
            if let Some(round) = probes.run(Instant::now()).await {
                probes.publish(round, true);
            }
        }
    });
    server.write_all(b"bye").await.unwrap();
    drop(server);
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, b"bye");
}

#[tokio::test]
async fn a_slow_zone_delays_a_connection_that_is_already_open() {
    let bind = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let Connected { client, route, connections, .. } = connected().await;
    // The server's address must differ from the client's.
    route.send_modify(|route| route.to = bind.local_addr().ok());
    connections.add_permits(1);
    let mut client = TcpStream::connect(client.peer_addr().unwrap()).await.unwrap();
    let (mut server, _) = bind.accept().await.unwrap();
    let slowness = Slowness { delay_ms: 50, loss_per_million: 500_000 };
    route.send_modify(|route| route.slow = [([127, 0, 0, 2].into(), slowness)].into());
    let started = Instant::now();
    for byte in 0..2 {
        client.write_u8(byte).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), byte);
        server.write_u8(byte).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), byte);
    }
    // Four delays, and one loss in each direction.
    assert!(started.elapsed() >= Duration::from_millis(4 * 50 + 2 * 200));
}
