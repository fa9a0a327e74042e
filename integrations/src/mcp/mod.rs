//! `orc mcp`: offers the cluster to an AI agent as tools of the Model Context Protocol, on stdin and stdout.

mod outcome;
mod server;
mod shorten;
mod tools;

use std::io::{BufRead, Read};

use orc_client::Client;
use orc_internal::json_text::has_reserved_key;
use rmcp::ServiceExt;
use rmcp::service::ServerInitializeError;
use rmcp::transport::async_rw::DEFAULT_MAX_LINE_LENGTH;
use tokio::io::{AsyncRead, AsyncWriteExt};

use crate::Error;
use server::Server;

const INPUT_BUFFER_BYTES: usize = 16 * 1024;
/// A longer line is checked in pieces. The transport drops such a line, and parses only its beginning.
const LINE_BYTES_MAX: u64 = 2 * DEFAULT_MAX_LINE_LENGTH as u64;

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
        let mut input = std::io::stdin().lock();
        while let Some(line) = next_line(&mut input)
            && futures::executor::block_on(writer.write_all(&line)).is_ok()
        {}
    });
    reader
}

/// Replaces a line that has the reserved key with an empty object, which the transport rejects as invalid.
fn next_line(input: impl BufRead) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    Read::take(input, LINE_BYTES_MAX).read_until(b'\n', &mut line).ok().filter(|count| *count > 0)?;
    let is_rejected = has_reserved_key(&String::from_utf8_lossy(&line));
    Some(if is_rejected { b"{}\n".to_vec() } else { line })
}

#[cfg(test)]
mod tests {
    use super::next_line;

    #[test]
    fn a_message_with_the_reserved_key_is_not_passed_on() {
        let mut input = "[1]\n{\"$serde_json::private::RawValue\":\"1\"}\n[2]".as_bytes();
        let passed: Vec<u8> = std::iter::from_fn(|| next_line(&mut input)).flatten().collect();
        assert_eq!(passed, b"[1]\n{}\n[2]");
    }
}
