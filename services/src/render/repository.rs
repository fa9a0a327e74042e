//! Converts repositories, their files and deliveries, and the commits of runs to the bodies of the API.

use std::collections::BTreeMap;

use orc_api::{
    DeliveryView, GitView, Millis, Raw, RepoFileView, RepoLimits, RepoLoad, RepoScheduleView, RepoView,
};
use orc_domain::{
    Delivery, FileSchedule, GitOrigin, HostKind, Intake, Repository, Resource, RuleChange, Run, Share, State,
    Text,
};
use orc_workflow::definition::{Compiled, DefinitionErrors};

use super::{texts, time};
use crate::replica::Cluster;

pub fn view(row: &Repository, last: Option<&Delivery>) -> RepoView {
    let (settings, grants) = (&row.settings, &row.settings.grants);
    let mut view = RepoView::default();
    view.name = row.name.to_string();
    view.url = settings.url.to_string();
    view.host = settings.host.name().into();
    view.default_branch = settings.default_branch.to_string();
    view.hook_url = settings.hook_url.as_deref().map(str::to_owned);
    view.poll_ms = settings.poll.map(|interval| Millis::from(interval).0);
    view.notifies = settings.notifies;
    view.agent_fork = settings.agent_fork.as_ref().map(|fork| fork.path.to_string());
    view.tracker = settings.linear.as_ref().map(|team| format!("linear:{}", team.key));
    view.share_ci_secrets = settings.shares_secrets_with_agents;
    view.public = settings.has_public_runs;
    view.tags = texts(&settings.trusted_tags);
    view.grants.workers = super::labels(&grants.workers);
    view.grants.state = texts(&grants.state);
    view.grants.events = texts(&grants.events);
    view.grants.workflows = texts(&grants.workflows);
    view.grants.actions = texts(&grants.actions);
    view.grants.messages = grants.messages;
    view.grants.submodules = texts(&grants.submodules);
    view.created_at = time(row.created_at);
    view.last_delivery = last.map(delivery);
    view
}

pub fn add_limits(view: &mut RepoView, state: &State, row: &Repository) {
    if state.has(RuleChange::RepositoriesHaveShares) {
        [view.limits, view.fork_limits] = [false, true]
            .map(|is_of_forks| Some(limits(state, &Share { repo: row.name.clone(), is_of_forks })));
        view.fork_timeout_ms = Some(Millis::from(row.settings.limits.fork_timeout_max()).0);
    }
}

fn limits(state: &State, share: &Share) -> RepoLimits {
    let mut view = RepoLimits::default();
    [view.running_tasks, view.active_runs, view.live_runs, view.definition_bytes] =
        Resource::ALL.map(|resource| {
            let (load, mut view) = (state.load(share, resource), RepoLoad::default());
            (view.used, view.max) = (load.used, load.max);
            view
        });
    view
}

pub fn file(row: &Repository, path: &Text, compiled: &Result<Compiled, DefinitionErrors>) -> RepoFileView {
    let mut view = RepoFileView::default();
    (view.file, view.workflow) = (path.to_string(), workflow_name(row, path));
    match compiled {
        Ok(Compiled { definition, .. }) => {
            let mut fields: BTreeMap<String, Raw> =
                serde_json::from_str(definition.source.as_str()).unwrap_or_default();
            view.title = Some(definition.name.to_string());
            view.inputs = fields.remove("inputs");
        }
        Err(errors) => view.error = Some(errors.to_string()),
    }
    view
}

pub fn schedule(row: &Repository, intake: &Intake, schedule: &FileSchedule) -> RepoScheduleView {
    let mut view = RepoScheduleView::default();
    view.file = schedule.key.path.to_string();
    view.workflow = workflow_name(row, &schedule.key.path);
    view.id = schedule.key.trigger.to_string();
    view.cron = schedule.cron.to_string();
    view.timezone = schedule.timezone.to_string();
    view.overlap = schedule.overlap.name().into();
    view.name = schedule.key.name(&row.name).to_string();
    view.paused = intake.paused_schedules.contains(&schedule.key);
    view.next = Some(schedule.next.instant).filter(|instant| !view.paused && instant.0 != u64::MAX).map(time);
    view.last_run_id = schedule.last_run.map(|run| run.to_string());
    view
}

fn workflow_name(row: &Repository, path: &Text) -> String {
    GitOrigin { repo: row.name.clone(), path: path.clone(), ..GitOrigin::default() }
        .workflow_name()
        .to_string()
}

pub fn delivery(row: &Delivery) -> DeliveryView {
    let mut view = DeliveryView::default();
    view.id = row.id.to_string();
    view.received_at = time(row.received_at);
    view.source = row.via.name().into();
    view.event = row.event.as_deref().map(str::to_owned);
    view.reference = row.reference.as_deref().map(str::to_owned);
    view.sha = row.sha.as_deref().map(str::to_owned);
    view.result = row.result.name().into();
    view.reason = row.reason.as_deref().map(str::to_owned);
    view.runs = row.runs.iter().map(ToString::to_string).collect();
    view
}

/// The commit of a run. It has links only while its repository is connected.
pub fn git(cluster: &Cluster, run: &Run) -> Option<GitView> {
    let git = run.origin.git.as_deref()?;
    let mut view = GitView::default();
    view.repo = git.repo.to_string();
    view.file = git.path.to_string();
    view.event = git.event.name().into();
    view.sha = git.sha.to_string();
    view.branch = git.branch.as_deref().map(str::to_owned);
    view.tag = git.tag.as_deref().map(str::to_owned);
    view.pr = git.pr;
    view.base = git.base.as_deref().map(str::to_owned);
    view.base_sha = git.target.as_deref().map(str::to_owned);
    view.author = git.author.to_string();
    view.message = git.message.lines().next().unwrap_or_default().into();
    view.fork = git.is_shown_as_fork();
    view.trust = git.trust.name().into();
    if let Some(row) = cluster.repository(&git.repo).filter(|row| git.is_of(row)) {
        let (commits, requests) = match row.settings.host {
            HostKind::Git => return Some(view),
            HostKind::Gitea => ("commit", "pulls"),
            HostKind::GitHub => ("commit", "pull"),
            HostKind::GitLab => ("-/commit", "-/merge_requests"),
        };
        view.commit_url = Some(format!("{}/{commits}/{}", row.settings.url, git.sha));
        view.pr_url = git.pr.map(|number| format!("{}/{requests}/{number}", row.settings.url));
    }
    Some(view)
}
