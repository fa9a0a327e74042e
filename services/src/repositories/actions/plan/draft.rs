//! Checks the tasks that a planner has answered, and puts each after its blockers.

use std::collections::BTreeSet;

use orc_domain::Priority;
use orc_internal::{commit_status::one_line, git_host::Issue};
use serde::Deserialize;
use serde_json::Value;

use super::{
    super::texts::inert,
    visible::{hidden_part, visible},
};
use crate::repositories::work::issue_facts;

const TASKS_MAX: usize = 50;
/// The limit for the tasks of all rounds together.
const ALL_TASKS_MAX: usize = 250;
const ID_BYTES_MAX: usize = 40;
const TITLE_CHARS_MAX: usize = 200;
const BODY_BYTES_MAX: usize = 20_000;

pub(super) struct Draft(pub(super) Vec<DraftTask>);

#[derive(Debug, Clone, Deserialize)]
pub(super) struct DraftTask {
    pub(super) id: String,
    pub(super) title: String,
    pub(super) body: String,
    after: Option<BTreeSet<String>>,
    priority: Option<String>,
}

impl Draft {
    /// `fixed` has the ids of earlier tasks that stay in any case, and `prefix` precedes the number of an issue. The error
    /// follows "because".
    pub(super) fn read(
        tasks: Value,
        fixed: &[&str],
        earlier_count: usize,
        prefix: &str,
    ) -> Result<Draft, String> {
        let count = tasks.as_array().ok_or("`tasks` is no list")?.len();
        if count > TASKS_MAX {
            return Err(format!("it has {count} tasks, and may have {TASKS_MAX}"));
        }
        if count == 0 && earlier_count == 0 {
            return Err("it has no task".to_owned());
        }
        if count + earlier_count > ALL_TASKS_MAX {
            return Err(format!("the plans of this issue may have {ALL_TASKS_MAX} tasks together"));
        }
        let mut open: Vec<DraftTask> =
            serde_json::from_value(tasks).map_err(|error| format!("a task is malformed ({error})"))?;
        let mut ids = BTreeSet::new();
        for task in &open {
            task.check(prefix)?;
            if !ids.insert(task.id.as_str()) {
                return Err(format!("two tasks have the id `{}`", task.id));
            }
        }
        for task in &open {
            if let Some(unknown) = task.after().find(|id| !ids.contains(id) && !fixed.contains(id)) {
                return Err(format!(
                    "`{}` comes after `{}`, which is no task of the plan",
                    task.id,
                    one_line(unknown, ID_BYTES_MAX)
                ));
            }
        }
        let mut sorted = Vec::new();
        while !open.is_empty() {
            let is_open = |id: &str| open.iter().any(|other| other.id == id);
            let place = open.iter().position(|task| !task.after().any(is_open));
            sorted.push(open.remove(
                place.ok_or_else(|| format!("these tasks come after each other: {}", cycle(&open)))?,
            ));
        }
        Ok(Draft(sorted))
    }
}

impl DraftTask {
    pub(super) fn after(&self) -> impl Iterator<Item = &str> {
        self.after.iter().flatten().map(String::as_str)
    }

    pub(super) fn priority(&self) -> Option<Priority> {
        issue_facts::priority_named(self.priority.as_deref()?)
    }

    fn check(&self, prefix: &str) -> Result<(), String> {
        let DraftTask { id, title, body, .. } = self;
        // The leader reads the lines of a task like those of any issue.
        let issue = || Issue { body: visible(&inert(body)), ..Issue::default() };
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        let mistake = if !(1..=ID_BYTES_MAX).contains(&id.len()) || !id.bytes().all(is_legal) {
            format!("needs an id of 1 to {ID_BYTES_MAX} letters, digits, `-` and `_`")
        } else if !(1..=TITLE_CHARS_MAX).contains(&title.trim().chars().count())
            || title.trim().contains(char::is_control)
        {
            format!("needs a title of one line, with at most {TITLE_CHARS_MAX} characters")
        } else if body.len() > BODY_BYTES_MAX {
            format!("has a body of more than {BODY_BYTES_MAX} bytes")
        } else if issue_facts::branch(&issue()).is_some() {
            "has a line or a heading `Branch`, which would change its target: leave that out".to_owned()
        } else if !issue_facts::named_blockers(&issue(), prefix).others.is_empty() {
            "has a `Blocked by` that names no issue of the tracker: use only `after` for the order".to_owned()
        } else if let Some(part) = hidden_part(title).or_else(|| hidden_part(&inert(body))) {
            format!("has {part}")
        } else if self.priority.is_some() && self.priority().is_none() {
            "needs the priority `low`, `normal`, `high` or `urgent`".to_owned()
        } else {
            return Ok(());
        };
        Err(format!("the task `{}` {mistake}", one_line(id, ID_BYTES_MAX)))
    }
}

/// Each of the tasks comes after another one of them.
fn cycle(open: &[DraftTask]) -> String {
    let mut path = vec![&open[0]];
    while let Some(next) =
        path.last().and_then(|last| open.iter().find(|other| last.after().any(|id| id == other.id)))
    {
        if let Some(first) = path.iter().position(|task| task.id == next.id) {
            return path[first..]
                .iter()
                .chain([&next])
                .map(|task| &*task.id)
                .collect::<Vec<&str>>()
                .join(" → ");
        }
        path.push(next);
    }
    unreachable!("a task without an open blocker would have been sorted")
}

/// Reads the value as a planner's answer, and checks that each accepted task comes after its blockers.
#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::repositories) fn fuzz_draft(tasks: Value) {
    let Ok(Draft(sorted)) = Draft::read(tasks, &[], 0, "#") else { return };
    for (place, task) in sorted.iter().enumerate() {
        assert!(task.after().all(|id| sorted[..place].iter().any(|earlier| earlier.id == id)), "{sorted:?}");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `b<a` is the task `b`, which comes after `a`.
    fn read(text: &str) -> String {
        let task = |text: &str| {
            let ids: Vec<&str> = text.split('<').collect();
            json!({"id": ids[0], "title": "T", "body": "", "after": ids[1..], "priority": null})
        };
        match Draft::read(text.split_whitespace().map(task).collect(), &["landed"], 0, "#") {
            Ok(Draft(tasks)) => tasks.into_iter().map(|task| task.id).collect(),
            Err(cause) => cause,
        }
    }

    #[test]
    fn each_task_follows_its_blockers_or_the_cause_is_named() {
        let many = (0..=TASKS_MAX).map(|index| format!("t{index} ")).collect::<String>();
        for (text, expected) in [
            ("d<b<c c<a b<a a", "acbd"),
            ("a<landed", "a"),
            ("e<a a<b b<c c<a", "these tasks come after each other: a → b → c → a"),
            ("a<a", "these tasks come after each other: a → a"),
            ("a<x", "`a` comes after `x`, which is no task of the plan"),
            ("a a", "two tasks have the id `a`"),
            ("a-->", "the task `a-->` needs an id of 1 to 40 letters, digits, `-` and `_`"),
            ("", "it has no task"),
            (&many, "it has 51 tasks, and may have 50"),
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
    }

    #[test]
    fn a_line_that_would_hold_or_redirect_a_task_goes_back_to_the_planner() {
        for (body, is_valid) in [
            ("**Branch:** `feat/a`", false),
            ("<!--\nBranch: old\n-->", false),
            ("**Blocked by:** schema", false),
            ("## Blocked by\n- T-1", false),
            ("Blocked by #7", true),
            ("Blocked by: None\n\n```\nbranch: main\n```", true),
        ] {
            let tasks = json!([{"id": "a", "title": "T", "body": body}]);
            assert_eq!(Draft::read(tasks, &[], 0, "#").is_ok(), is_valid, "{body}");
        }
    }
}
