//! `orc access`: shows and changes the access mode. The submodules have `orc token` and `orc audit`.

pub(crate) mod audit;
mod grants;
mod sign_in;
mod token_file;
pub(crate) mod tokens;

use clap::{Args, Subcommand};
use orc_client::{
    Error,
    wire::{AccessMode, AccessStatus, AuditLevel, NodeAccess, ObservedCalls, SetAccess, codes},
};

use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    connect::{client, with_timeout},
    output::{Column, column, note, spare_column, text_column},
};

#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Shows the access mode, the links between the nodes, and the calls that `on` would refuse
    // `s` would otherwise also abbreviate `sign-in`.
    #[command(alias = "s", after_help = "Example:\n  orc --local data access status")]
    Status,
    /// Accepts every call, and counts the calls that `on` would refuse
    #[command(after_help = "Example:\n  orc --local data access observe")]
    Observe(ModeArgs),
    /// Requires tokens from callers, and TLS from other machines
    #[command(after_help = "Examples:\n  orc --local data access on\n  orc access on --audit all")]
    On(ModeArgs),
    /// Accepts every call, even without a token
    #[command(after_help = "Example:\n  orc --local data access open --yes")]
    Open(ModeArgs),
    /// Lets people sign in through Gitea, GitHub, GitLab or OpenID Connect
    #[command(subcommand)]
    SignIn(sign_in::SignInCommand),
    #[command(flatten)]
    Grants(grants::GrantCommand),
}

#[derive(Debug, Args)]
pub struct ModeArgs {
    /// With `all`, the audit log also records state writes, tasks and messages [default: unchanged]
    #[arg(long, value_name = "LEVEL", value_parser = ["standard", "all"])]
    audit: Option<String>,
}

const NODE_COLUMNS: [Column<NodeAccess>; 5] = [
    column("NODE", |node, _| node.id.clone()),
    column("ACCESS", |node, _| match &node.mode {
        Some(mode) => mode.to_string(),
        None if node.reachable => "older program".to_owned(),
        None => "no answer".to_owned(),
    }),
    column("TLS LINKS", |node, _| values::or_dash(node.mode.as_ref().map(|_| node.tls_links))),
    column("PLAIN LINKS", |node, _| values::or_dash(node.mode.as_ref().map(|_| node.plain_links))),
    text_column("CLUSTER KEY", |node, _| values::or_dash(node.key.as_ref())),
];

const CALL_COLUMNS: [Column<ObservedCalls>; 7] = [
    column("CALLS", |calls, _| calls.count.to_string()),
    column("LAST", |calls, out| values::time(calls.last_at, out)),
    column("NAME", |calls, _| values::or_dash(calls.name.as_ref())),
    column("FROM", |calls, _| calls.address.clone()),
    spare_column("TO", |calls, _| calls.node.clone()),
    column("REASON", |calls, _| calls.reason.clone()),
    text_column("ROUTE", |calls, _| calls.route.clone()),
];

pub(crate) async fn run(global: &Global, out: &Out, command: AccessCommand) -> Result<(), Failure> {
    let access = client(global)?.access();
    let read = || with_timeout(global, async { access.status().await.map_err(explain_old_node) });
    let (mode, args) = match command {
        AccessCommand::Status => {
            let status = read().await?;
            return out.item(&status, status.mode.as_str(), || text(out, &status));
        }
        AccessCommand::Observe(args) => (AccessMode::Observe, args),
        AccessCommand::On(args) => (AccessMode::On, args),
        AccessCommand::Open(args) => (AccessMode::Open, args),
        AccessCommand::SignIn(command) => return sign_in::run(global, out, command).await,
        AccessCommand::Grants(command) => return grants::run(global, out, command).await,
    };
    if mode != AccessMode::On && !global.yes && read().await?.mode == AccessMode::On {
        confirm(global, "Stop requiring tokens? Any program that reaches a node can then run commands.")?;
    }
    let mut request = SetAccess::new(mode);
    request.audit = args.audit.as_deref().map(AuditLevel::from);
    let status = with_timeout(global, async { access.set(&request).await.map_err(explain_old_node) }).await?;
    report_raised_rules(status.rules_raised);
    out.item(&status, status.mode.as_str(), || headline(&status.mode))?;
    for node in status.nodes.iter().filter(|node| node.mode.as_ref() != Some(&status.mode)) {
        note(&format!("{} has not confirmed the change; it applies the change when it catches up", node.id));
    }
    if status.mode == AccessMode::Observe {
        out.hint("`orc access status` lists the calls that `orc access on` would refuse");
    } else if status.mode == AccessMode::On && status.tokens == 0 {
        out.hint("there is no token yet: orc --local DIR token create NAME --role admin");
    }
    Ok(())
}

fn text(out: &Out, status: &AccessStatus) -> String {
    let mut lines = vec![
        headline(&status.mode),
        format!("Audit       {}", status.audit),
        format!("Tokens      {}", status.tokens),
    ];
    // The table may shorten the fingerprint, and `orc login` needs all of it.
    let key = status.nodes.iter().find_map(|node| node.key.as_ref());
    lines.extend(key.map(|key| format!("Fingerprint {key}")));
    lines.push(format!("\n{}", out.table_text(&status.nodes, &NODE_COLUMNS)));
    if !status.would_refuse.is_empty() {
        lines.push("\n`orc access on` would refuse these calls:".to_owned());
        lines.push(out.table_text(&status.would_refuse, &CALL_COLUMNS));
    } else if status.mode == AccessMode::Observe {
        lines.push("\nSo far, `orc access on` would have refused no call.".to_owned());
    }
    lines.join("\n")
}

/// The access mode and its consequence in one line.
pub(crate) fn headline(mode: &AccessMode) -> String {
    match mode {
        AccessMode::Open | AccessMode::Observe => {
            format!("Access      {mode}: any program that reaches a node can run commands")
        }
        _ => format!("Access      {mode}"),
    }
}

/// Tells the user about an upgrade of the rules in every output format, because it cannot be undone.
pub(crate) fn report_raised_rules(raised: Option<u32>) {
    if let Some(version) = raised {
        note(&format!(
            "the cluster now uses version {version} of the rules: older programs can no longer be its nodes"
        ));
    }
}

/// Converts the error of a call that can only get 404 if the node does not know the route.
pub(crate) fn explain_old_node(error: Error) -> Failure {
    match error.code() == codes::NOT_FOUND {
        true => Failure::NotFound(
            "the node runs an older program without access control: upgrade the nodes first".to_owned(),
        ),
        false => error.into(),
    }
}
