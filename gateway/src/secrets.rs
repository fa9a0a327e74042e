//! The routes under `/secrets`. No answer or error quotes a value.

use std::sync::Arc;

use orc_api::{Page, SecretView, SetSecret, codes, paths, split_secret_name};
use orc_domain::{AccessCommand, Answer, Feature, Idempotency, SecretScope, StoredSecret, Text};
use orc_services::{
    access::members,
    secrets::{Cipher, KnownSecrets, StartRefused},
};
use orc_workflow::pattern::Pattern;

use crate::{
    Gateway,
    access::Need,
    http::{
        access::unexpected,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
};

/// `GET /secrets`: all secrets on one page.
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    let known = gateway.secrets.current();
    let rights = gateway.repository_filter(&call.caller);
    let is_listed = |row: &StoredSecret| {
        rights.as_ref().is_none_or(|rights| {
            row.scope.as_ref().is_some_and(|scope| rights.allows_name(&scope.repo, Need::Read))
        })
    };
    let items =
        known.rows.secrets.values().filter(|row| is_listed(row)).map(|row| view(&known, row)).collect();
    Ok(Reply::json(&Page { items, next_cursor: None, total: None, total_is_exact: None }))
}

/// `PUT /secrets/{name}`
pub async fn put(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (name, body) = (name_of(&call)?, body_of(&call)?);
    let scope = scope_of(&name, &body)?;
    // An older node cannot report its key, so the check of keys below would name the wrong remedy.
    gateway.require_rules(Feature::STORING_SECRETS).await?;
    let cipher = gateway.shared_cipher().await?;
    let command = cipher.seal(&gateway.cluster, name.clone(), scope, body);
    let outcome = gateway.propose_as(&call.caller, gateway.keyed_idempotency(&call)?, command.into()).await?;
    let accepted = gateway.accepted(&call, outcome).await?;
    let Answer::Version { version, .. } = accepted.answer else { return Err(unexpected(&accepted.answer)) };

    gateway.cluster.wait_applied(accepted.rev).await?;
    let known = gateway.secrets.current();
    let reply = Reply::json(&match known.rows.secrets.get(&name) {
        Some(row) => view(&known, row),
        // A later call has deleted the secret.
        None => SecretView::new(&*name, version, render::time(gateway.cluster.now())),
    });
    let reply = if version == 1 { reply.created(&paths::fill(paths::SECRET, &name)) } else { reply };
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

/// `DELETE /secrets/{name}`
pub async fn delete(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = name_of(&call)?;
    gateway.change_access(&call, AccessCommand::DeleteSecret { name }.into()).await
}

fn name_of(call: &Call) -> Result<Text, Refusal> {
    let name = call.param("name")?;
    let rule = "the name of a secret has 1 to 64 capital letters, digits and underscores";
    if split_secret_name(&name).is_some() { Ok(Text::from(&*name)) } else { Err(Refusal::bad_request(rule)) }
}

fn scope_of(name: &str, body: &SetSecret) -> Result<Option<SecretScope>, Refusal> {
    let (repo, environment, _) = split_secret_name(name).unwrap_or_default();
    if repo.is_some() && body.workflows.is_some() {
        return Err(Refusal::invalid(
            "/workflows",
            "`workflows` applies only to a secret without a repository",
        ));
    }
    if body.branches.is_some() && (repo.is_none() || environment.is_some()) {
        return Err(Refusal::invalid(
            "/branches",
            "`branches` applies only to a secret of a whole repository",
        ));
    }
    let environment = environment.map(Text::from);
    Ok(repo.map(|repo| SecretScope { repo: repo.into(), environment, for_branches: false }))
}

fn body_of(call: &Call) -> Result<SetSecret, Refusal> {
    // The errors of the JSON parser quote parts of the body.
    let body: SetSecret = call.json().map_err(|refusal| {
        Refusal::new(refusal.code(), "the body does not describe a secret")
            .hint(r#"send {"value": "TEXT", "workflows": ["PATTERN"]} as application/json; `workflows` is optional"#)
    })?;
    if !(1..=SetSecret::VALUE_BYTES_MAX).contains(&body.value.len()) {
        return Err(Refusal::invalid(
            "/value",
            format!("a value has 1 to {} bytes", SetSecret::VALUE_BYTES_MAX),
        ));
    }
    if body.value.contains('\0') {
        let refusal =
            Refusal::invalid("/value", "the value has a NUL byte, which no environment variable can hold");
        return Err(refusal.hint("encode binary data with `base64`"));
    }
    for (index, pattern) in body.workflows.iter().flatten().enumerate() {
        pattern
            .parse::<Pattern>()
            .map_err(|error| Refusal::invalid(format!("/workflows/{index}"), error.to_string()))?;
    }
    Ok(body)
}

fn view(known: &KnownSecrets, row: &StoredSecret) -> SecretView {
    let mut view = SecretView::new(&*row.name, row.version, render::time(row.updated_at));
    view.workflows = row.workflows.iter().map(ToString::to_string).collect();
    if let Some(scope) = &row.scope {
        (view.repo, view.branches) = (Some(scope.repo.to_string()), scope.for_branches);
        view.environment = scope.environment.as_deref().map(str::to_owned);
    }
    view.readable = known.is_readable(&row.name);
    view.overridden = known.local.get(&row.name).is_some();
    view
}

impl Gateway {
    /// The cipher for a new value, which every member must be able to decrypt.
    pub(crate) async fn shared_cipher(&self) -> Result<Cipher, Refusal> {
        self.cluster.read_barrier().await?;
        let cipher = self.cipher()?;
        if let Some(node) = members::lacking_the_key(&self.access).await {
            let detail =
                format!("{node} does not have this node's cluster key, so it could not read the secret");
            return Err(Refusal::new(codes::INVALID_TRANSITION, detail)
                .hint("give all nodes the same cluster.pem, and restart them one after another"));
        }
        Ok(cipher)
    }

    /// For a request with a secret, whose plain hash in the log would let a reader test guesses.
    pub(crate) fn keyed_idempotency(&self, call: &Call) -> Result<Option<Idempotency>, Refusal> {
        let Some(plain) = call.idempotency()? else { return Ok(None) };
        Ok(Some(Idempotency { request: self.cipher()?.keyed_hash(plain.request), ..plain }))
    }

    pub(crate) fn cipher(&self) -> Result<Cipher, Refusal> {
        Cipher::current(&self.cluster).ok_or_else(|| {
            let detail = format!("{} has no cluster key, which is needed to encrypt secrets", self.cluster.node());
            Refusal::new(codes::INVALID_TRANSITION, detail).hint(
                "run `orc cluster key new cluster.pem`, copy the file into each data folder, and restart the nodes",
            )
        })
    }
}

impl From<StartRefused> for Refusal {
    fn from(error: StartRefused) -> Refusal {
        Refusal::new(codes::SECRET_MISSING, error.detail).status(409).hint(error.hint)
    }
}
