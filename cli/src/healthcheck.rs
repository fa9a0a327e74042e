//! `orc healthcheck`: requests `/readyz` or `/healthz` from one node.

use std::time::Duration;

use clap::Args;
use orc_client::{Client, TransportError, wire::paths};

use crate::{Failure, Global};

const TIMEOUT: Duration = Duration::from_secs(3);

/// Exits with 0 if the node is ready
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  orc healthcheck\n  orc healthcheck --addr http://127.0.0.1:7421 --timeout 1s"
)]
pub struct HealthArgs {
    /// Checks only that the process answers, even if the cluster has no leader
    #[arg(long)]
    live: bool,
}

/// Checks the first address of `--addr`, `--local` or `--context`. The current context does not apply.
pub(super) async fn run(global: &Global, args: &HealthArgs) -> Result<(), Failure> {
    let client = client(global);
    // A usage error would exit with code 2, which Docker reserves. Report an invalid address as "not ready"
    // instead.
    let client = client.map_err(|error| Failure::NotReady(error.to_string()))?;
    let address = client.nodes()[0].trim_start_matches("http://").trim_end_matches('/');
    let path = if args.live { paths::HEALTHZ } else { paths::READYZ };
    Err(Failure::NotReady(match client.probe(path).await {
        Ok((200, _)) => return Ok(()),
        Ok((status, text)) => format!("{address} is not ready ({status}) {text}"),
        Err(TransportError::Http(error)) if error.is_timeout() => format!("{address} does not answer"),
        Err(error) => format!("{address}: {}", root_cause(&error)),
    }))
}

fn client(global: &Global) -> Result<Client, Failure> {
    let timeout = global.timeout.unwrap_or(TIMEOUT);
    let builder = Client::builder().timeout(timeout);
    let builder = match crate::connect::explicit_context(global)? {
        Some(context) if global.addr_origin == "--addr" => {
            builder.context(&context).nodes(global.addr.first())
        }
        Some(context) => builder.context(&context),
        None if global.cluster_key.is_some() => {
            crate::connect::Target::select(global)?.credentials.timeout(timeout).nodes(global.addr.first())
        }
        None => builder.nodes(global.addr.first()),
    };
    Ok(builder.build()?)
}

/// Describes why a node did not answer a probe.
pub(super) fn reason_of(error: &TransportError) -> String {
    match error {
        TransportError::Http(error) if error.is_timeout() => "no answer in time".to_owned(),
        error => root_cause(error),
    }
}

fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_node_without_a_leader_is_live_but_not_ready() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = format!("{}/orc", listener.local_addr().expect("bound"));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::with_capacity(4096);
                stream.read_buf(&mut request).await.expect("a request");
                let status = if request.starts_with(b"GET /orc/healthz ") { 200 } else { 503 };
                stream.write_all(format!("HTTP/1.1 {status} X\r\n\r\nno leader").as_bytes()).await.ok();
            }
        });
        let global =
            crate::Cli::parse_from(["orc", "healthcheck", "--timeout=30s", "--addr", &address]).global;
        run(&global, &HealthArgs { live: true }).await.expect("the node is live");
        let failure = run(&global, &HealthArgs { live: false }).await.expect_err("the node is not ready");
        assert_eq!(failure.to_string(), format!("{address} is not ready (503) no leader"));
    }
}
