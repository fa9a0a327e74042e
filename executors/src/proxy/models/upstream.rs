//! The real address and keys of each API. They come from the variables that an agent would otherwise inherit.

use std::ffi::OsString;
use std::sync::LazyLock;
use std::time::Duration;

use hyper::header::{ACCEPT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use orc_client::{TaskError, tls};
use orc_internal::model_key::KeyVerdict;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Method, RequestBuilder, StatusCode, Url};
use sha2::{Digest, Sha256};

use super::Network;
use super::endpoints::Api;
use super::pauses::Quota;
use crate::credentials;

/// The agent has this value in place of each key.
const PLACEHOLDER: &str = "orc-placeholder";
/// Each API with the variable for its address, and the default of that variable.
const ADDRESSES: [(Api, &str, &str); 3] = [
    (Api::Anthropic, "ANTHROPIC_BASE_URL", "https://api.anthropic.com"),
    (Api::OpenAi, "OPENAI_BASE_URL", "https://api.openai.com/v1"),
    (Api::Gemini, "GOOGLE_GEMINI_BASE_URL", "https://generativelanguage.googleapis.com"),
];
/// The variables for keys, each with the beginning of its header line.
const KEYS: [(Api, &str, &str); 5] = [
    (Api::Anthropic, "ANTHROPIC_API_KEY", "x-api-key:"),
    (Api::Anthropic, "CLAUDE_CODE_OAUTH_TOKEN", "authorization: Bearer"),
    (Api::Anthropic, "ANTHROPIC_AUTH_TOKEN", "authorization: Bearer"),
    (Api::OpenAi, "OPENAI_API_KEY", "authorization: Bearer"),
    (Api::Gemini, "GEMINI_API_KEY", "x-goog-api-key:"),
];
const CUSTOM_HEADERS: &str = "ANTHROPIC_CUSTOM_HEADERS";
const MODEL_PREFIXES: [&str; 5] = ["ANTHROPIC_", "CLAUDE_", "OPENAI_", "GEMINI_", "GOOGLE_GEMINI_"];
const CLOUD_SWITCHES: [&str; 3] =
    ["CLAUDE_CODE_USE_BEDROCK", "CLAUDE_CODE_USE_VERTEX", "CLAUDE_CODE_USE_FOUNDRY"];
/// The beginnings of the agent's headers that are passed on. Other headers and parameters could select another
/// endpoint, or remove the usage from the answer.
const PASSED_HEADERS: [&str; 8] = [
    "accept",
    "user-agent",
    "anthropic-",
    "openai-beta",
    "x-app",
    "x-claude-",
    "x-stainless-",
    "x-goog-api-client",
];
const PASSED_PARAMETERS: [&str; 2] = ["beta=true", "alt=sse"];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const KEY_TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// This client uses the proxies that are set in the worker's environment.
static CLIENT: LazyLock<Client> = LazyLock::new(|| client(tls::http_builder()));
static DIRECT_CLIENT: LazyLock<Client> = LazyLock::new(|| client(tls::http_builder().no_proxy()));

type Environment = Vec<(OsString, OsString)>;

/// Returns the APIs for which `env` has a key or an address, and replaces both.
pub(super) fn take_all(network: &Network, env: &mut Environment) -> Result<Vec<Upstream>, TaskError> {
    let is_off =
        |value: &OsString| ["", "0", "false", "no", "off"].iter().any(|off| value.eq_ignore_ascii_case(off));
    for switch in CLOUD_SWITCHES {
        if env.iter().any(|(name, value)| name == switch && !is_off(value)) {
            return Err(unusable(switch, "the proxy cannot call this cloud: use a key, or `sandbox: false`"));
        }
    }
    let mut upstreams = Vec::new();
    for (api, variable, default) in ADDRESSES {
        let address = take_setting(network, env, variable)?;
        let (headers, keys) = take_headers(network, env, api)?;
        if address.is_none() && keys.is_empty() {
            continue;
        }
        let base = Url::parse(address.as_deref().unwrap_or(default)).ok().filter(Url::has_host);
        let base = base.ok_or_else(|| unusable(variable, "it is not an http:// or https:// address"))?;
        env.push((variable.into(), format!("http://{}/{}", crate::proxy::address(), api.name()).into()));
        upstreams.push(Upstream { api, base, headers, keys });
    }
    withhold_keys(network, env);
    Ok(upstreams)
}

/// The names of the APIs for which the worker itself has a key.
pub(crate) fn apis_with_key(network: &Network) -> Vec<&'static str> {
    let found = KEYS.into_iter().filter(|(_, variable, _)| network.variable(variable).is_some());
    let mut names: Vec<&'static str> = found.map(|(api, ..)| api.name()).collect();
    names.dedup();
    names
}

/// Asks Anthropic's API for its free list of models, with the settings that a sandboxed agent would get.
pub(crate) async fn try_key(network: &Network) -> KeyVerdict {
    let names = KEYS.into_iter().map(|(_, name, _)| name).chain(CLOUD_SWITCHES);
    let mut env: Environment =
        names.filter_map(|name| Some((name.into(), network.variable(name)?.into()))).collect();
    let upstreams = match take_all(network, &mut env) {
        Ok(upstreams) => upstreams,
        Err(error) => return KeyVerdict::Unusable(error.message),
    };
    let Some(upstream) = upstreams.iter().find(|each| each.api == Api::Anthropic && !each.keys.is_empty())
    else {
        return KeyVerdict::Unusable("it has none".to_owned());
    };
    let mut headers = HeaderMap::new();
    headers.insert("anthropic-version", HeaderValue::from_static("2023-06-01"));
    let is_subscription = network.variable("CLAUDE_CODE_OAUTH_TOKEN").is_some();
    if is_subscription {
        headers.insert("anthropic-beta", HeaderValue::from_static("oauth-2025-04-20"));
    }
    let request = upstream.call(Method::GET, upstream.url("v1/models"), headers);
    let Ok(answer) = request.timeout(KEY_TEST_TIMEOUT).send().await else {
        return KeyVerdict::Unknown("the model's API does not answer".to_owned());
    };
    let status = answer.status();
    let reason = format!("the model's API answers {status}");
    if status.is_success() {
        KeyVerdict::Accepted
    } else if status == StatusCode::UNAUTHORIZED && !is_subscription {
        KeyVerdict::Unusable(reason)
    } else {
        // A gateway may lack the list, and the token of a subscription may be valid only for messages.
        KeyVerdict::Unknown(reason)
    }
}

/// Removes the worker's credentials for models, and its own proxies, from the environment of a sandbox.
pub(crate) fn withhold_keys(network: &Network, env: &mut Environment) {
    let proxies = crate::proxy::variables();
    env.retain(|variable| {
        let (name, value) = (variable.0.to_string_lossy(), &variable.1);
        let is_of_worker = network.variable(&name).is_some_and(|own| value == own.as_str())
            || std::env::var_os(&variable.0).as_ref() == Some(value);
        let is_key = MODEL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            && !credentials::among(std::iter::once(variable.clone())).is_empty();
        let is_proxy = proxies.iter().any(|(proxy, _)| proxy.eq_ignore_ascii_case(&variable.0));
        !(is_of_worker && (is_key || is_proxy))
    });
}

/// Returns the headers that the proxy adds for `api`, and the keys in them.
fn take_headers(
    network: &Network,
    env: &mut Environment,
    api: Api,
) -> Result<(HeaderMap, Vec<String>), TaskError> {
    let (mut headers, mut keys) = (HeaderMap::new(), Vec::new());
    let mut add = |variable: &str, line: &str| {
        let (name, value) =
            header(line).ok_or_else(|| unusable(variable, "it is not valid in an HTTP header"))?;
        headers.insert(name, value);
        Ok::<(), TaskError>(())
    };
    for (_, variable, start) in KEYS.into_iter().filter(|(own, ..)| *own == api) {
        if let Some(key) = take(env, variable) {
            add(variable, &format!("{start} {key}"))?;
            keys.push(key.trim().to_owned());
            env.push((variable.into(), PLACEHOLDER.into()));
        }
    }
    if api == Api::Anthropic
        && let Some(lines) = take_setting(network, env, CUSTOM_HEADERS)?
    {
        lines
            .lines()
            .filter(|line| !line.trim().is_empty())
            .try_for_each(|line| add(CUSTOM_HEADERS, line))?;
        let found = credentials::among(std::iter::once((CUSTOM_HEADERS.into(), lines.into())));
        keys.extend(found.into_iter().map(|(_, key)| key));
    }
    keys.retain(|key| !key.is_empty());
    Ok((headers, keys))
}

fn header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    Some((name.trim().parse().ok()?, value.trim().parse().ok()?))
}

/// Takes a variable that decides where the keys go. Only the operator may set it.
fn take_setting(network: &Network, env: &mut Environment, name: &str) -> Result<Option<String>, TaskError> {
    let own = network.variable(name);
    if take(env, name).is_some_and(|given| Some(given) != own) {
        return Err(unusable(name, "the step must not choose where keys are sent: set it on the worker"));
    }
    Ok(own)
}

/// Removes a variable, and returns its last value.
fn take(env: &mut Environment, name: &str) -> Option<String> {
    let (_, value) = env.extract_if(.., |(own, _)| *own == *name).last()?;
    value.into_string().ok().filter(|value| !value.is_empty())
}

fn unusable(variable: &str, why: &str) -> TaskError {
    TaskError::permanent(
        "MODEL_API_UNUSABLE",
        format!("a sandboxed agent cannot use {variable}, because {why}"),
    )
}

pub(super) struct Upstream {
    pub(super) api: Api,
    base: Url,
    headers: HeaderMap,
    keys: Vec<String>,
}

impl Upstream {
    pub(super) fn request(&self, head: &Parts, path: &str, body: Vec<u8>) -> RequestBuilder {
        let mut url = self.url(path);
        let given = head.uri.query().unwrap_or_default().split('&');
        let query =
            Vec::from_iter(given.filter(|pair| PASSED_PARAMETERS.contains(pair)).chain(self.base.query()));
        url.set_query((!query.is_empty()).then(|| query.join("&")).as_deref());
        let mut headers = HeaderMap::new();
        for (name, value) in &head.headers {
            if PASSED_HEADERS.iter().any(|start| name.as_str().starts_with(start)) {
                headers.append(name, value.clone());
            }
        }
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        self.call(Method::POST, url, headers).body(body)
    }

    fn url(&self, path: &str) -> Url {
        let mut url = self.base.clone();
        url.set_path(&format!("{}/{path}", self.base.path().trim_end_matches('/')));
        url
    }

    /// Adds the keys to `headers`.
    fn call(&self, method: Method, url: Url, headers: HeaderMap) -> RequestBuilder {
        let client = if crate::http::may_use_proxy(&url) { &CLIENT } else { &DIRECT_CLIENT };
        client.request(method, url).headers(headers).headers(self.headers.clone())
    }

    /// Providers limit each model of a key separately.
    pub(super) fn quota(&self, model: &str) -> Quota {
        Sha256::digest(format!("{} {:?} {model}", self.base, self.keys)).into()
    }

    /// Some servers quote the key that they reject.
    pub(super) fn without_keys(&self, text: &str) -> String {
        self.keys.iter().fold(text.to_owned(), |text, key| text.replace(key, "***"))
    }
}

fn client(builder: ClientBuilder) -> Client {
    // A request on a connection that the server has just closed would be charged without having arrived.
    let builder = builder.pool_max_idle_per_host(0).connect_timeout(CONNECT_TIMEOUT);
    builder.redirect(Policy::none()).build().expect("certificates are loaded only at the first handshake")
}
