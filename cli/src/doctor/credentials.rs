//! Checks that the stored secrets can be decrypted, and that no token is about to expire.

use std::time::Duration;

use orc_client::{
    Client, Error,
    wire::{PageQuery, Permission, TokenInfo},
};

use super::checks::{Finding, Severity};
use crate::args::values::{counted, now_ms, rough};

/// The number of secrets, repositories or tokens that a message names.
const NAMED_MAX: usize = 5;

pub(super) async fn secrets(client: &Client) -> Result<Vec<Finding>, Error> {
    let stored = unless_old(client.secrets().list().await)?;
    let unusable = stored.into_iter().filter(|secret| !secret.readable && !secret.overridden);
    let secrets: Vec<String> = unusable.map(|secret| secret.name).collect();
    let repositories = unless_old(unreadable_repositories(client).await)?;
    let (name, mut findings) = ("secrets", Vec::new());
    for (names, one, many, command) in [
        (secrets, "secret", "secrets", "orc secret set"),
        (repositories, "repository's credentials", "repositories' credentials", "orc repo repair"),
    ] {
        if !names.is_empty() {
            let count = counted(names.len(), one, many);
            let message = format!("the cluster's key does not decrypt {count}: {}", listed(&names, ", "));
            let fix = format!("restore the backup with --cluster-key, or run `{command}` for each");
            findings.push(Finding { name, status: Severity::Error, message, fix: Some(fix) });
        }
    }
    if findings.is_empty() {
        findings.push(passed(name, "no stored secret is unreadable"));
    }
    Ok(findings)
}

async fn unreadable_repositories(client: &Client) -> Result<Vec<String>, Error> {
    let (mut names, mut query) = (Vec::new(), PageQuery::default());
    loop {
        let page = client.repos().list(&query).await?;
        names.extend(page.items.into_iter().filter(|repo| repo.unreadable).map(|repo| repo.name));
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(names);
        }
    }
}

pub(super) async fn tokens(client: &Client) -> Result<Vec<Finding>, Error> {
    if !client.has_token() {
        return Ok(Vec::new());
    }
    // Asking for the permissions first keeps a refused call out of the audit log.
    let me = client.access().me().await?;
    let (mut tokens, all_clear) = if me.permissions.contains(&Permission::Admin) {
        (client.access().tokens().await?, "no token expires within 7 days")
    } else if me.info.signed_in_at.is_some() {
        (Vec::new(), "you are signed in; only an admin can check the tokens")
    } else {
        (vec![me.info], "your token lasts more than 7 days; only an admin can check the others")
    };
    tokens.sort_by_key(|token| token.expires_at);
    let expiring: Vec<String> = tokens.iter().filter_map(describe_expiry).collect();
    if expiring.is_empty() {
        return Ok(vec![passed("tokens", all_clear)]);
    }
    let fix = "replace each with `orc token create`, then revoke it; `orc token list` shows its last use";
    let message = listed(&expiring, "; ");
    Ok(vec![Finding { name: "tokens", status: Severity::Warning, message, fix: Some(fix.to_owned()) }])
}

fn describe_expiry(token: &TokenInfo) -> Option<String> {
    let left = Duration::from_millis(token.expires_at?.0.saturating_sub(now_ms()));
    (left <= TokenInfo::EXPIRY_NOTICE && token.signed_in_at.is_none())
        .then(|| format!("token {} of {} expires in {}", token.id, token.name, rough(left)))
}

/// An older node that lacks the route stores nothing of that kind.
fn unless_old<T>(list: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    match list {
        Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => Ok(Vec::new()),
        other => other,
    }
}

fn passed(name: &'static str, message: &str) -> Finding {
    Finding { name, status: Severity::Ok, message: message.to_owned(), fix: None }
}

fn listed(items: &[String], separator: &str) -> String {
    match items.split_at(items.len().min(NAMED_MAX)) {
        (named, []) => named.join(separator),
        (named, rest) => format!("{}{separator}and {} more", named.join(separator), rest.len()),
    }
}
