//! A server with the preloaded library receives connections that it never accepted. The server is this test program,
//! run as a second process.

use breakwater_handover::{
    ConnectionReceiver, Lease, Offer, Preload, SOCKET_VARIABLE, SentConnection, send_connection,
};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const SERVES: &str = "BREAKWATER_TEST_SERVES";
const BIND_ADDRESS: SocketAddrV4 = SocketAddrV4::new(Preload::PLACEHOLDER_IP, 9);
const SERVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 1, 254), 5432);

/// The server echoes each line, and closes the connection at an empty one.
#[test]
fn serves() {
    if std::env::var(SERVES).is_err() {
        return;
    }
    let listener = TcpListener::bind(BIND_ADDRESS).unwrap();
    println!("listening");
    for client in listener.incoming() {
        let Ok(client) = client else { continue };
        assert_eq!(client.local_addr().unwrap(), SERVER.into());
        std::thread::spawn(move || {
            let mut lines = BufReader::new(client.try_clone().unwrap());
            let mut line = String::new();
            while lines.read_line(&mut line).is_ok_and(|read| read > 1) {
                (&client).write_all(line.as_bytes()).unwrap();
                line.clear();
            }
            // The lifeline belongs to the accepted descriptor, so its clone is closed first.
            drop(lines);
            drop(client);
        });
    }
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(folder: &Path, preload: &Preload) -> Server {
    std::fs::write(folder.join(Preload::FILE), Preload::library()).unwrap();
    let mut command = Command::new("env");
    command.args(preload.environment(folder.to_str().unwrap()).unwrap()).arg(std::env::current_exe().unwrap());
    command.args(["--exact", "serves", "--nocapture"]).env(SERVES, "1").stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("listening")), "the server doesn't listen");
    Server(child)
}

/// Returns a client and the accepted side of its connection.
fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    (client, listener.accept().unwrap().0)
}

fn echo(client: &mut TcpStream, line: &str) -> String {
    client.write_all(line.as_bytes()).unwrap();
    let mut response = vec![0; line.len()];
    client.read_exact(&mut response).map(|()| String::from_utf8(response).unwrap()).unwrap_or_default()
}

async fn send_new_connection(name: &str) -> (TcpStream, SentConnection) {
    let (client, accepted) = pair();
    (client, send_connection(name, accepted).await.unwrap())
}

#[tokio::test]
async fn a_preloaded_server_serves_handed_over_connections() {
    let folder = tempfile();
    let name = format!("breakwater-test/{}", std::process::id());
    let (mut client, unsent) = pair();
    let (error, mut unsent) = send_connection(&name, unsent).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
    unsent.write_all(b"x").unwrap();
    assert_eq!(client.read(&mut [0]).unwrap(), 1, "the sender still owns the connection");
    let lease_file = folder.join("lease");
    let lease = Lease::create(&lease_file).unwrap();
    lease.extend(u64::MAX).unwrap();
    let preload = Preload {
        bind_address: BIND_ADDRESS,
        server: SERVER,
        name: name.clone(),
        lease: Some(lease_file.to_str().unwrap().to_owned()),
    };
    let server = start(&folder, &preload);

    let (mut client, mut sent) = send_new_connection(&name).await;
    assert_eq!(echo(&mut client, "hello\n"), "hello\n");
    // The server closes the connection, and the sender is notified.
    client.write_all(b"\n").unwrap();
    sent.closed().await;
    drop(sent);
    assert_eq!(client.read(&mut [0]).unwrap(), 0);

    // The sender closes the connection.
    let (mut client, mut sent) = send_new_connection(&name).await;
    assert_eq!(echo(&mut client, "hello\n"), "hello\n");
    sent.close();
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
    sent.closed().await;

    // The server sends nothing after the lease has expired.
    let (mut client, mut sent) = send_new_connection(&name).await;
    assert_eq!(echo(&mut client, "hello\n"), "hello\n");
    lease.extend(1).unwrap();
    client.write_all(b"hello\n").unwrap();
    sent.closed().await;
    drop(sent);
    assert_eq!(client.read(&mut [0]).unwrap_or(0), 0);
    lease.extend(u64::MAX).unwrap();

    // A socket that isn't TCP is rejected.
    let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
    let mut sent = send_connection(&name, OwnedFd::from(theirs).into()).await.unwrap();
    sent.closed().await;
    drop((ours, sent));

    // The server dies.
    let (mut client, mut sent) = send_new_connection(&name).await;
    assert_eq!(echo(&mut client, "hello\n"), "hello\n");
    drop(server);
    sent.closed().await;
    std::fs::remove_dir_all(folder).unwrap();
}

#[tokio::test]
async fn a_receiver_gets_the_connection_and_its_lifeline() {
    let name = format!("breakwater-test/taker-{}", std::process::id());
    let receiver = ConnectionReceiver::bind(&name).unwrap();
    let (mut client, mut sent) = send_new_connection(&name).await;
    let mut received = receiver.recv().await.unwrap();
    received.client.write_all(b"hello").unwrap();
    let mut response = [0; 5];
    client.read_exact(&mut response).unwrap();
    assert_eq!(&response, b"hello");
    let open = tokio::time::timeout(Duration::from_millis(20), sent.closed()).await;
    assert!(open.is_err(), "the connection is open while its lifeline exists");
    drop(received);
    sent.closed().await;
}

fn tempfile() -> std::path::PathBuf {
    let folder = std::env::temp_dir().join(format!("breakwater-handover-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

/// The server sends one client the two ports that it sees, and closes the connection.
#[test]
#[allow(unsafe_code)]
fn accepts_an_offer() {
    unsafe extern "C" {
        fn accept(fd: i32, address: *mut u8, length: *mut u32) -> i32;
    }
    let Ok(path) = std::env::var(SOCKET_VARIABLE) else { return };
    let listener = UnixListener::bind(path).unwrap();
    println!("listening");
    // The test closes this once it has sent its offer.
    std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
    // SAFETY: no address is requested, and the descriptor is new.
    let mut client =
        unsafe { TcpStream::from_raw_fd(accept(listener.as_raw_fd(), std::ptr::null_mut(), std::ptr::null_mut())) };
    if let (Ok(local), Ok(peer)) = (client.local_addr(), client.peer_addr()) {
        write!(client, "{} {}", local.port(), peer.port()).unwrap();
    }
}

#[tokio::test]
async fn an_offer_is_served_with_the_library_and_declined_without() {
    let folder = std::env::temp_dir().join(format!("breakwater-offer-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let library = folder.join(Preload::FILE);
    std::fs::write(&library, Preload::library()).unwrap();
    for has_library in [true, false] {
        let socket = folder.join(format!("{has_library}.sock"));
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "accepts_an_offer", "--nocapture"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.env(SOCKET_VARIABLE, &socket).envs(has_library.then_some(("LD_PRELOAD", &library)));
        let mut server = Server(command.spawn().unwrap());
        let mut lines = BufReader::new(server.0.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains("listening")));
        let (client, accepted) = pair();
        let offer = Offer::send(&socket, accepted.as_fd(), 80).unwrap();
        drop(server.0.stdin.take());
        assert_eq!(offer.served().await, has_library);
        drop(accepted);
        let expected = if has_library { format!("80 {}", client.local_addr().unwrap().port()) } else { String::new() };
        assert_eq!(std::io::read_to_string(client).unwrap(), expected);
    }
    std::fs::remove_dir_all(folder).unwrap();
}
