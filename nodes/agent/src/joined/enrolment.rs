//! Gives an empty host its identity: it joins with its token, or an operator makes it the region's first control host.

use super::host::{Mark, Stored};
use super::settings::Settings;
use super::{CALL_TIMEOUT, RETRY_DELAY, control, listen};
use anyhow::{Context, Result, anyhow, bail, ensure};
use aws_lc_rs::signature::KeyPair;
use breakwater_identity::joined::{FileSet, mark_as_successor};
use breakwater_identity::{enrolment_key, new_request};
use breakwater_membership::{
    Admission, Applicant, Certificate, Connection, Failure, Founding, Grant, Hello, JoinRequest, Observed, Request,
    Tls, Token, View, resolve,
};
use breakwater_types::{NodeKind, SystemClock};
use futures::stream::{FuturesUnordered, StreamExt};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use tokio::net::{TcpListener, TcpStream};

/// How long after the founding the first control and kms hosts need no approval.
const OPEN_S: i64 = 3_600;
const CONNECTIONS_MAX: usize = 64;

struct Enrolment<'a> {
    settings: &'a Settings,
    address: IpAddr,
    key_pem: String,
    request_pem: String,
}

pub async fn run(settings: &Settings, address: IpAddr) -> Result<Stored> {
    let has_data = std::fs::read_dir(settings.dir.join("data"))?.next().is_some();
    ensure!(!has_data, "{} has data but no identity: a host joins only with an empty folder", settings.dir.display());
    let (key_pem, request_pem) = new_request()?;
    let enrolment = Enrolment { settings, address, key_pem: key_pem.to_string(), request_pem };
    if settings.kind != NodeKind::Control {
        return enrolment.join().await;
    }
    let listener = listen(address, settings.kind).await?;
    let (stored, mut operator) = tokio::select! {
        joined = enrolment.join() => return joined,
        founded = enrolment.wait_for_operator(listener) => founded,
    };
    // An operator who misses the response finds the region at the next attempt.
    let _ = operator.respond(Ok(Value::Null)).await;
    Ok(stored)
}

impl Enrolment<'_> {
    /// It reads the token again, because an operator may have replaced it.
    fn request(&self) -> Result<JoinRequest> {
        let Settings { kind, zone, slot, token_file, .. } = self.settings;
        let token = std::fs::read(token_file).map_err(Into::into).and_then(|file| Token::parse(&file));
        let token = token.with_context(|| format!("failed to read {}", token_file.display()))?;
        ensure!(token.kind == *kind, "the token in {} is for {} hosts", token_file.display(), token.kind);
        let key = enrolment_key(&self.settings.identity_dir())?;
        let applicant = Applicant {
            token,
            zone_label: zone.clone(),
            slot: slot.clone(),
            address: self.address,
            key: hex::encode(key.public_key()),
        };
        Ok(JoinRequest::new(applicant, self.request_pem.clone(), &key))
    }

    fn store(&self, grant: Grant, is_founder: bool) -> Result<Stored> {
        let certificate = Certificate { chain_pem: grant.certificate_pem, key_pem: self.key_pem.clone() };
        let me = certificate.member()?;
        let dir = self.settings.identity_dir();
        FileSet::Control.write(&dir, &grant.files)?;
        if me.kind == NodeKind::Control && me.generation > 0 {
            mark_as_successor(&dir)?;
        }
        let marks = [
            (Mark::OwnsRoster, is_founder),
            (Mark::NeedsRootKey, me.kind == NodeKind::Kms),
            (Mark::NeedsRestoreOrder, grant.view.roster.site.is_restoring),
            (Mark::IsSuccessor, me.kind == NodeKind::Compute && me.generation > 0),
        ];
        let stored =
            Stored { certificate, view: grant.view, marks: marks.iter().filter(|it| it.1).map(|it| it.0).collect() };
        stored.save(self.settings)?;
        eprintln!("joined the region as {}", me.name);
        Ok(stored)
    }

    async fn apply_at(&self, control: SocketAddr) -> Result<Grant> {
        let request = self.request().map_err(Failure::refused)?;
        let tls = Tls::new(None, Some(&request.applicant.token.ca_fingerprint))?;
        let mut connection = Connection::open(control, &tls).await?;
        ensure!(connection.peer.as_ref().is_some_and(|peer| peer.kind == NodeKind::Control), "it is no control host");
        connection.call(&Request::Join(request), CALL_TIMEOUT).await
    }

    async fn apply(&self) -> Result<Grant> {
        let mut errors = Vec::new();
        for control in resolve(&self.settings.control_hosts).await {
            match self.apply_at(control).await {
                Err(error) if !Failure::is_final(&error) => errors.push(format!("{control}: {error:#}")),
                result => return result,
            }
        }
        errors.sort();
        ensure!(!errors.is_empty(), "no name in control_hosts resolves");
        Err(anyhow!(errors.join("; ")))
    }

    async fn join(&self) -> Result<Stored> {
        let mut reported = String::new();
        loop {
            match self.apply().await.map_err(|error| format!("{error:#}")) {
                Ok(grant) => return self.store(grant, false),
                Err(reason) if reason != reported => {
                    eprintln!("waiting to join: {reason}");
                    reported = reason;
                }
                Err(_) => {}
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn found(&self, Founding { mut roster, control_files }: Founding) -> Result<Stored> {
        let request = self.request()?;
        let now_unix_s = SystemClock::shared().unix_s();
        roster.site.open_until_unix_s = now_unix_s + OPEN_S;
        let Admission::Admitted(name) =
            roster.admit(&request.applicant, &Observed { now_unix_s, ..Observed::default() })?
        else {
            bail!("the region already has hosts");
        };
        let dir = self.settings.identity_dir();
        FileSet::Control.write(&dir, &control_files)?;
        self.store(control::grant(&dir, View { roster, locations: BTreeMap::new() }, &name, &self.request_pem)?, true)
    }

    async fn serve_operator(&self, tcp: TcpStream) -> Result<(Stored, Connection)> {
        let Applicant { token, key, .. } = self.request()?.applicant;
        let tls = Tls::new(Some(&Certificate::self_signed()?), Some(&token.ca_fingerprint))?;
        let mut connection = Connection::accept(tcp, &tls).await?;
        ensure!(
            connection.peer.as_ref().is_some_and(|peer| peer.kind == NodeKind::Operator),
            "the caller is no operator"
        );
        loop {
            let response = match connection.receive(CALL_TIMEOUT).await? {
                Request::Hello => {
                    Ok(json!(Hello { key: key.clone(), token_proof: token.proof(&connection.binding()?) }))
                }
                Request::Found(founding) => match self.found(*founding) {
                    Ok(stored) => return Ok((stored, connection)),
                    Err(error) => Err(Failure::refused(error)),
                },
                _ => Err(anyhow!("this host belongs to no region yet")),
            };
            connection.respond(response).await?;
        }
    }

    async fn wait_for_operator(&self, listener: TcpListener) -> (Stored, Connection) {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((tcp, _)) => connections.push(self.serve_operator(tcp)),
                    Err(_) => tokio::time::sleep(RETRY_DELAY).await,
                },
                // Most failures are other empty hosts, which look for the region.
                Some(served) = connections.next() => if let Ok(founded) = served { return founded },
            }
        }
    }
}
