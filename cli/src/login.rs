//! `orc login`, `orc logout` and `orc whoami`. A token is sent only after the cluster's authority is trusted,
//! and saved only after the cluster has accepted it.

use std::{
    ffi::OsString,
    io::{BufRead, IsTerminal, Read, stdin},
};

use clap::Args;
use orc_client::{
    Client, ClientBuilder, Error,
    contexts::{Context, Contexts, NONE},
    tls,
    wire::{CallerKind, Identity, RedeemLoginCode, codes, paths},
};
use orc_domain::Grantee;
use orc_internal::sign_in::login_challenge;
use serde::Serialize;
use uuid::Uuid;

use crate::{
    Failure, Global, Out, authority,
    connect::{self, Target},
    context::{self, ContextView},
    output::note,
};

const LINE_BYTES_MAX: u64 = 8192;
const NAME_BYTES_MAX: usize = 300;

#[derive(Debug, Args)]
#[command(
    after_help = "The token is read from a hidden prompt, or from stdin. If the cluster has a provider of sign-ins,\nthe prompt also shows a link, and takes the code from that page. --context NAME names the context.\n\nExamples:\n  orc login https://10.0.0.1:7420,https://10.0.0.2:7420 --context prod\n  orc login https://10.0.0.1:7420 --ca ca.pem < token.txt"
)]
pub struct LoginArgs {
    /// Addresses of the nodes, separated by commas [default: those that other commands use]
    #[arg(value_delimiter = ',')]
    addresses: Vec<String>,
    /// Trusts the cluster's authority without a question if it has this fingerprint
    #[arg(long, value_name = "SHA256", value_parser = parse_fingerprint, conflicts_with = "ca")]
    fingerprint: Option<String>,
    /// Trusts the authorities in this PEM file; - is stdin, and needs --no-token
    #[arg(long, value_name = "FILE")]
    ca: Option<OsString>,
    /// Saves the context without a token, for a cluster with open access
    #[arg(long)]
    no_token: bool,
    /// Prints the link for a sign-in even if stdin is not a terminal
    #[arg(long, conflicts_with = "no_token")]
    browser: bool,
}

/// Also accepts the form of `openssl x509 -fingerprint`: capital letters and colons.
fn parse_fingerprint(text: &str) -> Result<String, &'static str> {
    let digits = text.trim().to_ascii_lowercase().trim_start_matches("sha256:").replace(':', "");
    let is_valid = digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_valid.then(|| format!("sha256:{digits}")).ok_or("write sha256: and 64 hexadecimal digits")
}

pub(crate) async fn login(global: &Global, out: &Out, args: LoginArgs) -> Result<(), Failure> {
    let saved = Contexts::load()?;
    let mut context = Context::new(addresses(global, &args, &saved)?);
    let name = context_name(global, &saved, &context.addresses)?;
    let earlier = saved.by_name.get(&name).filter(|earlier| earlier.covers(&context.addresses[..1]));
    context.ca = earlier.and_then(|earlier| earlier.ca.clone());
    let ca = authority(global, &args, &context).await?;
    note_change(context.ca.as_deref(), ca.as_deref());
    context.ca = ca;
    if !args.no_token {
        // A channel needs a credential, so the audit log would show a refused call.
        let token = obtain_token(&builder(global, &context).plain_http().build()?, &args).await?;
        context.set_token(Some(&token));
    }
    let me = identify(&builder(global, &context).build()?).await?;
    if !args.no_token && me.kind == CallerKind::Anonymous {
        let text =
            "the cluster did not take the token: use an https:// address, or --no-token if access is open";
        return Err(Failure::Usage(text.to_owned()));
    }
    context.user = (!args.no_token).then(|| me.info.name.clone());
    let view = context::update(|contexts| {
        contexts.by_name.insert(name.clone(), context);
        contexts.current = Some(name.clone());
        ContextView::of(contexts, &name)
    })?;
    context::note_overrides();
    out.item(&view, &name, || format!("Logged in as {}; the current context is {name}", user(&me)))
}

fn addresses(global: &Global, args: &LoginArgs, saved: &Contexts) -> Result<Vec<String>, Failure> {
    if args.addresses.iter().any(|address| address.starts_with("orct_") || address.contains('@')) {
        return Err(Failure::Usage(
            "an address must not hold a credential: give the token at the prompt or on stdin".to_owned(),
        ));
    }
    let is_new = chosen_name(global, saved).is_some_and(|name| !saved.by_name.contains_key(&name));
    let addresses = match args.addresses.is_empty() {
        false => args.addresses.clone(),
        true if is_new => global.addr.clone(),
        true => Target::select(global)?.addresses,
    };
    Ok(Client::builder().nodes(addresses).without_token().build()?.nodes().to_vec())
}

/// Returns `--context`, else `ORC_CONTEXT` if no context has that name yet.
fn chosen_name(global: &Global, saved: &Contexts) -> Option<String> {
    let is_new = |name: &String| !name.is_empty() && name != NONE && !saved.by_name.contains_key(name);
    global.context.clone().or_else(|| std::env::var("ORC_CONTEXT").ok().filter(is_new))
}

/// Returns the chosen name, else the name of a context with exactly these addresses, else the first address.
fn context_name(global: &Global, saved: &Contexts, addresses: &[String]) -> Result<String, Failure> {
    let Some(name) = chosen_name(global, saved) else {
        let selected = saved
            .select(addresses)
            .ok()
            .flatten()
            .filter(|name| saved.by_name[name].addresses.len() == addresses.len());
        return Ok(
            selected.unwrap_or_else(|| addresses[0].rsplit("://").next().unwrap_or_default().to_owned())
        );
    };
    if name == NONE
        || !(1..=NAME_BYTES_MAX).contains(&name.len())
        || !name.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Err(Failure::Usage(format!(
            "--context: write one word of at most {NAME_BYTES_MAX} ASCII characters, other than `{NONE}`"
        )));
    }
    Ok(name)
}

fn builder(global: &Global, context: &Context) -> ClientBuilder {
    connect::with_time_limits(global, Client::builder()).context(context).give_up_when_refused()
}

/// Returns the authority to save. It is `None` if the system's authorities suffice.
async fn authority(global: &Global, args: &LoginArgs, context: &Context) -> Result<Option<String>, Failure> {
    let secure: Vec<&String> = context
        .addresses
        .iter()
        .filter(|address| address.to_ascii_lowercase().starts_with("https:"))
        .collect();
    if secure.len() < context.addresses.len() && (args.ca.is_some() || args.fingerprint.is_some()) {
        return Err(Failure::Usage(
            "--ca and --fingerprint verify only https:// addresses: add https://".to_owned(),
        ));
    }
    let builder = connect::with_time_limits(global, Client::builder()).context(context).plain_http();
    if let Some(file) = &args.ca {
        let unusable = || {
            Failure::Usage("--ca: the file cannot be read, or holds no certificate in PEM form".to_owned())
        };
        let file: OsString = match file == "-" {
            true if args.no_token => crate::args::values::read_text(file.as_ref())?.into(),
            true => {
                return Err(Failure::Usage(
                    "--ca cannot be `-`, because stdin has the token: name a file".to_owned(),
                ));
            }
            false => file.clone(),
        };
        return builder.ca(file).build()?.ca_pem().map(Some).ok_or_else(unusable);
    }
    let mut result = Ok(None);
    for address in secure {
        result = authority_of_node(&builder.clone().nodes([address]).build()?, args, context).await;
        if !matches!(result, Err(Failure::Call(Error::Unreachable { .. }))) {
            break;
        }
    }
    result
}

/// Shows a changed authority before the token is read, so that the user can still stop.
fn note_change(saved: Option<&str>, new: Option<&str>) {
    if let [Some(saved), Some(new)] = [saved, new].map(|pem| pem.and_then(tls::fingerprint))
        && saved != new
    {
        note(&format!("The authority of this context changes\n  from {saved}\n  to   {new}"));
    }
}

async fn authority_of_node(
    node: &Client,
    args: &LoginArgs,
    context: &Context,
) -> Result<Option<String>, Failure> {
    let address = &node.nodes()[0];
    if args.fingerprint.is_none() {
        // `ORC_CA` may be newer than the saved authority.
        let with_variable = Client::builder().nodes([address]).without_token().plain_http().build()?;
        let differs = with_variable.ca().is_some_and(|ca| Some(ca) != node.ca());
        for node in [node].into_iter().chain(differs.then_some(&with_variable)) {
            match node.probe(paths::HEALTHZ).await {
                Ok(_) => return Ok(authority::replacement(node).await?.or_else(|| node.ca_pem())),
                Err(error) if tls::is_untrusted(&error) => {}
                Err(last) => {
                    return Err(Error::Unreachable { attempts: 1, executed: Some(false), last }.into());
                }
            }
        }
    }
    // Only the certificate whose fingerprint is confirmed may be saved, whatever else the answer holds.
    let offered = tls::fetch_unverified_authorities(address).await?;
    let mut offered = offered.into_iter().filter_map(|pem| Some((tls::fingerprint(&pem)?, pem)));
    if let Some(expected) = &args.fingerprint {
        let other = || {
            Failure::Untrusted(format!(
                "{address} has no authority with the fingerprint {expected}, so no token was sent: compare it with `orc access status`"
            ))
        };
        return offered.find(|(found, _)| found == expected).map(|(_, pem)| Some(pem)).ok_or_else(other);
    }
    let unknown = || {
        Failure::Untrusted(format!(
            "the certificate of {address} is not trusted, and the address offers no authority: use --ca FILE"
        ))
    };
    let (fingerprint, pem) = offered.next().ok_or_else(unknown)?;
    if context.ca.as_deref().and_then(tls::fingerprint).is_some_and(|saved| saved != fingerprint) {
        note(
            "The authority differs from the saved one. The cluster may have been restored, or this is another server.",
        );
    }
    confirm_authority(address, &fingerprint)?;
    Ok(Some(pem))
}

/// `--yes` does not apply here, because scripts that set `ORC_YES` would trust every server.
fn confirm_authority(address: &str, fingerprint: &str) -> Result<(), Failure> {
    note(&format!("The authority of {address} has the fingerprint\n  {fingerprint}"));
    if stdin().is_terminal() {
        note("Does `orc access status` show the same fingerprint to your administrator? [y/N]");
        if matches!(read_line()?.trim(), "y" | "Y" | "yes") {
            return Ok(());
        }
    }
    Err(Failure::Untrusted("the authority is not confirmed, so no token was sent: check the fingerprint and pass it as --fingerprint, or use --ca FILE".to_owned()))
}

/// Reads a token, or the code of a sign-in. A pasted code also works if the browser is on another machine.
async fn obtain_token(anonymous: &Client, args: &LoginArgs) -> Result<String, Failure> {
    if !args.browser && !stdin().is_terminal() {
        return read_token();
    }
    let offer = match anonymous.access().sign_in().await {
        Ok(offer) if offer.provider.is_some() => offer,
        _ if !args.browser => return read_token(),
        Ok(_) => {
            let text = "this cluster has no provider for sign-in: leave out --browser, and give a token";
            return Err(Failure::NotFound(text.to_owned()));
        }
        Err(error) => return Err(error.into()),
    };
    let mut request = RedeemLoginCode::default();
    request.verifier = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
    let challenge = login_challenge(&request.verifier);
    note(&format!(
        "Sign in on this page, and paste its code:\n  {}login?challenge={challenge}",
        offer.dashboard_url
    ));
    request.code = read_hidden("Code or token")?.trim().to_owned();
    if request.code.starts_with("orct_") {
        return Ok(request.code);
    }
    Ok(anonymous.access().redeem_login_code(&request).await?.token)
}

/// Reads one line from a prompt that does not show it, or from stdin.
pub(crate) fn read_hidden(what: &str) -> Result<String, Failure> {
    if !stdin().is_terminal() {
        return read_line();
    }
    let terminal = console::Term::stderr();
    terminal
        .write_str(&format!("{what} (hidden): "))
        .and_then(|()| terminal.read_secure_line())
        .map_err(unreadable)
}

fn read_token() -> Result<String, Failure> {
    let token = read_hidden("Token")?;
    if token.split_whitespace().count() != 1 {
        return Err(Failure::Usage(
            "give one token at the prompt or on stdin: `orc token create` makes one".to_owned(),
        ));
    }
    Ok(token)
}

fn read_line() -> Result<String, Failure> {
    let mut line = String::new();
    stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line).map_err(unreadable)?;
    Ok(line)
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::Usage(format!("stdin cannot be read: {error}"))
}

/// Asks who the caller is. An open cluster accepts a caller without a token, and an older node knows no names.
async fn identify(client: &Client) -> Result<Identity, Failure> {
    let error = match client.access().me().await {
        Ok(me) => return Ok(me),
        Err(error) => error,
    };
    let ((Some(404), _) | (Some(401), false)) =
        (error.problem().map(|problem| problem.status), client.has_token())
    else {
        return Err(error.into());
    };
    let mut me = Identity::default();
    me.mode = client.status_with_access().await?.access.unwrap_or_default();
    Ok(me)
}

fn user(me: &Identity) -> &str {
    if me.info.name.is_empty() { me.kind.as_str() } else { &me.info.name }
}

/// Removes the token, and keeps the addresses and the authority for the next login.
pub(crate) async fn logout(global: &Global, out: &Out) -> Result<(), Failure> {
    let unknown = || Failure::NotFound("no context is in use: name one with --context".to_owned());
    let name = Target::select(global)?.context.ok_or_else(unknown)?;
    let saved = Contexts::load()?.by_name.remove(&name).ok_or_else(unknown)?;
    let view = context::update(|contexts| {
        let context = contexts.by_name.get_mut(&name).ok_or_else(unknown)?;
        context.set_token(None);
        context.user = None;
        ContextView::of(contexts, &name)
    })?;
    out.item(&view, &name, || format!("Logged out of {name}"))?;
    if !saved.user.as_ref().is_some_and(|user| user.starts_with(Grantee::USER)) {
        out.hint("the token stays valid until it expires, or until `orc token revoke` ends it");
    } else if let Err(error) = builder(global, &saved).plain_http().build()?.access().sign_out().await
        && error.code() != codes::UNAUTHENTICATED
    {
        note(&format!("the sign-in may stay valid until it expires: {error}"));
    }
    Ok(())
}

pub(crate) async fn whoami(global: &Global, out: &Out) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct View<'a> {
        #[serde(flatten)]
        me: &'a Identity,
        addresses: &'a [String],
        context: Option<String>,
    }
    let client = connect::client(global)?;
    let me = connect::with_timeout(global, identify(&client)).await?;
    let view = View { me: &me, addresses: client.nodes(), context: Target::select(global)?.context };
    let rows = [
        ("roles", me.info.roles.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")),
        ("repos", repositories(&me)),
        ("workflows", me.info.workflows.join(", ")),
        ("keys", me.info.keys.join(", ")),
        ("actions", me.info.actions.join(", ")),
        (me.kind.as_str(), me.info.id.clone()),
        ("expires", me.info.expires_at.map(|at| at.to_string()).unwrap_or_default()),
        ("cluster", view.addresses.join(",")),
        ("access", me.mode.to_string()),
        ("context", view.context.clone().unwrap_or_default()),
    ];
    let rows = rows.iter().filter(|(_, value)| !value.is_empty());
    out.item(&view, user(&me), || {
        rows.fold(user(&me).to_owned(), |text, (name, value)| format!("{text}\n  {name:<10} {value}"))
    })
}

/// Only a person can have different roles in two repositories.
fn repositories(me: &Identity) -> String {
    if me.info.signed_in_at.is_none() {
        return me.info.repos.join(", ");
    }
    let entries = me.repo_permissions.iter().map(|(name, permissions)| {
        format!("{name} ({})", permissions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    });
    entries.collect::<Vec<_>>().join(", ")
}
