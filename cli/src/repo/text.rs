//! Formats repositories, deliveries and commits for people.

use std::collections::BTreeSet;

use orc_client::wire::{DeliveryView, GitView, Page, RepoLimits, RepoLoad, RepoView, VerdictView};

use crate::{
    Failure, Out,
    args::values,
    output::{Column, column, optional_column, style, text_column, wide},
};

pub(super) const COLUMNS: [Column<RepoView>; 7] = [
    column("REPOSITORY", |repo, _| repo.name.clone()),
    column("HOST", |repo, _| repo.host.clone()),
    text_column("BRANCH", |repo, _| repo.default_branch.clone()),
    column("VERDICT", |repo, _| values::or_dash(repo.verdict.as_ref().map(|of| style::status(&of.status)))),
    optional_column("POLL", |repo, _| interval(repo.poll_ms)),
    column("LAST DELIVERY", |repo, out| last_delivery(repo.last_delivery.as_ref(), out)),
    wide("URL", |repo, _| repo.url.clone()),
];

pub(super) const VERDICT_COLUMNS: [Column<VerdictView>; 7] = [
    text_column("REF", |verdict, _| short_name(&verdict.reference).to_owned()),
    column("VERDICT", |verdict, _| style::status(&verdict.status)),
    column("COMMIT", |verdict, _| short_sha(&verdict.sha)),
    optional_column("TESTED", |verdict, _| short_sha(verdict.tested_sha.as_deref().unwrap_or_default())),
    optional_column("TITLE", |verdict, _| {
        crate::output::terminal::visible(verdict.title.as_deref().unwrap_or_default())
    }),
    text_column("FILES", |verdict, _| {
        let files = verdict.files.iter().map(|file| format!("{} {}", file.file, file.status));
        files.collect::<Vec<_>>().join(", ")
    }),
    optional_column("FAILED JOBS", |verdict, _| {
        let jobs = verdict.files.iter().flat_map(|file| &file.failed_jobs);
        let shown = jobs.map(|job| format!("{} {}", job.name, job.url.as_deref().unwrap_or_default()));
        crate::output::terminal::visible(&shown.collect::<Vec<_>>().join(", "))
    }),
];

const DELIVERY_COLUMNS: [Column<DeliveryView>; 8] = [
    column("RECEIVED", |delivery, out| values::time(Some(delivery.received_at), out)),
    column("SOURCE", |delivery, _| delivery.source.clone()),
    optional_column("EVENT", |delivery, _| delivery.event.clone().unwrap_or_default()),
    optional_column("REF", |delivery, _| short_reference(delivery).to_owned()),
    optional_column("COMMIT", |delivery, _| short_sha(delivery.sha.as_deref().unwrap_or_default())),
    column("RESULT", |delivery, _| delivery.result.clone()),
    text_column("DETAIL", |delivery, _| {
        delivery.runs.iter().chain(&delivery.reason).cloned().collect::<Vec<_>>().join(", ")
    }),
    wide("ID", |delivery, _| delivery.id.clone()),
];

pub(crate) fn deliveries(out: &Out, page: &Page<DeliveryView>) -> Result<(), Failure> {
    out.page(page, &DELIVERY_COLUMNS, |delivery| delivery.id.clone())
}

pub(crate) fn last_delivery(delivery: Option<&DeliveryView>, out: &Out) -> String {
    values::or_dash(
        delivery.map(|last| format!("{}, {}", last.result, values::time(Some(last.received_at), out))),
    )
}

pub(super) fn details(repo: &RepoView, out: &Out) -> String {
    let grants = &repo.grants;
    let workers: Vec<String> = grants.workers.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let on = |is_on: bool| if is_on { "on" } else { "" }.to_owned();
    let rows = [
        ("host", repo.host.clone()),
        ("default branch", repo.default_branch.clone()),
        ("verdict", repo.verdict.as_ref().map(verdict_line).unwrap_or_default()),
        ("", repo.verdict.as_ref().and_then(|verdict| verdict.reason.clone()).unwrap_or_default()),
        ("badge", repo.badge_url.clone().unwrap_or_default()),
        ("public runs", on(repo.public)),
        ("tracker", repo.tracker.clone().unwrap_or_default()),
        ("agent fork", repo.agent_fork.clone().unwrap_or_default()),
        ("CI secrets", if repo.share_ci_secrets { "shared with agents" } else { "" }.to_owned()),
        ("trusted tags", repo.tags.join(", ")),
        ("hook", repo.hook_url.clone().unwrap_or_default()),
        ("poll", interval(repo.poll_ms)),
        ("notifications", on(repo.notifies)),
        ("workers", workers.join(", ")),
        ("state keys", grants.state.join(", ")),
        ("events", grants.events.join(", ")),
        ("workflows", grants.workflows.join(", ")),
        ("actions", grants.actions.join(", ")),
        ("messages", on(grants.messages)),
        ("submodules", grants.submodules.join(", ")),
        ("running tasks", load(repo, |limits| &limits.running_tasks, 1)),
        ("active runs", load(repo, |limits| &limits.active_runs, 1)),
        ("live runs", load(repo, |limits| &limits.live_runs, 1)),
        ("definition MiB", load(repo, |limits| &limits.definition_bytes, 1 << 20)),
        ("fork timeout", interval(repo.fork_timeout_ms)),
        ("last delivery", last_delivery(repo.last_delivery.as_ref(), out)),
    ];
    let mut text = format!("{}  {}", style::bold(&repo.name), repo.url);
    let schedules = repo.schedules.iter().map(|one| {
        let next =
            if one.paused { "paused".to_owned() } else { format!("next {}", values::or_dash(one.next)) };
        ("schedule", format!("{}  {} {}, {next}", one.name, one.cron, one.timezone))
    });
    let given = rows.into_iter().chain(schedules).filter(|(_, value)| !value.is_empty());
    text.extend(given.map(|(name, value)| format!("\n  {name:<16}{value}")));
    text
}

/// Such as `3 of 50; forks 25 of 25 (full)`.
fn load(repo: &RepoView, select: fn(&RepoLimits) -> &RepoLoad, unit: u64) -> String {
    let (Some(own), Some(forks)) = (&repo.limits, &repo.fork_limits) else { return String::new() };
    let [own, forks] = [own, forks].map(select).map(|load| {
        let full = if load.used >= load.max { " (full)" } else { "" };
        format!("{} of {}{full}", load.used.div_ceil(unit), load.max.div_ceil(unit))
    });
    format!("{own}; forks {forks}")
}

/// The distinct reasons for the verdict `none`, as notes.
pub(super) fn verdict_notes<'a>(verdicts: impl Iterator<Item = &'a VerdictView>) -> BTreeSet<String> {
    verdicts.filter_map(|verdict| verdict.reason.as_ref()).map(|reason| format!("note: {reason}")).collect()
}

fn verdict_line(verdict: &VerdictView) -> String {
    let tested = verdict.tested_sha.as_deref().map(|sha| format!(", last tested at {}", short_sha(sha)));
    format!("{} at {}{}", style::status(&verdict.status), short_sha(&verdict.sha), tested.unwrap_or_default())
}

/// Says what a manual start has done.
pub(super) fn outcome(repo: &str, delivery: &DeliveryView) -> String {
    let at = delivery.sha.as_deref().map(|sha| format!(" at {}", short_sha(sha))).unwrap_or_default();
    let commit = format!("{}{at}", short_reference(delivery));
    let reason = delivery.reason.as_deref().unwrap_or(&delivery.result);
    if !delivery.runs.is_empty() {
        format!("{commit} started {}", delivery.runs.join(", "))
    } else if delivery.result == "pending" {
        format!("there is no run yet, because the host is slow: see `orc repo deliveries {repo}`")
    } else {
        format!("{commit} started no run: {reason}")
    }
}

/// One line about the commit of a run.
pub(crate) fn commit(git: &GitView) -> String {
    let place = match git.pr {
        Some(number) if git.fork => format!("#{number} from a fork or an agent"),
        Some(number) => format!("#{number}"),
        None => values::or_dash(git.tag.as_ref().or(git.branch.as_ref())),
    };
    // The run of an issue only begins at this commit, and has the issue as its title.
    if git.event == "issue" {
        return format!("{} {place} at {}", git.repo, short_sha(&git.sha));
    }
    format!("{} {place} at {} by {}: {}", git.repo, short_sha(&git.sha), git.author, git.message)
}

fn interval(length_ms: Option<u64>) -> String {
    length_ms.map(|millis| values::millis(Some(millis))).unwrap_or_default()
}

fn short_reference(delivery: &DeliveryView) -> &str {
    short_name(delivery.reference.as_deref().unwrap_or_default())
}

fn short_name(full: &str) -> &str {
    full.strip_prefix("refs/heads/").or_else(|| full.strip_prefix("refs/")).unwrap_or(full)
}

pub(crate) fn short_sha(sha: &str) -> String {
    sha.chars().take(7).collect()
}
