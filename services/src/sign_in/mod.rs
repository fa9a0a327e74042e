//! Sign-in through a Git host or OpenID Connect. This file manages the provider. See decision 106.

mod browser;
mod codes;
mod grants;

use std::{sync::Arc, time::Duration};

use orc_api::{ProviderKind, SetSignIn, SignInProvider};
use orc_domain::{
    Command, Note, Rejection, SignIn, SignInRejection, State, Text, TokenHash, TokenId, Unavailable,
};
use orc_internal::{
    git_host::{Answer, HostError},
    sign_in::{Provider, Providers},
};
use orc_raft::error::ReadError;
use tokio::{sync::Semaphore, time::timeout};

use crate::{
    access::credentials::Generated,
    replica::Cluster,
    secrets::{Cipher, Setting},
};
pub use browser::TICKET_LIFETIME;
pub use grants::grantee_name;

/// Callers without a credential cause calls to the provider. Further ones wait for their turn.
const CALLS_MAX: usize = 32;
const CALL_TIMEOUT: Duration = Duration::from_secs(50);
const TEXT_BYTES_MAX: usize = 1_024;
const SCOPES_MAX: usize = 16;

pub struct SignIns {
    cluster: Cluster,
    /// `None` in a build without integrations.
    providers: Option<Arc<dyn Providers>>,
    /// Each half has its own queue, so a flood of starts does not delay people who have a code.
    starts: Semaphore,
    finishes: Semaphore,
}

/// A new credential. It is valid once its command is accepted.
pub struct Issue {
    pub id: TokenId,
    pub text: String,
    pub command: Command,
}

#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    /// This one attempt has failed.
    #[error("{0}")]
    Refused(String),
    /// The person has no rights, unless they come from a group that the provider has left out.
    #[error("{0}, and the provider has left out their groups, because they are too many")]
    HiddenGroups(Rejection),
    /// The provider is down or set up wrongly.
    #[error(transparent)]
    Provider(HostError),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl From<SignInRejection> for SignInError {
    fn from(rejection: SignInRejection) -> SignInError {
        SignInError::Rejected(rejection.into())
    }
}

impl SignIns {
    pub fn new(cluster: Cluster, providers: Option<Arc<dyn Providers>>) -> Arc<SignIns> {
        Arc::new(SignIns {
            cluster,
            providers,
            starts: Semaphore::new(CALLS_MAX),
            finishes: Semaphore::new(CALLS_MAX),
        })
    }

    pub fn offer(&self) -> Result<Option<SignInProvider>, SignInError> {
        Ok(self.stored()?.map(|provider| provider.public))
    }

    /// Checks a new provider, and asks it for its kind.
    pub async fn locate(&self, request: SetSignIn) -> Result<Provider, SignInError> {
        check_request(&request)?;
        let provider = self.client()?.locate(request).await.map_err(SignInError::Provider)?;
        let key = key_of(&provider);
        self.cluster.read_barrier().await?;
        self.cluster.inspect(move |state: &State| state.check_provider(&key)).await??;
        Ok(provider)
    }

    /// The command that stores a provider.
    pub fn store(&self, cipher: &Cipher, provider: &Provider) -> Command {
        let note = Note { what: "signIn.set".into(), subject: key_of(provider) };
        Setting::read(&self.cluster, SignIn::SETTING).replace(cipher, provider, note).into()
    }

    fn stored(&self) -> Result<Option<Provider>, SignInError> {
        let setting = Setting::read(&self.cluster, SignIn::SETTING);
        if setting.row.is_some() && setting.value.is_none() {
            return Err(unusable("the settings of sign-in were encrypted with another cluster.pem"));
        }
        Ok(setting.value)
    }

    /// The provider as the leader knows it.
    async fn provider(&self) -> Result<Provider, SignInError> {
        self.cluster.read_barrier().await?;
        Ok(self.stored()?.ok_or(SignInRejection::NoProvider)?)
    }

    fn client(&self) -> Result<&dyn Providers, SignInError> {
        self.providers.as_deref().ok_or_else(|| unusable("this program was built without integrations"))
    }
}

async fn ask<T>(queue: &Semaphore, call: Answer<'_, T>) -> Result<T, SignInError> {
    let call = async {
        let _turn = queue.acquire().await;
        call.await
    };
    let answer = timeout(CALL_TIMEOUT, call).await.unwrap_or_else(|_| {
        let message = format!("the provider took more than {} s", CALL_TIMEOUT.as_secs());
        Err(HostError::Unavailable { message, retry_after: None })
    });
    answer.map_err(|error| match error {
        HostError::Token(message) => SignInError::Refused(message),
        other => SignInError::Provider(other),
    })
}

fn check_request(request: &SetSignIn) -> Result<(), Rejection> {
    let SetSignIn { url, client_id, client_secret, scopes, login_claim, groups_claim, .. } = request;
    let mut texts =
        [url, client_id, client_secret].into_iter().chain(scopes).chain(login_claim).chain(groups_claim);
    let is_line =
        |text: &String| (1..=TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    if !texts.all(is_line) || scopes.len() > SCOPES_MAX {
        return Err(Rejection::Invalid(format!(
            "a provider has at most {SCOPES_MAX} scopes, and each of its texts is one line of 1 to {TEXT_BYTES_MAX} bytes"
        )));
    }
    if matches!(request.kind, Some(ProviderKind::Unknown(_))) {
        return Err(Rejection::Invalid("a provider has the kind gitea, github, gitlab or oidc".into()));
    }
    Ok(())
}

/// Names a provider in the rows of its users and groups.
fn key_of(provider: &Provider) -> Text {
    format!("{} ({})", provider.public.url, provider.public.kind).into()
}

fn stored_parts(credential: &Generated) -> (TokenId, TokenHash) {
    (credential.id.parse().expect("a generated id is valid"), TokenHash(credential.hash))
}

fn unusable(cause: &str) -> SignInError {
    SignInError::Provider(HostError::Invalid(cause.to_owned()))
}
