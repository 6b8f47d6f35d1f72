//! Accepts the connections of other agents and of operators, and checks what each may request.

use super::host::Mark;
use super::{Agent, CALL_TIMEOUT, RETRY_DELAY, audit, control, faults, local};
use anyhow::{Result, anyhow, ensure};
use breakwater_membership::{Connection, Failure, HostRequest, Member, Request};
use breakwater_types::NodeKind::{Control, Kms, Operator};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Connections without a member's certificate. Further ones wait in the kernel.
const UNVERIFIED_MAX: usize = 256;
/// A backup holds resources of a node for as long as its connection seems open.
const KEEPALIVE: Duration = Duration::from_secs(20);

pub async fn run(agent: Arc<Agent>, listener: TcpListener) {
    let places = Arc::new(Semaphore::new(UNVERIFIED_MAX));
    while let Ok(place) = places.clone().acquire_owned().await {
        let Ok((tcp, source)) = listener.accept().await else {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };
        let agent = agent.clone();
        tokio::spawn(async move {
            if let Err(error) = serve(&agent, tcp, source.ip(), place).await {
                tracing::debug!(%source, %error, "a connection ended");
            }
        });
    }
}

fn is_permitted(me: &Member, peer: &Member, request: &Request) -> bool {
    match (peer.kind, request) {
        (_, Request::Hello | Request::Found(_) | Request::Join(_)) | (Operator, Request::Sync { .. }) => false,
        // Operators reach other hosts only through a control host, which records their requests.
        (Operator, _) | (_, Request::Sync { .. }) => me.kind == Control,
        (_, Request::Work(name)) => me.kind == Control && *name == peer.name,
        (Control, Request::Host(name, _)) => *name == me.name,
        (Kms, Request::Host(name, HostRequest::ReadKeys)) => me.kind == Kms && *name == me.name,
        (_, Request::Describe | Request::Change(_) | Request::Formats { .. } | Request::Host(..)) => false,
    }
}

fn authorize(agent: &Agent, peer: &Member, request: &Request) -> Result<()> {
    ensure!(peer.epoch == agent.host.me.epoch, "the certificate is for another region");
    ensure!(agent.host.trusts(peer), Failure::Revoked);
    ensure!(
        is_permitted(&agent.host.me, peer, request),
        Failure::Refused("this certificate doesn't permit the request".to_owned())
    );
    if let Request::Host(_, request) = request {
        faults::check(agent, request).map_err(Failure::refused)
    } else {
        Ok(())
    }
}

async fn serve(agent: &Agent, tcp: TcpStream, source: IpAddr, place: OwnedSemaphorePermit) -> Result<()> {
    ensure!(!agent.host.has(Mark::Revoked), "this host was revoked");
    rustix::net::sockopt::set_socket_keepalive(&tcp, true)?;
    rustix::net::sockopt::set_tcp_keepidle(&tcp, KEEPALIVE)?;
    rustix::net::sockopt::set_tcp_keepintvl(&tcp, KEEPALIVE)?;
    let mut connection = Connection::accept(tcp, &agent.host.tls).await?;
    let Some(peer) = connection.peer.clone() else {
        let response = match (connection.receive(CALL_TIMEOUT).await?, &agent.registry) {
            (Request::Join(request), Some(registry)) => control::join(&agent.host, registry, request).await,
            _ => {
                tracing::warn!(%source, "refused a request without a certificate");
                Err(Failure::refused("this request needs an operator's certificate"))
            }
        };
        return connection.respond(response).await;
    };
    drop(place);
    while !agent.host.has(Mark::Revoked) {
        let request = connection.receive(CALL_TIMEOUT).await?;
        let mut authorized = authorize(agent, &peer, &request);
        if let (Operator, Some(registry)) = (peer.kind, &agent.registry) {
            // A trial on a copy keeps an invalid change from being recorded as a success.
            if let (Ok(()), Request::Change(change)) = (&authorized, &request) {
                let roster = registry.current(&agent.host).await;
                authorized = roster.and_then(|mut copy| copy.apply(change).map_err(Failure::refused));
            }
            let recorded = audit::record(&agent.host, &peer, source, &request, authorized.as_ref().err()).await;
            authorized = authorized.and(recorded);
        }
        let response = match (authorized, request, &agent.registry) {
            (Err(refusal), ..) => return connection.respond(Err(refusal)).await,
            (_, Request::Host(name, request), _) if name == agent.host.me.name => {
                return local::serve(agent, connection, request).await;
            }
            (_, Request::Host(name, request), _) => {
                return control::relay(&agent.host, connection, name, request).await;
            }
            (_, request, Some(registry)) => control::handle(&agent.host, registry, &peer, request).await,
            (.., None) => Err(anyhow!("this is no control host")),
        };
        connection.respond(response).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_membership::Change;
    use breakwater_types::NodeKind;

    fn callers(server: NodeKind, request: &Request) -> Vec<NodeKind> {
        let member = |kind, name: &str| Member { epoch: 1, kind, name: name.parse().unwrap(), generation: 0 };
        NodeKind::ALL
            .into_iter()
            .filter(|kind| is_permitted(&member(server, "me"), &member(*kind, "peer"), request))
            .collect()
    }

    #[test]
    fn a_host_gets_neither_the_rights_of_an_operator_nor_the_keys_of_another_kind() {
        let keys_of = |name: &str| Request::Host(name.parse().unwrap(), HostRequest::ReadKeys);
        assert_eq!(callers(Control, &Request::Change(Change::SetFaults(Some(1)))), [Operator]);
        assert_eq!(callers(Control, &keys_of("other")), [Operator]);
        assert_eq!(callers(Control, &keys_of("me")), [Control, Operator]);
        assert_eq!(callers(Kms, &keys_of("me")), [Control, Kms]);
        assert_eq!(callers(NodeKind::Sql, &Request::Host("me".parse().unwrap(), HostRequest::OpenBackup)), [Control]);
        assert_eq!(callers(Control, &Request::Hello), []);
    }
}
