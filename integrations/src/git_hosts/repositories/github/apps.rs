//! Exchanges the key of a GitHub App for the token of its installation.

use std::{borrow::Cow, collections::HashMap, sync::Arc};

use orc_internal::{
    commit_status::digest,
    git_host::{HostError, Remote},
};
use parking_lot::Mutex;

use crate::git_hosts::{
    commit::Service,
    github::{App, Renewal},
    host::Failure,
    repositories::{Hosts, unavailable},
};

/// Beyond this number of keys, all tokens are created again.
const APPS_MAX: usize = 1_000;

/// By the digest of the address, the id and the key.
pub(in super::super) type Apps = Mutex<HashMap<String, Arc<App>>>;

impl Hosts {
    /// The repository with a token that its host accepts.
    pub(in super::super) async fn signed_in<'a>(
        &self,
        remote: &'a Remote,
    ) -> Result<Cow<'a, Remote>, HostError> {
        let Some(id) = remote.app_id else { return Ok(Cow::Borrowed(remote)) };
        let (app, api) = (self.app(id, remote)?, self.api(Service::GitHub, remote)?);
        let installation = app.installation(&api, &remote.path).await.map_err(|failure| match failure {
            Failure::Outage(cause) => unavailable(format!("GitHub gave the app no token: {cause}")),
            Failure::Limited(pause) => {
                HostError::Unavailable { message: failure.to_string(), retry_after: Some(pause) }
            }
            Failure::Denied { .. } | Failure::Refused(_) => HostError::Token(format!(
                "GitHub rejected the app {id} ({failure}): check its id and key, and install it on {}",
                remote.path
            )),
        })?;
        Ok(Cow::Owned(Remote { token: installation.token().to_owned(), app_id: None, ..remote.clone() }))
    }

    /// Lets the requests of an app survive the revocation of its token.
    pub(in super::super) fn renewal(
        &self,
        remote: &Remote,
        token: &str,
    ) -> Result<Option<Renewal>, HostError> {
        let Some(id) = remote.app_id else { return Ok(None) };
        Ok(Some(Renewal {
            app: self.app(id, remote)?,
            repository: remote.path.clone(),
            token: token.to_owned(),
        }))
    }

    pub(in super::super) fn forget_token(&self, remote: &Remote, token: &str) {
        if let Some(Ok(app)) = remote.app_id.map(|id| self.app(id, remote)) {
            app.forget_token(token);
        }
    }

    fn app(&self, id: u64, remote: &Remote) -> Result<Arc<App>, HostError> {
        let (mut apps, name) = (self.apps.lock(), digest(&[&remote.api_url, &id.to_string(), &remote.token]));
        if let Some(app) = apps.get(&name) {
            return Ok(app.clone());
        }
        if apps.len() >= APPS_MAX {
            apps.clear();
        }
        let app = App::with_key(id, remote.token.clone().into())
            .map_err(|reason| HostError::Token(reason.to_owned()))?;
        Ok(apps.entry(name).or_insert(Arc::new(app)).clone())
    }
}
