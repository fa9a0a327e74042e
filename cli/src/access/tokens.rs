//! `orc token`: creates, lists and revokes tokens.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use orc_client::{
    Client, tls,
    wire::{CreateToken, TokenInfo, TokenRole, TokenTtl, codes},
};

use super::{
    explain_old_node, report_raised_rules,
    token_file::{self, PendingFile},
};
use crate::{
    Failure, Global, Out,
    args::values,
    connect::{client, client_with_token, with_timeout},
    output::{Column, column, note, optional_column, spare_column},
};

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Creates a token and prints it. Only with --cluster-key does the same command print it again
    #[command(
        after_help = "Examples:\n  orc --local data token create ann --role admin\n  orc token create web --role developer --repos 'web/*'\n  orc token create ci --role starter --workflows 'deploy-*' --ttl 30d --export\n  orc token create gpu --role worker --actions 'train_*' --out gpu.token\n  orc token create pool --role worker --cluster-key cluster.pem --addr https://orc:7420"
    )]
    Create(Box<CreateArgs>),
    /// Lists the valid tokens, without their secrets
    #[command(visible_alias = "ls", after_help = "Examples:\n  orc token list\n  orc token list ci")]
    List {
        /// Only tokens with this name
        name: Option<String>,
    },
    /// Revokes a token, and ends its sessions and streams
    #[command(
        visible_alias = "rm",
        after_help = "Examples:\n  orc token revoke 4fJx09aKq2\n  orc token revoke ann --all"
    )]
    Revoke {
        /// The token's id or name
        #[arg(value_name = "ID|NAME")]
        target: String,
        /// Revokes all tokens with this name
        #[arg(long)]
        all: bool,
    },
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// The name that approvals and the audit log show
    name: String,
    /// What the token may do; several roles add up
    #[arg(long = "role", value_name = "ROLE", required = true, value_delimiter = ',', value_parser = ROLES)]
    roles: Vec<String>,
    /// How long the token is valid (12h, 30d, never) [default: 90d; never for workers and metrics]
    #[arg(long, value_name = "DURATION", value_parser = ttl)]
    ttl: Option<TokenTtl>,
    /// Gives the roles only within these repositories, such as web/*
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    repos: Vec<String>,
    /// Limits the token to these stored workflows
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    workflows: Vec<String>,
    /// Limits the token to these state keys
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    keys: Vec<String>,
    /// Limits a worker to these actions
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    actions: Vec<String>,
    /// Prints shell commands that set ORC_ADDR, ORC_TOKEN and ORC_CA
    #[arg(long)]
    export: bool,
    /// Writes to a private file instead (- is stdout). Does nothing if the file already holds such a token
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

const ROLES: [&str; 8] =
    ["viewer", "starter", "developer", "operator", "approver", "worker", "metrics", "admin"];

const COLUMNS: [Column<TokenInfo>; 7] = [
    column("ID", |token, _| token.id.clone()),
    column("NAME", |token, _| token.name.clone()),
    column("ROLES", |token, _| token.roles.iter().map(TokenRole::as_str).collect::<Vec<_>>().join(",")),
    spare_column("CREATED", |token, out| values::time(token.created_at, out)),
    column("USED", |token, out| values::time(token.last_used_at, out)),
    column("EXPIRES", expiry),
    optional_column("LIMITS", |token, _| limits(token)),
];

pub(crate) async fn run(global: &Global, out: &Out, command: TokenCommand) -> Result<(), Failure> {
    let client = client(global)?;
    with_timeout(global, async {
        match command {
            TokenCommand::Create(args) => create(global, out, &client, *args).await,
            TokenCommand::List { name } => {
                let mut tokens = client.access().tokens().await.map_err(explain_old_node)?;
                tokens.retain(|token| name.as_ref().is_none_or(|name| token.name == *name));
                tokens.sort_by_cached_key(|token| (token.name.clone(), token.created_at));
                out.all(tokens, &COLUMNS, |token| token.id.clone())
            }
            TokenCommand::Revoke { target, all } => revoke(out, &client, &target, all).await,
        }
    })
    .await
}

async fn create(global: &Global, out: &Out, client: &Client, mut args: CreateArgs) -> Result<(), Failure> {
    args.out.take_if(|path| orc_workflow::text::is_dash(path));
    let mut request = CreateToken::new(args.name, args.roles.iter().map(|role| role.as_str().into()));
    (request.workflows, request.keys, request.actions) = (args.workflows, args.keys, args.actions);
    (request.repos, request.ttl) = (args.repos, args.ttl);
    let earlier = args.out.as_deref().map(|path| token_file::read(path, args.export)).transpose()?.flatten();
    if let Some(path) = &args.out
        && let Some(text) = &earlier
        && let Some(held) = describe(global, client, text).await?
    {
        let found = format!("{} already holds the valid token {}", path.display(), held.id);
        if !fulfils(&held, &request) {
            return Err(Failure::Conflict(format!(
                "{found}, which has another name or other rights: revoke that token, or choose another file"
            )));
        }
        return out.item(&held, &held.id, || found);
    }
    // These steps come first, because a failure after the creation would lose the token.
    let file = args.out.as_deref().map(PendingFile::create).transpose()?;
    let ca = authority(global, client).await?;
    let created = client.access().create_token(&request).await.map_err(explain_old_node)?;
    report_raised_rules(created.rules_raised);
    let (token, info) = (&created.token, &created.info);
    let addresses = advertised_url(global).unwrap_or_else(|| client.nodes().join(","));
    let text =
        if args.export { token_file::exports(&addresses, token, ca.as_deref()) } else { token.clone() };
    let summary = format!("token {} for {}, expires {}", info.id, info.name, expiry(info, out));
    if let Some(file) = file {
        let path = file.commit(&text)?;
        if let Some(id) = earlier.as_deref().and_then(token_file::id_of) {
            note(&format!("replaced token {id}, which has ended or belongs to another cluster"));
        }
        return out.item(info, &info.id, || format!("{} holds {summary}", path.display()));
    }
    if args.export {
        return out.text(&text);
    }
    out.item(&created, token, || text)?;
    let again = if global.cluster_key.is_some() {
        "the same command shows it again"
    } else {
        "it cannot be shown again"
    };
    out.hint(&format!("{summary}; {again}"));
    let fingerprint = ca.as_deref().filter(|_| addresses.starts_with("https://")).and_then(tls::fingerprint);
    let pin = fingerprint.map(|fingerprint| format!(" --fingerprint {fingerprint}")).unwrap_or_default();
    out.hint(&format!("put it into ORC_TOKEN, or paste it into: orc login {addresses}{pin}"));
    Ok(())
}

/// Asks the cluster about a token. Returns `None` if the token is not valid. The token may belong to another
/// cluster, so it is sent only if this cluster knows its id.
async fn describe(global: &Global, admin: &Client, token: &str) -> Result<Option<TokenInfo>, Failure> {
    match admin.access().token(token_file::id_of(token).unwrap_or_default()).await {
        Ok(_) => {}
        Err(error) if error.code() == codes::NOT_FOUND => return Ok(None),
        Err(error) => return Err(error.into()),
    }
    match client_with_token(global, token)?.access().me().await {
        Ok(identity) => Ok(Some(identity.info)),
        Err(error) if error.code() == codes::UNAUTHENTICATED => Ok(None),
        Err(error) => Err(explain_old_node(error)),
    }
}

fn fulfils(held: &TokenInfo, request: &CreateToken) -> bool {
    fn same<T: PartialEq>(left: &[T], right: &[T]) -> bool {
        left.iter().all(|item| right.contains(item)) && right.iter().all(|item| left.contains(item))
    }
    held.name == request.name
        && same(&held.roles, &request.roles)
        && same(&held.workflows, &request.workflows)
        && same(&held.keys, &request.keys)
        && same(&held.repos, &request.repos)
        && same(&held.actions, &request.actions)
}

/// With `--local`, the client's own address is plain HTTP and serves only this machine.
fn advertised_url(global: &Global) -> Option<String> {
    let text = std::fs::read_to_string(global.local.as_ref()?.join("local.key")).ok()?;
    Some(toml::from_str::<toml::Table>(&text).ok()?.get("url")?.as_str()?.to_owned())
}

/// The certificate that the user of a new token should trust: the one that this client trusts unless it is
/// retired, or else the cluster's own. A local key names no authority if the node serves the operator's own
/// certificate.
async fn authority(global: &Global, client: &Client) -> Result<Option<String>, Failure> {
    let trusted = client.ca_pem();
    if trusted.is_some() || global.local.is_some() {
        return Ok(crate::authority::replacement(client).await?.or(trusted));
    }
    match client.access().ca().await {
        Ok(pem) => Ok(Some(pem)),
        Err(error) if error.code() == codes::NOT_FOUND => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn revoke(out: &Out, client: &Client, target: &str, all: bool) -> Result<(), Failure> {
    // A user who found a leaked token may paste all of it. Only its id is used.
    let target = token_file::id_of(target).unwrap_or(target);
    let access = client.access();
    let mut tokens = access.tokens().await.map_err(explain_old_node)?;
    let is_id = tokens.iter().any(|token| token.id == target);
    tokens.retain(|token| if is_id { token.id == target } else { token.name == target });
    if tokens.is_empty() {
        return Err(Failure::NotFound(
            "no valid token has this id or name: `orc token list` shows them".to_owned(),
        ));
    }
    if tokens.len() > 1 && !all {
        let count = tokens.len();
        return Err(Failure::Usage(format!(
            "{count} tokens are named {target}: give an id from `orc token list {target}`, or add --all"
        )));
    }
    // The caller's own token goes last, because the other revocations need it.
    let own = access.me().await?.info.id;
    tokens.sort_by_key(|token| token.id == own);
    for token in &tokens {
        access.revoke_token(&token.id).await?;
        out.item_line(token, &token.id, || format!("Revoked token {} of {}", token.id, token.name))?;
    }
    Ok(())
}

fn ttl(text: &str) -> Result<TokenTtl, String> {
    match text {
        "never" => Ok(TokenTtl::Never),
        _ => values::duration(text).map(|time| TokenTtl::After(time.into())),
    }
}

fn expiry(token: &TokenInfo, out: &Out) -> String {
    match token.expires_at {
        None => "never".to_owned(),
        Some(at) if out.utc => at.to_string(),
        Some(at) => {
            // The margin keeps a new token for 90 days from showing as `89d`.
            let left = Duration::from_millis(at.0.saturating_sub(values::now_ms())).mul_f64(1.001);
            format!("in {}", values::rough(left))
        }
    }
}

fn limits(token: &TokenInfo) -> String {
    let all = [
        ("repos", &token.repos),
        ("workflows", &token.workflows),
        ("keys", &token.keys),
        ("actions", &token.actions),
    ];
    let given = all.iter().filter(|(_, patterns)| !patterns.is_empty());
    given.map(|(kind, patterns)| format!("{kind}={}", patterns.join(","))).collect::<Vec<_>>().join(" ")
}
