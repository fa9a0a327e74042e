//! Connects to the first server of a database that accepts the login in time.

use std::{fmt, io, path::Path};

use orc_internal::outside::{Credential, times};
use tokio::net::lookup_host;
use tokio_postgres::{
    Client, Config, Connection, Socket,
    config::{Host, LoadBalanceHosts, SslMode},
    error::SqlState,
    tls::MakeTlsConnect,
};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::{
    error::ProjectionError,
    url::{Server, Url},
    within,
};
use crate::Error;

/// The client works only while the connection is polled.
type Connected = (Client, Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>);

/// A database and the way to connect to it. Neither `Debug` nor `Display` shows the password.
#[derive(Debug, Clone, PartialEq)]
pub struct Database {
    url: Url,
    password: Option<Credential>,
}

impl Database {
    /// Reads a URL in the form that `psql` takes. A password file overrides the password in the URL.
    ///
    /// # Errors
    /// The URL or a file is wrong. The message does not quote the URL.
    pub fn new(url: &str, password_file: Option<&Path>) -> Result<Self, Error> {
        let password = password_file.map(|file| Credential::from_file(file, "postgres.password-file"));
        Ok(Database { url: Url::parse(url)?, password: password.transpose()? })
    }

    /// Each address of each server has its own time limit, which includes the login.
    pub(super) async fn connect(&self) -> Result<Connected, ProjectionError> {
        let (mut config, mut servers) = (self.url.config.clone(), self.url.servers.clone());
        if let Some(password) = &self.password {
            config.password(password.reread()?.expose());
        }
        if config.get_load_balance_hosts() == LoadBalanceHosts::Random {
            fastrand::shuffle(&mut servers);
        }
        let limit = config.get_connect_timeout().copied().unwrap_or(times().connect);
        let mut failures = Vec::new();
        for server in &servers {
            let attempts = within(times().answer, for_each_address(server, &config)).await;
            let mut fail = |error: ProjectionError| failures.push(format!("{server}: {error}"));
            for attempt in attempts.map_err(&mut fail).unwrap_or_default() {
                match within(limit, self.log_in(attempt)).await {
                    Ok(connected) => return Ok(connected),
                    Err(error) => fail(error),
                }
            }
        }
        failures.dedup();
        Err(ProjectionError::NoServer(failures))
    }

    /// With `sslmode=prefer`, a login that `pg_hba.conf` rejects is repeated without TLS.
    async fn log_in(&self, mut config: Config) -> Result<Connected, tokio_postgres::Error> {
        let is_rejected = |error: &tokio_postgres::Error| {
            error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
        };
        let first = match config.connect(self.url.tls.connector()).await {
            Err(error) if config.get_ssl_mode() == SslMode::Prefer && is_rejected(&error) => error,
            result => return result,
        };
        let plain = config.ssl_mode(SslMode::Disable).connect(self.url.tls.connector()).await;
        plain.map_err(|second| if is_rejected(&second) { first } else { second })
    }
}

async fn for_each_address(server: &Server, config: &Config) -> io::Result<Vec<Config>> {
    let mut config = config.clone();
    config.port(server.port);
    match (&server.host, server.address) {
        (Host::Unix(folder), _) => Ok(vec![config.host_path(folder).clone()]),
        (Host::Tcp(name), Some(address)) => Ok(vec![config.host(name).hostaddr(address).clone()]),
        (Host::Tcp(name), None) => {
            let addresses = lookup_host((name.as_str(), server.port)).await?;
            Ok(addresses.map(|address| config.clone().host(name).hostaddr(address.ip()).clone()).collect())
        }
    }
}

impl fmt::Display for Database {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Url { servers, config, .. } = &self.url;
        let servers: Vec<_> = servers.iter().map(Server::to_string).collect();
        let name = config.get_dbname().or(config.get_user()).unwrap_or_default();
        write!(formatter, "{}/{name}", servers.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_or_refused_without_its_password() {
        let table = [
            ("postgres://ann:hunter2@db/runs", "db:5432/runs"),
            ("postgresql://ann:hunter2?@a:1,b:2/runs?sslmode=require&connect_timeout=1", "a:1,b:2/runs"),
            ("postgres://ann@db?password=hunter2&sslmode=disable", "db:5432/ann"),
            ("postgres:///runs?host=/run/postgresql", "/run/postgresql/runs"),
            ("postgres://a,b/runs?port=6432", "a:6432,b:6432/runs"),
            ("postgres://db/runs?sslmode=allow&gssencmode=disable", "ssl_mode: Prefer"),
            ("postgres://db/runs?ssl=true", "ssl_mode: Require"),
            ("postgres://db/runs?sslmode=verify-ca&ssl=true", "needs `sslrootcert`"),
            ("postgres://db/runs?target_session_attrs=primary", "target_session_attrs: ReadWrite"),
            ("postgres://db/runs?keepalives_count=3", "keepalives_retries: Some(3)"),
            ("postgres://db/runs?gssencmode=require", "unknown option `gssencmode`"),
            ("host=db password=hunter2", "must be a URL"),
            ("postgres://ann:a@hunter2@db/runs", "as `%40`"),
            ("postgres://db/runs?password=hunter2@a", "as `%40`"),
            ("postgres://db:1/runs?user=ann@corp&password=hunter2", "as `%40`"),
            ("postgres://ann:hunter2/runs", "invalid value for option `port`"),
            ("postgres://ann:hunter2@/runs", "names no host"),
            ("postgres://ann:hunter2@db/runs?colour=red", "unknown option `colour`"),
            ("postgres://ann:hunter2@db/runs?sslmode=on", "`sslmode` must be"),
            ("postgres://ann:hunter2@db/runs?sslmode=verify-ca", "needs `sslrootcert`"),
            ("postgres://ann:hunter2@db/runs?sslrootcert=%2Fno+such%20file", "`/no+such file`"),
        ];
        for (url, expected) in table {
            let shown = match Database::new(url, None) {
                Ok(database) => format!("{database} {database:?}"),
                Err(error) => error.to_string(),
            };
            assert!(shown.contains(expected) && !shown.contains("hunter2"), "{url}: {shown}");
        }
    }
}
