//! A request as handlers see it. Provides typed access to the path, query, headers and body, and returns a
//! refusal if a part is invalid.

use std::{
    borrow::Cow,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use aws_lc_rs::digest::{Context, SHA256, digest};
use bytes::Bytes;
use orc_api::{self, AddedQuery, codes, headers, paths};
use orc_domain::{
    BadId, ComponentId, Expect, Idempotency, IdempotencyKey, RunId, ScheduleId, StateKey, TaskId,
    WorkflowName,
};
use serde::de::DeserializeOwned;
use warp::http::{HeaderMap, Method, header};

use crate::{
    access::Caller,
    http::{body::Body, json, listen::Slot, problem::Refusal, websocket::Upgrade},
};
use orc_workflow::text;

pub struct Call {
    pub caller: Caller,
    pub method: Method,
    /// The path, still percent-encoded.
    pub path: String,
    /// The query, without the `?`.
    pub query: String,
    pub headers: HeaderMap,
    /// The values of the route's placeholders, still percent-encoded.
    pub params: Vec<(String, String)>,
    pub body: Bytes,
    /// The body of an upload, which the handler reads itself. The mutex only makes a call `Sync`.
    pub unread: parking_lot::Mutex<Option<Body>>,
    /// Present if the client asked to upgrade the connection to a WebSocket.
    pub upgrade: Option<Upgrade>,
    /// Counts the request's connection against the connection limits. A WebSocket handler keeps this value,
    /// so that the connection is still counted after the upgrade.
    pub slot: Option<Arc<Slot>>,
    pub effect: Effect,
}

/// A flag that is set once the cluster accepts a command of this call. If the call fails afterwards, its
/// error must not claim that the call had no effect. Clones share the flag.
#[derive(Debug, Clone, Default)]
pub struct Effect(Arc<AtomicBool>);

impl Effect {
    /// Records that a command was accepted, now or for an earlier call with the same idempotency key.
    pub fn happened(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// If a command was accepted, changes the refusal to say that the call may have been executed.
    pub fn annotate(&self, refusal: Refusal) -> Refusal {
        if self.0.load(Ordering::Relaxed) { refusal.maybe_executed() } else { refusal }
    }
}

/// How recent the data of an answer must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// The data includes every write acknowledged before the call.
    Linearizable,
    /// The data is what this node has applied, which may be outdated.
    Stale,
}

/// The query parameters that all read requests accept. They are removed before the route's own parameters are
/// parsed.
const SHARED: [&str; 1] = ["consistency"];

impl Call {
    /// The decoded value of a placeholder of the route.
    pub fn param(&self, name: &str) -> Result<String, Refusal> {
        let raw = self.params.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value);
        let decoded = paths::decode(raw).ok_or_else(|| Refusal::bad_request("the path is not UTF-8"))?;
        Ok(decoded.into_owned())
    }

    pub fn run_id(&self) -> Result<RunId, Refusal> {
        self.id(|error: BadId| Refusal::not_found(format!("there is no such run: {error}")))
    }

    pub fn task_id(&self) -> Result<TaskId, Refusal> {
        self.id(|error: BadId| Refusal::not_found(format!("there is no such task: {error}")))
    }

    pub fn component_id(&self) -> Result<ComponentId, Refusal> {
        self.id(|error: BadId| Refusal::bad_request(error.to_string()))
    }

    pub fn state_key(&self) -> Result<StateKey, Refusal> {
        self.param("key")?.parse().map_err(|error: BadId| Refusal::bad_request(error.to_string()))
    }

    pub fn workflow_name(&self) -> Result<WorkflowName, Refusal> {
        let unknown = |error: BadId| Refusal::not_found(format!("there is no such workflow: {error}"));
        self.param("name")?.parse().map_err(unknown)
    }

    /// The schedule's name, if it is that of a repository's schedule.
    pub fn repository_schedule(&self) -> Option<orc_domain::Text> {
        self.param("id").ok().filter(|name| name.contains('/')).map(Into::into)
    }

    pub fn schedule_id(&self) -> Result<ScheduleId, Refusal> {
        if self.repository_schedule().is_some() {
            return Err(Refusal::bad_request("a repository's schedule can only be read, paused and resumed")
                .hint("a commit changes it, and `orc repo run NAME --file FILE` starts its file now"));
        }
        self.id(|error: BadId| Refusal::bad_request(error.to_string()))
    }

    /// The body as the text of a workflow definition, JSON or YAML.
    pub fn document(&self) -> Result<Cow<'_, str>, Refusal> {
        match self.media_type().as_deref() {
            None
            | Some("application/yaml" | "application/x-yaml" | "text/yaml" | "text/plain" | headers::JSON) => {
            }
            Some(other) => {
                let detail = format!("the body is `{other}`, expected application/json or application/yaml");
                return Err(Refusal::new(codes::UNSUPPORTED_MEDIA_TYPE, detail));
            }
        }
        text::decode(&self.body).map_err(|error| json::no_text(&error))
    }

    /// Parses `If-Match` or `If-None-Match` into a condition on the current version.
    pub fn condition(&self) -> Result<Expect, Refusal> {
        match (self.text_header(headers::IF_MATCH)?, self.text_header(headers::IF_NONE_MATCH)?) {
            (None, None) => Ok(Expect::Any),
            (Some("*"), None) => Ok(Expect::Present),
            (Some(tag), None) => {
                let wrong = || {
                    Refusal::bad_request(format!("If-Match must be one version such as \"3\", not `{tag}`"))
                };
                headers::entity_tag_version(tag).map(Expect::Version).ok_or_else(wrong)
            }
            (None, Some("*")) => Ok(Expect::Absent),
            (None, Some(other)) => Err(Refusal::bad_request(format!(
                "If-None-Match can only be `*` when writing, not `{other}`"
            ))),
            (Some(_), Some(_)) => Err(Refusal::bad_request("give If-Match or If-None-Match, not both")),
        }
    }

    fn id<T: FromStr>(&self, refuse: impl FnOnce(T::Err) -> Refusal) -> Result<T, Refusal> {
        self.param("id")?.parse().map_err(refuse)
    }

    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        self.require_json()?;
        json::read(&self.body)
    }

    /// See [`json::read_any_depth`].
    pub fn json_of_any_depth<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        self.require_json()?;
        json::read_any_depth(&self.body)
    }

    /// The body as JSON, or the default if the body is empty.
    pub fn json_or_default<T: DeserializeOwned + Default>(&self) -> Result<T, Refusal> {
        if self.body.is_empty() {
            return Ok(T::default());
        }
        self.require_json()?;
        json::read_or_default(&self.body)
    }

    fn require_json(&self) -> Result<(), Refusal> {
        let Some(given) = self.media_type() else { return Ok(()) };
        if given == headers::JSON || (given.starts_with("application/") && given.ends_with("+json")) {
            return Ok(());
        }
        let detail = format!("the body is `{given}`, expected `{}`", headers::JSON);
        Err(Refusal::new(codes::UNSUPPORTED_MEDIA_TYPE, detail).hint("send Content-Type: application/json"))
    }

    /// The body's media type without parameters, in lower case.
    pub fn media_type(&self) -> Option<String> {
        let value = self.headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
        Some(value.split(';').next().unwrap_or(value).trim().to_ascii_lowercase())
    }

    /// The query parameters that are specific to the route.
    pub fn query<Q: DeserializeOwned>(&self) -> Result<Q, Refusal> {
        self.parameters(|_| true)
    }

    /// Like [`Call::query`], for a call whose parameters are in two structs.
    pub fn queries<Q: DeserializeOwned, A: AddedQuery>(&self) -> Result<(Q, A), Refusal> {
        Ok((self.parameters(|name| !A::NAMES.contains(&name))?, self.added_query()?))
    }

    /// Ignores all other parameters, as a call does that has none of its own.
    pub fn added_query<A: AddedQuery>(&self) -> Result<A, Refusal> {
        self.parameters(|name| A::NAMES.contains(&name))
    }

    fn parameters<Q: DeserializeOwned>(&self, is_selected: fn(&str) -> bool) -> Result<Q, Refusal> {
        orc_api::parse_query(&self.selected_query(is_selected))
            .map_err(|error| Refusal::bad_request(format!("in the query: {}", json::with_suggestion(&error))))
    }

    fn selected_query(&self, is_selected: fn(&str) -> bool) -> Cow<'_, str> {
        let is_own = |pair: &str| {
            let name = pair.split_once('=').map_or(pair, |(name, _)| name);
            !SHARED.contains(&name) && is_selected(name)
        };
        if self.query.split('&').all(is_own) {
            return self.query.as_str().into();
        }
        self.query.split('&').filter(|pair| is_own(pair)).collect::<Vec<_>>().join("&").into()
    }

    /// Returns one of the query parameters common to all read requests.
    pub fn shared_parameter(&self, name: &str) -> Result<Option<String>, Refusal> {
        debug_assert!(SHARED.contains(&name), "the typed query would refuse `{name}`");
        let pairs: Vec<(String, String)> = orc_api::parse_query(&self.query).map_err(Refusal::bad_request)?;
        Ok(pairs.into_iter().rev().find(|(known, _)| known == name).map(|(_, value)| value))
    }

    pub fn consistency(&self) -> Result<Consistency, Refusal> {
        match self.shared_parameter("consistency")?.as_deref() {
            None | Some("default" | "linearizable") => Ok(Consistency::Linearizable),
            Some("stale") => Ok(Consistency::Stale),
            Some(other) => {
                let detail = format!("`consistency` must be `linearizable` or `stale`, not `{other}`");
                Err(Refusal::bad_request(detail))
            }
        }
    }

    /// Whether the caller has sent `Prefer: return=minimal`.
    pub fn prefers_minimal(&self) -> bool {
        let values =
            self.headers.get_all(headers::PREFER).into_iter().filter_map(|value| value.to_str().ok());
        values
            .flat_map(|value| value.split(','))
            .any(|wish| wish.trim().eq_ignore_ascii_case(headers::RETURN_MINIMAL))
    }

    /// The log index that this node must have applied before it answers.
    pub fn min_index(&self) -> Result<Option<u64>, Refusal> {
        let Some(value) = self.text_header(headers::ORC_MIN_INDEX)? else { return Ok(None) };
        let number =
            value.trim().parse().map_err(|_| Refusal::bad_request("Orc-Min-Index must be a log index"))?;
        Ok(Some(number))
    }

    pub fn text_header(&self, name: &str) -> Result<Option<&str>, Refusal> {
        let Some(value) = self.headers.get(name) else { return Ok(None) };
        let text =
            value.to_str().map_err(|_| Refusal::bad_request(format!("the header {name} is not ASCII")))?;
        Ok(Some(text))
    }

    /// Returns the caller's idempotency key and a hash of the request. The hash lets the cluster detect when
    /// the same key is used for a different request.
    pub fn idempotency(&self) -> Result<Option<Idempotency>, Refusal> {
        let Some(text) = self.text_header(headers::IDEMPOTENCY_KEY)? else { return Ok(None) };
        if text.is_empty() || text.len() > 255 {
            return Err(Refusal::bad_request("an Idempotency-Key has 1 to 255 characters"));
        }
        let mut request = Context::new(&SHA256);
        for part in [self.method.as_str().as_bytes(), self.path.as_bytes()] {
            request.update(part);
            request.update(&[0]);
        }
        request.update(&self.body);
        let (key, request) = (digest(&SHA256, text.as_bytes()), request.finish());
        let first = |hash: &[u8]| u64::from_be_bytes(std::array::from_fn(|place| hash[place]));
        Ok(Some(Idempotency {
            key: IdempotencyKey(std::array::from_fn(|place| key.as_ref()[place])),
            request: first(request.as_ref()),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::Unavailable;

    #[test]
    fn a_refusal_after_an_accepted_command_reports_possible_execution() {
        let executed = |effect: &Effect| {
            let refusal = effect.clone().annotate(Unavailable::ShuttingDown.into());
            refusal.into_parts().0.executed
        };
        let effect = Effect::default();
        assert_eq!(executed(&effect), Some(false));
        effect.happened();
        assert_eq!(executed(&effect), None);
    }
}
