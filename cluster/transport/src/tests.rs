//! Two transports in one process, over loopback.

use crate::{CallError, DatagramReceiver, DatagramSender, Handler, Inbound, Kind, Refusal, Settings, Transport};
use breakwater_identity::{Ca, Credentials, PeerIdentity, new_request};
use breakwater_net::Listener;
use breakwater_types::{NodeKind, NodeName, Region, SystemClock};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

const LONG: Duration = Duration::from_secs(120);

struct NeverResponds;

impl Handler for NeverResponds {
    fn handle(self: Arc<Self>, _call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(std::future::pending())
    }
}

fn transport(ca: &Ca, name: &str) -> Arc<Transport> {
    let region = Region::new("us-east-1").unwrap();
    let identity = PeerIdentity { name: name.parse().unwrap(), kind: NodeKind::Control, zone: None, region };
    let (key, request) = new_request().unwrap();
    let certificate = ca.sign(&request, &identity, [127, 0, 0, 1].into()).unwrap();
    let credentials = Credentials::new(ca.certificate_pem(), &certificate, &key, SystemClock::shared()).unwrap();
    Transport::new(credentials, Settings::default())
}

/// Returns a client that has reached its peer through a proxy, and a switch that makes the proxy hang.
async fn connected(connect_delay: Duration) -> (Arc<Transport>, NodeName, watch::Sender<bool>) {
    let ca = Ca::generate("us-east-1", SystemClock::shared()).unwrap();
    let (client, server) = (transport(&ca, "control-node-a1"), transport(&ca, "control-node-b1"));
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    let (peer, address) = (server.name().clone(), listener.local_addr().unwrap());
    server.register(Kind::Meta, &NodeKind::ALL, Arc::new(NeverResponds));
    tokio::spawn(server.serve(listener, Box::pin(std::future::pending())));
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    client.set_address(&peer, proxy.local_addr().unwrap());
    let (hang, hangs) = watch::channel(false);
    tokio::spawn(async move {
        while let Ok((mut from, _)) = proxy.accept().await {
            let mut hangs = hangs.clone();
            tokio::spawn(async move {
                tokio::time::sleep(connect_delay).await;
                let mut to = TcpStream::connect(address).await.unwrap();
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut from, &mut to) => return,
                    _ = hangs.changed() => {}
                }
                std::future::pending().await
            });
        }
    });
    let deadline = Instant::now() + LONG;
    while client.call(&peer, Kind::Ping, 0, Bytes::new(), deadline).await.is_err() {
        assert!(Instant::now() < deadline, "failed to connect");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    (client, peer, hang)
}

#[tokio::test]
async fn a_peer_is_reached_although_connecting_takes_longer_than_the_first_timeout() {
    let (client, peer, _hang) = connected(Duration::from_millis(Settings::default().connect_ms_max + 100)).await;
    assert!(client.is_connected(&peer));
}

#[tokio::test]
async fn a_call_on_an_unused_connection_ends_when_the_peer_hangs() {
    let (client, peer, hang) = connected(Duration::ZERO).await;
    tokio::time::sleep(Duration::from_millis(Settings::default().silence_ms_max)).await;
    hang.send_replace(true);
    let result = client.call(&peer, Kind::Meta, 0, Bytes::new(), Instant::now() + LONG).await;
    assert!(matches!(result, Err(CallError::Unknown(_))) && !client.is_connected(&peer));
}

#[tokio::test]
async fn a_pause_of_this_process_is_not_the_silence_of_the_peer() {
    let (client, peer, _hang) = connected(Duration::ZERO).await;
    let mut call = Box::pin(client.call(&peer, Kind::Meta, 0, Bytes::new(), Instant::now() + LONG));
    // This task and the peer share one thread. The pauses begin at each step of sending a ping and reading its response.
    for steps in 0..6 {
        std::thread::sleep(Duration::from_millis(500));
        for _ in 0..=steps {
            assert!(futures::poll!(&mut call).is_pending());
            tokio::task::yield_now().await;
        }
    }
    assert!(tokio::time::timeout(Duration::from_millis(100), call).await.is_err() && client.is_connected(&peer));
}

#[tokio::test]
async fn a_removed_node_loses_its_stream_and_opens_no_other_until_it_is_added_again() {
    let ca = Ca::generate("us-east-1", SystemClock::shared()).unwrap();
    let client = transport(&ca, "control-node-a1");
    let server = transport(&ca, "control-node-b1");
    let peers = [server.name().clone()];
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    client.set_address(server.name(), listener.local_addr().unwrap());
    tokio::spawn(server.clone().serve(listener, Box::pin(std::future::pending())));
    let deadline = Instant::now() + LONG;
    let ping = async || {
        assert!(Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(20)).await;
        client.call(server.name(), Kind::Ping, 0, Bytes::new(), deadline).await
    };
    while ping().await.is_err() {}
    server.refuse([client.name().clone()].into());
    while !client.is_refused_by(&peers) {
        assert!(ping().await.is_err());
    }
    server.refuse(Default::default());
    while ping().await.is_err() {}
    assert!(!client.is_refused_by(&peers));
}

#[tokio::test]
async fn a_long_call_lasts_until_the_peer_hangs() {
    let (client, peer, hang) = connected(Duration::ZERO).await;
    let mut call = Box::pin(client.call(&peer, Kind::Meta, 0, Bytes::new(), Instant::now() + LONG));
    let several_pings = Duration::from_millis(3 * Settings::default().silence_ms_max);
    assert!(tokio::time::timeout(several_pings, &mut call).await.is_err());
    hang.send_replace(true);
    assert!(matches!(call.await, Err(CallError::Unknown(_))) && !client.is_connected(&peer));
}

struct Echo;

impl Handler for Echo {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async { Ok(call.payload) })
    }
}

/// Returns a client, a server, and its address. An older server has only gRPC.
async fn pair(is_server_older: bool) -> (Arc<Transport>, Arc<Transport>, SocketAddr) {
    let ca = Ca::generate("us-east-1", SystemClock::shared()).unwrap();
    let [client, server] = ["control-node-a1", "control-node-b1"].map(|name| transport(&ca, name));
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    let address = listener.local_addr().unwrap();
    client.set_address(server.name(), address);
    server.register(Kind::Meta, &NodeKind::ALL, Arc::new(Echo));
    if is_server_older {
        let incoming = breakwater_identity::incoming(listener, server.credentials.clone());
        let router = tonic::transport::Server::builder().add_service(crate::server::service(server.clone()));
        tokio::spawn(router.serve_with_incoming(incoming));
    } else {
        tokio::spawn(server.clone().serve(listener, Box::pin(std::future::pending())));
    }
    (client, server, address)
}

#[tokio::test]
async fn calls_of_all_sizes_reach_new_and_older_peers() {
    for is_server_older in [false, true] {
        let (client, server, _) = pair(is_server_older).await;
        let deadline = Instant::now() + LONG;
        let payloads = [0, 1, 70_000, 1 << 20, 9].map(|length| Bytes::from_iter((0..length).map(|n| n as u8)));
        let call = |payload: &Bytes| client.call(server.name(), Kind::Meta, 0, payload.clone(), deadline);
        let responses = loop {
            match futures::future::try_join_all(payloads.iter().map(call)).await {
                Ok(responses) => break responses,
                // A busy machine can exceed the timeouts of a connection.
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        assert!(responses == payloads);
    }
}

#[tokio::test]
async fn an_older_client_is_served_by_grpc() {
    use breakwater_proto::transport::{Frame, Message, peer_client::PeerClient};
    let (client, server, address) = pair(false).await;
    let channel = breakwater_identity::channel(&client.credentials, address, server.name()).await.unwrap();
    let call =
        Message { id: 7, kind: Kind::Meta as u32, payload: "text".into(), deadline_ms: 60_000, ..Message::default() };
    let mut grpc = PeerClient::new(channel);
    let mut frames = grpc.exchange(futures::stream::iter([Frame { messages: vec![call] }])).await.unwrap().into_inner();
    let expected = Message { id: 7, payload: "text".into(), ..Message::default() };
    assert_eq!(frames.message().await.unwrap().unwrap().messages, [expected]);
}

#[tokio::test]
async fn a_call_that_arrives_long_after_its_deadline_is_not_handled() {
    use breakwater_proto::transport::{Frame, Message, peer_client::PeerClient};
    let (client, server, address) = pair(false).await;
    let channel = breakwater_identity::channel(&client.credentials, address, server.name()).await.unwrap();
    let call =
        |id, sent_ms| Message { id, kind: Kind::Meta as u32, deadline_ms: 60_000, sent_ms, ..Message::default() };
    // The first call shows that the caller's clock is 100 s past the time of the second.
    let frame = Frame { messages: vec![call(1, 100_001), call(2, 1)] };
    let mut grpc = PeerClient::new(channel);
    let mut frames = grpc.exchange(futures::stream::iter([frame])).await.unwrap().into_inner();
    let mut handled = Vec::new();
    while let Ok(Some(frame)) = frames.message().await {
        handled.extend(frame.messages.iter().map(|message| message.id));
    }
    assert_eq!(handled, [1]);
}

#[tokio::test]
async fn datagrams_arrive_in_order_and_only_from_admitted_nodes() {
    let (client, server, address) = pair(false).await;
    let (output, mut received) = mpsc::unbounded_channel();
    let handler = Arc::new(move |_: &NodeName, header: &[u8]| {
        let output = output.clone();
        let receiver: DatagramReceiver = Box::new(move |datagram| output.send(datagram.to_vec()).unwrap());
        (header == b"valid").then_some(receiver)
    });
    let connect =
        |header: &[u8]| DatagramSender::connect(&client, server.name(), address, Kind::Packets, header.to_vec());
    let is_refused =
        async |header: &[u8]| connect(header).await.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    server.register_datagrams(Kind::Packets, &[NodeKind::Compute], handler.clone());
    assert!(is_refused(b"valid").await);
    server.register_datagrams(Kind::Packets, &[NodeKind::Control], handler);
    assert!(is_refused(b"other").await);

    let mut sender = connect(b"valid").await.unwrap();
    let datagrams: [&[u8]; 3] = [b"first", &[7; 65_000], b"last"];
    sender.send(&datagrams).await.unwrap();
    for datagram in datagrams {
        assert!(received.recv().await.unwrap() == datagram);
    }

    server.refuse([client.name().clone()].into());
    sender.send(&[b"after its removal"]).await.unwrap();
    sender.closed().await;
    assert!(received.is_empty() && is_refused(b"valid").await);
}
