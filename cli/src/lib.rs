//! Defines the command tree and the shared flags, and dispatches commands. Except for `orc server` and
//! `orc dev`, commands reach the cluster only through `orc_client`.

mod access;
mod approval;
mod args;
mod artifacts;
mod authority;
mod batch;
mod bench;
#[cfg(feature = "integrations")]
mod bridge;
mod budget;
mod cluster;
mod completions;
mod component;
mod confirm;
mod connect;
mod context;
mod dev;
mod doctor;
mod event;
mod failure;
mod healthcheck;
mod identity;
mod init;
pub mod logging;
mod login;
mod logs;
mod man;
mod node;
mod output;
mod private_file;
mod repo;
mod runs;
mod schedule;
mod secret;
mod server;
mod signals;
mod state;
mod status;
mod task;
mod ui;
mod version;
mod worker;
mod workflow;

use clap::{
    Args, Parser, Subcommand,
    builder::{FalseyValueParser, Resettable},
};
use futures::future::LocalBoxFuture;

pub use args::parse;
pub use cluster::backup::RestoreArgs;
pub use failure::Failure;
use logging::LogFormat;
pub use node::{BackupSummary, NodeError, NodeProcess, RestoredFolder};
pub use output::style::ColorChoice;
pub use output::{Format, Out, note};
pub use server::ServerArgs;
pub use signals::{interrupted, stop_requested};

/// The default address of a node.
const DEFAULT_ADDRESS: &str = "http://127.0.0.1:7420";

/// Runs workflows and tasks on a cluster that survives the loss of its leader
#[derive(Debug, Parser)]
#[command(
    name = "orc",
    version,
    infer_subcommands = true,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "Examples:\n  orc init\n  orc dev\n  orc run .orc/ci.yaml --watch\n  orc runs ls --status failed\n  orc cluster status -w"
)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// Ignores `ORC_OUTPUT` if it contains a path. The variable normally selects the output format, but inside a
/// workflow step it holds the path of the step's output file.
fn with_variables(command: clap::Command, output: Option<&str>) -> clap::Command {
    match output {
        Some(path) if path.contains('/') => command.mut_arg("output", |output| output.env(Resettable::Reset)),
        Some(_) | None => command,
    }
}

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Addresses of the nodes, separated by commas
    #[arg(
        long,
        global = true,
        env = "ORC_ADDR",
        value_delimiter = ',',
        default_value = DEFAULT_ADDRESS
    )]
    pub addr: Vec<String>,
    /// The source of the addresses: `--addr`, `ORC_ADDR`, or empty for the default address.
    #[arg(skip)]
    pub addr_origin: &'static str,
    /// Uses this saved context, instead of the current one and of ORC_CONTEXT, ORC_ADDR and ORC_TOKEN
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
    /// Acts as the administrator of the running node that has this data folder
    #[arg(long, global = true, env = "ORC_LOCAL", value_name = "DIR")]
    pub local: Option<std::path::PathBuf>,
    /// Acts as an administrator of the cluster that has this key, at the addresses of --addr
    #[arg(long, global = true, value_name = "FILE")]
    pub cluster_key: Option<std::path::PathBuf>,
    /// Output format
    #[arg(short, long, global = true, env = "ORC_OUTPUT", value_enum, default_value_t = Format::Table)]
    pub output: Format,
    /// Colored output
    #[arg(long, global = true, env = "ORC_COLOR", value_enum, default_value_t = ColorChoice::Auto)]
    pub color: ColorChoice,
    /// Prints only ids and errors
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// Writes more logs to stderr (-vv for even more)
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub verbose: u8,
    /// Time limit (30s, 5m, or milliseconds); exits with code 124 when it expires
    #[arg(long, global = true, env = "ORC_TIMEOUT", value_parser = args::values::duration)]
    pub timeout: Option<std::time::Duration>,
    /// Repeating a command with the same key makes its change only once. Ignored for new tokens, invitations,
    /// key rotations, leader transfers and messages that are not durable
    #[arg(long, global = true, value_name = "KEY")]
    pub idempotency_key: Option<String>,
    /// The writes that the command has sent.
    #[arg(skip)]
    pub writes: orc_client::writes::Writes,
    /// Skips the confirmation of destructive actions
    #[arg(short, long, global = true, env = "ORC_YES", value_parser = FalseyValueParser::new())]
    pub yes: bool,
    /// Prints tables without a header line
    #[arg(long, global = true)]
    pub no_headers: bool,
    /// Prints full timestamps in UTC, instead of "2m ago"
    #[arg(long, global = true)]
    pub utc: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Writes a first .orc/ci.yaml, which installs and tests your project
    Init(init::InitArgs),
    /// Checks workflow files, by default those in .orc
    #[command(after_help = "Examples:\n  orc validate\n  orc validate pipeline.yaml -o json")]
    Validate(workflow::ValidateArgs),
    /// Starts a cluster on this machine, in the foreground
    #[command(alias = "d")]
    Dev(dev::command::DevArgs),
    /// Runs one node of a cluster
    #[command(alias = "se")]
    Server(Box<server::ServerArgs>),
    /// Starts a run from a workflow file or a stored workflow
    Run(Box<runs::start::RunArgs>),
    /// Lists, watches and controls runs
    #[command(subcommand)]
    Runs(runs::RunsCommand),
    /// Connects git repositories, whose commits then run their own workflow files
    #[command(subcommand, alias = "repos")]
    Repo(repo::RepoCommand),
    /// Shows the logs of a run or a task, from all nodes
    #[command(after_help = "Examples:\n  orc logs @last -f\n  orc logs task_01JD2… --tail 50")]
    #[command(hide = true, aliases = ["l", "lo", "log"])]
    Logs(logs::RunLogsArgs),
    /// Shows and stops batches, which apply one action to many runs
    #[command(subcommand, alias = "batches")]
    Batch(batch::BatchCommand),
    /// Lists and deletes the caches of files
    #[command(subcommand, alias = "caches")]
    Cache(artifacts::CacheCommand),
    /// Lists, approves and rejects pending approvals
    #[command(subcommand, alias = "approvals")]
    Approval(approval::ApprovalCommand),
    /// Lists and raises the budgets of coding agents
    #[command(subcommand, alias = "budgets")]
    Budget(budget::BudgetCommand),
    /// Schedules and lists tasks
    #[command(subcommand, alias = "tasks")]
    #[command(alias = "t")]
    Task(task::TaskCommand),
    /// Sets and lists the rate limits of actions
    #[command(subcommand, alias = "actions")]
    #[command(alias = "ac")]
    Action(task::action::ActionCommand),
    /// Lists components and sends them messages
    #[command(subcommand, alias = "components")]
    Component(component::ComponentCommand),
    /// Runs a worker with the built-in actions and your programs
    Worker(Box<worker::WorkerArgs>),
    /// Connects the cluster to GitHub, GitLab, Gitea, Linear, Redis or RabbitMQ
    #[cfg(feature = "integrations")]
    #[command(subcommand)]
    Bridge(bridge::BridgeCommand),
    /// Lets an AI agent use the cluster through the Model Context Protocol
    #[cfg(feature = "integrations")]
    #[command(alias = "m")]
    Mcp(orc_integrations::mcp::Args),
    /// Reads and writes state keys
    #[command(subcommand)]
    State(state::StateCommand),
    /// Shows a short overview of the system
    Status(status::StatusArgs),
    /// Checks connections, members, clocks, disks, versions and access, and names a fix for each problem
    Doctor(doctor::DoctorArgs),
    /// Opens the dashboard in a browser, and prints its address
    Ui(ui::UiArgs),
    /// Shows and changes the cluster
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Shows and changes whether callers need a token
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Creates, lists and revokes tokens
    #[command(subcommand, alias = "tokens")]
    Token(access::tokens::TokenCommand),
    /// Shows who did what, and which calls were refused
    Audit(access::audit::AuditArgs),
    /// Shows, lists and posts events
    #[command(subcommand, alias = "events")]
    Event(event::EventCommand),
    /// Exits with 0 if the node is ready
    Healthcheck(healthcheck::HealthArgs),
    /// Checks workflow files and manages stored workflows
    #[command(subcommand, alias = "workflows")]
    Workflow(workflow::WorkflowCommand),
    /// Manages schedules, which start runs at given times
    #[command(subcommand, alias = "schedules")]
    Schedule(schedule::ScheduleCommand),
    /// Manages secrets, which workflows use by name
    #[command(subcommand, alias = "secrets")]
    Secret(secret::SecretCommand),
    /// Manages identity tokens, which replace stored cloud keys
    #[command(subcommand)]
    Identity(identity::IdentityCommand),
    /// Signs in or checks a token, and saves it with the addresses as the current context
    Login(login::LoginArgs),
    /// Removes the saved token of a context, and ends its sign-in
    #[command(after_help = "Examples:\n  orc logout\n  orc logout --context prod")]
    Logout,
    /// Shows the name, roles and limits of the token in use
    #[command(after_help = "Example:\n  orc whoami")]
    Whoami,
    /// Lists and selects the clusters that `orc login` has saved
    #[command(subcommand, alias = "contexts")]
    Context(context::ContextCommand),
    /// Measures the performance of a cluster, by default a temporary one
    Bench(Box<bench::command::BenchArgs>),
    /// Prints the completion script for a shell
    #[command(after_help = "Example:\n  orc completions bash > /etc/bash_completion.d/orc")]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Writes a manual page for each command
    #[command(after_help = "Example:\n  orc man ~/.local/share/man/man1")]
    Man {
        /// The folder for the pages, which is created if needed
        #[arg(value_name = "DIR")]
        folder: std::path::PathBuf,
    },
    /// Lists the options that all commands share, and the exit codes
    #[command(after_help = "Example:\n  orc options")]
    Options,
    /// Shows the version
    #[command(alias = "v")]
    Version,
}

// rustc generates the code behind every `pub async fn`, even for unit tests that never call it.
pub fn dispatch<'a>(
    node: &'static dyn NodeProcess,
    commit: Option<&'a str>,
    global: Global,
    command: Command,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(execute(node, commit, global, command))
}

async fn execute(
    node: &'static dyn NodeProcess,
    commit: Option<&str>,
    global: Global,
    command: Command,
) -> Result<(), Failure> {
    let out = Out::new(&global);
    if !matches!(command, Command::Server(_)) {
        // A program that asks for JSON may also parse the error on stderr.
        let level = if out.is_structured() { "warn,orc_client::expiry=off" } else { "warn" };
        logging::start(level, global.verbose, LogFormat::Text);
    }
    let done = match command {
        Command::Init(args) => init::run(&out, args),
        Command::Validate(args) => workflow::validate(&out, args),
        Command::Run(args) => runs::start::run(&global, &out, *args).await,
        Command::Runs(command) => runs::run(&global, &out, command).await,
        Command::Repo(command) => repo::run(&global, &out, command).await,
        Command::Budget(command) => budget::run(&global, &out, command).await,
        Command::Logs(args) => logs::run(&global, &out, args).await,
        Command::Cache(command) => artifacts::cache(&global, &out, command).await,
        Command::Batch(command) => batch::run(&global, &out, command).await,
        Command::Approval(command) => approval::run(&global, &out, command).await,
        Command::Action(command) => task::action::run(&global, &out, command).await,
        Command::Task(command) => task::run(&global, &out, command).await,
        Command::Component(command) => component::run(&global, &out, command).await,
        Command::Worker(args) => worker::run(&global, *args).await,
        #[cfg(feature = "integrations")]
        Command::Bridge(command) => bridge::run(&global, command).await,
        #[cfg(feature = "integrations")]
        Command::Mcp(args) => bridge::serve_mcp(&global, args).await,
        Command::State(command) => state::run(&global, &out, command).await,
        Command::Status(args) => status::run(&global, &out, args).await,
        Command::Doctor(args) => doctor::run(&global, &out, &args, commit).await,
        Command::Ui(args) => ui::run(&global, &out, args).await,
        Command::Cluster(command) => cluster::run(&global, &out, node, command).await,
        Command::Access(command) => access::run(&global, &out, command).await,
        Command::Token(command) => access::tokens::run(&global, &out, command).await,
        Command::Audit(args) => access::audit::run(&global, &out, args).await,
        Command::Event(command) => event::run(&global, &out, command).await,
        Command::Healthcheck(args) => healthcheck::run(&global, &args).await,
        Command::Workflow(command) => workflow::run(&global, &out, command).await,
        Command::Schedule(command) => schedule::run(&global, &out, command).await,
        Command::Secret(command) => secret::run(&global, &out, command).await,
        Command::Identity(command) => identity::run(&global, &out, command).await,
        Command::Dev(args) => dev::command::run(&global, args).await,
        Command::Server(args) => node.serve(global.verbose, &args).await,
        Command::Bench(args) => bench::command::run(&global, &out, *args).await,
        Command::Completions { shell } => completions::run(shell),
        Command::Man { folder } => man::run(&folder),
        Command::Login(args) => login::login(&global, &out, args).await,
        Command::Logout => login::logout(&global, &out).await,
        Command::Whoami => login::whoami(&global, &out).await,
        Command::Context(command) => context::run(&out, command),
        Command::Options => args::options(&out),
        Command::Version => version::run(&out, commit),
    };
    let done = if global.local.is_some() { done.map_err(Failure::on_local_node) } else { done };
    done.map_err(|failure| failure.after_write(global.writes.outcome()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_tree_of_commands_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_shows_an_example() {
        fn without_example(command: &clap::Command, path: &str, found: &mut Vec<String>) {
            let path = format!("{path} {}", command.get_name());
            let leaf = command.get_subcommands().next().is_none();
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            if leaf && !help.contains("Example") && command.get_name() != "version" {
                found.push(path.clone());
            }
            command.get_subcommands().for_each(|inner| without_example(inner, &path, found));
        }
        let mut found = Vec::new();
        without_example(&Cli::command(), "", &mut found);
        assert_eq!(found, [""; 0], "commands without an example in their help");
    }
}
