//! `orc bridge linear`: a worker that creates, updates and comments on issues in Linear.
//!
//! The bridge stores nothing. It derives the id of every issue and comment from the work that asks for it,
//! and Linear accepts each id once. Any action can therefore be repeated from its beginning.

mod actions;
mod api;
mod budget;
mod failure;
mod handlers;
mod issues;
mod keys;
mod names;
mod payloads;
mod runs;
pub(crate) mod tracker;

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use orc_client::{Client, Worker, WorkerError};
use orc_internal::outside::{BRIDGE_LABEL, times};
use serde::Deserialize;
use serde_json::json;

use crate::{Error, presence};
use api::{Api, Caller};
use failure::Failure;
use names::Names;

/// An attempt that is cut off after this time counts as lost, so it does not use up a retry.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The commands of this module.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Creates, updates and comments on issues in Linear
    ///
    /// Offers the actions linear.get_issue, linear.create_issue, linear.update_issue, linear.comment and
    /// linear.report_failure, and answers the message pipeline-failed. Reads a personal API key or an OAuth
    /// token from LINEAR_API_KEY, or from the file that LINEAR_API_KEY_FILE names.
    #[command(after_help = "Example:\n  orc bridge linear --team ENG")]
    Linear(Args),
}

/// The flags of `orc bridge linear`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Key of the team for steps that name none, such as ENG
    #[arg(long, env = "LINEAR_TEAM", value_name = "KEY")]
    team: Option<String>,
    /// Id of the component. Each bridge needs its own
    #[arg(long, value_name = "ID", default_value = "linear-integration")]
    name: String,
    /// Maximum number of concurrent tasks
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    slots: u32,
    /// Address of Linear's GraphQL API
    #[arg(long, env = "LINEAR_API_URL", hide_env_values = true, value_name = "URL", default_value = api::URL)]
    api_url: String,
}

/// The state that all tasks and messages of a bridge share.
struct Bridge {
    api: Api,
    names: Names,
    default_team: Option<String>,
}

/// Runs the bridge until `stop` completes.
///
/// # Errors
/// Fails if a flag is wrong, or if Linear or the cluster rejects its credential.
pub async fn run(
    client: Client,
    command: Command,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Error> {
    let Command::Linear(Args { team, name, slots, api_url }) = command;
    let bridge = Arc::new(Bridge { api: Api::new(&api_url)?, names: Names::default(), default_team: team });
    let mut stop = pin!(stop);
    let account = tokio::select! {
        checked = bridge.check_account() => checked,
        () = &mut stop => return Ok(()),
    };
    let account = match account {
        Ok(account) => format!("as {} (user id {})", account.email, account.id),
        Err(failure @ (Failure::Unavailable(_) | Failure::RateLimited(_))) => {
            format!("with a key that could not be checked ({failure})")
        }
        Err(failure @ Failure::Unauthorized(_)) => return Err(Error::Denied(failure.to_string())),
        Err(failure @ Failure::NotFound(_)) => return Err(Error::Usage(format!("--team: {failure}"))),
        Err(failure) => {
            return Err(Error::Remote(format!("{failure}. Check --api-url and the permissions of the key")));
        }
    };
    eprintln!("Bridge {name} works in Linear {account} · ends on Ctrl-C");

    let worker = Worker::new(client.clone()).id(name).kind("linear-integration").slots(slots);
    let worker = handlers::register(worker.label(BRIDGE_LABEL, "linear"), &bridge, client.clone());
    let report = presence::report(&client, &worker, &bridge.api.health);
    let ended = tokio::select! {
        ended = worker.drain_timeout(DRAIN_TIMEOUT).run(stop) => ended,
        never = report => match never {},
        never = bridge.probe() => match never {},
    };
    match ended {
        Ok(()) => Ok(()),
        Err(WorkerError::DrainTimeout { held }) => {
            tracing::warn!(attempts = held, "the cluster will repeat the unfinished attempts");
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

#[derive(Deserialize)]
struct Account {
    id: String,
    email: String,
}

impl Bridge {
    /// Notices the end of a failure even if no task calls Linear. Each call records its own result.
    async fn probe(&self) -> Infallible {
        loop {
            tokio::time::sleep(times().pause_max).await;
            if self.api.health.is_failing() {
                let _ = self.check_account().await;
            }
        }
    }

    /// Verifies the key and the default team, and returns the user that the key belongs to.
    async fn check_account(&self) -> Result<Account, Failure> {
        let caller = Caller::within(&self.api, Duration::ZERO);
        let account = caller.call("query Account { result: viewer { id email } }", json!({})).await?;
        if let Some(team) = &self.default_team {
            self.names.team(&caller, team).await?;
        }
        Ok(account)
    }
}
