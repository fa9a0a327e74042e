//! Tests of key files, rotation steps and handshakes.

use std::{os::unix::fs::PermissionsExt, sync::Arc, time::SystemTime};

use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::io::duplex;
use tokio_rustls::TlsConnector;

use super::*;

/// A new key, followed by its state after each step.
fn steps(count: usize) -> Vec<ClusterKey> {
    let next = |key: &ClusterKey| Some(ClusterKey::parse(&key.advance(7).unwrap().to_pem()).unwrap());
    std::iter::successors(Some(ClusterKey::generate()), next).take(count + 1).collect()
}

fn trust(key: &ClusterKey, source: KeySource) -> (Trust, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    key.create(&folder.path().join(KEY_FILE)).unwrap();
    (Trust::open(folder.path().join(KEY_FILE), source).unwrap(), folder)
}

#[tokio::test]
async fn nodes_accept_each_other_if_they_are_at_most_one_step_apart() {
    let nodes: Vec<_> = steps(3).iter().map(|key| trust(key, KeySource::External).0).collect();
    for (from, caller) in nodes.iter().enumerate() {
        for (to, listener) in nodes.iter().enumerate() {
            let (near, far) = duplex(1 << 16);
            let ends = tokio::join!(caller.connect(near), listener.accept(far));
            assert_eq!(matches!(ends, (Ok(_), Ok((_, Some(_))))), from.abs_diff(to) <= 1, "{from} to {to}");
            assert_eq!(listener.key().state().follows(caller.key().state()), to == from + 1);
        }
    }
}

#[test]
fn certificates_for_other_names_and_of_other_clusters_are_not_peers() {
    let key = ClusterKey::generate();
    assert_eq!(key.verify_peer(&key.current.peer_identity.cert[0]), Some(key.id()));
    let params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    assert_eq!(key.verify_peer(&key.current.issue(params, []).unwrap().cert[0]), None);
    assert_eq!(key.verify_peer(&key.current.certificate.der), None);
    assert_eq!(key.verify_peer(&ClusterKey::generate().current.peer_identity.cert[0]), None);
    for name in ["PEER.orc.", "host:7420", ""] {
        let refused = HttpCertificate::issue(&key, &[name.into()], SystemTime::now()).unwrap_err();
        assert_eq!(refused, CertificateError::Name(name.into()));
    }
}

#[tokio::test]
async fn a_client_of_an_old_authority_works_for_four_rotations() {
    let keys = steps(15);
    let certificate = HttpCertificate::issue(&keys[15], &["localhost".into()], SystemTime::now());
    let acceptor = Acceptor::new(certificate.unwrap());
    for (age, key) in keys.iter().rev().step_by(3).enumerate() {
        let mut roots = RootCertStore::empty();
        roots.add(key.current.certificate.der.clone()).unwrap();
        let config = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let (near, far) = duplex(1 << 16);
        let connecting = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), near);
        assert_eq!(tokio::join!(connecting, acceptor.accept(far)).0.is_ok(), age <= 4, "{age} rotations");
    }
}

#[test]
fn derived_keys_survive_a_rotation_and_differ_by_purpose() {
    let keys = steps(3);
    let (old, new) = (keys[0].derive("a"), keys[3].derive("a"));
    assert_ne!(old.bytes, new.bytes);
    assert_ne!(old.bytes, keys[0].derive("b").bytes);
    assert_eq!(keys[1].derive_all("a").find(|key| key.id == new.id).unwrap().bytes, new.bytes);
    let all: Vec<_> = keys[3].derive_all("a").map(|key| (key.bytes, key.retired_at_ms)).collect();
    assert_eq!(all, [(new.bytes, None), (old.bytes, Some(7))]);
}

#[test]
fn a_partial_or_mixed_file_is_refused() {
    let keys = steps(4);
    let text = keys[4].to_pem();
    for (end, _) in text.trim_end().match_indices('\n') {
        assert!(ClusterKey::parse(&text[..=end]).is_err(), "{end} bytes");
    }
    assert!(ClusterKey::parse(&text.repeat(2)).is_err());
    assert!(ClusterKey::parse(&text.replace(keys[4].authority_pem(), keys[0].authority_pem())).is_err());
    assert!(ClusterKey::parse(text.replace('\n', "\r\n").trim_end()).is_ok());
}

#[test]
fn a_step_is_stored_privately_and_taken_once() {
    let key = ClusterKey::generate();
    let (trust, folder) = trust(&key, KeySource::DataFolder);
    let path = folder.path().join(KEY_FILE);
    trust.advance(key.state(), 0).unwrap();
    trust.advance(key.state(), 0).unwrap();
    assert!(trust.key().state().follows(key.state()));
    assert!(key.create(&path).is_err());
    assert!(matches!(trust.install(key), Err(KeyError::NotNextStep { .. })));
    assert_eq!(ClusterKey::read(&path).unwrap().state(), trust.key().state());
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn an_external_file_is_never_written_and_cannot_skip_a_step() {
    let keys = steps(2);
    let (trust, folder) = trust(&keys[0], KeySource::External);
    assert!(matches!(trust.install(keys[1].clone()), Err(KeyError::External)));
    for (written, used) in [(2, 0), (1, 1), (0, 1), (2, 2)] {
        keys[written].write(&folder.path().join(KEY_FILE)).unwrap();
        assert_eq!(trust.reload().is_ok(), written == used);
        assert_eq!(trust.key().state(), keys[used].state());
    }
}
