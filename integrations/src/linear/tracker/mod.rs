//! A team of Linear as the tracker of a repository. See decision 121.
//!
//! The callers expect what a git host has, so this module translates:
//!
//! | the callers expect | Linear has |
//! |---|---|
//! | ids of comments and labels that grow | UUIDs. The id is built from the time of creation |
//! | hidden lines in a text | an editor that keeps no HTML comment. Each becomes a small link |
//! | accounts with write access | members, who are neither guests nor apps |
//! | an event for each label | a history without the first three minutes. An earlier label counts as the creator's |

pub(crate) mod markers;
mod reads;
mod writes;

use std::{collections::HashMap, sync::Arc, time::Duration};

use orc_client::wire::Timestamp;
use orc_internal::git_host::{Change, HostError, LinearAccess};
use parking_lot::Mutex;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::{
    api::{Api, Caller},
    failure::Failure,
};

const PAGES_MAX: usize = 50;
/// For this long, the answer about a user, a label or a team is reused.
const KEPT_FOR: Duration = Duration::from_secs(60);
const KEPT_MAX: usize = 2_000;
const CONNECTIONS_MAX: usize = 1_000;

/// The connections of a node, by a hash of the address and the key. Repositories with one key share its rate limit.
#[derive(Default)]
pub(crate) struct Teams(Mutex<HashMap<[u8; 32], Arc<Connection>>>);

struct Connection {
    api: Api,
    kept: Mutex<HashMap<String, (Value, Instant)>>,
}

pub(crate) struct Team<'a> {
    connection: Arc<Connection>,
    key: &'a str,
}

#[derive(Deserialize)]
struct Nodes<T> {
    nodes: Vec<T>,
}

impl Teams {
    pub(crate) fn open<'a>(
        &self,
        http: &reqwest::Client,
        access: &'a LinearAccess,
    ) -> Result<Team<'a>, HostError> {
        let (name, mut all) =
            (Sha256::digest(format!("{} {}", access.api_url, access.key)).into(), self.0.lock());
        if !all.contains_key(&name) {
            let api = Api::with_key(http.clone(), &access.api_url, access.key.clone().into());
            let api = api.filter(|_| !access.key.is_empty()).ok_or_else(|| {
                HostError::Token(
                    "the key or the address of Linear is missing or malformed: use `orc repo set --tracker`"
                        .to_owned(),
                )
            })?;
            if all.len() >= CONNECTIONS_MAX {
                all.clear();
            }
            all.insert(name, Arc::new(Connection { api, kept: Mutex::default() }));
        }
        Ok(Team { connection: all[&name].clone(), key: &access.team })
    }
}

impl Team<'_> {
    pub(crate) fn may_poll(&self) -> bool {
        self.connection.api.may_poll()
    }

    fn name(&self, number: u64) -> String {
        format!("{}-{number}", self.key)
    }

    async fn send(&self, query: &str, variables: Value) -> Result<Value, Failure> {
        Caller::within(&self.connection.api, Duration::ZERO).call(query, variables).await
    }

    async fn call<T: DeserializeOwned>(&self, query: &str, variables: Value) -> Result<T, HostError> {
        parse(self.send(query, variables).await?)
    }

    /// Like [`Team::call`], for an answer that rarely changes.
    async fn call_rarely<T: DeserializeOwned>(&self, query: &str, variables: Value) -> Result<T, HostError> {
        let name = format!("{query} {variables}");
        let known = self.connection.kept.lock().get(&name).filter(|(_, at)| at.elapsed() < KEPT_FOR).cloned();
        if let Some((answer, _)) = known {
            return parse(answer);
        }
        let answer = self.send(query, variables).await?;
        let mut kept = self.connection.kept.lock();
        kept.retain(|_, (_, at)| at.elapsed() < KEPT_FOR);
        if kept.len() < KEPT_MAX {
            kept.insert(name, (answer.clone(), Instant::now()));
        }
        parse(answer)
    }

    /// Reads all pages of the list at `pointer` in the result. The query has the variable `$after`.
    async fn list<T: DeserializeOwned>(
        &self,
        query: &str,
        mut variables: Value,
        pointer: &str,
    ) -> Result<Vec<T>, HostError> {
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            let mut answer = self.send(query, variables.clone()).await?;
            let page = answer.pointer_mut(pointer).map(Value::take).unwrap_or_default();
            let place = page["pageInfo"].clone();
            all.extend(parse::<Nodes<T>>(page)?.nodes);
            if place["hasNextPage"] != true {
                return Ok(all);
            }
            variables["after"] = place["endCursor"].clone();
        }
        Err(HostError::Invalid(format!(
            "a list in Linear has more than {PAGES_MAX} pages, which are too many to read"
        )))
    }
}

/// The issue of a webhook's body.
pub(crate) fn change(body: &Value) -> Option<Change> {
    let issue = if body["type"] == "Issue" { &body["data"] } else { &body["data"]["issue"] };
    let (team, number) = issue["identifier"].as_str()?.rsplit_once('-')?;
    Some(Change::IssueOfTeam { team: team.to_owned(), number: number.parse().ok()? })
}

/// The last three digits tell apart the events of one millisecond.
fn ordinal(id: &str, created_at: Timestamp) -> u64 {
    let hash = Sha256::digest(id);
    created_at.0 * 1_000 + u64::from(u16::from_be_bytes([hash[0], hash[1]])) % 1_000
}

fn parse<T: DeserializeOwned>(answer: Value) -> Result<T, HostError> {
    serde_path_to_error::deserialize(answer)
        .map_err(|error| Failure::Unavailable(format!("its response lacks `{}`", error.path())).into())
}

impl From<Failure> for HostError {
    fn from(failure: Failure) -> HostError {
        let message = failure.to_string();
        match failure {
            Failure::NotFound(_) | Failure::UnknownId(_) => HostError::NotFound(message),
            Failure::InvalidPayload(_) | Failure::Refused(_) | Failure::IdTaken => {
                HostError::Invalid(message)
            }
            Failure::Unauthorized(cause) => HostError::Token(format!(
                "Linear did not accept the key ({cause}): store another one with `orc repo set --tracker`"
            )),
            Failure::RateLimited(pause) => HostError::Unavailable { message, retry_after: Some(pause) },
            Failure::Unavailable(_) | Failure::Cluster(_) => {
                HostError::Unavailable { message, retry_after: None }
            }
        }
    }
}
