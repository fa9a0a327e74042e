//! Selects the cluster and the token, creates the client that commands use, and enforces the command timeout.

use std::{future::Future, path::Path, time::Duration};

use orc_client::{
    Client, ClientBuilder,
    contexts::{Context, Contexts, NONE},
};
use orc_internal::derived_credential::DerivedCredential;
use orc_runtime::tls::ClusterKey;

use crate::{Failure, Global, args::values, signals::advise_on_signal};

/// The time limit of a call, including all retries. It is long enough to outlast a leader election.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the credential of `--cluster-key` is valid. It must outlast a large backup.
const KEY_CREDENTIAL_TTL: Duration = Duration::from_hours(24);

/// Creates a client for interactive commands. A request fails immediately if all nodes refuse the connection.
pub(super) fn client(global: &Global) -> Result<Client, Failure> {
    advise_on_signal(global);
    Ok(builder(global)?.track_writes(global.writes.clone()).give_up_when_refused().build()?)
}

/// Like [`client`], but with another token.
pub(super) fn client_with_token(global: &Global, token: &str) -> Result<Client, Failure> {
    Ok(builder(global)?.token(token).give_up_when_refused().build()?)
}

/// The client of this builder retries connecting. Use it for programs that may start before the cluster does.
pub(super) fn builder(global: &Global) -> Result<ClientBuilder, Failure> {
    let target = Target::select(global)?;
    Ok(with_time_limits(global, target.credentials.nodes(target.addresses)))
}

pub(super) fn with_time_limits(global: &Global, builder: ClientBuilder) -> ClientBuilder {
    // API requests give up slightly before `--timeout` expires. If the cluster is unreachable, the user
    // therefore sees a connection error instead of a generic timeout.
    let timeout = global.timeout.map_or(CALL_TIMEOUT, |timeout| timeout.mul_f64(0.9).min(CALL_TIMEOUT));
    let transfer_timeout = global.timeout.map_or(Duration::MAX, |timeout| timeout.mul_f64(0.9));
    builder.timeout(timeout).transfer_timeout(transfer_timeout)
}

/// The cluster that the flags, the environment and the saved contexts select.
pub(super) struct Target {
    pub(super) addresses: Vec<String>,
    /// Has the token and the authority, but no address.
    pub(super) credentials: ClientBuilder,
    pub(super) context: Option<String>,
}

impl Target {
    pub(super) fn select(global: &Global) -> Result<Target, Failure> {
        let of = |context: Context, name, credentials, addresses: &[String]| Target {
            addresses: if addresses.is_empty() { context.addresses } else { addresses.to_vec() },
            credentials,
            context: name,
        };
        if let Some(file) = &global.cluster_key {
            named_addresses(global)?;
            let credentials = key_credentials(global, file)?;
            return Ok(Target { addresses: global.addr.clone(), credentials, context: None });
        }
        if let Some(context) = explicit_context(global)? {
            let addresses = if global.addr_origin == "--addr" { named_addresses(global)? } else { &[] };
            let credentials = Client::builder().context(&context);
            return Ok(of(context, global.context.clone(), credentials, addresses));
        }
        let addresses = named_addresses(global)?;
        if global.context.is_none()
            && let Some((name, context)) = Contexts::active(addresses)?
        {
            let credentials = Client::builder().default_context(&context);
            return Ok(of(context, Some(name), credentials, addresses));
        }
        Ok(Target { addresses: global.addr.clone(), credentials: Client::builder(), context: None })
    }
}

/// The key itself stays in this process. `ORC_CA` comes first, for nodes that serve the operator's own certificate.
fn key_credentials(global: &Global, file: &Path) -> Result<ClientBuilder, Failure> {
    if global.local.is_some() || global.context.is_some() {
        return Err(Failure::Usage(
            "--cluster-key excludes --local and --context: use one of them".to_owned(),
        ));
    }
    let key = ClusterKey::read(file).map_err(|error| Failure::Usage(format!("--cluster-key: {error}")))?;
    let derived =
        DerivedCredential::of_administrator(values::now_ms() / 1_000 + KEY_CREDENTIAL_TTL.as_secs());
    let builder = Client::builder().token(derived.text(&key.derive(&derived.purpose()).bytes));
    let has_authority = std::env::var_os("ORC_CA").is_some_and(|ca| !ca.is_empty());
    Ok(if has_authority { builder } else { builder.ca(key.authority_pem()) })
}

/// Returns the context of `--local` or `--context`. It replaces the addresses and the token in the environment.
pub(super) fn explicit_context(global: &Global) -> Result<Option<Context>, Failure> {
    match (global.local.as_deref(), global.context.as_deref()) {
        (Some(_), Some(_)) => {
            Err(Failure::Usage("--local and --context both name a cluster: use one of them".to_owned()))
        }
        (Some(folder), None) => local_context(folder).map(Some),
        (None, Some(NONE) | None) => Ok(None),
        (None, Some(name)) => Ok(Some(Contexts::load()?.get(name)?.clone())),
    }
}

fn local_context(folder: &Path) -> Result<Context, Failure> {
    let advice =
        "--local and ORC_LOCAL take the data folder of a running node; run the command as the node's user";
    Context::local(folder).map_err(|error| Failure::from(error).advise(advice.to_owned()))
}

/// Checks and returns the addresses of `--addr` or `ORC_ADDR`. The default address does not count.
pub(super) fn named_addresses(global: &Global) -> Result<&[String], Failure> {
    if global.addr_origin.is_empty() {
        return Ok(&[]);
    }
    match Client::builder().nodes(&global.addr).without_token().build() {
        Ok(_) => Ok(&global.addr),
        Err(why) => Err(Failure::Usage(format!("{}: {why}", global.addr_origin))),
    }
}

/// Awaits `work`, and fails if `--timeout` expires first.
pub(super) async fn with_timeout<T>(
    global: &Global,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    match global.timeout {
        Some(timeout) => tokio::time::timeout(timeout, work).await.unwrap_or(Err(Failure::Timeout(timeout))),
        None => work.await,
    }
}
