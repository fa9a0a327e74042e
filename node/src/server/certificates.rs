//! Keeps the HTTPS certificate current. The node either issues a new one each day, or follows the
//! operator's files. After a failure, the previous certificate stays in use.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use orc_gateway::listen::Encryption;
use orc_runtime::tls::{Acceptor, HttpCertificate, Trust};
use orc_services::{
    health::{Check, checks},
    metrics::Metrics,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tracing::{info, warn};

use super::{ServerError, with_file};
use crate::config::{CertificateFiles, HttpTls, ServerConfig};

const RENEW_AFTER: Duration = Duration::from_hours(24);
/// How often the files or the wall clock are read.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const FILE_BYTES_MAX: u64 = 1 << 20;

pub struct Certificates {
    source: Source,
    acceptor: Acceptor,
    status: watch::Sender<Status>,
}

enum Source {
    Issued { trust: Trust, names: Vec<String> },
    Files { files: CertificateFiles, used: watch::Sender<Content> },
}

#[derive(Clone, PartialEq, Eq)]
struct Content {
    chain: Vec<u8>,
    key: Vec<u8>,
}

struct Status {
    current: HttpCertificate,
    /// Why the latest renewal failed.
    problem: Option<String>,
}

/// How the HTTP port treats TLS.
pub fn encryption(config: &ServerConfig, certificates: Option<&Certificates>) -> Encryption {
    match certificates {
        Some(certificates) => Encryption::Offered(certificates.acceptor.clone()),
        None if config.access.tls == HttpTls::Off => Encryption::Off,
        None => Encryption::Unavailable,
    }
}

impl Certificates {
    /// Returns `None` if the node serves no HTTPS. An expired file does not prevent the start, because the
    /// cluster may need this node's vote.
    pub async fn open(
        config: &ServerConfig,
        trust: Option<&Trust>,
    ) -> Result<Option<Arc<Certificates>>, ServerError> {
        let (current, source) = match (&config.access.tls, trust) {
            (HttpTls::Off, _) | (HttpTls::Issued, None) => return Ok(None),
            (HttpTls::Issued, Some(trust)) => {
                let names = names(config);
                (
                    HttpCertificate::issue(&trust.key(), &names, SystemTime::now())?,
                    Source::Issued { trust: trust.clone(), names },
                )
            }
            (HttpTls::Files(files), _) => {
                let first = read(files).await?;
                (
                    HttpCertificate::from_pem(&first.chain, &first.key)?,
                    Source::Files { files: files.clone(), used: watch::Sender::new(first) },
                )
            }
        };
        let acceptor = Acceptor::new(current.clone());
        Ok(Some(Arc::new(Certificates {
            source,
            acceptor,
            status: watch::Sender::new(Status { current, problem: None }),
        })))
    }

    pub fn check(&self) -> Check {
        let status = self.status.borrow();
        checks::tls(time_left(&status.current).unwrap_or_default(), status.problem.as_deref())
    }

    /// Renews the certificate until the node stops.
    pub async fn run(self: Arc<Self>, metrics: Arc<Metrics>) {
        match &self.source {
            Source::Issued { trust, names } => self.issue_daily(trust, names, &metrics).await,
            Source::Files { files, used } => self.follow_files(files, used, &metrics).await,
        }
    }

    async fn issue_daily(&self, trust: &Trust, names: &[String], metrics: &Metrics) {
        let mut changes = trust.changes();
        loop {
            let (key, issued) = (changes.borrow_and_update().clone(), SystemTime::now());
            let certificate = HttpCertificate::issue(&key, names, issued).map_err(ServerError::from);
            self.report(certificate.and_then(|certificate| self.install(certificate)));
            metrics.certificate_ends("cluster", self.ends_seconds());
            while timeout(POLL_INTERVAL, changes.changed()).await.is_err()
                && !is_due(issued, SystemTime::now())
            {}
        }
    }

    /// Uses new content only after reading it twice, because the first half of a chain is a valid file too.
    async fn follow_files(&self, files: &CertificateFiles, used: &watch::Sender<Content>, metrics: &Metrics) {
        let mut seen = used.borrow().clone();
        loop {
            metrics.certificate_ends("file", self.ends_seconds());
            sleep(POLL_INTERVAL).await;
            match read(files).await {
                Err(error) => self.report(Err(error)),
                Ok(content) if content != seen => seen = content,
                Ok(content) if content == *used.borrow() => self.report(Ok(())),
                Ok(content) => {
                    let parsed =
                        HttpCertificate::from_pem(&content.chain, &content.key).map_err(ServerError::from);
                    let installed = parsed.and_then(|certificate| self.install(certificate));
                    if installed.is_ok() {
                        info!(file = %files.chain.display(), "loaded a new certificate");
                        used.send_replace(content);
                    }
                    self.report(installed);
                }
            }
        }
    }

    fn install(&self, certificate: HttpCertificate) -> Result<(), ServerError> {
        time_left(&certificate).ok_or(ServerError::CertificateDates)?;
        self.acceptor.replace(certificate.clone());
        self.status.send_modify(|status| status.current = certificate);
        Ok(())
    }

    /// Logs a problem once, and keeps it for the health check.
    fn report(&self, renewed: Result<(), ServerError>) {
        let problem = renewed.err().map(|error| error.to_string());
        if problem.is_some() && problem != self.status.borrow().problem {
            warn!(problem, "the previous certificate stays in use");
        }
        self.status.send_modify(|status| status.problem = problem);
    }

    fn ends_seconds(&self) -> i64 {
        self.acceptor.ends().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
    }
}

/// The names under which clients reach this node.
fn names(config: &ServerConfig) -> Vec<String> {
    let mut names = Vec::from(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    names.extend(config.advertise_http.rsplit_once(':').map(|(host, _)| host.to_owned()));
    names.extend(Some(config.listen.ip()).filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()));
    names.extend(config.browsers.hosts.iter().flatten().chain(&config.access.names).cloned());
    names.sort_unstable();
    names.dedup();
    names
}

async fn read(files: &CertificateFiles) -> Result<Content, ServerError> {
    fn bounded(path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let length = File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if length as u64 > FILE_BYTES_MAX { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
    }
    let named = |path: &Path| {
        Ok(bounded(path).map_err(|error| ServerError::CertificateFile { path: path.to_owned(), error }))
    };
    Ok(Content { chain: with_file(&files.chain, named).await??, key: with_file(&files.key, named).await?? })
}

/// Returns `None` if the certificate has expired or is not valid yet.
fn time_left(certificate: &HttpCertificate) -> Option<Duration> {
    let now = SystemTime::now();
    certificate.ends().duration_since(now).ok().filter(|_| certificate.starts() <= now)
}

fn is_due(issued: SystemTime, now: SystemTime) -> bool {
    !(issued..issued + RENEW_AFTER).contains(&now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_after_a_day_or_when_the_clock_is_set_back() {
        let at = |hours| UNIX_EPOCH + Duration::from_hours(hours);
        assert_eq!([9, 10, 33, 34].map(|now| is_due(at(10), at(now))), [true, false, false, true]);
    }
}
