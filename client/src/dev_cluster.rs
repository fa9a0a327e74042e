//! A throwaway cluster for tests of workflow files, whose time can be skipped.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::wire::Timestamp;
use crate::{Client, Error};

const START_TIMEOUT: Duration = Duration::from_secs(60);
const ADVANCE_TIMEOUT: Duration = Duration::from_mins(5);
/// The shell becomes `orc`. A subshell stops it when stdin closes, which happens even after SIGKILL.
const SCRIPT: &str = r#"exec 3<&0; (read -r _ <&3; kill $$) >/dev/null 2>&1 & exec "$@" 2>&1"#;

/// One node of `orc dev --ephemeral` with its built-in worker. It stops when it is dropped.
///
/// ```no_run
/// # async fn test() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = orc_client::DevCluster::start().await?;
/// let file = serde_json::json!({ "name": "trial", "steps": [{ "wait": "30d" }] });
/// let run = cluster.client().runs().start(orc_client::Workflow::definition(&file)).send().await?;
/// cluster.advance(std::time::Duration::from_hours(30 * 24)).await?;
/// run.wait().await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct DevCluster {
    client: Client,
    url: String,
    _process: Child,
}

impl DevCluster {
    /// Starts the program that `ORC_BIN` names, or else `orc` from the `PATH`.
    ///
    /// # Errors
    /// Returns an error with the program's output if the cluster does not start.
    pub async fn start() -> io::Result<Self> {
        Self::start_program(std::env::var_os("ORC_BIN").unwrap_or_else(|| "orc".into())).await
    }

    /// Like [`DevCluster::start`], with the path of the program.
    ///
    /// # Errors
    /// Returns an error with the program's output if the cluster does not start.
    pub async fn start_program(program: impl AsRef<std::ffi::OsStr>) -> io::Result<Self> {
        // `orc dev` takes the next port if this one is busy by then.
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT, "sh"]).arg(program).args([
            "dev",
            "--ephemeral",
            "--port",
            &port.to_string(),
        ]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?).lines();
        let (mut output, mut url) = (String::new(), None);
        // The banner follows the election of a leader.
        while let Ok(Ok(Some(line))) = timeout(START_TIMEOUT, lines.next_line()).await {
            url = url.or_else(|| Some(line.strip_prefix("node-1 pid ")?.split(' ').nth(1)?.to_owned()));
            if let Some(url) = url.take_if(|_| line.contains("/api/v1")) {
                tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
                let client =
                    Client::builder().nodes([&url]).without_token().build().map_err(io::Error::other)?;
                return Ok(Self { client, url, _process: process });
            }
            output += &(line + "\n");
        }
        Err(io::Error::other(format!("`orc dev` did not start; set ORC_BIN to the path of `orc`:\n{output}")))
    }

    /// A client of the cluster.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The address of the node.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Skips time from timer to timer, and waits for the tasks that run on the way. Returns the new time.
    ///
    /// # Errors
    /// Returns an [`Error`] if a call fails, or if work holds the time back for five minutes. The log names that work.
    pub async fn advance(&self, by: Duration) -> Result<Timestamp, Error> {
        let log = |reached: &crate::wire::ClusterTime| {
            tracing::info!(waits_for = reached.waits_for, "skipping time")
        };
        let late =
            Error::DeadlineExceeded { timeout: ADVANCE_TIMEOUT, attempts: 1, executed: None, last: None };
        timeout(ADVANCE_TIMEOUT, self.client.cluster().advance_time(by, log)).await.unwrap_or(Err(late))
    }
}
