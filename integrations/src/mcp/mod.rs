//! `orc mcp`: offers the cluster to an AI agent as tools of the Model Context Protocol, on stdin and stdout.

mod outcome;
mod server;
mod shorten;
mod tools;

use std::io::Read;

use orc_client::Client;
use rmcp::ServiceExt;
use rmcp::service::ServerInitializeError;
use tokio::io::{AsyncRead, AsyncWriteExt};

use crate::Error;
use server::Server;

const INPUT_BUFFER_BYTES: usize = 16 * 1024;

/// Offers the cluster to an AI agent as an MCP server on stdin and stdout. The agent can only read, unless
/// --allow names more.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  orc mcp\n  claude mcp add orc -- orc mcp --allow start,retry")]
pub struct Args {
    /// Changes that the agent may make
    #[arg(long, value_enum, value_delimiter = ',', value_name = "CHANGE")]
    allow: Vec<Permission>,
    /// Name under which the agent decides approvals, if access control is off
    #[arg(long, value_name = "NAME")]
    by: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Permission {
    /// Start stored workflows
    Start,
    /// Cancel runs
    Cancel,
    /// Retry runs that did not succeed
    Retry,
    /// Approve and reject
    Approve,
}

/// Serves one client until stdin closes or `stop` completes. The cluster is first called when a tool is.
///
/// # Errors
/// [`Error::Usage`] if the input does not begin like the protocol.
pub async fn run(
    client: Client,
    args: Args,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Error> {
    let serve = async {
        match Server::new(client, args).serve((stdin(), tokio::io::stdout())).await {
            Ok(service) => {
                service.waiting().await.map(drop).map_err(|error| Error::Remote(error.to_string()))
            }
            Err(ServerInitializeError::ConnectionClosed(_)) => Ok(()),
            Err(error) => Err(Error::Usage(format!("stdin must come from an MCP client: {error}"))),
        }
    };
    tokio::select! {
        served = serve => served,
        () = stop => Ok(()),
    }
}

/// Reads stdin on a thread of its own. A pending read of `tokio::io::stdin` would keep the runtime from ending.
fn stdin() -> impl AsyncRead + Send + Unpin + 'static {
    let (mut writer, reader) = tokio::io::duplex(INPUT_BUFFER_BYTES);
    std::thread::spawn(move || {
        let mut buffer = [0; INPUT_BUFFER_BYTES];
        while let Ok(count @ 1..) = std::io::stdin().read(&mut buffer)
            && futures::executor::block_on(writer.write_all(&buffer[..count])).is_ok()
        {}
    });
    reader
}
