//! The actions of the admin socket, for `down` and `chaos`.

use super::plan::Observed;
use super::reconciler::Handle;
use crate::host::Host;
use crate::network;
use breakwater_node::Pages;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Fault {
    Kill,
    Start,
    Pause,
    Resume,
}

#[derive(Deserialize)]
struct Target {
    id: String,
}

pub fn register(host: &Arc<Host>, pages: &Pages) {
    for (name, fault) in
        [("kill", Fault::Kill), ("start", Fault::Start), ("pause", Fault::Pause), ("resume", Fault::Resume)]
    {
        let host = host.clone();
        pages.action(&format!("/instances/{name}"), move |body| {
            let host = host.clone();
            async move {
                let target: Target = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
                inject(&host, &target.id, fault).await.map(|()| Value::Null)
            }
        });
    }
    pages.action("/instances/boots", {
        let host = host.clone();
        move |_| std::future::ready(Ok(host.running.borrow().values().map(|it| (it.id.clone(), it.pid)).collect()))
    });
    pages.action("/instances/host-loss", {
        let host = host.clone();
        move |_| {
            let result = network::announce_host_loss(&host);
            std::future::ready(result.map(|()| Value::Null).map_err(|error| error.to_string()))
        }
    });
    let host = host.clone();
    pages.action("/instances/shutdown", move |_| shut_down(host.clone()));
}

async fn inject(host: &Host, id: &str, fault: Fault) -> Result<(), String> {
    let handle = host.instances.handles.lock().get(id).cloned();
    let handle = handle.ok_or_else(|| format!("this host has no instance {id}"))?;
    match fault {
        Fault::Kill | Fault::Start => {
            let is_killed = matches!(fault, Fault::Kill);
            let applied = network::set_lost(host, id, is_killed || host.instances.cgroup(id).is_frozen());
            // The router must drop the instance's packets before its kernel closes the connections.
            applied.await;
            handle.is_killed.store(is_killed, Ordering::SeqCst);
            handle.wake.notify_one();
            if is_killed { wait_until_off(&handle).await } else { Ok(()) }
        }
        Fault::Pause | Fault::Resume if !host.running.borrow().contains_key(id) => Err(format!("{id} is not running")),
        Fault::Pause | Fault::Resume => {
            let cgroup = host.instances.cgroup(id);
            let result = cgroup.set_frozen(matches!(fault, Fault::Pause));
            handle.wake.notify_one();
            network::set_lost(host, id, cgroup.is_frozen() || handle.is_killed.load(Ordering::SeqCst)).await;
            result.map_err(|error| format!("failed to pause or resume {id}: {error}"))
        }
    }
}

/// Powers off all instances and boots none again. Their records don't change, so the next node boots them.
async fn shut_down(host: Arc<Host>) -> Result<Value, String> {
    host.instances.is_shutting_down.store(true, Ordering::SeqCst);
    let handles = host.instances.handles();
    for handle in &handles {
        handle.is_killed.store(false, Ordering::SeqCst);
        handle.wake.notify_one();
    }
    futures::future::try_join_all(handles.iter().map(|handle| wait_until_off(handle))).await?;
    Ok(Value::Null)
}

async fn wait_until_off(handle: &Handle) -> Result<(), String> {
    let is_off =
        |observed: &Observed| matches!(observed, Observed::Off | Observed::PoweredOff(_) | Observed::Killed(_));
    let mut observed = handle.observed.subscribe();
    let is_in_time = tokio::time::timeout(EXIT_TIMEOUT, observed.wait_for(is_off)).await.is_ok();
    if is_in_time { Ok(()) } else { Err(format!("timed out waiting for {} to exit", handle.id)) }
}
