//! Describes a plan as it stands in the tracker, for its planner. People may have edited, closed or stopped its tasks.

use orc_domain::{IssueId, Plan, State, Vouch, WorkItem, WorkKey};
use orc_internal::{
    git_host::{GitHosts, Remote},
    skip_marks::JOINER,
};

use super::{
    issue_facts::{self, BLOCKED_BY, PART_OF},
    standing::{Standing, Standings},
};
use crate::{
    replica::Cluster,
    repositories::{RepositoryError, comment_text::cut},
};

pub(in crate::repositories) const START: &str = "The tracker has these tasks of the plan.";
const TEXTS_BYTES_MAX: usize = 32_000;
/// How `cut` ends a text.
const CUT: &str = "[cut]";

/// The row of a plan's task.
pub(in crate::repositories) fn task_item<'s>(
    state: &'s State,
    parent: &WorkKey,
    number: u64,
) -> Option<&'s WorkItem> {
    let id = IssueId { team: parent.issue()?.team.clone(), number };
    state
        .work_items_of_issue(&parent.repo, &id)
        .find(|item| item.link.as_ref().is_some_and(|link| link.parent == *parent))
}

/// The issues of the tasks, if the row has a plan.
pub(in crate::repositories) fn task_numbers(item: &WorkItem) -> impl Iterator<Item = u64> {
    item.plan.iter().flat_map(|plan| &plan.tasks).filter_map(|task| task.number)
}

/// People link a requirement to its tasks to see their progress. As a blocker, such a task would hold itself.
pub(in crate::repositories) fn is_own_task(item: &WorkItem, blocker: Option<u64>) -> bool {
    task_numbers(item).any(|number| Some(number) == blocker)
}

/// The row and the standing of each task, in the order of the plan.
pub(in crate::repositories) fn tasks_of(
    state: &State,
    parent: &WorkKey,
    plan: &Plan,
) -> Vec<Option<(WorkItem, Standing)>> {
    let standings = Standings::new(state);
    let rows = plan.tasks.iter().map(|task| task_item(state, parent, task.number?));
    rows.map(|item| item.map(|item| (item.clone(), standings.of(item)))).collect()
}

pub(in crate::repositories) async fn describe(
    cluster: &Cluster,
    hosts: &dyn GitHosts,
    remote: &Remote,
    parent: &WorkKey,
    plan: &Plan,
) -> Result<String, RepositoryError> {
    let (key, own) = (parent.clone(), plan.clone());
    let rows = cluster.inspect(move |state: &State| tasks_of(state, &key, &own)).await?;
    let mut text = format!(
        "{START} Answer with the whole plan. Keep the id of each task that stays, and its text unless it must change. A task \
         that has landed, is dropped or has a run does not change any more. A text that ends with {CUT} is longer in the \
         tracker, and stays whole if you repeat it as it is."
    );
    for (task, (item, standing)) in plan.tasks.iter().zip(rows).filter_map(|(task, row)| Some((task, row?))) {
        let Some(id) = item.key.issue() else { continue };
        let earlier =
            plan.tasks.iter().filter(|other| other.number.is_some_and(|number| task.after.contains(&number)));
        let after: Vec<&str> = earlier.map(|other| &*other.id).collect();
        text.push_str(&format!("\n\n- id `{}`, after {after:?}, issue {id}, {}", task.id, standing.phase));
        let Some(issue) = hosts.issue(remote, id.number).await? else { continue };
        // The planner could copy such a text into a public task.
        if issue.confidential {
            text.push_str(". Its text is confidential, and the task does not change any more");
            continue;
        }
        // In Linear, a guest can edit a task.
        let digest = issue_facts::digest(&issue);
        let is_approved = item.link.as_ref().is_some_and(|link| link.approved.as_ref() == Some(&digest));
        if remote.linear.is_some() && !is_approved && item.ticket.vouch != Vouch::Digest(digest) {
            continue;
        }
        text.push_str(&format!(": {}", issue.title.replace(JOINER, "")));
        if issue.open {
            let body = planners_text(&issue.body, parent, &task.after);
            text.push_str(&format!("\n{}", cut(&body, TEXTS_BYTES_MAX / plan.tasks.len())));
        }
    }
    Ok(text)
}

/// Leaves out the lines and characters that `orc` has added. A planner that repeated them would change the task.
pub(in crate::repositories) fn planners_text(body: &str, parent: &WorkKey, after: &[u64]) -> String {
    let mut own = Vec::new();
    if let Some(id) = parent.issue() {
        own.push(format!("{PART_OF} {id}"));
        for number in after {
            own.push(format!("{BLOCKED_BY} {}", IssueId { team: id.team.clone(), number: *number }));
        }
    }
    let is_own = |line: &str| line.starts_with("Branch: `") || own.iter().any(|own| own == line.trim_end());
    // A person who adds to a task writes below its marker.
    let lines =
        body.lines().filter(|line| !(line.starts_with("<!-- orc") && line.trim_end().ends_with("-->")));
    let kept: Vec<&str> = lines.skip_while(|line| line.trim().is_empty() || is_own(line)).collect();
    kept.join("\n").trim().replace(JOINER, "")
}

/// Whether the planner has answered what [`describe`] shows of the text `whole`.
pub(in crate::repositories) fn is_repetition(answer: &str, whole: &str) -> bool {
    let answer = answer.trim();
    answer == whole || answer.strip_suffix(CUT).is_some_and(|start| whole.starts_with(start.trim_end()))
}

#[cfg(test)]
mod tests {
    use orc_domain::WorkSubject;

    use super::*;

    #[test]
    fn a_planner_gets_the_text_below_the_marker() {
        let subject = WorkSubject::Issue(IssueId { team: None, number: 1 });
        let parent = WorkKey { repo: "shop".into(), subject, file: "plan.yaml".into() };
        let body =
            format!("Part of #1\r\n\r\nUse @{JOINER}cache.\r\n<!-- orc:task 1 a -->\r\nKeep the API.\r\n");
        assert_eq!(planners_text(&body, &parent, &[]), "Use @cache.\nKeep the API.");
    }

    #[test]
    fn a_cut_text_that_is_repeated_changes_no_task() {
        let whole = "Write it, and test it.";
        for (answer, expected) in [
            (whole, true),
            (cut(whole, 10).as_str(), true),
            ("Write it,", false),
            ("Erase it,\n[cut]", false),
        ] {
            assert_eq!(is_repetition(answer, whole), expected, "{answer}");
        }
    }
}
