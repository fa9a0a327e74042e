//! Defines `git`, which describes the commit of a run to expressions, scripts and labels. It grants nothing.

use orc_domain::{Json, Labels, TITLE_LABEL};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    definition::title::shortened,
    expression::vocabulary::{GIT, names_of},
};

/// The most characters of a message or an author. Each task carries a copy.
const TEXT_MAX: usize = 1_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Git {
    pub repo: String,
    /// `push`, `pull_request`, `schedule`, `manual`, `issue`, `failure`, `review` or `comment`.
    pub event: String,
    pub sha: String,
    /// `None` for tags and pull requests.
    pub branch: Option<String>,
    pub tag: Option<String>,
    pub pr: Option<u64>,
    /// The branch that a pull request is to be merged into.
    pub base: Option<String>,
    pub author: String,
    pub message: String,
    pub fork: bool,
    /// The branch that a pull request comes from.
    pub head: Option<String>,
    /// The last handled commit of a pushed branch.
    pub before: Option<String>,
    /// The paths that the file has not passed yet. `None` if they are unknown.
    pub changed: Option<Vec<String>>,
}

impl Git {
    pub const NAMES: [&'static str; 13] = names_of(&GIT);

    /// The names that scripts get as variables. A further one would change the definitions of stored files.
    pub const FIELDS: [&'static str; 10] =
        ["repo", "event", "sha", "branch", "tag", "pr", "base", "author", "message", "fork"];

    /// The `trigger` of a run of this commit.
    pub fn trigger(&self) -> Json {
        Json::from(json!({ "type": "git", "event": self.event, "git": self.to_value() }).to_string())
    }

    /// The value of `git`. Each of its texts fits into an environment variable.
    pub fn to_value(&self) -> Value {
        let fitted =
            |text: &str| text.trim().chars().filter(|letter| *letter != '\0').take(TEXT_MAX).collect();
        json!(Git { author: fitted(&self.author), message: fitted(&self.message), ..self.clone() })
    }

    pub(in crate::definition) fn of_trigger(trigger: &Json) -> Option<Git> {
        let trigger: Value = crate::json::parse_stored(trigger.as_str()).ok()?;
        Git::deserialize(trigger.get("git")?).ok()
    }

    /// Returns the trigger with null in `git.changed`.
    pub fn without_changes(trigger: &Json) -> Json {
        let mut value: Value = crate::json::parse_stored(trigger.as_str()).unwrap_or_default();
        match value.pointer_mut("/git/changed").map(Value::take) {
            Some(Value::Array(_)) => Json::from(value.to_string()),
            _ => trigger.clone(),
        }
    }

    /// The default labels of a run. The title is the first line of the message.
    pub fn labels(&self) -> Labels {
        let pr = self.pr.map(|number| number.to_string());
        let labels = [
            (TITLE_LABEL, self.message.trim().lines().next()),
            ("repo", Some(self.repo.as_str())),
            ("event", Some(self.event.as_str())),
            ("sha", Some(self.sha.as_str())),
            ("branch", self.branch.as_deref()),
            ("tag", self.tag.as_deref()),
            ("pr", pr.as_deref()),
            ("base", self.base.as_deref()),
            ("author", Some(self.author.as_str())),
            ("fork", self.fork.then_some("true")),
        ];
        let plain = |text: &str| shortened(&text.replace(char::is_control, " "));
        labels.into_iter().filter_map(|(name, text)| Some((name.into(), plain(text?)?))).collect()
    }
}
