//! `orc repo`: connects repositories, whose commits then run their own workflow files.

mod agents;
mod check;
mod connection;
mod env;
pub(crate) mod files;
mod settings;
pub(crate) mod text;

use clap::Subcommand;
use orc_client::{
    Client, Error,
    wire::{PageQuery, RepoFilesQuery, RepoView},
};

use crate::{
    Failure, Global, Out,
    args::{PageArgs, ids, inputs::InputArgs},
    connect::{client, with_timeout},
    interrupted,
    output::watch::{WatchArg, show_or_watch},
    runs::watch::{WatchOptions, watch_run},
};

#[derive(Debug, Subcommand)]
pub enum RepoCommand {
    /// Connects a repository: asks for a token, creates the hook, and runs the default branch
    #[command(
        alias = "a",
        after_help = "Examples:\n  orc repo add https://git.example.test/acme/shop\n  orc repo add . --poll 5s"
    )]
    Add(Box<connection::AddArgs>),
    /// Lists the connected repositories, with the verdicts of their default branches
    #[command(visible_alias = "ls", after_help = "Example:\n  orc repo list")]
    List,
    /// Shows a repository with its verdict, schedules, hook and grants
    #[command(after_help = "Example:\n  orc repo get acme/shop")]
    Get {
        /// The repository's name
        name: String,
    },
    /// Checks the files, grants, token, labels, hook, workers and model key of a repository, and names each fix
    #[command(after_help = "Example:\n  orc repo check acme/shop")]
    Check {
        /// The repository's name
        name: String,
        /// Creates the labels of `issue` triggers that the host lacks
        #[arg(long)]
        create_labels: bool,
    },
    /// Lists the verdicts of a repository's open pull requests and branches
    #[command(after_help = "Example:\n  orc repo verdicts acme/shop")]
    Verdicts {
        /// The repository's name
        name: String,
        #[command(flatten)]
        page: PageArgs,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Lists the issues of a repository's agents with who has to act, and adds up merges, cost and waste
    #[command(
        after_help = "Examples:\n  orc repo agents acme/shop --since 7d\n  orc repo agents acme/shop --needs-person\n  orc repo agents acme/shop --plan 12"
    )]
    Agents(agents::AgentsArgs),
    /// Lists the workflow files of a branch or tag
    #[command(after_help = "Example:\n  orc repo files acme/shop -o json")]
    Files {
        /// The repository's name
        name: String,
        /// The branch or tag [default: the default branch]
        #[arg(long = "ref", value_name = "REF")]
        reference: Option<String>,
    },
    /// Changes settings and grants; an empty value clears one
    #[command(
        after_help = "Examples:\n  orc repo set acme/shop --tags 'v*' --grant-actions http\n  orc repo set acme/shop --tracker linear:ENG\n  orc repo set acme/shop --notify ''"
    )]
    Set {
        /// The repository's name
        name: String,
        #[command(flatten)]
        settings: Box<settings::SettingsArgs>,
    },
    /// Manages the environments to which a repository deploys
    #[command(subcommand)]
    Env(env::EnvCommand),
    /// Runs the workflow files of a branch or tag
    #[command(
        after_help = "Examples:\n  orc repo run acme/shop --ref main --watch\n  orc repo run acme/shop --file .orc/release.yaml -i version=1.4"
    )]
    Run {
        /// The repository's name
        name: String,
        /// The branch or tag [default: the default branch]
        #[arg(long = "ref", value_name = "REF")]
        reference: Option<String>,
        /// Starts only this file, whatever its triggers are [default: the files that a push would start]
        #[arg(long, value_name = "PATH")]
        file: Option<String>,
        /// Runs this earlier commit of the branch or tag, given by its full id
        #[arg(long, value_name = "SHA")]
        commit: Option<String>,
        #[command(flatten)]
        inputs: InputArgs,
        /// Watches the runs until they end, and fails if one of them does
        #[arg(short, long)]
        watch: bool,
    },
    /// Lists the last 50 deliveries, each with its runs or the reason why it started none
    #[command(after_help = "Example:\n  orc repo deliveries acme/shop")]
    Deliveries {
        /// The repository's name
        name: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Checks or replaces the token, and creates and tests the hook again
    #[command(
        after_help = "Examples:\n  orc repo repair acme/shop\n  orc repo repair acme/shop --token-file token.txt"
    )]
    Repair {
        /// The repository's name
        name: String,
        #[command(flatten)]
        access: connection::HostArgs,
    },
    /// Disconnects a repository: cancels its runs, and deletes its hook, secrets and environments
    #[command(visible_alias = "rm", after_help = "Example:\n  orc repo remove acme/shop --yes")]
    Remove {
        /// The repository's name
        name: String,
    },
}

pub(crate) async fn run(global: &Global, out: &Out, command: RepoCommand) -> Result<(), Failure> {
    let client = client(global)?;
    let repos = client.repos();
    match command {
        RepoCommand::Add(args) => connection::add(global, out, &client, *args).await,
        RepoCommand::Check { name, create_labels } => {
            check::run(global, out, &client, &name, create_labels).await
        }
        RepoCommand::List => {
            let listed = with_timeout(global, async { Ok(all(&client).await?) }).await?;
            let notes = text::verdict_notes(listed.iter().filter_map(|repo| repo.verdict.as_ref()));
            out.all(listed, &text::COLUMNS, |repo| repo.name.clone())?;
            notes.iter().for_each(|note| out.hint(note));
            Ok(())
        }
        RepoCommand::Verdicts { name, page: PageArgs { limit, cursor }, watch } => {
            let query = PageQuery { limit: Some(limit), cursor };
            let has_notes = !watch.is_on();
            show_or_watch(global, out, watch, async |out| {
                let page = repos.verdicts(&name, &query).await?;
                out.page(&page, &text::VERDICT_COLUMNS, |verdict| verdict.reference.clone())?;
                if has_notes {
                    text::verdict_notes(page.items.iter()).iter().for_each(|note| out.hint(note));
                }
                Ok(())
            })
            .await
        }
        RepoCommand::Agents(args) => agents::run(global, out, &client, args).await,
        RepoCommand::Files { name, reference } => {
            let mut query = RepoFilesQuery::default();
            query.reference = reference;
            let page = with_timeout(global, async { Ok(repos.files(&name, &query).await?) }).await?;
            out.page(&page, &files::COLUMNS, |file| file.file.clone())
        }
        RepoCommand::Get { name } => {
            let repo = with_timeout(global, async { Ok(repos.get(&name).await?) }).await?;
            out.item(&repo, &name, || text::details(&repo, out))
        }
        RepoCommand::Set { name, settings } => set(global, out, &client, &name, &settings.request()?).await,
        RepoCommand::Env(command) => env::run(global, out, &repos, command).await,
        RepoCommand::Run { name, reference, file, commit, inputs, watch } => {
            let mut request = orc_client::wire::RunRepo::default();
            (request.reference, request.file) = (reference, file);
            (request.commit, request.inputs) = (commit, inputs.texts()?);
            let started = async { Ok(repos.run(&name, &request).await?) };
            let delivery = with_timeout(global, started).await?;
            let Some(first) = delivery.runs.first() else {
                return Err(Failure::Conflict(text::outcome(&name, &delivery)));
            };
            ids::remember(&client, first);
            if watch {
                return watch_all(global, out, &client, &delivery.runs).await;
            }
            out.item(&delivery, &delivery.runs.join("\n"), || text::outcome(&name, &delivery))
        }
        RepoCommand::Deliveries { name, watch } => {
            let show = async |out: &Out| text::deliveries(out, &repos.deliveries(&name).await?);
            show_or_watch(global, out, watch, show).await
        }
        RepoCommand::Repair { name, access } => connection::repair(global, out, &client, &name, access).await,
        RepoCommand::Remove { name } => connection::remove(global, out, &client, &name).await,
    }
}

async fn set(
    global: &Global,
    out: &Out,
    client: &Client,
    name: &str,
    settings: &orc_client::wire::RepoSettings,
) -> Result<(), Failure> {
    let repo = with_timeout(global, async { Ok(client.repos().set(name, settings).await?) }).await?;
    repo.warnings.iter().for_each(|warning| crate::output::note(&format!("warning: {warning}")));
    out.item(&repo, name, || text::details(&repo, out))?;
    if settings.tracker.is_some() { check::after_new_tracker(global, client, name).await } else { Ok(()) }
}

async fn all(client: &Client) -> Result<Vec<RepoView>, Error> {
    let (mut all, mut query) = (Vec::new(), PageQuery { limit: Some(500), cursor: None });
    loop {
        let page = client.repos().list(&query).await?;
        all.extend(page.items);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(all);
        }
    }
}

async fn watch_all(global: &Global, out: &Out, client: &Client, runs: &[String]) -> Result<(), Failure> {
    let (mut verdict, mut stop) = (Ok(()), std::pin::pin!(interrupted()));
    for run in runs {
        match watch_run(global, out, client, run, WatchOptions::default(), &mut stop).await {
            Err(Failure::NotCompleted) => verdict = Err(Failure::NotCompleted),
            other => other?,
        }
    }
    verdict
}
