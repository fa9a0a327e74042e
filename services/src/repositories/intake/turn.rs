//! One turn of a repository. Any turn may end halfway, because the next one continues from the state.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use orc_domain::{
    Command, Delivery, DeliveryCommand, DeliveryResult, DeliverySource, DeliveryVia, Expect, HeadChange,
    HostKind, Intake, IntakeCommand, PendingDelivery, RefChange, Rejection, Repository, RepositoryCommand,
    RepositoryRejection, RepositorySettings, State, Text, Timestamp,
};
use orc_internal::git_host::{GitHosts, HostError, Remote};

use super::{files::WorkflowFile, pace::Pace, refs::LAG_MAX, resolve::Resolved, schedules::default_sha};
use crate::{
    Proposer,
    repositories::{Repositories, RepositoryError, deliveries::new_id, intake_command, reference},
};

/// After this time, a delivery that the host cannot serve stops holding up the later ones of its ref.
const RETRY_FOR: Duration = Duration::from_secs(3_600);
/// How many refs may wait at a limit of the repository. A comparison finds the commits of the others again.
const AT_LIMIT_MAX: usize = 100;

pub(super) struct Turn<'a> {
    pub(super) service: &'a Repositories,
    pub(super) proposer: &'a Proposer,
    pub(super) hosts: &'a dyn GitHosts,
    pub(super) remote: Remote,
    pub(super) repository: Arc<Repository>,
    pub(super) intake: Arc<Intake>,
    pub(super) pace: &'a mut Pace,
    /// All answers of the host in this turn are newer.
    pub(super) began_at: Timestamp,
    /// The last handled commit of the default branch.
    pub(super) default_sha: Option<Text>,
    /// The host's commits of some refs. They were read after the arrival of the deliveries that they judge.
    pub(super) tips: BTreeMap<Text, Option<Text>>,
    /// The two commits that were read last, such as a pull request and its target.
    pub(super) files: Vec<(Text, Arc<[WorkflowFile]>)>,
}

pub(super) enum Progress {
    Done,
    /// A scheduled run waits for the end of the one before it, or a delivery or deployment for a host that lags.
    Waits,
}

pub(super) async fn take(
    service: &Repositories,
    proposer: &Proposer,
    repository: Arc<Repository>,
    pace: &mut Pace,
    compares: bool,
) -> Result<Progress, RepositoryError> {
    let source = DeliverySource::Repository(repository.name.clone());
    let ended = match service.remote(&repository) {
        Ok(remote) => {
            let (hosts, intake) = (&**service.hosts()?, Arc::default());
            let mut turn = Turn {
                service,
                proposer,
                hosts,
                remote,
                repository,
                intake,
                pace,
                began_at: service.cluster.now(),
                default_sha: None,
                tips: BTreeMap::new(),
                files: Vec::new(),
            };
            let worked = turn.work(compares).await;
            match turn.unless_moved(worked).await {
                Err(RepositoryError::Moved) => Ok(Progress::Waits),
                ended => ended,
            }
        }
        Err(error) => Err(error),
    };
    // Without this entry, a revoked token would silently stop a polled repository.
    if let Some(error) = ended.as_ref().err().filter(|error| error.needs_repair()) {
        let (result, via) = (DeliveryResult::Failed, DeliveryVia::Poll);
        let last = service
            .deliveries(&source)
            .await?
            .into_iter()
            .find(|known| known.result != DeliveryResult::Pending);
        if last.is_none_or(|last| last.result != result) {
            let reason = Some(error.to_string().into());
            let delivery = Delivery { id: new_id(), via, result, reason, ..Delivery::default() };
            proposer.propose(Command::from(DeliveryCommand::Record { source, delivery })).await?;
        }
    }
    ended
}

impl Turn<'_> {
    async fn work(&mut self, compares: bool) -> Result<Progress, RepositoryError> {
        self.refresh().await?;
        if self.intake.may_have_lost_runs {
            self.service.note_restore(self.proposer).await?;
            if self.repository.settings.host == HostKind::Git {
                self.send(IntakeCommand::EndStatusCheck).await?;
            }
        }
        if !self.intake.has_baseline {
            self.add_baseline().await?;
            return Ok(Progress::Done);
        }
        self.queue_occurrences().await?;
        let handled = self.handle_pending().await;
        if handled
            .as_ref()
            .is_err_and(|error| is_rate_limit(error) || matches!(error, RepositoryError::Moved))
        {
            return handled;
        }
        let deployed = self.answer_waiting_runs().await;
        let scheduled = self.read_schedules().await;
        if compares {
            self.compare().await?;
        }
        let searched = self.find_causes(compares).await;
        let (handled, deployed) = (scheduled.and(searched).and(handled)?, deployed?);
        Ok(if matches!(handled, Progress::Waits) { handled } else { deployed })
    }

    /// Handles the deliveries of each ref in order. A delivery that must wait holds up only its own ref.
    async fn handle_pending(&mut self) -> Result<Progress, RepositoryError> {
        let (mut blocked, mut ended) = (BTreeSet::new(), Ok(Progress::Done));
        for pending in self.intake.pending.clone() {
            let lane = (pending.delivery.reference.clone(), pending.change.schedule().cloned());
            if blocked.contains(&lane) {
                continue;
            }
            let is_old = self.service.cluster.now().since(pending.delivery.received_at) > RETRY_FOR;
            let handled = self.handle(&pending).await;
            let handled = self.unless_early(&pending, handled).await;
            // A frozen host delays the end of the turn by a timeout for each ref.
            if let Err(error @ RepositoryError::Host(HostError::Unavailable { .. } | HostError::Token(_))) =
                &handled
            {
                self.pace.failed(error);
            }
            match handled {
                Ok(Progress::Done) => continue,
                Ok(Progress::Waits) => ended = ended.and(Ok(Progress::Waits)),
                Err(error) if is_rate_limit(&error) => return Err(error),
                Err(error) if error.needs_repair() || is_old && matches!(error, RepositoryError::Host(_)) => {
                    self.give_up(&pending, &error).await?;
                    continue;
                }
                // The commits that wait at a limit must leave room for those of the default branch.
                Err(error)
                    if error.is_at_limit() && blocked.len() >= AT_LIMIT_MAX && pending.started.is_empty() =>
                {
                    self.give_up(&pending, &error).await?;
                    continue;
                }
                Err(error) if error.is_at_limit() => ended = ended.and(Err(error)),
                Err(error @ RepositoryError::Host(_)) => ended = Err(error),
                Err(error) => return Err(error),
            }
            blocked.insert(lane);
        }
        ended
    }

    async fn handle(&mut self, pending: &PendingDelivery) -> Result<Progress, RepositoryError> {
        let resolved = self.resolve(pending).await?;
        if !matches!(
            resolved,
            Resolved::Waits | Resolved::Ignored(_) | Resolved::Finished(_, HeadChange::Keep)
        ) {
            self.confirm_address().await?;
        }
        let (reason, head) = match resolved {
            Resolved::Waits => return Ok(Progress::Waits),
            Resolved::Ignored(reason) => (Some(reason.into()), HeadChange::Keep),
            Resolved::Removed(reason) => {
                let name = pending.delivery.reference.as_deref().unwrap_or_default();
                self.recheck_pull_requests(name).await?;
                if let Some(number) = reference::pull_request_number(name) {
                    let item = self.item_with_pull(number).await?;
                    self.end_pulls(Vec::from_iter(item)).await?;
                }
                (Some(reason.into()), HeadChange::Remove)
            }
            Resolved::Declined(reason, head) => (Some(reason.into()), head),
            Resolved::Finished(reason, head) => (reason, head),
            Resolved::Reaction(reaction) => (None, self.react(pending, *reaction).await?),
            Resolved::Review(review) => {
                self.start_review(pending, *review).await?;
                (None, HeadChange::Keep)
            }
            Resolved::Command(command) => self.obey(pending, *command).await?,
            Resolved::Commit(commit) => {
                self.ask_for_review(pending, &commit).await?;
                let head = match pending.covers_all_files() {
                    false => HeadChange::Keep,
                    true => HeadChange::Set { sha: commit.git.sha.clone(), base: commit.git.base.clone() },
                };
                (self.start_files(pending, &commit).await?, head)
            }
        };
        let delivery = pending.delivery.id.clone();
        self.send(IntakeCommand::Finish { delivery, is_failed: false, reason, head }).await?;
        Ok(Progress::Done)
    }

    /// The head usually stays, so that a comparison finds the commit again once the host or the token works.
    async fn give_up(
        &mut self,
        pending: &PendingDelivery,
        error: &RepositoryError,
    ) -> Result<(), RepositoryError> {
        let is_unreadable = pending.delivery.via == DeliveryVia::Poll
            && matches!(error, RepositoryError::Host(HostError::NotFound(_) | HostError::Invalid(_)));
        let is_final = is_unreadable || !pending.started.is_empty() && pending.covers_all_files();
        // Nothing would remove the head of a review, and that of an issue has the mark of its labels.
        let head = pending
            .delivery
            .sha
            .clone()
            .filter(|_| is_final && !matches!(pending.change, RefChange::Unreviewed(_) | RefChange::Issue(_)))
            .map_or(HeadChange::Keep, |sha| HeadChange::Set { sha, base: None });
        let (delivery, reason) = (pending.delivery.id.clone(), Some(error.to_string().into()));
        tracing::warn!(repo = %self.repository.name, %delivery, %error, "a delivery failed");
        self.send(IntakeCommand::Finish { delivery, is_failed: true, reason, head }).await
    }

    /// Checks that the answers so far came from the connected repository. Stores the new address of a moved one.
    pub(super) async fn confirm_address(&mut self) -> Result<(), RepositoryError> {
        let located = self
            .service
            .located(&self.repository.settings, &self.service.credentials(&self.repository)?)
            .await;
        let settings = located.inspect_err(|error| self.pace.failed(error))?;
        let has_moved = *settings.path != self.remote.path;
        if settings != self.repository.settings {
            self.store(settings).await?;
        }
        if has_moved { Err(RepositoryError::Moved) } else { Ok(()) }
    }

    /// A host announces a commit before all its servers have it.
    async fn unless_early(
        &mut self,
        pending: &PendingDelivery,
        result: Result<Progress, RepositoryError>,
    ) -> Result<Progress, RepositoryError> {
        let Err(RepositoryError::Host(HostError::NotFound(message))) = &result else {
            return self.unless_moved(result).await;
        };
        self.confirm_address().await?;
        let Delivery { reference, sha, received_at, .. } = &pending.delivery;
        let may_arrive = self.repository.settings.host != HostKind::Git
            && (self.service.cluster.now().since(*received_at) < LAG_MAX
                || sha.is_some()
                    && self.current_sha(reference.as_deref().unwrap_or_default()).await? == *sha);
        if may_arrive {
            Err(HostError::Unavailable { message: message.clone(), retry_after: None }.into())
        } else {
            result
        }
    }

    /// A host refuses many requests for the old address of a repository.
    async fn unless_moved<T>(&mut self, result: Result<T, RepositoryError>) -> Result<T, RepositoryError> {
        if let Err(RepositoryError::Host(
            HostError::NotFound(_) | HostError::Invalid(_) | HostError::Permission(_),
        )) = &result
        {
            self.confirm_address().await?;
        }
        result
    }

    pub(super) async fn store(&mut self, settings: RepositorySettings) -> Result<(), RepositoryError> {
        let (name, expect) = (self.repository.name.clone(), Expect::Version(self.repository.version));
        self.propose(
            RepositoryCommand::Put { name, settings: settings.into(), credentials: None, expect }.into(),
        )
        .await
    }

    pub(super) async fn send(&mut self, command: IntakeCommand) -> Result<(), RepositoryError> {
        self.propose(intake_command(&self.repository, command)).await
    }

    async fn propose(&mut self, command: Command) -> Result<(), RepositoryError> {
        let outcome = self.proposer.propose(command).await?;
        outcome.result?;
        self.service.cluster.wait_applied(outcome.rev).await?;
        self.refresh().await
    }

    pub(super) async fn refresh(&mut self) -> Result<(), RepositoryError> {
        let name = self.repository.name.clone();
        let read = move |state: &State| {
            let repository = state.repositories.share(&name);
            (
                repository.as_ref().and_then(|row| default_sha(state, row)),
                repository,
                state.intakes.share(&name),
            )
        };
        let (sha, repository, intake) = self.service.cluster.inspect(read).await?;
        let removed = || Rejection::from(RepositoryRejection::Unknown(self.repository.name.clone()));
        self.repository = repository.filter(|row| row.id == self.repository.id).ok_or_else(removed)?;
        (self.intake, self.default_sha) = (intake.unwrap_or_default(), sha);
        Ok(())
    }
}

fn is_rate_limit(error: &RepositoryError) -> bool {
    matches!(error, RepositoryError::Host(HostError::Unavailable { retry_after: Some(_), .. }))
}
