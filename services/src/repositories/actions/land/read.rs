//! Reads the fact that a decision lacks.

use std::collections::BTreeSet;

use futures::FutureExt;
use orc_api::{abilities::REPO_ONTO, repo_actions::LAND};
use orc_domain::{Definition, RunId, State, StepDef, StepKind};
use orc_internal::git_host::{HostError, PullRequest, QueueRequest, SentState, Thread};
use orc_internal::json_text;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    super::{Action, Failed, readiness::tests_among, target::HOST_LAG, unless_lagging},
    Landing,
    facts::{Command, Facts, Request},
    ledger::{Entry, Ledger},
    notes::Note,
    step::{Aftermath, Discussion, Expected, Query, Queue},
    talk::Talk,
    unreadable,
};
use crate::repositories::{host_ci::checks::Checks, intake::files::WorkflowFile};

/// Each of these costs a call to the host. The nearest ones are read.
const OLDER_MAX: usize = 50;

impl Landing<'_> {
    /// `ledger` is that of the unfinished decision.
    pub(super) async fn read(&mut self, query: Query, ledger: &Ledger) -> Result<(), Failed> {
        let action @ Action { hosts, remote, .. } = self.action;
        match query {
            Query::Ancestry { sha, ancestor } => {
                let answer = match hosts.contains(remote, &sha, &ancestor).await {
                    Err(HostError::NotFound(message)) => Err(message),
                    answer => Ok(answer?),
                };
                self.facts.known.ancestry.insert((sha, ancestor), answer);
            }
            Query::Checks(sha) => {
                let checks = self.read_checks(&sha).await?;
                self.facts.known.checks.insert(sha, checks);
            }
            Query::TargetChecks(sha) => {
                // Each scheduled run adds to the checks of a quiet branch.
                let checks = match action.ci().checks(&sha, None, &self.facts.patterns.ignore).await {
                    Err(HostError::Invalid(_)) => Checks::default(),
                    checks => checks?,
                };
                self.facts.known.checks.insert(sha, checks);
            }
            Query::WorkerMovesCommits => {
                self.facts.known.worker_moves_commits = Some(action.worker_moves_commits().await?)
            }
            Query::Tests(sha) => {
                let paths = match sha == self.facts.tip {
                    true => tests_among(self.tip_files().await?, self.proposal()),
                    false => action.files_that_test(self.proposal(), &sha).await?,
                };
                self.facts.known.tests.insert(sha, paths);
            }
            Query::Parents(sha) => {
                let parents = hosts.parents(remote, &sha).await.map_err(unless_lagging)?;
                self.facts.known.parents.insert(sha, parents);
            }
            Query::Failures => self.facts.known.failures = Some(self.failures().boxed().await?),
            Query::Publishable => self.facts.known.publishable = Some(action.check_publishable().await?),
            Query::Settled => self.facts.known.is_settled = Some(self.settle().await?),
            Query::Expected(query) => self.read_expected(query).await?,
            Query::Discussion(query) => self.read_discussion(query, ledger).await?,
            Query::Queue(query) => self.read_queue(query).await?,
            Query::Aftermath(query) => self.read_aftermath(query).await?,
        }
        Ok(())
    }

    pub(super) async fn read_checks(&self, sha: &str) -> Result<Checks, Failed> {
        let (number, ignored) =
            ((sha == self.facts.head).then(|| self.number()), &self.facts.patterns.ignore);
        let checks = self.action.ci().checks(sha, number, ignored).await?;
        if checks.statuses.iter().all(|status| status.state == SentState::Green) {
            return Ok(checks);
        }
        let all = self.ignored().await?;
        Ok(if all == *ignored { checks } else { self.action.ci().checks(sha, number, &all).await? })
    }

    /// The step's `checks.ignore`, and those that it has at the tip, which may be newer than its run.
    async fn ignored(&self) -> Result<Vec<String>, Failed> {
        let (action, ignored) = (self.action, &self.facts.patterns.ignore);
        let (run, place) = (&action.runs[0], action.task.id.step().map_or(0, |(_, step)| step));
        let definition = action.definition(run).await?;
        let id = definition.block(run.block).get(usize::from(place)).map_or("", |step| &*step.id);
        let own = self.tip_files().await?.iter().find(|file| file.path == action.git.path);
        let compiled = own.and_then(|file| file.compiled.as_ref().ok());
        let mut newer = compiled.map(|file| ignored_in(&file.definition, id)).unwrap_or_default();
        newer.retain(|pattern| !ignored.contains(pattern));
        Ok([ignored.clone(), newer].concat())
    }

    async fn read_expected(&mut self, query: Expected) -> Result<(), Failed> {
        let action @ Action { hosts, remote, .. } = self.action;
        let request = self.proposal().request.clone();
        let Facts { head, target, tip, known, .. } = &mut self.facts;
        match query {
            Expected::Absent => {
                let request = PullRequest { sha: head.clone(), ..request };
                known.absent = Some(
                    action.ci().absent(&known.checks[head], tip, &request).await.map_err(unless_lagging)?,
                );
            }
            Expected::Namesakes => {
                let request = PullRequest { sha: head.clone(), ..request };
                let files = action.ci().namesakes(&known.checks[head], &request).boxed().await;
                known.namesakes = Some(files.map_err(unless_lagging)?);
            }
            Expected::Required => known.required = Some(hosts.required_checks(remote, target).await?),
            Expected::HidesChecks => known.hides_checks = Some(hosts.hides_checks(remote, head).await?),
            Expected::Waivers => self.facts.known.waivers = Some(self.ignored().await?),
        }
        Ok(())
    }

    async fn read_discussion(&mut self, query: Discussion, ledger: &Ledger) -> Result<(), Failed> {
        let (action @ Action { hosts, remote, .. }, number) = (self.action, self.number());
        match query {
            Discussion::Talk => {
                let talk = self.read_talk(ledger).await?;
                self.facts.known.reviews = talk.as_ref().ok().map(|talk| talk.reviews.clone());
                self.facts.known.talk = Some(talk);
            }
            Discussion::Authors => {
                if let Some(Ok(talk)) = &mut self.facts.known.talk {
                    talk.look_up_authors(action).await?;
                }
                self.facts.known.authors = Some(());
            }
            Discussion::Objector => {
                let reviews = hosts.reviews(remote, number).await?;
                self.facts.known.objector = Some(action.objector(&reviews).await?);
                self.facts.known.reviews = Some(reviews);
            }
            Discussion::Progress => self.facts.known.progress = Some(self.review_progress(ledger).await?),
            Discussion::ReviewAgent => {
                let mut files = self.tip_files().await?.iter().filter_map(|file| file.compiled.as_ref().ok());
                let has_agent = files.any(|file| file.triggers.of_review(&self.facts.target).is_some());
                self.facts.known.has_review_agent = Some(has_agent);
            }
            Discussion::Block => {
                self.facts.known.block = Some(self.unread_block(ledger, self.command().id).await?);
            }
            Discussion::CommandEdited => {
                let edited = hosts.edited_comments(remote, Thread::PullRequest(number)).await?;
                self.facts.known.is_command_edited = Some(edited.contains(&self.command().id));
            }
            Discussion::CommanderWrites => {
                let may_write = hosts.may_write(remote, &self.command().author).await?;
                self.facts.known.may_commander_write = Some(may_write);
            }
        }
        Ok(())
    }

    async fn read_queue(&mut self, query: Queue) -> Result<(), Failed> {
        let (action @ Action { hosts, remote, .. }, number) = (self.action, self.number());
        let (target, known) = (&self.facts.target, &mut self.facts.known);
        match query {
            Queue::Place => known.place = Some(hosts.host_queue(remote, number, QueueRequest::Read).await?),
            Queue::Tests => known.queue_tests = Some(hosts.queue_tests(remote, target).await?),
            Queue::StillOpen => known.is_still_open = Some(hosts.proposal(remote, number).await?.is_open),
            Queue::Rules => known.rules = Some(hosts.merge_rules(remote, target).await?),
            Queue::TipNow => known.tip_now = Some(action.head_of(target).await?),
            Queue::Live(run) => _ = known.live.insert(run, action.is_live(run)),
            Queue::Behind => self.facts.known.is_behind = Some(self.is_behind_others().await?),
        }
        Ok(())
    }

    async fn read_aftermath(&mut self, query: Aftermath) -> Result<(), Failed> {
        let (action, proposal) = (self.action, self.proposal().clone());
        let (is_commanded, request, known) =
            (self.facts.is_commanded(), &proposal.request, &mut self.facts.known);
        match query {
            Aftermath::Push(commit) => known.late_push = Some(action.late_push(&proposal, &commit).await?),
            Aftermath::Veto => {
                let own = (!is_commanded).then_some(request.author.as_str());
                known.late_veto = Some(action.late_veto(request.number, own).await?);
            }
            Aftermath::Failure => {
                self.facts.known.late_failure = Some(
                    match action
                        .late_failure(request.number, &request.sha, &self.facts.patterns.ignore)
                        .await?
                    {
                        Some(_) => {
                            action.late_failure(request.number, &request.sha, &self.ignored().await?).await?
                        }
                        None => None,
                    },
                );
            }
        }
        Ok(())
    }

    /// The inner error says why the discussion cannot be read. A stranger's flood of comments must not fail the run.
    pub(super) async fn read_talk(&self, ledger: &Ledger) -> Result<Result<Talk, String>, HostError> {
        match Talk::read(self.action, &self.proposal().request, ledger, self.item.as_ref()).await {
            Err(HostError::Invalid(cause)) => Ok(Err(cause)),
            talk => talk.map(Ok),
        }
    }

    fn command(&self) -> &Command {
        match &self.facts.request {
            Request::Command(command) => command,
            Request::Round(_) => unreachable!("only the decisions about a command ask for its facts"),
        }
    }

    async fn tip_files(&self) -> Result<&[WorkflowFile], Failed> {
        Ok(self.tip_files.get_or_try_init(|| self.action.files_at(&self.facts.tip)).await?)
    }

    async fn settle(&mut self) -> Result<bool, Failed> {
        let action = self.action;
        sleep(HOST_LAG).await;
        let proposal = action.hosts.proposal(&action.remote, self.number()).await?;
        let (note, _) = self.notes().of_agent(&proposal).await?;
        let body = |note: &Option<Note>| note.as_ref().map(|note| note.body.clone());
        let is_same = proposal.is_open
            && proposal.body == self.proposal().body
            && body(&note) == body(&self.note)
            && action.head_of(&self.facts.branch).await?.as_ref() == Some(&self.facts.head);
        if is_same {
            self.facts.proposal = Some(proposal);
        }
        Ok(is_same)
    }

    async fn is_behind_others(&self) -> Result<bool, Failed> {
        let (action, own) = (self.action, self.number());
        let holds_place = |entry: Entry| self.facts.now < entry.until && action.is_live(entry.run);
        let of_agents = self.open.iter().filter(|request| request.base == self.facts.target);
        for number in nearest_below(own, of_agents.map(|request| request.number)) {
            let proposal = action.hosts.proposal(&action.remote, number).await?;
            let entry = match self.notes().of_agent(&proposal).await {
                Err(HostError::Invalid(_) | HostError::NotFound(_)) => None,
                found => found?.1.entry,
            };
            if proposal.is_open && entry.is_some_and(holds_place) {
                return Ok(true);
            }
        }
        let commands = action.live_commands().await?;
        for number in nearest_below(own, commands.iter().map(|live| live.number)) {
            let notes = match self.notes().of_commands(number).await {
                Err(HostError::Invalid(_) | HostError::NotFound(_)) => Vec::new(),
                notes => notes?,
            };
            if notes.iter().filter_map(|(_, ledger)| ledger.entry).any(holds_place) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Action<'_> {
    async fn worker_moves_commits(&self) -> Result<bool, Failed> {
        let id = self.task.assignment.as_ref().map(|assignment| assignment.component.clone());
        let read = move |state: &State| {
            id.and_then(|id| state.components.get(&id))
                .is_some_and(|worker| worker.labels.contains_key(REPO_ONTO.label))
        };
        self.cluster.inspect(read).await.map_err(unreadable)
    }

    fn is_live(&self, run: RunId) -> bool {
        self.cluster.run(&run).is_some_and(|run| run.ended_at.is_none())
    }
}

/// The `checks.ignore` of the landing `id`. If several landings could be that one, a pattern must be in all of them.
fn ignored_in(definition: &Definition, id: &str) -> Vec<String> {
    let mut steps: Vec<&StepDef> =
        definition.all_steps().filter(|step| step.action().is_some_and(|action| &**action == LAND)).collect();
    if steps.iter().any(|step| &*step.id == id) {
        steps.retain(|step| &*step.id == id);
    }
    let mut lists = steps.into_iter().map(written_ignore);
    let mut common = lists.next().unwrap_or_default();
    for list in lists {
        common.retain(|pattern| list.contains(pattern));
    }
    common
}

fn written_ignore(step: &StepDef) -> Vec<String> {
    let StepKind::Task { config, .. } = &step.kind else { return Vec::new() };
    let with = json_text::parse_stored::<Value>(config.as_str()).unwrap_or_default();
    let patterns = with["checks"]["ignore"].as_array().into_iter().flatten();
    patterns.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn nearest_below(own: u64, numbers: impl Iterator<Item = u64>) -> Vec<u64> {
    let older: BTreeSet<u64> = numbers.filter(|number| *number < own).collect();
    older.into_iter().rev().take(OLDER_MAX).collect()
}
