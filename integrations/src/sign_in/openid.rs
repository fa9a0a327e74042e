//! OpenID Connect: discovery, and the claims of a person. The ID token comes straight from the token endpoint, so
//! TLS takes the place of its signature (OpenID Connect Core, 3.1.3.7).

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use orc_client::wire::SignInProvider;
use orc_internal::{commit_status::one_line, git_host::HostError, json_text, sign_in::Person};
use reqwest::{Client, Url};
use serde_json::Value;

use super::{
    Endpoints,
    calls::{self, QUOTE_LENGTH_MAX},
};

const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);
const SUBJECT_BYTES_MAX: usize = 255;

pub(super) async fn discover(client: &Client, provider: &SignInProvider) -> Result<Endpoints, HostError> {
    let url = calls::safe_url(&format!("{}/.well-known/openid-configuration", provider.url))?;
    let document = calls::get(client, &url, None).await?;
    check_issuer(provider, "the discovery document", &document["issuer"])?;
    let endpoint = |name: &str| {
        calls::safe_url(document[name].as_str().unwrap_or_default())
            .map_err(|rule| HostError::Invalid(format!("{url} has no usable `{name}`: {rule}")))
    };
    let methods = texts(&document["token_endpoint_auth_methods_supported"]);
    Ok(Endpoints {
        authorization: endpoint("authorization_endpoint")?,
        token: endpoint("token_endpoint")?,
        userinfo: document["userinfo_endpoint"]
            .is_string()
            .then(|| endpoint("userinfo_endpoint"))
            .transpose()?,
        wants_basic: methods.is_empty() || methods.contains(&"client_secret_basic"),
    })
}

pub(super) async fn person(
    client: &Client,
    provider: &SignInProvider,
    userinfo: Option<Url>,
    tokens: &Value,
) -> Result<Person, HostError> {
    let claims = claims_of(&tokens["id_token"])
        .ok_or_else(|| HostError::Invalid(format!("{} sent no readable ID token", provider.url)))?;
    let id = check_claims(provider, &claims)?.to_owned();
    let groups = provider.groups_claim.as_deref().unwrap_or("groups");
    let login = provider.login_claim.as_deref().unwrap_or("preferred_username");
    let mut further = Value::Null;
    if let Some(url) = userinfo.filter(|_| claims[groups].is_null() || login_in(&claims, login).is_none()) {
        further = calls::get(client, &url, tokens["access_token"].as_str()).await?;
        if further["sub"] != claims["sub"] {
            return Err(HostError::Invalid(
                "the provider's user info and its ID token describe different accounts".to_owned(),
            ));
        }
    }
    let login = login_in(&claims, login).or(login_in(&further, login)).ok_or_else(|| {
        let verified = if login == "email" { "verified " } else { "" };
        HostError::Invalid(format!(
            "{} sent no {verified}`{login}` for the account, and --login-claim names no other claim",
            provider.url
        ))
    })?;
    let is_hidden = |claims: &Value| !claims["_claim_names"][groups].is_null();
    let has_hidden_groups = is_hidden(&claims) || is_hidden(&further);
    let groups = texts(if claims[groups].is_null() { &further[groups] } else { &claims[groups] });
    let groups = groups.into_iter().map(str::to_owned).collect();
    Ok(Person { id, login: login.to_owned(), groups, has_hidden_groups, permissions: BTreeMap::new() })
}

fn claims_of(token: &Value) -> Option<Value> {
    let payload = token.as_str()?.split('.').nth(1)?;
    json_text::parse(BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?).ok()
}

/// Returns the id of the account.
fn check_claims<'a>(provider: &SignInProvider, claims: &'a Value) -> Result<&'a str, HostError> {
    check_issuer(provider, "the ID token", &claims["iss"])?;
    let (audiences, client) = (texts(&claims["aud"]), provider.client_id.as_str());
    let is_holder = claims["azp"].as_str().map_or(audiences.len() == 1, |party| party == client);
    if !audiences.contains(&client) || !is_holder {
        let audience = quoted(&claims["aud"]);
        return Err(HostError::Invalid(format!(
            "the ID token has the audience {audience}, and was not issued to the client {client}"
        )));
    }
    let earliest = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(CLOCK_SKEW_MAX);
    if claims["exp"].as_f64().is_none_or(|end| end < earliest.as_secs_f64()) {
        return Err(HostError::Invalid(
            "the ID token has expired, so the clock of the provider or of this node is wrong".to_owned(),
        ));
    }
    let id = claims["sub"]
        .as_str()
        .filter(|id| (1..=SUBJECT_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control));
    id.ok_or_else(|| HostError::Invalid("the ID token has no usable `sub`".to_owned()))
}

fn check_issuer(provider: &SignInProvider, source: &str, issuer: &Value) -> Result<(), HostError> {
    if issuer.as_str().is_some_and(|issuer| issuer.trim_end_matches('/') == provider.url) {
        return Ok(());
    }
    Err(HostError::Invalid(format!("{source} has the issuer {}, not {}", quoted(issuer), provider.url)))
}

/// Any person can claim an address that is not verified.
fn login_in<'a>(claims: &'a Value, name: &str) -> Option<&'a str> {
    // Cognito and Apple send a text.
    let is_verified = claims["email_verified"] == true || claims["email_verified"] == "true";
    claims[name].as_str().filter(|_| name != "email" || is_verified)
}

/// A claim with one value need not be a list.
fn texts(claim: &Value) -> Vec<&str> {
    let items = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    items.iter().filter_map(Value::as_str).collect()
}

fn quoted(claim: &Value) -> String {
    one_line(&claim.to_string(), QUOTE_LENGTH_MAX)
}
