//! Authenticates as a GitHub App: its private key signs a JWT, which buys a token for one installation.

use std::{
    collections::HashMap,
    path::Path,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use aws_lc_rs::signature::RsaKeyPair;
use orc_client::wire::Timestamp;
use orc_internal::{git_host::HostKind, jwt, outside::Credential};
use parking_lot::Mutex;
use reqwest::{Method, RequestBuilder, StatusCode, header::AUTHORIZATION};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use serde_json::{Value, json};

use super::repository_url;
use crate::{
    Error,
    git_hosts::host::{Api, Failure, reread},
    http,
};

/// GitHub accepts a JWT that ends within ten minutes. These times allow for a clock that differs by minutes.
const JWT_BEFORE: Duration = Duration::from_secs(120);
const JWT_AFTER: Duration = Duration::from_secs(300);
const RENEWAL_MARGIN: Duration = Duration::from_secs(300);
/// The rate limit of calls with a JWT. No owner has this name.
const BUDGET: &str = "/app";
/// The number of tokens that are kept. Further owners get a new token for each use.
const INSTALLATIONS_MAX: usize = 10_000;
const NOT_A_KEY: &str =
    "the app's key is not an unencrypted RSA key in PEM: generate one in the app's settings";

pub(in crate::git_hosts) struct App {
    pub(super) id: u64,
    /// The body of the request for a token. It can narrow the token's permissions.
    scope: Value,
    pem: Credential,
    /// An app has one installation for each user or organization, with its own rate limit.
    installations: Mutex<HashMap<String, Installation>>,
}

#[derive(Clone)]
pub(in crate::git_hosts) struct Installation {
    pub(super) owner: String,
    token: String,
    /// The time since 1970 at which the token ends.
    expires: Duration,
}

/// Replaces a token that GitHub has revoked before its end, as it does when the app is installed again.
#[derive(Clone)]
pub(in crate::git_hosts) struct Renewal {
    pub(in crate::git_hosts) app: Arc<App>,
    pub(in crate::git_hosts) repository: String,
    pub(in crate::git_hosts) token: String,
}

impl Renewal {
    /// Gives a request to the API or to git a new token.
    pub(in crate::git_hosts) async fn renew(
        &self,
        api: &Api,
        request: RequestBuilder,
    ) -> Result<RequestBuilder, Failure> {
        self.app.forget_token(&self.token);
        let installation = self.app.installation(api, &self.repository).await?;
        let (client, request) = request.build_split();
        let mut request = request.map_err(|error| Failure::Outage(http::describe(error)))?;
        let old = request.headers_mut().remove(AUTHORIZATION);
        let request = RequestBuilder::from_parts(client, request);
        Ok(if old.is_some_and(|value| value.as_bytes().starts_with(b"Basic ")) {
            request.basic_auth(HostKind::GitHub.git_user(), Some(installation.token()))
        } else {
            request.bearer_auth(installation.token())
        })
    }
}

impl Installation {
    pub(in crate::git_hosts) fn token(&self) -> &str {
        &self.token
    }
}

impl App {
    pub(super) fn new(id: u64, key_file: Option<&Path>) -> Result<App, Error> {
        let pem = match key_file {
            Some(path) => Some(Credential::from_file(path, "--app-key")?),
            None => Credential::from_env("GITHUB_APP_KEY")?,
        };
        let usage = |text: &str| Error::Usage(text.to_owned());
        let pem =
            pem.ok_or_else(|| usage("--app-id needs the app's key: pass --app-key, or set GITHUB_APP_KEY"))?;
        Ok(App {
            scope: json!({"permissions": {"checks": "write"}}),
            ..App::with_key(id, pem).map_err(usage)?
        })
    }

    /// Its tokens have all permissions of the installation.
    pub(in crate::git_hosts) fn with_key(id: u64, pem: Credential) -> Result<App, &'static str> {
        parse_key(pem.expose()).ok_or(NOT_A_KEY)?;
        Ok(App { id, scope: json!({}), pem, installations: Mutex::default() })
    }

    pub(super) async fn verify(&self, api: &Api) -> Result<(), Failure> {
        api.send(BUDGET, api.request(Method::GET, api.url_of(["app"]), &self.jwt()?)).await.map(drop)
    }

    /// Returns the installation of the repository's owner, with a token that is valid for some more minutes.
    pub(in crate::git_hosts) async fn installation(
        &self,
        api: &Api,
        repository: &str,
    ) -> Result<Installation, Failure> {
        let owner = repository.split('/').next().unwrap_or_default();
        let known = {
            let (mut installations, soon) = (self.installations.lock(), now() + RENEWAL_MARGIN);
            installations.retain(|_, installation| installation.expires > soon);
            installations.get(owner).cloned()
        };
        if let Some(installation) = known {
            return Ok(installation);
        }
        let created = self.create_token(api, repository).await?;
        let expires = created["expires_at"].as_str().and_then(|time| time.parse::<Timestamp>().ok());
        let Some((token, expires)) = created["token"].as_str().zip(expires) else {
            return Err(Failure::Outage("the response has no installation token".to_owned()));
        };
        let expires = Duration::from_millis(expires.0);
        let installation = Installation { owner: owner.to_owned(), token: token.to_owned(), expires };
        let mut installations = self.installations.lock();
        if installations.len() < INSTALLATIONS_MAX {
            installations.insert(owner.to_owned(), installation.clone());
        }
        Ok(installation)
    }

    pub(super) fn forget(&self, installation: &Installation) {
        self.installations.lock().remove(&installation.owner);
    }

    /// Keeps a newer token of the same installation.
    pub(in crate::git_hosts) fn forget_token(&self, token: &str) {
        self.installations.lock().retain(|_, installation| installation.token != token);
    }

    async fn create_token(&self, api: &Api, repository: &str) -> Result<Value, Failure> {
        let jwt = self.jwt()?;
        let url = repository_url(api, repository, &["installation"]);
        let id = match api.send(BUDGET, api.request(Method::GET, url, &jwt)).await {
            Err(Failure::Denied { status: status @ StatusCode::NOT_FOUND, .. }) => {
                let message = "the app is not installed on this repository".to_owned();
                return Err(Failure::Denied { status, message });
            }
            found => found?["id"].to_string(),
        };
        let url = api.url_of(["app", "installations", &id, "access_tokens"]);
        let request = api.request(Method::POST, url, &jwt).json(&self.scope);
        api.send(BUDGET, request).await.map_err(|failure| match failure {
            // The installation lacks the permission, which concerns all its statuses.
            Failure::Refused(message) => {
                Failure::Denied { status: StatusCode::UNPROCESSABLE_ENTITY, message }
            }
            other => other,
        })
    }

    fn jwt(&self) -> Result<String, Failure> {
        let key =
            parse_key(reread(&self.pem)?.expose()).ok_or_else(|| Failure::Outage(NOT_A_KEY.to_owned()))?;
        let (issued, expires) = (now().saturating_sub(JWT_BEFORE), now() + JWT_AFTER);
        let claims = json!({"iss": self.id, "iat": issued.as_secs(), "exp": expires.as_secs()});
        Ok(jwt::sign(&key, None, &claims))
    }
}

/// GitHub hands out PKCS#1, and many secret stores convert it to PKCS#8.
fn parse_key(pem: &str) -> Option<RsaKeyPair> {
    match PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()? {
        PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()).ok(),
        PrivateKeyDer::Pkcs8(key) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).ok(),
        _ => None,
    }
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
