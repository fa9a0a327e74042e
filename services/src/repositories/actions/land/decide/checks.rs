//! Decides whether the head of a landing has all results that it needs. A commit without statuses looks green, although
//! its tests may only be late, so time never replaces a result. See decision 116.

use orc_internal::git_host::{HostKind, StatusPlace, WorkflowRun};

use super::{
    super::{
        facts::{Facts, Request, need},
        step::{Decided, Expected, Query},
    },
    Decider,
};
use crate::repositories::{
    host_ci::{
        checks::{Checks, NOT_STARTED, is_among},
        namesakes,
    },
    is_of_agent,
};

pub(super) enum Missing {
    /// The status of a `pullRequest` file.
    Own(String),
    /// A check that the host's rules or the step's `checks` require.
    Required(String),
    /// A check that another system has given an earlier head.
    Earlier(String),
    /// The file of a workflow of the host.
    Workflow(String),
    /// The file of a workflow whose results the token cannot tell from others.
    Namesake(String),
    /// A check or a workflow that an earlier head has failed.
    Repair(String),
    AnyResult,
    AnyPass,
}

impl Decider<'_> {
    /// All present checks are green. `is_current` tells whether the head contains the tip.
    pub(super) fn missing_result(&self, is_current: bool) -> Decided<Option<Missing>> {
        let (facts @ Facts { known, patterns, .. }, ask) = (self.facts, Query::Expected);
        let checks = facts.checks(&facts.head)?;
        let lacks = |name: &str| checks.statuses.iter().all(|status| status.name != name);
        let mut missing = Vec::from_iter(
            self.own_statuses(is_current)?.into_iter().filter(|name| lacks(name)).map(Missing::Own),
        );
        let by_host = need(known.required.as_ref(), ask(Expected::Required))?;
        // The host enforces a check that the token cannot see.
        let is_visible = by_host.iter().all(|pattern| checks.has(pattern)) || !self.hides_checks()?;
        let required = by_host.iter().filter(|_| is_visible).chain(&patterns.require);
        missing.extend(required.filter(|pattern| !checks.has(pattern)).cloned().map(Missing::Required));
        let heads = self.earlier_heads()?;
        let earlier: Vec<&Checks> = heads.iter().map(|sha| facts.checks(sha)).collect::<Result<_, _>>()?;
        let names = earlier.iter().flat_map(|checks| checks.foreign_names());
        missing.extend(names.filter(|name| lacks(name)).map(|name| Missing::Earlier(name.to_owned())));
        let absent = need(known.absent.as_ref(), ask(Expected::Absent))?;
        let awaited = absent.iter().filter(|workflow| checks.awaits(workflow, &earlier));
        // Such a run has a workflow's name in place of its file, and may be the awaited one.
        let is_unassigned = |run: &WorkflowRun| !run.file.ends_with(".yml") && !run.file.ends_with(".yaml");
        let may_be_hidden = facts.host == HostKind::Gitea && checks.runs().iter().any(is_unassigned);
        let kind = if may_be_hidden { Missing::Namesake } else { Missing::Workflow };
        let hidden = need(known.namesakes.as_ref(), ask(Expected::Namesakes))?;
        missing.extend(hidden.iter().cloned().map(Missing::Namesake));
        missing.extend(awaited.map(|workflow| kind(workflow.file.clone())));
        if let Some(reviewed) = self.ledger.heads.first() {
            let unlisted = checks.unlisted_since(facts.checks(reviewed)?, absent);
            missing.extend(unlisted.map(|file| Missing::Workflow(file.to_owned())));
        }
        missing.extend(self.unrepaired(&heads, &earlier, checks).into_iter().map(Missing::Repair));

        let waivers = need(known.waivers.as_ref(), ask(Expected::Waivers))?;
        let is_waived = |name| is_among(&patterns.ignore, name) || is_among(waivers, name);
        let first = missing.iter().position(|missing| !missing.name().is_some_and(is_waived));
        Ok(match first {
            Some(place) => Some(missing.swap_remove(place)),
            None if checks.statuses.is_empty() => Some(Missing::AnyResult),
            None => (!checks.has_pass()).then_some(Missing::AnyPass),
        })
    }

    fn own_statuses(&self, is_current: bool) -> Decided<Vec<String>> {
        let facts @ Facts { head, tip, .. } = self.facts;
        let mut files = facts.tests(tip)?.to_vec();
        if !is_of_agent(&self.proposal.request) {
            // A person's commit runs its own files.
            files.retain(|_| is_current);
            files.extend_from_slice(facts.tests(head)?);
        } else if !is_current && !files.is_empty() {
            // A newer file of the tip has set no status.
            let earlier = facts.tests(if self.ledger.base.is_empty() { head } else { &self.ledger.base })?;
            files.retain(|path| earlier.contains(path));
        }
        Ok(files.iter().map(|path| self.status_of(path)).collect())
    }

    /// A failure outlasts a commit that does not start its check. That is so for each merge of the target, and for any
    /// commit if the `paths` of a push decide.
    fn unrepaired(&self, heads: &[&String], earlier: &[&Checks], own: &Checks) -> Vec<String> {
        let mut names = Vec::new();
        for (place, (sha, checks)) in heads.iter().zip(earlier).enumerate() {
            for red in checks.red().filter(|red| !red.name.starts_with("orc/")) {
                let run = checks.run_of(red);
                let lasts = self.ledger.heads.contains(sha) || run.is_some_and(|run| run.event == "push");
                let mut later = earlier[place + 1..].iter().copied().chain([own]);
                if lasts && !later.any(|later| checks.is_repaired_in(red, later)) {
                    names.push(run.map_or(&red.name, |run| &run.file).clone());
                }
            }
        }
        names
    }

    /// The earlier heads that the landing knows, oldest first.
    fn earlier_heads(&self) -> Decided<Vec<&String>> {
        let facts @ Facts { head, tip, .. } = self.facts;
        let reviewed = self.ledger.heads.first();
        let mut commits = Vec::new();
        for past in self.ledger.past_heads.iter().filter(|past| *past != head) {
            // The host may have deleted a commit that a forced push has dropped.
            if Some(past) == reviewed || facts.may_contain(past, head)?.is_some() {
                commits.push(past);
            }
        }
        if let Some(reviewed) = reviewed.filter(|reviewed| *reviewed != head && !commits.contains(reviewed)) {
            commits.insert(commits.len().min(1), reviewed);
        }
        // No ledger has followed a person's pull request before its command.
        if let Request::Command(command) = &facts.request
            && let Some(parent) = facts.parents(&command.commit)?.first()
            && !facts.contains(tip, parent)?
        {
            commits.insert(0, parent);
        }
        Ok(commits)
    }

    pub(super) fn hides_checks(&self) -> Decided<bool> {
        need(self.facts.known.hides_checks, Query::Expected(Expected::HidesChecks))
    }

    /// The name of the status that a `pullRequest` file sets.
    pub(super) fn status_of(&self, path: &str) -> String {
        let (sha, file) = (self.facts.head.clone(), path.to_owned());
        StatusPlace { sha, file, reference: None, pull_request: Some(self.number()) }.context()
    }
}

impl Missing {
    fn name(&self) -> Option<&str> {
        match self {
            Missing::Own(name)
            | Missing::Required(name)
            | Missing::Earlier(name)
            | Missing::Repair(name)
            | Missing::Namesake(name)
            | Missing::Workflow(name) => Some(name),
            Missing::AnyResult | Missing::AnyPass => None,
        }
    }

    /// Follows "because".
    pub(super) fn describe(&self, target: &str) -> String {
        let waiver =
            format!("If none will come, add that name to `checks.ignore` of `repo.land` on {target}");
        match self {
            Missing::Own(name) => format!("it has no result of `{name}` yet"),
            Missing::Required(name) => format!("it has no result of `{name}` yet, which is required"),
            Missing::Earlier(name) => format!(
                "it has no result of `{name}` yet, which an earlier commit had. That system may be slow, or may test \
                 a pull request only once. {waiver}"
            ),
            Missing::Workflow(name) => format!("it has no result of `{name}` yet. {NOT_STARTED}. {waiver}"),
            Missing::Namesake(name) => namesakes::describe(name),
            Missing::Repair(name) => format!(
                "it has no result of `{name}` yet, which an earlier commit has failed. If the newer commits do not start \
                 it, run it again on that commit, or push a fix. {waiver}"
            ),
            Missing::AnyResult => {
                "no test has reported a result. If the repository has no CI, add a file with the \
                trigger `pullRequest`, or merge by hand"
                    .to_owned()
            }
            Missing::AnyPass => {
                "all its checks were skipped, so nothing has tested it: merge it by hand".to_owned()
            }
        }
    }
}
