//! A server that isn't ours, which this test's own program is in a second process, takes connections that it never accepted.

use breakwater_handover::{ConnectionReceiver, Lease, Preload, SentConnection, send_connection};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const SERVES: &str = "BREAKWATER_TEST_SERVES";
const PLACE: SocketAddrV4 = SocketAddrV4::new(Preload::NOWHERE, 9);
const SERVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 1, 254), 5432);

/// The server: answers each line with itself, and ends the connection at an empty one.
#[test]
fn serves() {
    if std::env::var(SERVES).is_err() {
        return;
    }
    let listener = TcpListener::bind(PLACE).unwrap();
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
            // What the other descriptor belongs to is what was accepted.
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

/// A client, and what accepted its connection.
fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    (client, listener.accept().unwrap().0)
}

fn says(client: &mut TcpStream, line: &str) -> String {
    client.write_all(line.as_bytes()).unwrap();
    let mut heard = vec![0; line.len()];
    client.read_exact(&mut heard).map(|()| String::from_utf8(heard).unwrap()).unwrap_or_default()
}

async fn given(name: &str) -> (TcpStream, SentConnection) {
    let (client, accepted) = pair();
    (client, send_connection(name, accepted).await.unwrap())
}

#[tokio::test]
async fn a_server_serves_connections_that_it_was_given() {
    let folder = tempfile();
    let name = format!("breakwater-test/{}", std::process::id());
    let (mut client, alone) = pair();
    let (error, mut alone) = send_connection(&name, alone).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
    alone.write_all(b"x").unwrap();
    assert_eq!(client.read(&mut [0]).unwrap(), 1, "it is still ours");
    let lease_file = folder.join("lease");
    let lease = Lease::create(&lease_file).unwrap();
    lease.extend(u64::MAX).unwrap();
    let preload = Preload {
        place: PLACE,
        server: SERVER,
        name: name.clone(),
        lease: Some(lease_file.to_str().unwrap().to_owned()),
    };
    let server = start(&folder, &preload);

    let (mut client, mut held) = given(&name).await;
    assert_eq!(says(&mut client, "hello\n"), "hello\n");
    // The server closes it: its giver learns of that, and lets go of it.
    client.write_all(b"\n").unwrap();
    held.closed().await;
    drop(held);
    assert_eq!(client.read(&mut [0]).unwrap(), 0);

    // Its giver ends it.
    let (mut client, mut held) = given(&name).await;
    assert_eq!(says(&mut client, "hello\n"), "hello\n");
    held.close();
    assert_eq!(client.read(&mut [0]).unwrap(), 0);
    held.closed().await;

    // Nothing is said after the lease.
    let (mut client, mut held) = given(&name).await;
    assert_eq!(says(&mut client, "hello\n"), "hello\n");
    lease.extend(1).unwrap();
    client.write_all(b"hello\n").unwrap();
    held.closed().await;
    drop(held);
    assert_eq!(client.read(&mut [0]).unwrap_or(0), 0);
    lease.extend(u64::MAX).unwrap();

    // A socket of another kind isn't taken.
    let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
    let mut held = send_connection(&name, OwnedFd::from(theirs).into()).await.unwrap();
    held.closed().await;
    drop((ours, held));

    // The server dies.
    let (mut client, mut held) = given(&name).await;
    assert_eq!(says(&mut client, "hello\n"), "hello\n");
    drop(server);
    held.closed().await;
    std::fs::remove_dir_all(folder).unwrap();
}

#[tokio::test]
async fn a_connection_passes_through_a_process_of_ours() {
    let name = format!("breakwater-test/taker-{}", std::process::id());
    let taker = ConnectionReceiver::bind(&name).unwrap();
    let (mut client, mut held) = given(&name).await;
    let mut taken = taker.recv().await.unwrap();
    taken.client.write_all(b"hello").unwrap();
    let mut heard = [0; 5];
    client.read_exact(&mut heard).unwrap();
    assert_eq!(&heard, b"hello");
    let open = tokio::time::timeout(Duration::from_millis(20), held.closed()).await;
    assert!(open.is_err(), "it lives as long as its lifeline");
    drop(taken);
    held.closed().await;
}

fn tempfile() -> std::path::PathBuf {
    let folder = std::env::temp_dir().join(format!("breakwater-handover-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    folder
}
