//! The sockets on the machine through which clients reach one instance, or the load balancers of one router. They can go
//! silent together.

use super::sockets::{self, Descriptor};
use super::splice::{self, reset, reset_outside};
use breakwater_net::{Stream, cuts};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::Instant;

/// A silent socket never sees its client leave.
pub const SILENCE_MAX: Duration = Duration::from_secs(20 * 60);
/// Nothing signals the end of a cut.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// The account doesn't rehearse silence.
    #[default]
    Off,
    Responsive,
    Silent,
}

#[derive(Clone, Copy)]
pub enum Role {
    Connection,
    /// At this public address.
    Listener(Ipv4Addr),
}

#[derive(Default)]
pub struct Exposure(Mutex<State>);

#[derive(Default)]
struct State {
    mode: Mode,
    sockets: BTreeMap<Descriptor, Role>,
}

pub struct Exposed<T> {
    /// It comes first, so that it is dropped while the socket is open.
    registration: Registration,
    socket: T,
}

struct Registration(Arc<Exposure>, Descriptor);

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.0.lock().sockets.remove(&self.1);
    }
}

impl Exposure {
    pub fn add<T: AsFd>(self: &Arc<Self>, socket: T, role: Role) -> Exposed<T> {
        // SAFETY: The registration removes the descriptor before the socket is closed.
        #[allow(unsafe_code)]
        let descriptor = unsafe { Descriptor::of(&socket) };
        let mut state = self.0.lock();
        state.sockets.insert(descriptor, role);
        if state.mode == Mode::Silent {
            sockets::set_silent(&socket, true);
        }
        Exposed { registration: Registration(self.clone(), descriptor), socket }
    }

    pub fn mode(&self) -> Mode {
        self.0.lock().mode
    }

    /// It has taken effect when this returns.
    pub fn set_mode(&self, mode: Mode) {
        let mut state = self.0.lock();
        let is_silent = mode == Mode::Silent;
        if is_silent != (std::mem::replace(&mut state.mode, mode) == Mode::Silent) {
            state.sockets.keys().for_each(|socket| sockets::set_silent(socket, is_silent));
        }
    }

    /// Duplicates the sockets if they are silent, so that they can outlast their tasks.
    pub fn take_silent(&self) -> Vec<(OwnedFd, Role)> {
        let mut state = self.0.lock();
        if state.mode != Mode::Silent {
            return Vec::new();
        }
        let sockets = std::mem::take(&mut state.sockets).into_iter();
        sockets.filter_map(|(socket, role)| Some((socket.as_fd().try_clone_to_owned().ok()?, role))).collect()
    }
}

impl<T> Exposed<T> {
    pub fn socket(&self) -> &T {
        &self.socket
    }
}

impl Exposed<Stream> {
    /// Copies in both directions between this connection and one to an instance, until both have ended.
    pub async fn splice(mut self, mut inside: TcpStream) {
        if splice::prepare(&inside).is_err() || self.copy(&mut inside).await.is_err() {
            reset(inside);
            self.fail().await;
        }
    }

    pub async fn copy(&mut self, inside: &mut impl splice::Connection) -> std::io::Result<()> {
        splice::copy(inside, &mut self.socket).await
    }

    /// Resets the connection. If the cause is a cut and the account rehearses silence, it stays silent until that ends.
    pub async fn fail(self) {
        let exposure = self.registration.0.clone();
        let Exposed { registration, socket } = self;
        drop(registration);
        let peer = socket.peer_addr().map(|peer| peer.ip()).ok();
        let is_cut = || peer.is_some_and(|peer| !cuts().allows(peer));
        if is_cut() && exposure.mode() != Mode::Off {
            sockets::set_silent(&socket, true);
            let deadline = Instant::now() + SILENCE_MAX;
            while is_cut() && exposure.mode() != Mode::Off && Instant::now() < deadline {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            // At AWS the connection would continue, so its client must not be left waiting.
            sockets::set_silent(&socket, false);
        }
        reset_outside(socket);
    }
}
