//! `orc cluster`: shows the nodes, changes membership and leadership, creates snapshots and backups, and
//! shows and changes the cluster settings.

pub(crate) mod backup;
mod backup_files;
mod backup_series;
mod key;
mod upgrade;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use orc_client::{
    Client, Cluster,
    wire::{
        AddNode, ArtifactCounts, ClusterNode, ClusterReport, ClusterStatus, ClusterTime, CreateInvitation,
        Membership, NodeRole, RemoveNodeQuery,
    },
};
use orc_internal::json_text;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    Failure, Global, NodeProcess, Out,
    access::{explain_old_node, report_raised_rules},
    args::values,
    confirm::confirm,
    connect::{client, with_timeout},
    output::{
        Column, column, note, spare_column, style, text_column,
        watch::{Frame, watch},
        wide,
    },
};
use backup::{BackupArgs, RestoreArgs};
use key::KeyCommand;

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Shows the nodes, their progress, and the hash of their state
    #[command(after_help = "Examples:\n  orc cluster status -w\n  orc cluster status -o wide")]
    Status {
        /// Keeps updating the output
        #[arg(short, long)]
        watch: bool,
    },
    /// Prints the command that starts a new node and joins it to the cluster
    #[command(
        after_help = "Examples:\n  orc cluster add\n  orc cluster add node-4 --peer 10.0.0.4:7520 --http 10.0.0.4:7420"
    )]
    Add(AddArgs),
    /// Like `add`, with a one-time invitation that gives the new node the cluster key
    #[command(
        after_help = "Examples:\n  orc --local data cluster invite\n  orc cluster invite node-4 --peer 10.0.0.4:7520 --http 10.0.0.4:7420"
    )]
    Invite {
        #[command(flatten)]
        node: AddArgs,
        /// How long the invitation is valid, at most 1d [default: 15m]
        #[arg(long, value_name = "DURATION", value_parser = values::duration)]
        ttl: Option<Duration>,
    },
    /// Creates or replaces the cluster key, with which nodes recognize each other
    #[command(subcommand)]
    Key(KeyCommand),
    /// Promotes a learner to a voter
    #[command(after_help = "Example:\n  orc cluster promote node-4")]
    Promote {
        /// The node, such as node-4
        id: String,
    },
    /// Moves a node's artifacts to other nodes, and removes the node permanently
    #[command(visible_alias = "rm", after_help = "Example:\n  orc cluster remove node-4 --yes")]
    Remove {
        /// The node, such as node-4
        id: String,
        /// Removes the node without moving its files; artifacts that have no other copy are lost
        #[arg(long)]
        force: bool,
    },
    /// Transfers the leadership to another node and waits for the transfer to complete
    #[command(
        after_help = "Examples:\n  orc cluster transfer-leader\n  orc cluster transfer-leader --to node-2"
    )]
    TransferLeader {
        /// The new leader, such as node-2 [default: the voter with the longest log]
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
    },
    /// Completes an upgrade once every node runs the new version. Afterwards, nodes with older versions
    /// cannot join
    #[command(after_help = "Example:\n  orc cluster upgrade")]
    Upgrade,
    /// Creates a snapshot of a node's state
    #[command(after_help = "Example:\n  orc cluster snapshot --addr http://127.0.0.1:7421")]
    Snapshot,
    /// Skips time in `orc dev --ephemeral`, to test a workflow with long waits
    #[command(after_help = "Example:\n  orc cluster skip-time 30d")]
    SkipTime {
        /// How far the time moves
        #[arg(value_parser = values::duration)]
        duration: Duration,
    },
    /// Writes the state of a node to a file, or the state, artifacts and logs to a folder
    #[command(
        after_help = "Examples:\n  orc cluster backup orc.backup\n  orc cluster backup /backups --files --keep 7\n  orc cluster backup orc.backup --stale --addr http://127.0.0.1:7421"
    )]
    Backup(BackupArgs),
    /// Creates the data folder of a new cluster from a backup, without contacting any node
    #[command(
        after_help = "Example:\n  orc cluster restore orc.backup --data-dir /var/lib/orc-new\n  orc server --node-id 1 --data-dir /var/lib/orc-new"
    )]
    Restore(RestoreArgs),
    /// Shows the cluster settings, or changes them
    #[command(
        after_help = "Examples:\n  orc cluster config\n  orc cluster config --set maxConcurrentTasks=200 --set state.maxVersions=20\n  echo '{\"maxConcurrentTasks\": 200}' | orc cluster config -"
    )]
    Config {
        /// JSON file with the settings to change; - is stdin
        file: Option<PathBuf>,
        /// Setting to change, by its dotted name; overrides the file
        #[arg(long = "set", value_name = "NAME=VALUE", value_parser = values::pair)]
        settings: Vec<(String, String)>,
    },
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// The node, such as node-4 [default: the next number]
    id: Option<String>,
    /// Address at which other nodes will reach the new node
    #[arg(long, value_name = "HOST:PORT")]
    peer: Option<String>,
    /// Address at which clients will reach the new node
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
}

/// The output of `orc cluster status`.
#[derive(Serialize)]
struct Overview {
    #[serde(flatten)]
    report: ClusterReport,
    /// A node of an older release does not report these.
    #[serde(skip_serializing_if = "Option::is_none")]
    artifacts: Option<ArtifactCounts>,
}

const COLUMNS: [Column<ClusterNode>; 11] = [
    column("NODE", |node, _| node.id.clone()),
    column("ROLE", |node, _| style::status(node.role.as_str())),
    spare_column("LAST LOG", |node, _| values::or_dash(node.last_log)),
    column("COMMIT", |node, _| values::or_dash(node.committed)),
    column("APPLIED", |node, _| values::or_dash(node.applied)),
    column("LAG", |node, _| values::or_dash(node.lag)),
    spare_column("SNAPSHOT", |node, _| values::or_dash(node.snapshot)),
    text_column("STATE HASH", |node, _| values::or_dash(node.state_hash.as_ref())),
    spare_column("UPTIME", |node, _| values::millis(node.uptime_ms)),
    column("HTTP", |node, _| node.http_addr.clone()),
    wide("PEER", |node, _| node.peer_addr.clone()),
];

pub(crate) async fn run(
    global: &Global,
    out: &Out,
    node: &'static dyn NodeProcess,
    command: ClusterCommand,
) -> Result<(), Failure> {
    if let ClusterCommand::Restore(args) = &command {
        // A restore needs no cluster. It ignores `--timeout`, because a partly restored folder would be
        // useless.
        return backup::restore(out, node, args).await;
    }
    if let ClusterCommand::Key(command) = command {
        return key::run(global, out, command).await;
    }
    let client = client(global)?;
    if matches!(command, ClusterCommand::Status { watch: true }) {
        return with_timeout(global, watch(out, || frame(client.clone(), out.clone()))).await;
    }
    if let ClusterCommand::Remove { id, .. } = &command {
        confirm(global, &format!("Remove {id} for good? Its number cannot be used again."))?;
    }
    with_timeout(global, execute(global, out, &client, node, command)).await
}

async fn execute(
    global: &Global,
    out: &Out,
    client: &Client,
    node: &'static dyn NodeProcess,
    command: ClusterCommand,
) -> Result<(), Failure> {
    let cluster = client.cluster();
    match command {
        ClusterCommand::Status { .. } => {
            let overview = overview(&cluster).await?;
            let leader = overview.report.status.leader.clone().unwrap_or_default();
            out.item(&overview, &leader, || text(out, &overview))
        }
        ClusterCommand::Add(args) => add(out, &cluster, args).await,
        ClusterCommand::Invite { node, ttl } => invite(out, client, &node, ttl).await,
        ClusterCommand::Key(command) => key::run(global, out, command).await,
        ClusterCommand::Promote { id } => print_membership(out, &cluster.promote(&id).await?),
        ClusterCommand::Remove { id, force } => {
            let mut query = RemoveNodeQuery::default();
            query.force = force;
            print_membership(out, &cluster.remove_node_with(&id, &query, |line| out.hint(line)).await?)
        }
        ClusterCommand::TransferLeader { to } => {
            let done = cluster.transfer_leadership(to.as_deref()).await?;
            out.item(&done, &done.leader, || format!("{} leads now", done.leader))
        }
        ClusterCommand::Upgrade => upgrade::run(out, &cluster).await,
        ClusterCommand::Snapshot => {
            let made = cluster.snapshot().await?;
            out.item(&made, &made.snapshot.to_string(), || {
                format!("A snapshot at log index {}", made.snapshot)
            })
        }
        ClusterCommand::SkipTime { duration } => {
            let progress = |reached: &ClusterTime| {
                note(&format!(
                    "at {}: waiting for {}",
                    reached.time,
                    reached.waits_for.as_deref().unwrap_or_default()
                ));
            };
            let time = cluster.advance_time(duration, progress).await?;
            out.item(&ClusterTime::new(time, None), &time.to_string(), || {
                format!("The cluster's time is {time}")
            })
        }
        ClusterCommand::Backup(args) => backup::backup(global, out, &cluster, node, &args).await,
        ClusterCommand::Restore(args) => backup::restore(out, node, &args).await,
        ClusterCommand::Config { file: None, settings } if settings.is_empty() => {
            out.document(&cluster.config().await?)
        }
        ClusterCommand::Config { file, settings } => {
            let changes = changes(file.as_deref(), &settings)?;
            out.document(&cluster.set_config(&changes).await?)
        }
    }
}

/// Prints the command that starts a new node. The new node must send the join request itself, because the
/// request contains the identity stored in the node's data folder.
async fn add(out: &Out, cluster: &Cluster, args: AddArgs) -> Result<(), Failure> {
    let status = cluster.status().await?;
    let number = node_number(&status, &args)?;
    let id = format!("node-{number}");
    if status.nodes.iter().any(|node| node.id == id) {
        let (peer_addr, http_addr) = (args.peer.unwrap_or_default(), args.http.unwrap_or_default());
        out.hint(&format!("{id} is a member already"));
        return print_membership(out, &cluster.add_node(&AddNode { id, peer_addr, http_addr }).await?);
    }
    let command = join_command(&status, number, &args);
    out.item(&json!({ "id": id, "command": command }), &command, || command.clone())?;
    out.hint("run this on the new machine, with its address for HOST and a new folder for DIR; the number of a node that was removed is refused");
    out.hint("if the cluster has a key, copy cluster.pem into DIR first, or use `orc cluster invite`");
    Ok(())
}

async fn invite(out: &Out, client: &Client, args: &AddArgs, ttl: Option<Duration>) -> Result<(), Failure> {
    let status = client.cluster().status().await?;
    let number = node_number(&status, args)?;
    let id = format!("node-{number}");
    if status.nodes.iter().any(|node| node.id == id) {
        return Err(Failure::Conflict(format!("{id} is a member already: choose another number")));
    }
    let mut request = CreateInvitation::default();
    request.ttl = ttl.map(Into::into);
    let created = client.access().invite_with(&request).await.map_err(explain_old_node)?;
    report_raised_rules(created.rules_raised);
    let (invitation, expires_at) = (&created.invitation, created.expires_at);
    let command = format!("{} --invite {invitation}", join_command(&status, number, args));
    let document = json!({ "id": id, "command": command, "invitation": invitation, "expiresAt": expires_at });
    out.item(&document, invitation, || command.clone())?;
    out.hint("run this on the new machine, with its address for HOST and a new folder for DIR");
    out.hint(&format!("keep the invitation secret: it works once, until {expires_at}"));
    Ok(())
}

/// The number of the new node. By default, it follows the highest number among the members.
fn node_number(status: &ClusterStatus, args: &AddArgs) -> Result<u64, Failure> {
    let parse = |id: &str| id.strip_prefix("node-").unwrap_or(id).parse::<u64>().ok();
    match &args.id {
        Some(id) => {
            parse(id).ok_or_else(|| Failure::Usage(format!("`{id}` is not a node id such as node-4")))
        }
        None => Ok(status.nodes.iter().filter_map(|node| parse(&node.id)).max().unwrap_or(0) + 1),
    }
}

fn join_command(status: &ClusterStatus, number: u64, args: &AddArgs) -> String {
    let members =
        status.nodes.iter().filter(|node| node.role != NodeRole::Down && !node.peer_addr.is_empty());
    let members: Vec<&str> = members.map(|node| node.peer_addr.as_str()).collect();
    format!(
        "orc server --node-id {number} --data-dir DIR --listen {} --peer-listen {} --join {}",
        args.http.as_deref().unwrap_or("HOST:7420"),
        args.peer.as_deref().unwrap_or("HOST:7520"),
        if members.is_empty() { "HOST:PORT".to_owned() } else { members.join(",") },
    )
}

/// Merges the settings from the file and the flags. The flags take precedence.
fn changes(file: Option<&Path>, settings: &[(String, String)]) -> Result<Value, Failure> {
    let mut changes = match file {
        None => json!({}),
        Some(file) => {
            let text = values::read_text(file)?;
            json_text::parse(&text).map_err(|error| Failure::Usage(format!("{}: {error}", file.display())))?
        }
    };
    if !changes.is_object() {
        return Err(Failure::Usage("the settings must be a JSON object".to_owned()));
    }
    for (name, value) in settings {
        // Parse a value such as `1.50` as a number. Its spelling does not matter, because settings have
        // declared types.
        let value = json_text::parse(value).unwrap_or_else(|_| Value::from(value.as_str()));
        match name.split_once('.') {
            Some((group, name)) if changes[group].is_object() => changes[group][name] = value,
            Some((group, name)) => changes[group] = json!({ name: value }),
            None => changes[name.as_str()] = value,
        }
    }
    Ok(changes)
}

async fn overview(cluster: &Cluster) -> Result<Overview, Failure> {
    let artifacts = async { Ok(cluster.artifact_counts().await.ok()) };
    let (report, artifacts) = tokio::try_join!(cluster.report(), artifacts)?;
    Ok(Overview { report, artifacts })
}

async fn frame(client: Client, out: Out) -> Result<Frame, Failure> {
    let overview = overview(&client.cluster()).await?;
    let status = &overview.report.status;
    let json = serde_json::to_value(&overview).map_err(Failure::serialization)?;
    let roles: Vec<String> = status.nodes.iter().map(|node| format!("{} {}", node.id, node.role)).collect();
    let line = format!("term {} · {}", status.term, roles.join(" · "));
    Ok(Frame { full: text(&out, &overview), line, json })
}

fn text(out: &Out, Overview { report, artifacts }: &Overview) -> String {
    let status = &report.status;
    let table = out.table_text(&status.nodes, &COLUMNS);
    let (voters, up) = voters(report);
    let spare = up.saturating_sub(voters / 2 + 1);
    let last = match (up > voters / 2, spare) {
        (false, _) => "No majority is up: nothing can be changed.".to_owned(),
        (true, 0) => "Cannot lose another node.".to_owned(),
        (true, 1) => "Can lose 1 more node.".to_owned(),
        (true, more) => format!("Can lose {more} more nodes."),
    };
    let files = match artifacts {
        Some(ArtifactCounts { files: files @ 1.., degraded, lost, .. }) => {
            format!("Artifacts and caches: {files} in all, {degraded} with a missing copy, {lost} lost.\n")
        }
        Some(_) | None => String::new(),
    };
    format!("{}\n{table}\n{last}\n{files}{}", headline(report), rules(status))
}

/// Describes the cluster's active rules version. If a newer version is available, the text says how to
/// upgrade.
fn rules(status: &ClusterStatus) -> String {
    let decides = format!("Rules of version {} decide", status.rules);
    if status.rules_known <= status.rules {
        return format!("{decides}.");
    }
    format!(
        "{decides}; version {} is available. Once every node runs the new program: orc cluster upgrade",
        status.rules_known
    )
}

/// The state of the cluster in one line.
pub(crate) fn headline(report: &ClusterReport) -> String {
    let (voters, up) = voters(report);
    let status = &report.status;
    let learners = match report.learners.as_slice() {
        [] => String::new(),
        ids => format!(" · without a vote: {}", ids.join(", ")),
    };
    let leader = status.leader.as_deref().unwrap_or("none");
    let by =
        if status.seen_by.is_empty() { String::new() } else { format!(" · seen by {}", status.seen_by) };
    format!(
        "Cluster     {up}/{voters} voters up, {} needed{learners} · leader {leader} (term {}){by}",
        voters / 2 + 1,
        status.term
    )
}

/// The number of voters, and how many of them respond.
fn voters(report: &ClusterReport) -> (usize, usize) {
    (report.voters().count(), report.voters().filter(|node| node.role != NodeRole::Down).count())
}

fn print_membership(out: &Out, membership: &Membership) -> Result<(), Failure> {
    out.item(membership, &membership.voters.join("\n"), || {
        let learners =
            if membership.learners.is_empty() { "none".to_owned() } else { membership.learners.join(", ") };
        format!("Voters {} · learners {learners}", membership.voters.join(", "))
    })
}
