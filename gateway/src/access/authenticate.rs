//! Finds the credential in a request's headers, and identifies its holder.

use std::time::Duration;

use orc_api::credential::{Credential, Kind};
use orc_domain::{AccessToken, Rules, TokenId, TokenKind};
use orc_services::access::credentials;
use tokio::time::timeout;
use warp::http::{HeaderMap, header};

use crate::{
    Gateway,
    access::{Caller, Principal, refusals::Reason, session},
    http::{problem::Refusal, remote::Remote},
};

/// How long a call that needs no credential waits for this node to learn about a new one.
const OPTIONAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The holder of a credential, or the reason why the credential does not count.
pub type Authenticated = Result<Principal, Reason>;

/// Returns the bearer token, or else the session cookie.
pub fn presented(headers: &HeaderMap, remote: Remote) -> Result<Option<&str>, Reason> {
    let is_session = |text: &str| text.starts_with(Kind::Session.prefix());
    let Some(value) = at_most_one(headers.get_all(header::AUTHORIZATION).iter())? else {
        let cookie = at_most_one(session::cookies(headers, remote, session::SESSION))?;
        return if cookie.is_none_or(is_session) { Ok(cookie) } else { Err(Reason::Malformed) };
    };
    let (scheme, text) =
        value.to_str().ok().and_then(|value| value.split_once(' ')).ok_or(Reason::Malformed)?;
    let text = text.trim_ascii();
    if scheme.eq_ignore_ascii_case("bearer") && !is_session(text) {
        Ok(Some(text))
    } else {
        Err(Reason::Malformed)
    }
}

/// Whether a request tries to send a token. Other schemes of `Authorization` are meant for a proxy.
pub fn has_bearer(headers: &HeaderMap) -> bool {
    let mut schemes =
        headers.get_all(header::AUTHORIZATION).iter().filter_map(|value| value.as_bytes().get(..6));
    schemes.any(|scheme| scheme.eq_ignore_ascii_case(b"bearer"))
}

fn at_most_one<T>(mut values: impl Iterator<Item = T>) -> Result<Option<T>, Reason> {
    let first = values.next();
    if values.next().is_none() { Ok(first) } else { Err(Reason::Malformed) }
}

impl Gateway {
    /// Generates this process's local key. An earlier key stops working.
    pub fn create_local_key(&self) -> String {
        let key = credentials::generate(Kind::Local, "");
        *self.authorizer.local_key.lock() = Some(key.hash);
        key.text
    }

    /// Identifies the holder of a credential. Fails only if the credential `is_required` and this node cannot
    /// find out whether it is valid.
    pub(super) async fn authenticate(
        &self,
        caller: &Caller,
        text: &str,
        is_required: bool,
    ) -> Result<Authenticated, Refusal> {
        if let Some(found) = self.look_up(text) {
            return Ok(found);
        }
        if is_required {
            return Box::pin(self.look_up_with_leader(text)).await;
        }
        if caller.is_on_open_route()
            || self.cluster.rules() < Rules::V4
            || self.cluster.leadership().leader.is_none()
        {
            return Ok(Err(Reason::Unknown));
        }
        let found = Box::pin(timeout(OPTIONAL_LOOKUP_TIMEOUT, self.look_up_with_leader(text))).await;
        Ok(found.ok().and_then(Result::ok).unwrap_or(Err(Reason::Unknown)))
    }

    /// Returns `None` if this node's access rows do not settle the question.
    fn look_up(&self, text: &str) -> Option<Authenticated> {
        if text.starts_with(Kind::Task.prefix()) {
            return None;
        }
        let Some(credential) = Credential::parse(text) else { return Some(Err(Reason::Malformed)) };
        let kind = match credential.kind() {
            Kind::Token => TokenKind::Token,
            Kind::Session => TokenKind::Session,
            Kind::Local => {
                let hash = *self.authorizer.local_key.lock();
                let is_own = hash.is_some_and(|hash| credentials::matches(text, &hash));
                return Some(if is_own {
                    Ok(Principal::Local)
                } else {
                    self.identify_key_holder(&credential, text)
                });
            }
            _ => return Some(Err(Reason::Malformed)),
        };
        let token = self.cluster.token(&credential.id().parse::<TokenId>().ok()?)?;
        // Only the holder of the secret learns that a token has ended.
        if token.kind != kind || !credentials::matches(text, &token.hash.0) {
            return Some(Err(Reason::Unknown));
        }
        Some(self.check_token(&token).map(|()| Principal::Token(token)))
    }

    /// Another node may have issued the credential a moment ago.
    async fn look_up_with_leader(&self, text: &str) -> Result<Authenticated, Refusal> {
        if text.starts_with(Kind::Task.prefix()) {
            return Ok(self.verify_signed(text).await?.ok_or(Reason::AttemptEnded));
        }
        self.cluster.read_barrier().await?;
        Ok(self.look_up(text).unwrap_or(Err(Reason::Unknown)))
    }

    /// Checks that a credential which was valid earlier has not ended.
    pub(super) fn revalidate(&self, principal: &Principal) -> Result<(), Reason> {
        match principal {
            Principal::Anonymous => Err(Reason::Missing),
            Principal::Token(token) => {
                self.check_token(&*self.cluster.token(&token.id).ok_or(Reason::Unknown)?)
            }
            Principal::KeyHolder { key, ends_at } => self.check_key_holder(*key, *ends_at),
            Principal::Task(grant) if !grant.is_current(self) => Err(Reason::AttemptEnded),
            Principal::Claim(id, _) if self.cluster.component(&id.component()).is_none() => {
                Err(Reason::AttemptEnded)
            }
            Principal::Task(_) | Principal::Claim(..) | Principal::Local => Ok(()),
        }
    }

    fn check_token(&self, token: &AccessToken) -> Result<(), Reason> {
        if token.revoked_at.is_some() {
            return Err(Reason::Revoked(token.name.clone()));
        }
        if token.expires_at.is_some_and(|end| self.cluster.now() >= end) {
            return Err(Reason::Expired(token.name.clone()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_one_credential_or_is_malformed() {
        for (lines, expected) in [
            ("authorization: Bearer orct_a", "orct_a"),
            ("authorization: bearer  orct_a|cookie: __Host-orc=orcs_b", "orct_a"),
            ("cookie: theme=grün; __Host-orc=orcs_b; x=1", "orcs_b"),
            ("cookie: orc=orcs_b; __Host-orca=orcs_b", "none"),
            ("authorization: Bearer", "malformed"),
            ("authorization: Bearer orcs_b", "malformed"),
            ("authorization: Basic YTpi|cookie: __Host-orc=orcs_b", "malformed"),
            ("authorization: Bearer orct_a|authorization: Bearer orct_a", "malformed"),
            ("cookie: __Host-orc=orcs_b|cookie: __Host-orc=orcs_c", "malformed"),
            ("cookie: __Host-orc=orct_a", "malformed"),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in lines.split('|').filter_map(|line| line.split_once(": ")) {
                headers.append(name, value.as_bytes().try_into().expect("a value"));
            }
            let found = presented(&headers, Remote::default());
            assert_eq!(found.map_or("malformed", |text| text.unwrap_or("none")), expected, "{lines}");
        }
    }
}
