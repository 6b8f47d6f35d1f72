use super::{PeerCheck, Trust};
use crate::{Ca, HostPlan, PeerIdentity, RegionKeys, RootKey, Rotation, create_successor, first_ca_pem, identity_dir};
use breakwater_types::{NodeKind, Region, SystemClock};
use rustls::client::danger::ServerCertVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};
use std::fs;
use std::path::PathBuf;

const HOSTS: [(&str, NodeKind); 5] = [
    ("control-a", NodeKind::Control),
    ("control-b", NodeKind::Control),
    ("kms-a", NodeKind::Kms),
    ("kms-b", NodeKind::Kms),
    ("data-a", NodeKind::Dynamo),
];

fn plans() -> [HostPlan; 5] {
    HOSTS.map(|(name, kind)| HostPlan { name: name.parse().unwrap(), kind, zone: None, address: [127, 0, 0, 1].into() })
}

fn region() -> Region {
    "us-east-1".parse().unwrap()
}

struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Folder {
    fn empty() -> Folder {
        Folder(std::env::temp_dir().join(format!("breakwater-trust-{:x}", rand::random::<u64>())))
    }

    fn with_region() -> Folder {
        let folder = Folder::empty();
        crate::init(&folder.0, &region(), &plans(), SystemClock::shared()).unwrap();
        folder
    }

    fn of(&self, host: &str) -> PathBuf {
        identity_dir(&self.0, &host.parse().unwrap())
    }

    fn ca(&self, host: &str) -> Ca {
        Ca::load(&self.of(host), SystemClock::shared()).unwrap()
    }

    fn root_key(&self, host: &str) -> String {
        RootKey::unsealed_for_development(&self.of(host)).unwrap().unwrap().id()
    }
}

fn certify(ca: &Ca, host: &HostPlan) -> CertificateDer<'static> {
    let identity = PeerIdentity { name: host.name.clone(), kind: host.kind, zone: None, region: region() };
    let pem = ca.sign(&crate::new_request().unwrap().1, &identity, host.address).unwrap();
    CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
}

fn accepts(trust: &Trust, certificate: &CertificateDer<'static>) -> bool {
    let name = PeerIdentity::from_certificate(certificate).unwrap().name.to_string().try_into().unwrap();
    let as_server = trust.verify_server_cert(certificate, &[], &name, &[], UnixTime::now()).is_ok();
    assert_eq!(trust.verify_client_cert(certificate, &[], UnixTime::now()).is_ok(), as_server);
    as_server
}

#[test]
fn a_replaced_host_is_refused_at_the_handshake_and_on_open_connections() {
    let folder = Folder::with_region();
    let trust = Trust::of_host(&folder.of("kms-b")).unwrap();
    let ca = folder.ca("control-b");
    for host in plans().iter().filter(|host| host.name.as_str().ends_with("-a")) {
        let previous = certify(&ca, host);
        let mut connection = PeerCheck::new(trust.clone(), Some(std::slice::from_ref(&previous))).unwrap();
        assert!(accepts(&trust, &previous) && connection.run().is_ok());
        fs::rename(folder.of(host.name.as_str()), folder.0.join(host.name.as_str())).unwrap();
        create_successor(&folder.0, host).unwrap();
        assert!(!accepts(&trust, &previous) && connection.run().is_err());
        assert!(accepts(&trust, &certify(&ca, host)) && accepts(&trust, &certify(&folder.ca("control-a"), host)));
    }
    let returned = Ca::load(&folder.0.join("control-a"), SystemClock::shared()).unwrap();
    assert!(!accepts(&trust, &certify(&returned, &plans()[0])));
    assert_eq!(folder.root_key("kms-a"), folder.root_key("kms-b"));
}

#[test]
fn restored_regions_have_the_same_keys_and_refuse_each_other() {
    let regions = [Folder::with_region(), Folder::empty(), Folder::empty()];
    let keys = RegionKeys::read(&regions[0].0, &plans()).unwrap();
    let added = HostPlan { name: "data-b".parse().unwrap(), ..plans()[4].clone() };
    regions[1..].iter().for_each(|folder| keys.restore(&folder.0, &plans()).unwrap());
    for own in &regions {
        assert_eq!(own.root_key("kms-b"), regions[0].root_key("kms-a"));
        crate::add_hosts(&own.0, std::slice::from_ref(&added)).unwrap();
        let trust = Trust::of_host(&own.of("data-b")).unwrap();
        for other in &regions {
            assert_eq!(accepts(&trust, &certify(&other.ca("control-a"), &plans()[0])), own.0 == other.0);
        }
    }
    assert!(RegionKeys::read(&regions[0].0, &plans()[..2]).is_err());
}

#[test]
fn a_rotation_can_be_repeated_after_each_step_and_accepts_both_cas_until_the_last() {
    let folder = Folder::with_region();
    let trust = Trust::of_host(&folder.of("data-a")).unwrap();
    let ca = folder.ca("control-b");
    let previous = certify(&ca, &plans()[0]);
    let prepare = || Rotation::prepare(&folder.0, &region(), SystemClock::shared()).unwrap();
    for steps in 1..=3 {
        let rotation = prepare();
        if steps > 1 {
            rotation.switch(&folder.0).unwrap();
        }
        if steps > 2 {
            HOSTS.iter().for_each(|(host, _)| rotation.drop_previous(&folder.of(host)).unwrap());
        }
        assert_eq!(ca.signer_pem() == ca.certificate_pem(), steps == 1);
        assert!(accepts(&trust, &certify(&ca, &plans()[0])));
        assert_eq!(accepts(&trust, &previous), steps < 3);
    }
    prepare().finish(&folder.0).unwrap();
    assert_eq!(super::read_bundle(&folder.of("kms-a")).unwrap(), ca.signer_pem());
    assert_eq!(first_ca_pem(&folder.of("data-a")).unwrap(), ca.certificate_pem().as_bytes());
}
