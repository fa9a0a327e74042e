//! Lists the work of agents for the API, and adds up its figures. Both read only the state.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_api::{AgentFigures, AgentPullRequest, AgentTotals, AgentWork, Page, to_usd};
use orc_domain::{
    Priority, Repository, RoundCause, State, Tally, Text, Timestamp, WorkItem, WorkOutcome, WorkSubject,
};

use super::{
    pull_url,
    standing::{Standings, owner},
};
use crate::render::time;

pub struct WorkFilter<F> {
    /// Selects the repositories.
    pub allows: F,
    pub now: Timestamp,
    /// The default is 30 days.
    pub since: Option<Duration>,
    pub plan: Option<u64>,
    pub needs_person: bool,
}

#[derive(Default)]
struct Sum {
    tally: Tally,
    ended: u32,
    landed: u32,
    has_guess: bool,
}

impl<F: Fn(&Repository) -> bool> WorkFilter<F> {
    fn rows<'s>(&self, state: &'s State) -> impl Iterator<Item = (&'s Repository, &'s WorkItem)> {
        let repositories = state.repositories.iter().map(|(_, row)| row).filter(|row| (self.allows)(row));
        repositories.flat_map(|row| state.work_items_of(&row.name).map(move |item| (row, item)))
    }

    fn is_listed(&self, item: &WorkItem) -> bool {
        item.is_unfinished() || self.is_recent(item)
    }

    fn is_recent(&self, item: &WorkItem) -> bool {
        self.now.since(item.active_at) <= self.since.unwrap_or(Duration::from_hours(30 * 24))
    }
}

/// The newest work comes first. A cursor is the place of the last row, so new rows do not move a page.
pub fn list(
    state: &State,
    filter: &WorkFilter<impl Fn(&Repository) -> bool>,
    cursor: Option<&str>,
    limit: usize,
) -> Page<AgentWork> {
    let standings = Standings::new(state);
    let is_wanted = |&(row, item): &(&Repository, &WorkItem)| {
        let is_selected = match filter.plan.map(|number| row.settings.issue(number)) {
            Some(id) => [Some(&item.key), item.link.as_ref().map(|link| &link.parent)]
                .into_iter()
                .flatten()
                .any(|key| key.issue() == Some(&id)),
            None => filter.is_listed(item),
        };
        is_selected && (!filter.needs_person || standings.of(item).actor.is_some())
    };
    let place = |item: &WorkItem| format!("{:016} {}", item.created_at.0, item.key.text());
    let mut rows: Vec<_> =
        filter.rows(state).filter(is_wanted).map(|(row, item)| (place(item), row, item)).collect();
    let total = Some(rows.len() as u64);
    rows.retain(|(place, ..)| cursor.is_none_or(|cursor| place.as_str() < cursor));
    rows.sort_by(|one, other| other.0.cmp(&one.0));
    let next_cursor = (rows.len() > limit).then(|| rows[limit - 1].0.clone());
    let items = rows.iter().take(limit).map(|(_, row, item)| view(row, item, &standings)).collect();
    Page { items, next_cursor, total, total_is_exact: Some(true) }
}

fn view(row: &Repository, item: &WorkItem, standings: &Standings<'_>) -> AgentWork {
    let (mut view, standing, tally, ticket) =
        (AgentWork::default(), standings.of(item), item.tally(), &item.ticket);
    let kind;
    (kind, view.name, view.number, view.url) = match &item.key.subject {
        WorkSubject::Issue(id) => (
            "issue",
            id.to_string(),
            Some(id.number),
            Some(ticket.url.to_string()).filter(|url| !url.is_empty()),
        ),
        WorkSubject::PullRequest(number) => {
            ("pullRequest", format!("#{number}"), Some(*number), Some(pull_url(&row.settings, *number)))
        }
        WorkSubject::Commit(sha) => ("commit", format!("{sha:.12}"), None, None),
    };
    (view.repo, view.file, view.kind) = (row.name.to_string(), item.key.file.to_string(), kind.to_owned());
    (view.title, view.phase, view.reason) =
        (ticket.title.to_string(), standing.phase.to_owned(), standing.reason);
    view.actor = standing.actor.map(|actor| actor.name().to_owned());
    view.owner = owner(item).map(str::to_owned);
    view.priority = Priority::ALL
        .into_iter()
        .find(|(level, _)| Some(*level) == ticket.priority)
        .map(|(_, name)| name.to_owned());
    view.run_id = item.run.as_ref().map(|run| run.id.to_string());
    for pull in &item.pulls {
        let mut shown = AgentPullRequest::default();
        let state = if pull.merged_as.is_some() {
            "merged"
        } else if pull.is_closed {
            "closed"
        } else {
            "open"
        };
        (shown.number, shown.url, shown.state) =
            (pull.number, pull_url(&row.settings, pull.number), state.to_owned());
        view.pull_requests.push(shown);
    }
    (view.rounds, view.cost_usd, view.waste_usd) =
        (tally.round_count, to_usd(tally.spent), to_usd(tally.wasted));
    view.is_cost_guessed = item.has_guess;
    view.blockers = ticket.blockers.iter().map(|blocker| blocker.name.to_string()).collect();
    view.parent = item.link.as_ref().and_then(|link| link.parent.issue()).map(|id| id.number);
    view.tasks = item.plan.iter().flat_map(|plan| &plan.tasks).filter_map(|task| task.number).collect();
    view.active_at = time(item.active_at);
    view
}

/// The work that the figures count. The rows are shared, so the caller adds them up without holding the state.
pub fn counted(state: &State, filter: &WorkFilter<impl Fn(&Repository) -> bool>) -> Vec<Arc<WorkItem>> {
    let rows = filter.rows(state).filter(|(_, item)| item.run.is_some() && filter.is_recent(item));
    rows.filter_map(|(_, item)| state.work_items.share(&item.key.text())).collect()
}

pub fn figures(items: &[Arc<WorkItem>]) -> AgentFigures {
    let grouped = |name: fn(&WorkItem) -> String| -> Vec<AgentTotals> {
        let named = |(name, mut totals): (String, AgentTotals)| {
            totals.name = name;
            totals
        };
        totals_by(items, name).into_iter().map(named).collect()
    };
    let mut figures = AgentFigures::default();
    figures.total = grouped(|_| String::new()).pop().unwrap_or_default();
    figures.by_repo = grouped(|item| item.key.repo.to_string());
    figures.by_file = grouped(|item| format!("{}/{}", item.key.repo, item.key.file));
    figures.by_model = grouped(|item| main_model(item).to_owned());
    figures.by_day = grouped(|item| format!("{:.10}", time(item.active_at).to_string()));
    figures
}

/// The totals have no names.
pub(crate) fn totals_by<'a, K: Ord>(
    items: &'a [Arc<WorkItem>],
    group: impl Fn(&'a WorkItem) -> K,
) -> BTreeMap<K, AgentTotals> {
    let mut sums = BTreeMap::<K, Sum>::new();
    for item in items {
        sums.entry(group(item)).or_default().add(item, &item.tally());
    }
    sums.into_iter().map(|(key, sum)| (key, sum.into_view())).collect()
}

/// The model that has cost most. It is empty if none is known.
pub(crate) fn main_model(item: &WorkItem) -> &str {
    item.spent.iter().max_by_key(|(_, amount)| **amount).map_or("", |(model, _)| model)
}

/// Counts the listed work that waits for a person, by its file and by who has to act.
pub(crate) fn count_waiting(
    state: &State,
    filter: &WorkFilter<impl Fn(&Repository) -> bool>,
) -> BTreeMap<(Text, &'static str), u32> {
    let (standings, mut counts) = (Standings::new(state), BTreeMap::new());
    for (_, item) in filter.rows(state).filter(|(_, item)| filter.is_listed(item)) {
        if let Some(actor) = standings.of(item).actor {
            *counts.entry((item.key.file.clone(), actor.name())).or_default() += 1;
        }
    }
    counts
}

impl Sum {
    fn add(&mut self, item: &WorkItem, other: &Tally) {
        let outcome = item.outcome().filter(|_| item.run.as_ref().is_some_and(|run| run.lands));
        self.ended += u32::from(outcome.is_some());
        self.landed += u32::from(outcome == Some(WorkOutcome::Landed));
        self.has_guess |= item.has_guess;
        let own = &mut self.tally;
        (own.spent, own.wasted) =
            (own.spent.saturating_add(other.spent), own.wasted.saturating_add(other.wasted));
        own.round_count += other.round_count;
        own.merge_count += other.merge_count;
        own.first_review_count += other.first_review_count;
        for (cause, count) in &other.rounds_by_cause {
            *own.rounds_by_cause.entry(*cause).or_default() += count;
        }
    }

    fn into_view(self) -> AgentTotals {
        let (mut view, Sum { tally, ended, landed, has_guess }) = (AgentTotals::default(), self);
        (view.ended, view.landed, view.is_cost_guessed) = (ended, landed, has_guess);
        view.merge_rate = (ended > 0).then(|| f64::from(landed) / f64::from(ended));
        (view.merges, view.merges_at_first_review, view.rounds) =
            (tally.merge_count, tally.first_review_count, tally.round_count);
        (view.cost_usd, view.waste_usd) = (to_usd(tally.spent), to_usd(tally.wasted));
        view.cost_per_merge_usd = tally.spent.checked_div(tally.merge_count.into()).map(to_usd);
        let named = |(cause, count)| {
            let name = match cause {
                RoundCause::RedTest => "redTest",
                RoundCause::Conflict => "conflict",
                RoundCause::Review => "review",
                RoundCause::ReviewAgent => "reviewAgent",
                RoundCause::Plan => "plan",
            };
            (name.to_owned(), count)
        };
        view.rounds_by_cause = tally.rounds_by_cause.into_iter().map(named).collect();
        view
    }
}

#[cfg(test)]
mod tests {
    use orc_domain::{IssueId, RunId, RunStatus, WorkKey, WorkPull, WorkRun};
    use uuid::Uuid;

    use super::*;

    const DAY_MS: u64 = 86_400_000;

    /// Work that has ended on this day of 1970, counted from 0.
    fn ended(file: &str, day: u64, spent: &[(&str, u64)], is_merged: bool) -> Arc<WorkItem> {
        let subject = WorkSubject::Issue(IssueId { team: None, number: 1 });
        let key = WorkKey { repo: "shop".into(), subject, file: file.into() };
        let mut item = WorkItem::new(key, Timestamp(day * DAY_MS));
        item.run = Some(WorkRun {
            id: RunId(Uuid::nil()),
            previous: None,
            lands: file != "plan",
            takes_advice: true,
            digest: "".into(),
            end: Some(RunStatus::Completed),
        });
        item.spent = spent.iter().map(|(model, dollars)| ((*model).into(), dollars * 1_000_000)).collect();
        item.pulls.push(WorkPull { merged_as: is_merged.then(|| "f91c737".into()), ..WorkPull::default() });
        Arc::new(item)
    }

    #[test]
    fn failures_and_plans_count_towards_the_cost_of_a_merge() {
        let items = [
            ended("issue", 0, &[("large", 3), ("small", 1)], true),
            ended("issue", 1, &[("small", 2)], false),
            ended("plan", 1, &[("large", 1)], false),
        ];
        let AgentFigures { total, by_file, by_model, by_day, .. } = figures(&items);
        assert_eq!(
            (total.merge_rate, total.cost_per_merge_usd, total.waste_usd),
            (Some(0.5), Some(7.0), 2.0)
        );
        let costs = |groups: Vec<AgentTotals>| {
            groups.iter().map(|group| format!("{} {}", group.name, group.cost_usd)).collect::<Vec<_>>()
        };
        assert_eq!(costs(by_file), ["shop/issue 6", "shop/plan 1"]);
        assert_eq!(costs(by_model), ["large 5", "small 2"]);
        assert_eq!(costs(by_day), ["1970-01-01 4", "1970-01-02 3"]);
    }

    #[test]
    fn there_are_no_ratios_without_work() {
        let total = figures(&[]).total;
        assert_eq!((total.merge_rate, total.cost_per_merge_usd), (None, None));
    }
}
