//! `orc bridge` and `orc mcp`: run an integration with the cluster and the token that the command selects.

use clap::Subcommand;
use orc_integrations::{Error, brokers, git_hosts, kubernetes, linear, mcp};
use orc_internal::outside::Times;

use crate::{Failure, Global, NodeError, connect::builder, stop_requested};

#[derive(Debug, Subcommand)]
pub enum BridgeCommand {
    #[command(flatten)]
    GitHost(git_hosts::Command),
    #[command(flatten)]
    Linear(linear::Command),
    #[command(flatten)]
    Broker(brokers::Command),
    #[command(flatten)]
    Kubernetes(kubernetes::Command),
}

pub(super) async fn run(global: &Global, command: BridgeCommand) -> Result<(), Failure> {
    Times::from_env().map_err(Failure::Usage)?;
    // The client keeps retrying, because a bridge may start before the cluster does.
    let (client, stop) = (builder(global)?.build()?, stop_requested());
    Ok(match command {
        BridgeCommand::GitHost(command) => git_hosts::run(client, command, stop).await,
        BridgeCommand::Linear(command) => linear::run(client, command, stop).await,
        BridgeCommand::Broker(command) => brokers::run(client, command, stop).await,
        BridgeCommand::Kubernetes(command) => {
            kubernetes::run(client, command, orc_executors::pod_labels(), stop).await
        }
    }?)
}

pub(super) async fn serve_mcp(global: &Global, args: mcp::Args) -> Result<(), Failure> {
    Ok(mcp::run(builder(global)?.give_up_when_refused().build()?, args, stop_requested()).await?)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit_code = match error {
            Error::Usage(text) => return Failure::Usage(text),
            Error::Cluster(error) => return Failure::Call(error),
            Error::Worker(error) => return Failure::Worker(error),
            Error::Denied(_) => 4,
            Error::Remote(_) => 1,
        };
        Failure::Node(NodeError { subject: "BRIDGE", exit_code, error: Box::new(error) })
    }
}
