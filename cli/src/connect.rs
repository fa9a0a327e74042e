//! Creates the client that commands use, and enforces the command timeout.

use std::{future::Future, time::Duration};

use orc_client::{Client, ClientBuilder, Error};

use crate::{Failure, Global};

/// The time limit of a call, including all retries. It is long enough to outlast a leader election.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates a client for interactive commands. A request fails immediately if all nodes refuse the connection.
pub(super) fn client(global: &Global) -> Result<Client, Failure> {
    build(global, builder(global).give_up_when_refused())
}

/// Creates a client that retries connecting. Use it for programs that may start before the cluster does.
pub(super) fn retrying_client(global: &Global) -> Result<Client, Failure> {
    build(global, builder(global))
}

fn builder(global: &Global) -> ClientBuilder {
    // API requests give up slightly before `--timeout` expires. If the cluster is unreachable, the user
    // therefore sees a connection error instead of a generic timeout.
    let timeout = global.timeout.map_or(CALL_TIMEOUT, |timeout| timeout.mul_f64(0.9).min(CALL_TIMEOUT));
    let transfer_timeout = global.timeout.map_or(Duration::MAX, |timeout| timeout.mul_f64(0.9));
    Client::builder().nodes(global.addr.iter().cloned()).timeout(timeout).transfer_timeout(transfer_timeout)
}

fn build(global: &Global, builder: ClientBuilder) -> Result<Client, Failure> {
    builder.build().map_err(|error| match error {
        Error::Usage(why) => Failure::Usage(format!("{}: {why}", global.addr_origin)),
        other => other.into(),
    })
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
