//! Rate limits and fairness of standalone tasks, and the rate limits of actions.

use std::{fmt, time::Duration};

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{Millis, ScheduleTask};

/// At most `limit` attempts start within any period of length `per`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RateLimit {
    /// Tasks and steps with the same key and period share the limit. Defaults to `tasks/` and the name of the
    /// action. The limit of an action has no key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The number of attempts, from 1 to 1,000,000.
    #[cfg_attr(test, schemars(range(min = 1, max = 1_000_000)))]
    pub limit: u32,
    /// The length of the period, at most 31 days.
    pub per: Millis,
}

impl RateLimit {
    /// Creates a limit with the default key.
    #[must_use]
    pub fn new(limit: u32, per: Duration) -> Self {
        Self { key: None, limit, per: per.into() }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }
}

/// The keys of an action's waiting tasks take turns, in proportion to their weights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Fairness {
    /// The name of a team or tenant, for example. At most 512 bytes.
    #[cfg_attr(test, schemars(length(max = 512)))]
    pub key: String,
    /// From 1 to 1,000. Defaults to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 1000)))]
    pub weight: Option<u32>,
}

impl Fairness {
    /// Creates a key with the default weight.
    #[must_use]
    pub fn new(key: impl Into<String>) -> Self {
        Self { key: key.into(), weight: None }
    }

    /// Sets the weight.
    #[must_use]
    pub fn weight(self, weight: u32) -> Self {
        Self { weight: Some(weight), ..self }
    }
}

/// The rate limit of an action. Returned by `GET /actions/limits` and by `/actions/{action}/limit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ActionLimit {
    /// The name of the action.
    pub action: String,
    /// The number of attempts that may start in each period. Null if the action has no limit.
    pub limit: Option<u32>,
    /// The length of the period. Null if the action has no limit.
    pub per: Option<Millis>,
}

/// A task to schedule, with its rate limit and fairness key.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
#[cfg_attr(test, schemars(deny_unknown_fields, transform = crate::openapi::add_type_alias))]
#[cfg_attr(test, schemars(rename = "NewTask"))]
pub struct PacedTask {
    /// The other settings of the task.
    #[serde(flatten)]
    pub task: ScheduleTask,
    /// The task waits while this limit is reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RateLimit>,
    /// The key under which the task takes turns with other tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fairness: Option<Fairness>,
}

impl From<ScheduleTask> for PacedTask {
    fn from(task: ScheduleTask) -> Self {
        Self { task, rate_limit: None, fairness: None }
    }
}

/// The body of `POST /tasks` as the server reads it. It extends [`super::ScheduleTasks`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PacedTasks {
    /// The tasks, in the order of the request.
    pub tasks: Vec<PacedTask>,
    /// Whether the body was a JSON array.
    pub is_batch: bool,
}

impl<'de> Deserialize<'de> for PacedTasks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BodyVisitor)
    }
}

struct BodyVisitor;

impl<'de> Visitor<'de> for BodyVisitor {
    type Value = PacedTasks;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a task or a list of tasks")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<PacedTasks, A::Error> {
        Ok(PacedTasks { tasks: vec![TaskVisitor.visit_map(map)?], is_batch: false })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<PacedTasks, A::Error> {
        Ok(PacedTasks { tasks: Vec::deserialize(SeqAccessDeserializer::new(list))?, is_batch: true })
    }
}

impl<'de> Deserialize<'de> for PacedTask {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(TaskVisitor)
    }
}

/// Reading with `#[serde(flatten)]` would buffer the fields. That fails for raw JSON and hides unknown fields.
struct TaskVisitor;

impl<'de> Visitor<'de> for TaskVisitor {
    type Value = PacedTask;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a task")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<PacedTask, A::Error> {
        let mut fields = Fields { map, rate_limit: None, fairness: None };
        let task = ScheduleTask::deserialize(MapAccessDeserializer::new(&mut fields))?;
        Ok(PacedTask { task, rate_limit: fields.rate_limit, fairness: fields.fairness })
    }
}

/// Keeps `rateLimit` and `fairness`, and passes all other fields on.
struct Fields<A> {
    map: A,
    rate_limit: Option<RateLimit>,
    fairness: Option<Fairness>,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Fields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, mut seed: K) -> Result<Option<K::Value>, A::Error> {
        loop {
            match self.map.next_key_seed(NameSeed(seed))? {
                Some(Name::RateLimit(unused)) => (seed, self.rate_limit) = (unused, self.map.next_value()?),
                Some(Name::Fairness(unused)) => (seed, self.fairness) = (unused, self.map.next_value()?),
                Some(Name::Other(name)) => return Ok(Some(name)),
                None => return Ok(None),
            }
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

/// Rejects an unknown name while the parser reads it, so that the error points to the field.
struct NameSeed<K>(K);

enum Name<K, V> {
    RateLimit(K),
    Fairness(K),
    Other(V),
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for NameSeed<K> {
    type Value = Name<K, K::Value>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        match String::deserialize(deserializer)?.as_str() {
            "rateLimit" => Ok(Name::RateLimit(self.0)),
            "fairness" => Ok(Name::Fairness(self.0)),
            other => self.0.deserialize(StrDeserializer::new(other)).map(Name::Other),
        }
    }
}
