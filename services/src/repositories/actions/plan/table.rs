//! The comments on the issue of a plan: the difference that needs an approval, the table of the tasks, and the end.

use orc_api::to_usd;
use orc_domain::{TaskChange, WorkItem};
use orc_internal::git_host::Thread;

use super::{
    super::{Failed, marker, texts::inert},
    Planning, Rows,
};
use crate::repositories::{
    comment_text::COMMAND,
    work::{
        self, issue_facts,
        standing::{Actor, Standing, owner},
    },
};

const TABLE_MARKER: &str = "<!-- orc:plan -->";
/// A table of many tasks must fit into a comment.
const TITLE_CHARS_MAX: usize = 60;

impl Planning<'_> {
    /// A new comment notifies people, unlike an edit. `kept` has the places of the tasks whose run has prevented a change.
    pub(super) async fn announce(&self, kept: &[usize]) -> Result<u64, Failed> {
        let (action, mut lines) = (self.action, Vec::new());
        let name = |number: &u64| action.settings.issue(*number).to_string();
        for (place, (task, row)) in self.plan.tasks.iter().zip(self.rows().await?).enumerate() {
            let change = match task.change {
                _ if row.is_some_and(|(item, _)| super::has_ended(&item)) => continue,
                _ if kept.contains(&place) => "Unchanged, because its agent is at work",
                Some(TaskChange::Added) => "New",
                Some(TaskChange::Rewritten) => "Changed",
                Some(TaskChange::Repeated) => "Tried again",
                Some(TaskChange::Removed) => "Removed",
                None => continue,
            };
            let after: Vec<String> = task.after.iter().map(name).collect();
            let order =
                if after.is_empty() { String::new() } else { format!(", after {}", after.join(", ")) };
            lines.extend(task.number.map(|number| format!("- {change}: {}{order}", name(&number))));
        }
        let text = match lines.is_empty() {
            true => "**orc:** The planner has changed no task.".to_owned(),
            false => format!(
                "**orc:** The plan needs an approval.\n\n{}\n\nRead these issues. You can edit, close or link them. Then comment \
                 `{COMMAND} approve`, or give the planner advice with `{COMMAND} TEXT`.",
                lines.join("\n")
            ),
        };
        action.check_wanted()?;
        Ok(action
            .place(Thread::Issue(self.number))
            .show(None, &format!("<!-- orc:plan {} -->", self.round.id), &text)
            .await?)
    }

    pub(super) async fn show_table(&mut self, rows: &Rows) -> Result<(), Failed> {
        let mut lines = vec![
            "| task | state | pull request | rounds | cost | who has to act |".to_owned(),
            "|---|---|---|--:|--:|---|".to_owned(),
        ];
        lines.extend(rows.iter().flatten().map(|(item, standing)| self.line(item, standing)));
        let all = || rows.iter().flatten().map(|(item, _)| item).chain([&self.item]);
        let note = if all().any(|item| item.has_guess) { ", which includes a guess" } else { "" };
        let (total, own) = (to_usd(all().map(WorkItem::cost).sum()), to_usd(self.item.cost()));
        let text = format!(
            "**orc:** The plan has cost ${total:.2}{note}. The planner's part is ${own:.2}.\n\n{}",
            lines.join("\n")
        );
        let (digest, known) = (issue_facts::hash(&[&text]), self.plan.table.as_ref());
        if known.is_none_or(|(_, shown)| *shown != digest) {
            self.action.check_wanted()?;
            let id = self
                .action
                .place(Thread::Issue(self.number))
                .show(known.map(|(id, _)| *id), TABLE_MARKER, &text)
                .await?;
            self.plan.table = Some((id, digest));
            self.save().await?;
        }
        Ok(())
    }

    fn line(&self, item: &WorkItem, standing: &Standing) -> String {
        let links: Vec<String> =
            item.pulls.iter().map(|pull| work::pull_link(self.action.settings, pull.number)).collect();
        let actor = match (standing.actor, owner(item)) {
            (Some(Actor::Writer), Some(login)) => format!("{}, or another writer", cell(login)),
            (Some(Actor::Writer), None) => "a writer".to_owned(),
            (Some(Actor::Reviewer), _) => "a reviewer".to_owned(),
            (Some(Actor::Approver), _) => "an approver of the cluster".to_owned(),
            (None, _) => String::new(),
        };
        let (name, tally) = (item.key.issue().map(ToString::to_string).unwrap_or_default(), item.tally());
        let (title, cost) = (cell(&item.ticket.title), to_usd(tally.spent));
        format!(
            "| {name} {title} | {} | {} | {} | ${cost:.2} | {actor} |",
            standing.phase,
            links.join(" "),
            tally.round_count
        )
    }

    pub(super) async fn announce_end(
        &self,
        landed_count: usize,
        dropped: &[&WorkItem],
    ) -> Result<(), Failed> {
        let names: Vec<String> =
            dropped.iter().filter_map(|item| item.key.issue()).map(ToString::to_string).collect();
        let text = match (landed_count, names.is_empty()) {
            (0, _) => "**orc:** All tasks are closed, and none has landed. This issue stays open.".to_owned(),
            (_, true) => "**orc:** All tasks have landed.".to_owned(),
            (_, false) => format!(
                "**orc:** All tasks have landed, except those that were closed without a merge: {}.",
                names.join(", ")
            ),
        };
        let marker = marker(&self.action.fingerprint("end"));
        self.action.check_wanted()?;
        Ok(self.action.place(Thread::Issue(self.number)).show(None, &marker, &text).await.map(drop)?)
    }
}

/// The text has no markup, link or mention, and cannot end its cell.
fn cell(text: &str) -> String {
    let line = inert(&orc_internal::commit_status::one_line(&text.replace('`', "'"), TITLE_CHARS_MAX));
    line.chars()
        .flat_map(|sign| sign.is_ascii_punctuation().then_some('\\').into_iter().chain([sign]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_stays_text_in_its_cell() {
        assert_eq!(cell("a | [b](c)\n<img> `@d`"), "a \\| \\[b\\]\\(c\\) \\<img\\> \\'\\@\u{2060}d\\'");
    }
}
