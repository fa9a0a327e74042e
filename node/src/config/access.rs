//! The settings for access control and TLS.

use std::{fmt, net::IpAddr, path::PathBuf};

use orc_api::credential::{Credential, Kind};
use orc_domain::{AccessMode, Rules};
use orc_gateway::settings::{Browsers, host_name};

use super::reader::Reader;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessConfig {
    /// The mode of a cluster that this node founds.
    pub mode: AccessMode,
    /// A key file that the operator manages. It replaces `cluster.pem` in the data folder.
    pub cluster_key: Option<PathBuf>,
    pub invite: Option<Invitation>,
    pub tls: HttpTls,
    /// Further host names and IP addresses for the certificates that the node issues.
    pub names: Vec<String>,
}

/// The source of the certificate for HTTPS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HttpTls {
    /// The node issues its certificates if it has a cluster key.
    Issued,
    Files(CertificateFiles),
    /// A proxy terminates TLS.
    Off,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    pub chain: PathBuf,
    pub key: PathBuf,
}

/// The text of a well-formed invitation.
#[derive(Clone, PartialEq, Eq)]
pub struct Invitation(pub String);

impl fmt::Debug for Invitation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Invitation").finish_non_exhaustive()
    }
}

impl AccessConfig {
    /// A node that checks host names also accepts the names of its certificate.
    pub(super) fn accept_names(&self, mut browsers: Browsers) -> Browsers {
        if let Some(hosts) = &mut browsers.hosts {
            hosts.extend(self.names.iter().cloned());
        }
        browsers
    }
}

impl Reader<'_> {
    pub(super) fn access(&mut self, rules: Rules) -> AccessConfig {
        let word = self.word("access", &AccessMode::ALL.map(AccessMode::name));
        let mode =
            AccessMode::ALL.into_iter().find(|mode| Some(mode.name()) == word.as_deref()).unwrap_or_default();
        if mode != AccessMode::Open && rules < Rules::V4 {
            self.errors.push("access needs rules of version 4: remove the setting `rules`".to_owned());
        }
        AccessConfig {
            mode,
            cluster_key: self.text("cluster-key").map(PathBuf::from),
            invite: self.invitation(),
            tls: self.http_tls(),
            names: self.parsed_list("tls.names", certificate_name, "a host name or an IP address"),
        }
    }

    fn invitation(&mut self) -> Option<Invitation> {
        let (value, origin) = self.layers.get("invite")?;
        let text = value.as_str().unwrap_or_default().trim();
        if Credential::parse(text).is_some_and(|found| found.kind() == Kind::Invitation) {
            return Some(Invitation(text.to_owned()));
        }
        self.errors
            .push(format!("{origin}: this is not a complete invitation: copy it from `orc cluster invite`"));
        None
    }

    fn http_tls(&mut self) -> HttpTls {
        let is_off = self.word("tls", &["on", "off"]).is_some_and(|word| word == "off");
        let error = match (self.text("tls.cert"), self.text("tls.key"), is_off) {
            (None, None, true) => return HttpTls::Off,
            (None, None, false) => return HttpTls::Issued,
            (Some(chain), Some(key), false) => {
                return HttpTls::Files(CertificateFiles { chain: chain.into(), key: key.into() });
            }
            (_, _, true) => {
                "tls is off, so tls.cert and tls.key have no effect: remove them, or remove `tls`"
            }
            (_, _, false) => "tls.cert and tls.key belong together: set both or neither",
        };
        self.errors.push(error.to_owned());
        HttpTls::Issued
    }
}

fn certificate_name(text: &str) -> Option<String> {
    text.parse::<IpAddr>().ok().map(|address| address.to_string()).or_else(|| host_name(text))
}
