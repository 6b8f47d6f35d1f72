//! Serves the requests of `mount` and its relatives in an instance, which may not mount a disk by itself.
//!
//! The socket is an abstract one in the instance's network namespace, so the caller's instance is known, and a new node
//! can bind it again. A request and its response are one line of JSON each. No request names a path: the instance
//! receives a mount as a descriptor, and attaches it with its own privileges.

use super::device::{Device, NODE};
use super::mount_options::MountOptions;
use super::step::Destination;
use super::store::Store;
use super::{blocking, file_system, lock};
use crate::host::{Host, RunningInstance};
use crate::sandbox::NetNamespace;
use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::OwnedMutexGuard;
use tokio::task::AbortHandle;

const SOCKET_NAME: &str = "breakwater-volumes";
const REQUEST_BYTES_MAX: u64 = 4_096;
const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// An instance's requests are served one at a time, with this pause after each.
const REQUEST_INTERVAL: Duration = Duration::from_millis(5);

/// The task that serves each instance, with the first process of its boot.
#[derive(Default)]
pub struct Listeners(Mutex<HashMap<String, (u32, AbortHandle)>>);

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum Request {
    List,
    Mount { device: String, options: String },
    Grow { device: String },
}

pub fn listen(host: &Arc<Host>, instance: &RunningInstance) -> Result<()> {
    let mut listeners = host.volumes.listeners.0.lock();
    if listeners.get(&instance.id).is_some_and(|(pid, _)| *pid == instance.pid) {
        return Ok(());
    }
    let address = SocketAddr::from_abstract_name(SOCKET_NAME)?;
    let namespace = NetNamespace::open(Path::new(&format!("/proc/{}/ns/net", instance.pid)))?;
    let listener = namespace.run(|| std::os::unix::net::UnixListener::bind_addr(&address))??;
    listener.set_nonblocking(true)?;
    let task = tokio::spawn(serve(host.clone(), instance.clone(), UnixListener::from_std(listener)?));
    if let Some((_, previous)) = listeners.insert(instance.id.clone(), (instance.pid, task.abort_handle())) {
        previous.abort();
    }
    Ok(())
}

pub fn stop_listening(host: &Host, instance_id: &str) {
    if let Some((_, task)) = host.volumes.listeners.0.lock().remove(instance_id) {
        task.abort();
    }
}

/// Listens in the instances that outlived the previous node, and in no instance that has stopped.
pub fn reconcile(host: &Arc<Host>, store: &Store) {
    let running: Vec<_> = host.running.borrow().values().cloned().collect();
    for instance in running.iter().filter(|instance| store.is_booted(instance)) {
        if let Err(error) = listen(host, instance) {
            tracing::debug!(instance = instance.id, %error, "failed to listen for mount requests, will retry");
        }
    }
    let listening: Vec<_> = host.volumes.listeners.0.lock().keys().cloned().collect();
    for id in listening.iter().filter(|id| !host.running.borrow().contains_key(*id)) {
        stop_listening(host, id);
    }
}

async fn serve(host: Arc<Host>, instance: RunningInstance, listener: UnixListener) {
    loop {
        if let Ok((mut stream, _)) = listener.accept().await {
            let response = respond(&host, &instance, &mut stream).await;
            let response = response.unwrap_or_else(|error| json!({"error": format!("{error:#}")}));
            // A caller that has gone needs no response.
            let _ = tokio::time::timeout(IO_TIMEOUT, stream.write_all(format!("{response}\n").as_bytes())).await;
        }
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
}

async fn respond(host: &Host, instance: &RunningInstance, stream: &mut UnixStream) -> Result<Value> {
    let is_root = stream.peer_cred()?.uid() == host.sandbox.first_instance_id();
    let (mut reader, mut line) = (BufReader::new((&mut *stream).take(REQUEST_BYTES_MAX)), String::new());
    tokio::time::timeout(IO_TIMEOUT, reader.read_line(&mut line)).await??;
    let request = serde_json::from_str(&line).context("the request is malformed")?;
    ensure!(is_root || matches!(request, Request::List), "must be superuser");
    let store = Store::open(host).await?;
    match request {
        Request::List => {
            let mut devices = Vec::new();
            for device in devices_of(store, instance) {
                let bytes = tokio::fs::metadata(device.image(host).await?).await?.len();
                devices.push(json!({"name": device.name, "volume": device.volume_id, "bytes": bytes}));
            }
            Ok(json!({"devices": devices}))
        }
        Request::Mount { device, options } => {
            let (options, socket) = (MountOptions::parse(&options)?, stream.as_fd().try_clone_to_owned()?);
            let (device, _lock) = lock_device(host, store, instance, &device).await?;
            device.mount(host, options, Destination::Socket, Some(socket)).await?;
            Ok(json!({}))
        }
        Request::Grow { device } => {
            let (device, _lock) = lock_device(host, store, instance, &device).await?;
            let (node, bytes) = (device.path(store, NODE), tokio::fs::metadata(device.image(host).await?).await?.len());
            let is_grown = device.number.is_some() && blocking(move || file_system::grow_mounted(&node, bytes)).await?;
            Ok(json!({"is_grown": is_grown}))
        }
    }
}

fn devices_of(store: &Store, instance: &RunningInstance) -> impl Iterator<Item = Device> {
    let devices = Device::all(store).into_iter();
    devices.filter(|device| device.instance_id == instance.id && device.pid == instance.pid && device.is_added)
}

async fn lock_device(
    host: &Host,
    store: &Store,
    instance: &RunningInstance,
    name: &str,
) -> Result<(Device, OwnedMutexGuard<()>)> {
    let find = || devices_of(store, instance).find(|device| device.name == name).context("no such volume is attached");
    let volume_id = find()?.volume_id;
    let lock = lock(host, &volume_id).await;
    let device = find()?;
    ensure!(device.volume_id == volume_id, "the volume was detached");
    Ok((device, lock))
}
