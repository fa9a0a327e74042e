//! `orc repo add`, `repair` and `remove`. The host's token is never an argument, because `ps` would show it.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
};

use clap::Args;
use console::Term;
use orc_client::{
    Client,
    wire::{
        AddRepo, RepairRepo, RepoReport,
        repo_actions::{LAND, PLAN},
    },
};

use super::{check, settings::SettingsArgs, text};
use crate::{
    Failure, Global, Out,
    args::{ids, values},
    confirm::confirm,
    connect::with_timeout,
    output::note,
};

const TOKEN_VARIABLE: &str = "ORC_REPO_TOKEN";

#[derive(Debug, Args)]
pub struct AddArgs {
    /// The repository's address; with --poll, also any git URL or a folder on the nodes' machine
    url: String,
    /// The name in the cluster [default: the path on the host, such as acme/shop]
    #[arg(long)]
    name: Option<String>,
    /// The kind of host, if the node cannot find it out; Forgejo counts as gitea
    #[arg(long, value_parser = ["gitea", "github", "gitlab", "git"])]
    host: Option<String>,
    /// The address of the host's API, if it is not the usual one
    #[arg(long, value_name = "URL")]
    api_url: Option<String>,
    /// Sets up the files of `orc init --agent`: grants agent and repo.land, creates the label, and checks everything
    #[arg(long)]
    agent: bool,
    /// Like --agent, for the files of `orc init --plan`: also grants repo.plan
    #[arg(long)]
    plan: bool,
    #[command(flatten)]
    access: HostArgs,
    #[command(flatten)]
    settings: SettingsArgs,
}

#[derive(Debug, Args)]
pub struct HostArgs {
    /// Reads the host's token from this file; - is stdin [default: ORC_REPO_TOKEN, or a prompt]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Connects as this GitHub App, which has a rate limit of its own and no token that expires
    #[arg(long, value_name = "ID", requires = "app_key")]
    app_id: Option<u64>,
    /// The app's private key, a PEM file
    #[arg(long, value_name = "FILE", requires = "app_id", conflicts_with = "token_file")]
    app_key: Option<PathBuf>,
    /// The address at which the host reaches the cluster, if it is not the nodes' public-url
    #[arg(long, value_name = "URL")]
    hook_base: Option<String>,
}

pub(super) async fn add(global: &Global, out: &Out, client: &Client, args: AddArgs) -> Result<(), Failure> {
    let is_http = args.url.starts_with("https://") || args.url.starts_with("http://");
    let mut question = "Token that can read the code, manage hooks and write statuses (hidden): ";
    let mut settings = args.settings.request()?;
    let has_agent = args.agent || args.plan;
    if has_agent {
        question = "Token that can write the code, pull requests, issues and statuses (hidden): ";
        let actions = settings.grant_actions.get_or_insert_default();
        let needed: Vec<&str> = ["agent", LAND].into_iter().chain(args.plan.then_some(PLAN)).collect();
        actions.retain(|action| !needed.contains(&action.as_str()));
        actions.extend(needed.into_iter().map(str::to_owned));
    }
    let (mut body, may_fork) = (AddRepo::default(), settings.agent_fork.is_none());
    body.settings = Some(settings);
    body.token = args.access.token(is_http.then_some(question))?;
    // The node has another working directory.
    body.url = std::fs::canonicalize(&args.url).map_or(args.url, |folder| folder.display().to_string());
    (body.name, body.host, body.api_url) = (args.name, args.host, args.api_url);
    (body.hook_base, body.app_id) = (args.access.hook_base, args.access.app_id);
    let report = with_timeout(global, async { Ok(client.repos().add(&body).await?) }).await?;
    print(out, &report, "connected")?;
    if let Some(run) = report.delivery.as_ref().and_then(|delivery| delivery.runs.first()) {
        ids::remember(client, run);
        out.hint("to follow it: orc runs watch @last");
    }
    if has_agent {
        return check::after_adding(global, out, client, &report.repo.name, may_fork).await;
    }
    Ok(())
}

pub(super) async fn repair(
    global: &Global,
    out: &Out,
    client: &Client,
    name: &str,
    access: HostArgs,
) -> Result<(), Failure> {
    let mut body = RepairRepo::default();
    body.token = access.token((!global.yes).then_some("New token (hidden; Enter keeps the stored one): "))?;
    (body.hook_base, body.app_id) = (access.hook_base, access.app_id);
    let report = with_timeout(global, async { Ok(client.repos().repair(name, &body).await?) }).await?;
    print(out, &report, "connected")
}

pub(super) async fn remove(global: &Global, out: &Out, client: &Client, name: &str) -> Result<(), Failure> {
    confirm(global, &format!("Remove {name} with its secrets and environments, and cancel its runs?"))?;
    let report = with_timeout(global, async { Ok(client.repos().remove(name).await?) }).await?;
    print(out, &report, "removed")
}

fn print(out: &Out, report: &RepoReport, state: &str) -> Result<(), Failure> {
    let name = &report.repo.name;
    let runs = report.delivery.as_ref().map(|delivery| format!("\n{}", text::outcome(name, delivery)));
    out.item(report, name, || format!("repository {name} is {state}{}", runs.unwrap_or_default()))?;
    report.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    Ok(())
}

impl HostArgs {
    fn token(&self, question: Option<&str>) -> Result<Option<String>, Failure> {
        let flag = if self.token_file.is_some() { "--token-file" } else { "--app-key" };
        Secret { flag, variable: TOKEN_VARIABLE, question }
            .read(self.token_file.as_deref().or(self.app_key.as_deref()))
    }
}

/// The places from which a token or a key is read.
pub(super) struct Secret<'a> {
    /// The flag that names its file.
    pub(super) flag: &'a str,
    pub(super) variable: &'a str,
    pub(super) question: Option<&'a str>,
}

impl Secret<'_> {
    /// Asks the question only on a terminal, and only if no file or variable has the value.
    pub(super) fn read(&self, file: Option<&Path>) -> Result<Option<String>, Failure> {
        let terminal = Term::stderr();
        let variable = std::env::var(self.variable).ok().filter(|token| !token.is_empty());
        let token = match (file, variable, self.question) {
            (Some(file), ..) => values::read_text(file)?,
            (None, Some(token), _) => token,
            (None, None, Some(question)) if std::io::stdin().is_terminal() && terminal.is_term() => terminal
                .write_str(question)
                .and_then(|()| terminal.read_secure_line())
                .map_err(|error| Failure::Usage(format!("the terminal: {error}")))?,
            (None, None, _) => String::new(),
        };
        match token.trim() {
            "" if file.is_some() => Err(Failure::Usage(format!("{}: the file is empty", self.flag))),
            "" => Ok(None),
            token => Ok(Some(token.to_owned())),
        }
    }
}
