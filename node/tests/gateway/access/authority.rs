//! A certificate authority of the tests, which stands for an operator's own.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, SystemTime},
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

pub struct Authority {
    /// The root certificate, which clients trust.
    pub root: String,
    intermediate: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate with its intermediate authority, and its private key.
pub struct Issued {
    pub chain: String,
    pub key: String,
}

impl Authority {
    pub fn new(name: &str) -> Authority {
        let [(root, root_key), (middle, middle_key)] = ["root", "intermediate"].map(|level| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, format!("{name} {level}"));
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
            params.use_authority_key_identifier_extension = true;
            (params, KeyPair::generate().expect("a key"))
        });
        Authority {
            root: root.self_signed(&root_key).expect("a certificate").pem(),
            intermediate: middle
                .signed_by(&middle_key, &Issuer::new(root, root_key))
                .expect("a certificate")
                .pem(),
            issuer: Issuer::new(middle, middle_key),
        }
    }

    /// `days` are the first and the last day of validity, counted from now.
    pub fn issue(&self, name: &str, days: [i64; 2]) -> Issued {
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        [params.not_before, params.not_after] = days.map(|day| {
            let (now, offset) = (SystemTime::now(), Duration::from_hours(24 * day.unsigned_abs()));
            (if day < 0 { now - offset } else { now + offset }).into()
        });
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().expect("a key");
        let chain = params.signed_by(&key, &self.issuer).expect("a certificate").pem() + &self.intermediate;
        Issued { chain, key: key.serialize_pem() }
    }
}

impl Issued {
    /// Writes `STEM.crt` and `STEM.key`.
    pub fn write(&self, stem: &Path) {
        fs::write(stem.with_extension("crt"), &self.chain).expect("a file");
        fs::write(stem.with_extension("key"), &self.key).expect("a file");
    }
}

/// Makes a node serve the files of [`Issued::write`].
pub fn serve_files(command: &mut Command, stem: &Path) {
    command.env("ORC_TLS_CERT", stem.with_extension("crt")).env("ORC_TLS_KEY", stem.with_extension("key"));
}
