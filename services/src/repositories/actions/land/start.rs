//! Reads the facts with which each attempt begins: the branches, the pull request and its ledger.

use orc_domain::{GitEvent, Role};
use orc_internal::{
    git_host::{HostError, Proposal, QueueRequest},
    json_text,
    skip_marks::disarm,
};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::{
    super::{Action, Failed, HOST_REFUSED, WorkerReport, pull_request::TITLE_CHARS_MAX, texts::inert},
    Arguments, Landing,
    commands::is_left_to_agent,
    facts::{Answers, Change, Facts, Known, Report, Request, Round},
    ledger::{Ledger, STATE_START, Signer},
    notes::Note,
    unreadable,
};
use crate::repositories::{
    comment_text::cut,
    is_of_agent, reference,
    work::{self, standing},
};

const ANSWER_BYTES_MAX: usize = 40_000;
const TITLE_DEFAULT: &str = "Apply an agent's change";

/// The part of the facts that differs between a round and a command.
struct Subject<'a> {
    request: Request,
    round: String,
    branch: String,
    target: &'a str,
}

impl Action<'_> {
    pub(super) async fn start_round(
        &self,
        change: Change,
        arguments: Arguments,
        report: WorkerReport,
    ) -> Result<Landing<'_>, Failed> {
        let (branch, target) =
            (self.branch(arguments.branch.clone()).await?, &self.target_of_change().await?);
        let item = self.work_item().await?;
        let parent = match &item {
            Some(item) => work::parent_of(self.cluster, item).await.map_err(super::unreadable)?,
            None => None,
        };
        let round = self.fingerprint(&json!([self.roles, change.base, change.tree]).to_string());
        let index_of = |role: &Role| if let Role::Round { index, .. } = role { *index } else { 0 };
        let request = Request::Round(Round {
            change,
            index: self.roles.iter().map(index_of).sum(),
            title: self.title(arguments.title.as_deref()),
            issue: self.own_issue(),
            step: format!("{}.{}", self.runs[0].block, self.task.id.step().map_or(0, |(_, step)| step)),
            is_repair: self.git.event == GitEvent::Failure,
            // A merge closes the issue, so the pull request is read after it.
            is_wanted: match &item {
                // Each read counts towards Linear's limit. The step reads the issue before a round or a merge.
                Some(item) if self.remote.linear.is_some() => !item.ticket.is_closed,
                _ => self.closed_issue().await?.is_none(),
            },
            obstacle: item
                .as_ref()
                .and_then(|item| standing::obstacle(item, &item.ticket))
                .or_else(|| standing::obstacle_of_plan(parent.as_ref()?)),
            first_seconds: self.runs.last().map_or(0, |top| top.age().at.0 / 1000),
            seconds: self.task.created_at.0 / 1000,
        });
        let mut landing = self.start(Subject { request, round, branch, target }, &arguments, report).await?;
        landing.item = item;
        landing.facts.proposal = landing.find().await?;
        if landing.facts.proposal.is_some() {
            landing.find_ledger().await?;
        }
        Ok(landing)
    }

    /// `None` if the landing of an agent follows the pull request, and so reads the command itself.
    pub(super) async fn start_command(
        &self,
        arguments: Arguments,
        report: WorkerReport,
    ) -> Result<Option<Landing<'_>>, Failed> {
        let (number, command) = self.command()?;
        if self.follows_earlier_command(number).await? {
            return Err(self.paused(&format!("#{number} is in the queue for an earlier command")));
        }
        let proposal = self.hosts.proposal(&self.remote, number).await?;
        if is_left_to_agent(self.cluster, self.ci(), self.git.repo_id, &proposal).await.map_err(unreadable)? {
            return Ok(None);
        }
        let subject = Subject {
            request: Request::Command(command),
            round: self.fingerprint("command"),
            branch: proposal.request.branch.clone(),
            target: self.default_branch,
        };
        let mut landing = self.start(subject, &arguments, report).await?;
        if proposal.request.is_fork {
            landing.facts.head.clone_from(&proposal.request.sha);
        }
        landing.facts.proposal = Some(proposal);
        landing.find_note().await?;
        Ok(Some(landing))
    }

    async fn start(
        &self,
        Subject { request, round, branch, target }: Subject<'_>,
        arguments: &Arguments,
        WorkerReport { commit: built, parents, conflicts }: WorkerReport,
    ) -> Result<Landing<'_>, Failed> {
        let (head, tip) = self.head_and_tip(&branch, target).await?;
        let mut open = self.hosts.pull_requests(&self.remote).await?;
        open.retain(is_of_agent);
        let signer = Signer::of(self.cluster, self.git.repo_id).ok_or_else(|| {
            Failed::new(HOST_REFUSED, "the node has no cluster key: start it with `cluster.pem`")
        })?;
        let facts = Facts {
            request,
            round,
            top: self.runs.last().map(|top| top.id),
            has_lost_note: false,
            run: self.runs.first().map(|run| run.id),
            method: arguments.method,
            patterns: arguments.checks.clone(),
            host: self.remote.kind,
            now: self.cluster.now().0,
            listed: open.iter().find(|request| request.branch == branch).map(|request| request.number),
            branch,
            head: head.unwrap_or_default(),
            target: target.to_owned(),
            tip,
            proposal: None,
            report: Report { parents, commit: built.as_ref().map(|commit| commit.sha.clone()), conflicts },
            known: Known::default(),
            answers: Answers::default(),
        };
        let (ledger, answer) = (Ledger::default(), cut(&inert(&arguments.body), ANSWER_BYTES_MAX));
        Ok(Landing {
            action: self,
            facts,
            ledger,
            signer,
            item: None,
            note: None,
            open,
            built,
            answer,
            tip_files: OnceCell::new(),
        })
    }

    async fn head_and_tip(&self, branch: &str, target: &str) -> Result<(Option<String>, String), Failed> {
        let names = [reference::of_branch(branch), reference::of_branch(target)];
        let heads = self.hosts.heads(&self.remote, &[&*names[0], &*names[1]]).await?;
        self.check_default_branch(&heads)?;
        let mut refs = heads.refs;
        let (head, tip) = (refs.get(&*names[0]).cloned(), refs.remove(&*names[1]));
        Ok((
            head,
            tip.ok_or_else(|| HostError::NotFound(format!("the target branch {target} does not exist")))?,
        ))
    }

    /// The default is the issue's title at the time of its label.
    fn title(&self, given: Option<&str>) -> String {
        let trigger = self.runs.last().and_then(|top| top.origin.trigger.as_ref());
        let trigger: Value =
            trigger.and_then(|text| json_text::parse_stored(text.as_str()).ok()).unwrap_or_default();
        let of_issue = trigger["issue"]["title"].as_str().map(inert);
        let line =
            [given, of_issue.as_deref()].into_iter().flatten().find_map(|title| title.trim().lines().next());
        disarm(line.unwrap_or(TITLE_DEFAULT)).chars().take(TITLE_CHARS_MAX).collect()
    }
}

impl Landing<'_> {
    async fn find(&self) -> Result<Option<Proposal>, Failed> {
        let (Action { hosts, remote, git, .. }, Facts { branch, target, .. }) = (self.action, &self.facts);
        let listed = self.open.iter().find(|request| request.branch == *branch && request.base == *target);
        let mut number = match listed {
            Some(request) => Some(request.number),
            None => hosts.find_proposal(remote, branch, target).await?,
        };
        // A merged pull request keeps the name that its target had.
        if number.is_none()
            && self.facts.listed.is_none()
            && let Some(old_target) = git.branch.as_deref().filter(|name| name != target)
        {
            number = hosts.find_proposal(remote, branch, old_target).await?;
        }
        let Some(number) = number else { return Ok(None) };
        let proposal = hosts.proposal(remote, number).await?;
        // Any reader can propose the branch, and would then count as the own account.
        let author = &proposal.request.author;
        if !self.action.may_be_own(author).await? {
            let message = format!(
                "{author} has opened #{number} for this run's branch, without write access: start a new run"
            );
            return Err(Failed::new(HOST_REFUSED, message));
        }
        Ok(Some(proposal))
    }

    async fn find_ledger(&mut self) -> Result<(), Failed> {
        let (action, proposal) = (self.action, self.proposal());
        let is_wanted = matches!(&self.facts.request, Request::Round(round) if round.is_wanted);
        (self.note, self.ledger) = match self.notes().of_agent(proposal).await {
            // A stranger's flood of comments must not fail the run.
            Err(HostError::Invalid(cause)) if proposal.is_open && is_wanted => {
                action.hosts.host_queue(&action.remote, self.number(), QueueRequest::Leave).await?;
                let number = self.number();
                return Err(action.paused(&format!(
                    "the discussion of #{number} cannot be read ({cause}): merge it by hand"
                )));
            }
            Err(HostError::Invalid(_)) => {
                (None, Ledger::read(&proposal.body, &self.signer, &self.facts.branch))
            }
            found => found?,
        };
        let is_valid =
            |note: &Note| Ledger::read(&note.body, &self.signer, &self.facts.branch) == self.ledger;
        let is_in_description = self.proposal().body.contains(STATE_START);
        self.facts.has_lost_note =
            self.takes_notes() && !is_in_description && !self.note.as_ref().is_some_and(is_valid);
        Ok(())
    }

    /// A command continues a ledger that lists its commit, so it also covers the clean merges of an earlier command.
    async fn find_note(&mut self) -> Result<(), Failed> {
        let (commit, number) = (self.action.git.sha.to_string(), self.number());
        let notes = self.notes().of_commands(number).await?;
        if let Some((note, ledger)) = notes.into_iter().find(|(_, ledger)| ledger.heads.contains(&commit)) {
            (self.note, self.ledger) = (Some(note), ledger);
            return Ok(());
        }
        let (own, all) = (self.facts.top, self.notes().claims(number).await?);
        self.note = all.into_iter().find(|(_, run)| Some(*run) == own).map(|(void, _)| void);
        self.ledger = Ledger { heads: vec![commit], ..Ledger::default() };
        self.facts.has_lost_note = self.note.is_some();
        Ok(())
    }
}
