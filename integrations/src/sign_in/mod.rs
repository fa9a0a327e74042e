//! The client of OAuth's code flow with PKCE. `hosts` and `openid` then find out who has signed in. The
//! person's token never leaves this module.

mod calls;
mod hosts;
mod openid;

use std::{collections::BTreeSet, sync::OnceLock};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use orc_client::wire::{ProviderKind, SetSignIn, SignInProvider, write_query};
use orc_internal::{
    git_host::{Answer, HostError, HostKind},
    sign_in::{Attempt, Person, Provider, Providers},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, Url};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::{
    git_hosts::{api_url, locate},
    http,
};

const KINDS: [(ProviderKind, HostKind); 3] = [
    (ProviderKind::Gitea, HostKind::Gitea),
    (ProviderKind::GitHub, HostKind::GitHub),
    (ProviderKind::GitLab, HostKind::GitLab),
];
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Default)]
pub struct OAuth {
    /// Created at its first use, because it loads the system's certificates.
    http: OnceLock<Client>,
}

struct Endpoints {
    authorization: Url,
    token: Url,
    userinfo: Option<Url>,
    /// Whether the client's secret goes into the header `Authorization` instead of the form.
    wants_basic: bool,
}

impl Providers for OAuth {
    fn locate(&self, request: SetSignIn) -> Answer<'_, Provider> {
        Box::pin(async move { find_provider(self.http()?, request).await })
    }

    fn authorize<'a>(&'a self, provider: &'a Provider, attempt: &'a Attempt) -> Answer<'a, String> {
        Box::pin(async move {
            let public = &provider.public;
            let mut url = check(self.http()?, public).await?.authorization;
            url.query_pairs_mut()
                .append_pair("response_type", "code")
                .append_pair("client_id", &public.client_id)
                .append_pair("redirect_uri", &attempt.redirect_url)
                .append_pair("scope", &public.scopes.join(" "))
                .append_pair("state", &attempt.state)
                .append_pair(
                    "code_challenge",
                    &BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&attempt.verifier)),
                )
                .append_pair("code_challenge_method", "S256");
            Ok(url.into())
        })
    }

    fn redeem<'a>(
        &'a self,
        provider: &'a Provider,
        attempt: &'a Attempt,
        code: &'a str,
        repositories: &'a BTreeSet<u64>,
    ) -> Answer<'a, Person> {
        Box::pin(async move {
            let client = self.http()?;
            let endpoints = endpoints(client, &provider.public).await?;
            let tokens = exchange(client, provider, &endpoints, attempt, code).await?;
            let token = tokens["access_token"].as_str().unwrap_or_default();
            if provider.public.kind == ProviderKind::Oidc {
                openid::person(client, &provider.public, endpoints.userinfo, &tokens).await
            } else {
                hosts::Account { client, provider, token }.person(repositories).await
            }
        })
    }
}

impl OAuth {
    fn http(&self) -> Result<&Client, HostError> {
        if let Some(client) = self.http.get() {
            return Ok(client);
        }
        let client = http::client().map_err(|error| HostError::Invalid(error.to_string()))?;
        Ok(self.http.get_or_init(|| client))
    }
}

async fn find_provider(client: &Client, request: SetSignIn) -> Result<Provider, HostError> {
    let url = calls::safe_url(&request.url)?;
    if url.query().is_some() {
        return Err(HostError::Invalid("the provider's address has a query: remove it".to_owned()));
    }
    let mut public = SignInProvider::default();
    public.url = url.as_str().trim_end_matches('/').to_owned();
    let host = match KINDS.into_iter().find(|(kind, _)| request.kind.as_ref() == Some(kind)) {
        Some((_, host)) => host,
        None => locate(client, &format!("{}/owner/name", public.url), None).await?.kind,
    };
    let found = KINDS.into_iter().find(|(_, known)| *known == host).map(|(kind, _)| kind);
    let api_url = found.is_some().then(|| api_url(host, &public.url));
    public.kind = request.kind.or(found).unwrap_or(ProviderKind::Oidc);
    let is_openid = public.kind == ProviderKind::Oidc;
    if !is_openid && (request.login_claim.is_some() || request.groups_claim.is_some()) {
        return Err(HostError::Invalid(format!(
            "claims belong to OpenID Connect, and this is {}: leave them out",
            public.kind
        )));
    }
    let scopes: &[&str] = match (host, is_openid) {
        // Without a scope of its API, Gitea gives the token all rights of the account.
        (HostKind::Gitea, true) => &["openid", "profile", "email", "read:user"],
        (HostKind::Git, _) | (_, true) => &["openid", "profile", "email"],
        (HostKind::Gitea, false) => &["read:user", "read:repository"],
        // An OAuth app sees private repositories only with this scope. A GitHub App ignores scopes.
        (HostKind::GitHub, false) => &["repo"],
        (HostKind::GitLab, false) => &["read_api"],
    };
    let added = request.scopes.into_iter().filter(|scope| !scopes.contains(&scope.as_str()));
    public.scopes = scopes.iter().map(ToString::to_string).chain(added).collect();
    public.client_id = request.client_id;
    (public.login_claim, public.groups_claim) = (request.login_claim, request.groups_claim);
    check(client, &public).await?;
    Ok(Provider { public, client_secret: request.client_secret, api_url })
}

/// Fails if the provider is down. A browser that is sent there could not name the cause.
async fn check(client: &Client, provider: &SignInProvider) -> Result<Endpoints, HostError> {
    let endpoints = endpoints(client, provider).await?;
    if provider.kind != ProviderKind::Oidc {
        calls::send(client.get(endpoints.authorization.clone()), &endpoints.authorization, "").await?;
    }
    Ok(endpoints)
}

async fn endpoints(client: &Client, provider: &SignInProvider) -> Result<Endpoints, HostError> {
    let paths = match provider.kind {
        ProviderKind::Oidc => return openid::discover(client, provider).await,
        ProviderKind::GitLab => ["oauth/authorize", "oauth/token"],
        _ => ["login/oauth/authorize", "login/oauth/access_token"],
    };
    let [authorization, token] = paths.map(|path| calls::safe_url(&format!("{}/{path}", provider.url)));
    Ok(Endpoints { authorization: authorization?, token: token?, userinfo: None, wants_basic: false })
}

async fn exchange(
    client: &Client,
    provider: &Provider,
    endpoints: &Endpoints,
    attempt: &Attempt,
    code: &str,
) -> Result<Value, HostError> {
    let (id, secret) = (provider.public.client_id.as_str(), provider.client_secret.as_str());
    let mut form = vec![
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", attempt.redirect_url.as_str()),
        ("code_verifier", attempt.verifier.as_str()),
    ];
    let mut request =
        client.post(endpoints.token.clone()).header("content-type", "application/x-www-form-urlencoded");
    if endpoints.wants_basic {
        request =
            request.basic_auth(utf8_percent_encode(id, ESCAPED), Some(utf8_percent_encode(secret, ESCAPED)));
    } else {
        form.extend([("client_id", id), ("client_secret", secret)]);
    }
    let request = request.body(write_query(&form).trim_start_matches('?').to_owned());
    let reply = calls::send(request, &endpoints.token, secret).await?;
    // GitHub reports an error with the status 200.
    if reply.is_success && reply.body["access_token"].is_string() {
        return Ok(reply.body);
    }
    let is_about_code = match reply.body["error"].as_str() {
        Some("invalid_grant" | "bad_verification_code") => true,
        // Gitea has one error for a wrong code and a wrong client.
        Some("unauthorized_client") => matches!(
            reply.body["error_description"].as_str(),
            Some("client is not authorized" | "failed PKCE code challenge")
        ),
        _ => false,
    };
    Err(if is_about_code {
        HostError::Token(format!(
            "the code has expired, was used already, or belongs to another sign-in: {}",
            reply.summary
        ))
    } else {
        HostError::Invalid(format!(
            "the client's id, secret or redirect address may be wrong: {}",
            reply.summary
        ))
    })
}
