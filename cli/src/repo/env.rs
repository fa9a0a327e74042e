//! `orc repo env`: the environments to which a repository deploys.

use clap::{Args, Subcommand};
use orc_client::{
    Repos,
    wire::{DeploymentView, EnvironmentView, SetEnvironment},
};
use serde_json::json;

use super::{
    settings::{ref_patterns, without_empty},
    text::short_sha,
};
use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    connect::with_timeout,
    output::{Column, column, optional_column, text_column, wide},
};

#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    /// Creates an environment, or changes the given settings; an empty value clears one
    #[command(
        after_help = "Example:\n  orc repo env set acme/shop production --branches main --approvers release"
    )]
    Set {
        #[command(flatten)]
        names: Names,
        /// Lets these branches deploy; without branches and tags, the default branch and the trusted tags may
        #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
        branches: Option<Vec<String>>,
        /// Lets these tags deploy
        #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
        tags: Option<Vec<String>>,
        /// Makes each deployment wait for the approval of one of these users
        #[arg(long, value_name = "USER", value_delimiter = ',')]
        approvers: Option<Vec<String>>,
        /// Runs the deployments on the workers of the token with this name, which then take nothing else
        #[arg(long, value_name = "TOKEN", conflicts_with = "release")]
        workers: Option<String>,
        /// Gives the deployments an identity token for this audience, as `secrets.ORC_ID_TOKEN`
        #[arg(long, conflicts_with = "release")]
        audience: Option<String>,
        /// Holds each deployment until these workflows of the host's own CI have passed on its commit
        #[arg(long, value_name = "FILE", value_delimiter = ',', conflicts_with = "release")]
        after: Option<Vec<String>>,
        /// Ends the hold that a restore from a backup has put on the environment
        #[arg(long, conflicts_with_all = ["branches", "tags", "approvers"])]
        release: bool,
    },
    /// Lists the environments with their deployed commits
    #[command(visible_alias = "ls", after_help = "Example:\n  orc repo env list acme/shop")]
    List {
        /// The repository's name
        repo: String,
    },
    /// Deletes an environment with its secrets
    #[command(visible_alias = "rm", after_help = "Example:\n  orc repo env remove acme/shop staging --yes")]
    Remove(Names),
}

#[derive(Debug, Args)]
pub struct Names {
    /// The repository's name
    repo: String,
    /// The environment's name
    name: String,
}

const COLUMNS: [Column<EnvironmentView>; 10] = [
    column("ENVIRONMENT", |row, _| row.name.clone()),
    text_column("FROM", |row, _| sources(row)),
    optional_column("APPROVERS", |row, _| {
        if row.held { "held since a restore".to_owned() } else { row.approvers.join(", ") }
    }),
    optional_column("AFTER", |row, _| row.after.join(", ")),
    optional_column("WORKERS", |row, _| row.workers.clone().unwrap_or_default()),
    optional_column("AUDIENCE", |row, _| row.audience.clone().unwrap_or_default()),
    column("DEPLOYED", |row, out| values::or_dash(row.deployed.as_ref().map(|last| deployment(last, out)))),
    optional_column("SINCE THEN", |row, out| {
        let later = row.latest.as_ref().filter(|_| row.latest != row.deployed);
        later.map(|later| deployment(later, out)).unwrap_or_default()
    }),
    wide("RUN", |row, _| values::or_dash(row.latest.as_ref().map(|last| last.run_id.clone()))),
    wide("SUBJECT", |row, _| values::or_dash(row.subject.clone())),
];

pub(super) async fn run(
    global: &Global,
    out: &Out,
    repos: &Repos,
    command: EnvCommand,
) -> Result<(), Failure> {
    match command {
        EnvCommand::Set {
            names: Names { repo, name },
            branches,
            tags,
            approvers,
            workers,
            audience,
            after,
            release,
        } => {
            let mut body = SetEnvironment::default();
            [body.branches, body.tags] = [branches, tags].map(|list| list.map(ref_patterns));
            (body.approvers, body.release) = (approvers.map(without_empty), release);
            (body.workers, body.audience, body.after) = (workers, audience, after.map(without_empty));
            let row =
                with_timeout(global, async { Ok(repos.set_environment(&repo, &name, &body).await?) }).await?;
            let approval = match row.approvers.is_empty() {
                true if row.held => "after an approval until `--release`".to_owned(),
                true => "without approval".to_owned(),
                false => format!("after the approval of {}", row.approvers.join(" or ")),
            };
            let on =
                row.workers.as_ref().map(|token| format!(", on the workers of {token}")).unwrap_or_default();
            let subject = row
                .subject
                .as_ref()
                .map(|subject| format!("\nits identity tokens have the subject {subject}"))
                .unwrap_or_default();
            out.item(&row, &name, || {
                format!("{repo} deploys to {name} from {}, {approval}{on}{subject}", sources(&row))
            })
        }
        EnvCommand::List { repo } => {
            let page = with_timeout(global, async { Ok(repos.environments(&repo).await?) }).await?;
            out.page(&page, &COLUMNS, |row| row.name.clone())
        }
        EnvCommand::Remove(Names { repo, name }) => {
            confirm(global, &format!("Remove the environment {name} of {repo} with its secrets?"))?;
            with_timeout(global, async { Ok(repos.remove_environment(&repo, &name).await?) }).await?;
            out.item(&json!({ "name": name, "deleted": true }), &name, || {
                format!("environment {name} is removed")
            })
        }
    }
}

fn sources(row: &EnvironmentView) -> String {
    let tags = row.tags.iter().map(|tag| format!("tag {tag}"));
    let all: Vec<String> = row.branches.iter().cloned().chain(tags).collect();
    if all.is_empty() { "the default branch and trusted tags".to_owned() } else { all.join(", ") }
}

fn deployment(last: &DeploymentView, out: &Out) -> String {
    format!("{} {}, {}", short_sha(&last.sha), last.status, values::time(Some(last.at), out))
}
