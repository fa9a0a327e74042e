//! What a node needs from a provider of sign-ins. `integrations` implements the interface and `services` calls it.

use std::collections::{BTreeMap, BTreeSet};

use orc_api::{SetSignIn, SignInProvider};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::git_host::Answer;

/// `HostError::Token` means that the provider refuses this one sign-in. Other errors concern the provider.
pub trait Providers: Send + Sync {
    /// Checks an address, and finds the kind of its provider.
    fn locate(&self, request: SetSignIn) -> Answer<'_, Provider>;

    /// Checks that the provider answers, and returns the address of its page for this attempt.
    fn authorize<'a>(&'a self, provider: &'a Provider, attempt: &'a Attempt) -> Answer<'a, String>;

    /// Redeems a code, and reads the person's permissions for the repositories with these ids on the host.
    fn redeem<'a>(
        &'a self,
        provider: &'a Provider,
        attempt: &'a Attempt,
        code: &'a str,
        repositories: &'a BTreeSet<u64>,
    ) -> Answer<'a, Person>;
}

/// It is stored as JSON, so a new field needs a default.
#[derive(Clone, Serialize, Deserialize)]
pub struct Provider {
    pub public: SignInProvider,
    pub client_secret: String,
    /// The API of a Git host, even if the host serves as a provider of OpenID Connect.
    pub api_url: Option<String>,
}

/// One pass through the code flow of OAuth.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    pub state: String,
    /// The secret of PKCE.
    pub verifier: String,
    pub redirect_url: String,
}

pub struct Person {
    /// Unlike the login, it never passes to another account.
    pub id: String,
    pub login: String,
    pub groups: BTreeSet<String>,
    /// Whether the provider says that it has left the groups out, as Entra does beyond 200.
    pub has_hidden_groups: bool,
    /// By the host's id of the repository.
    pub permissions: BTreeMap<u64, HostPermission>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostPermission {
    Read,
    Write,
    Admin,
}

/// The challenge in the link of `orc login`.
#[must_use]
pub fn login_challenge(verifier: &str) -> String {
    hex::encode(Sha256::digest(verifier))
}
