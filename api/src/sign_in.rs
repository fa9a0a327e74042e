//! Request and answer types for `/access/sign-in` and `/access/grants`. To build one, start from `default` and
//! set its fields. The types that hold a secret do not implement `Debug`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Timestamp, TokenRole};

open_enum! {
    /// The kind of service at which people sign in.
    #[derive(Default)]
    #[non_exhaustive]
    ProviderKind {
        /// Gitea or Forgejo.
        Gitea => "gitea",
        /// GitHub.
        GitHub => "github",
        /// GitLab.
        GitLab => "gitlab",
        /// A provider of OpenID Connect.
        #[default]
        Oidc => "oidc",
    }
}

/// The answer to `GET /access/sign-in`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SignInOffer {
    /// Absent if people cannot sign in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<SignInProvider>,
    /// The address of the dashboard. A sign-in must begin under its host name.
    pub dashboard_url: String,
    /// The address to which the provider sends the browser back.
    pub redirect_url: String,
}

/// The service at which people sign in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SignInProvider {
    /// The kind of the service.
    pub kind: ProviderKind,
    /// The address of the Git host, or the issuer of OpenID Connect.
    pub url: String,
    /// The id of the cluster's application at the provider.
    pub client_id: String,
    /// The scopes that a sign-in asks for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// The claim of OpenID Connect that has the login. The default is `preferred_username`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_claim: Option<String>,
    /// The claim of OpenID Connect that lists the groups. The default is `groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
}

/// The body of `PUT /access/sign-in`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct SetSignIn {
    /// The address of the Git host, or the issuer of OpenID Connect.
    pub url: String,
    /// The id of the cluster's application at the provider.
    pub client_id: String,
    /// The secret of that application. No call returns it.
    pub client_secret: String,
    /// By default, the node asks the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<ProviderKind>,
    /// Further scopes to ask for, such as `groups`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// The claim of OpenID Connect that has the login. The default is `preferred_username`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_claim: Option<String>,
    /// The claim of OpenID Connect that lists the groups. The default is `groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
}

/// The body of `POST /access/sign-in/start`. It may be left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct StartSignIn {
    /// The page to open afterwards: a path that begins with `/ui/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_to: Option<String>,
}

/// The answer to `POST /access/sign-in/start`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SignInStarted {
    /// The provider's page, which the browser must open.
    pub url: String,
}

/// The body of `POST /access/sign-in/finish`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct FinishSignIn {
    /// The query with which the provider has sent the browser back, without `?`.
    pub query: String,
}

/// The answer to `POST /access/sign-in/finish`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SignInFinished {
    /// The name of the person, such as `user:ann`.
    pub name: String,
    /// The page to open now.
    pub return_to: String,
}

/// The body of `POST /access/sign-in/codes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateLoginCode {
    /// The SHA-256 of a random verifier, in hexadecimal digits.
    pub challenge: String,
}

/// The answer to `POST /access/sign-in/codes`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LoginCode {
    /// The text to paste into `orc login`. It is valid once.
    pub code: String,
    /// The time at which the code expires.
    pub expires_at: Timestamp,
}

/// The body of `POST /access/sign-in/tokens`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct RedeemLoginCode {
    /// The code that the dashboard has shown.
    pub code: String,
    /// The text whose hash was the challenge.
    pub verifier: String,
}

/// The body of `POST /access/grants/{name}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct AddGrant {
    /// One or more of `viewer`, `developer`, `approver`, `operator` and `admin`.
    #[cfg_attr(test, schemars(length(min = 1)))]
    pub roles: Vec<TokenRole>,
    /// Gives the roles only within the repositories that match these patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repos: Vec<String>,
    /// The provider's id of the user's account. It is required for a user who has not signed in yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
}

/// A user who has signed in, or a user or group with grants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GranteeView {
    /// `user:LOGIN` or `group:NAME`.
    pub name: String,
    /// The provider's id of the account that owns the name. Absent until its first sign-in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The granted roles for the whole cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<TokenRole>,
    /// The granted roles for each pattern of repositories.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub repo_roles: BTreeMap<String, Vec<TokenRole>>,
}

/// The query of `GET /access/grants`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct GrantsQuery {
    /// The maximum number of names on the page.
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}
