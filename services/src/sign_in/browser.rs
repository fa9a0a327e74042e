//! The two halves of a sign-in. Between them, the browser keeps an encrypted ticket, so any node can finish,
//! and a stranger causes no write.

use std::{collections::BTreeSet, time::Duration};

use orc_api::{credential::Kind, parse_query, paths};
use orc_domain::{
    AccessRejection,
    AccessRole::{Approver, Developer, Operator, Viewer},
    Grantee, NewSignIn, Rejection, RepositoryRoles, RepositorySelector, SignInCommand, SignInRejection,
    State, Timestamp, TokenId,
};
use orc_internal::{
    commit_status::one_line,
    sign_in::{Attempt, HostPermission, Person, Provider},
};
use serde::{Deserialize, Serialize};

use super::{Issue, SignInError, SignIns, ask, grantee_name, key_of, stored_parts, unusable};
use crate::{
    access::credentials::{self, random_digits},
    secrets::Cipher,
};

pub const TICKET_LIFETIME: Duration = Duration::from_secs(600);
/// The ticket must fit into a cookie.
const RETURN_BYTES_MAX: usize = 1_024;
/// The least length of a verifier in PKCE.
const RANDOM_LENGTH: usize = 43;
const QUOTE_LENGTH_MAX: usize = 300;

#[derive(Serialize, Deserialize)]
struct Ticket {
    attempt: Attempt,
    return_to: String,
    expires_at: Timestamp,
}

/// The query with which the provider sends the browser back.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Callback {
    state: String,
    code: Option<String>,
    iss: Option<String>,
    error: String,
    error_description: String,
}

impl SignIns {
    /// Returns the address of the provider's page, and the ticket.
    pub async fn start(
        &self,
        redirect_url: String,
        return_to: Option<String>,
    ) -> Result<(String, String), SignInError> {
        let return_to = return_to.unwrap_or_else(|| paths::UI.to_owned());
        if !is_page(&return_to) {
            let rule =
                format!("`returnTo` must be a path below {} of at most {RETURN_BYTES_MAX} bytes", paths::UI);
            return Err(Rejection::Invalid(rule).into());
        }
        let provider = self.provider().await?;
        let attempt = Attempt {
            state: random_digits(RANDOM_LENGTH),
            verifier: random_digits(RANDOM_LENGTH),
            redirect_url,
        };
        let url = ask(&self.starts, self.client()?.authorize(&provider, &attempt)).await?;
        let ticket = Ticket { attempt, return_to, expires_at: self.cluster.now() + TICKET_LIFETIME };
        let cipher =
            Cipher::current(&self.cluster).ok_or_else(|| unusable("this node has no cluster key"))?;
        Ok((url, cipher.seal_ticket(&key_of(&provider), &ticket)))
    }

    /// Returns the session, and the page at which the person began.
    pub async fn finish(
        &self,
        ticket: &str,
        query: &str,
        replaces: Option<TokenId>,
    ) -> Result<(Issue, String), SignInError> {
        let provider = self.provider().await?;
        let key = key_of(&provider);
        let ticket = Cipher::open_ticket::<Ticket>(&self.cluster, &key, ticket)
            .filter(|ticket| self.cluster.now() < ticket.expires_at)
            .ok_or_else(|| refused("this browser has begun no sign-in at this address in the last 10 minutes, or it blocks cookies"))?;
        let code = code_in(query, &provider, &ticket.attempt)?;
        let wanted: BTreeSet<u64> =
            self.connected(&provider).into_iter().map(|(_, on_host)| on_host).collect();
        let person =
            ask(&self.finishes, self.client()?.redeem(&provider, &ticket.attempt, &code, &wanted)).await?;
        if key_of(&self.provider().await?) != key {
            return Err(refused("an admin has changed the provider in the meantime"));
        }
        let session = credentials::generate(Kind::Session, "");
        let (id, hash) = stored_parts(&session);
        let new = NewSignIn {
            id,
            hash,
            provider: key,
            account: person.id.as_str().into(),
            name: grantee_name(&format!("{}{}", Grantee::USER, person.login)),
            groups: person.groups.iter().map(|group| format!("{}{group}", Grantee::GROUP).into()).collect(),
            repositories: self.roles_of(&provider, &person),
            replaces,
        };
        let new = self.cluster.inspect(move |state: &State| state.prepare_sign_in(new)).await?;
        let new = new.map_err(|rejection| match &rejection {
            Rejection::Access(AccessRejection::SignIn(SignInRejection::NoRights { .. }))
                if person.has_hidden_groups =>
            {
                SignInError::HiddenGroups(rejection)
            }
            _ => rejection.into(),
        })?;
        let command = SignInCommand::Admit(Box::new(new)).into();
        Ok((Issue { id, text: session.text, command }, ticket.return_to))
    }

    /// For each connected repository on the provider's host, its ids in the cluster and on the host.
    fn connected(&self, provider: &Provider) -> Vec<(u64, u64)> {
        let rows = self.cluster.access();
        let on_host = rows
            .repositories
            .values()
            .filter(|row| provider.api_url.as_deref() == Some(row.settings.api_url.trim_end_matches('/')));
        on_host.filter_map(|row| Some((row.id, row.settings.id_on_host?))).collect()
    }

    fn roles_of(&self, provider: &Provider, person: &Person) -> Vec<RepositoryRoles> {
        let entry = |(id, on_host): (u64, u64)| {
            let roles = match person.permissions.get(&on_host)? {
                HostPermission::Read => vec![Viewer],
                HostPermission::Write => vec![Developer, Approver],
                HostPermission::Admin => vec![Operator, Approver],
            };
            Some(RepositoryRoles { selector: RepositorySelector::Id(id), roles })
        };
        self.connected(provider).into_iter().filter_map(entry).collect()
    }
}

/// Whether a browser stays within the dashboard when it opens this path.
fn is_page(target: &str) -> bool {
    let path = target.split(['?', '#']).next().unwrap_or_default().to_ascii_lowercase().replace("%2e", ".");
    target.starts_with(paths::UI)
        && target.len() <= RETURN_BYTES_MAX
        && target.bytes().all(|byte| byte.is_ascii_graphic() && !b"\\\"".contains(&byte))
        && !path.contains("//")
        && !path.split('/').any(|segment| segment == "..")
}

/// The state is checked first, because any website can write the rest of the query.
fn code_in(query: &str, provider: &Provider, attempt: &Attempt) -> Result<String, SignInError> {
    let callback: Callback = parse_query(query).unwrap_or_default();
    if !credentials::matches(&callback.state, &credentials::hash(&attempt.state)) {
        return Err(refused("the `state` of this link does not belong to this browser's latest sign-in"));
    }
    let url = &provider.public.url;
    // The issuer of GitHub is a path below its address.
    if callback.iss.is_some_and(|issuer| !format!("{issuer}/").starts_with(&format!("{url}/"))) {
        return Err(refused(&format!("this link comes from another issuer than {url}")));
    }
    callback.code.ok_or_else(|| {
        let words =
            one_line(format!("{} {}", callback.error, callback.error_description).trim(), QUOTE_LENGTH_MAX);
        let message = format!("{url} did not confirm the sign-in: {words}");
        if callback.error == "access_denied" { refused(&message) } else { unusable(&message) }
    })
}

fn refused(cause: &str) -> SignInError {
    SignInError::Refused(cause.to_owned())
}
