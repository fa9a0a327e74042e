//! The `cron` triggers of the default branch. An occurrence becomes a delivery for that branch's last commit.

use std::time::Duration;

use orc_domain::{
    Command, DeliveryVia, FileSchedule, FileScheduleKey, GitEvent, Intake, IntakeCommand, Occurrence,
    Overlap, PendingDelivery, RefChange, Repository, State, Text, Timestamp,
};
use orc_internal::git_host::HostError;
use orc_workflow::{calendar::Calendar, definition::triggers::CronTrigger};
use uuid::Uuid;

use super::{
    resolve::{Commit, Resolved},
    turn::Turn,
};
use crate::repositories::{RepositoryError, deliveries::generated, reference};

const NEVER: Occurrence = Occurrence { instant: Timestamp(u64::MAX), due_at: Timestamp(u64::MAX) };

/// The last handled commit of the default branch.
pub(in crate::repositories) fn default_sha(state: &State, repository: &Repository) -> Option<Text> {
    Some(
        state.head(&repository.name, &reference::of_branch(&repository.settings.default_branch))?.sha.clone(),
    )
}

impl Turn<'_> {
    /// An invalid file keeps its schedules, so that they fail visibly instead of stopping.
    pub(super) async fn read_schedules(&mut self) -> Result<(), RepositoryError> {
        let sha = self.default_sha.clone();
        if sha == self.intake.schedules_sha {
            return Ok(());
        }
        let schedules = match &sha {
            Some(sha) => self.schedules_of(sha).await?,
            None => Vec::new(),
        };
        self.send(IntakeCommand::SetSchedules { sha, schedules }).await
    }

    async fn schedules_of(&mut self, sha: &Text) -> Result<Vec<FileSchedule>, HostError> {
        let files = match self.workflow_files(sha).await {
            Err(HostError::Invalid(_)) => return Ok(self.intake.schedules.clone()),
            files => files?,
        };
        let (now, mut schedules) = (self.service.cluster.now(), Vec::new());
        for file in files.iter() {
            match &file.compiled {
                Ok(compiled) => schedules
                    .extend(compiled.triggers.cron.iter().map(|cron| schedule(&file.path, cron, now))),
                Err(_) => schedules
                    .extend(self.intake.schedules.iter().filter(|old| old.key.path == file.path).cloned()),
            }
        }
        Ok(schedules)
    }

    pub(super) async fn queue_occurrences(&mut self) -> Result<(), RepositoryError> {
        let now = self.service.cluster.now();
        let room = (Intake::PENDING_MAX as usize / 2).saturating_sub(self.intake.pending.len());
        let due: Vec<FileSchedule> = self.intake.due_schedules(now).take(room).cloned().collect();
        for schedule in due {
            let missed_until = Timestamp(now.0.saturating_sub(millis(schedule.catch_up + schedule.jitter)));
            let next = next_after(&schedule, schedule.next.instant.max(missed_until));
            let change = RefChange::Due { schedule: schedule.key, occurrence: schedule.next, next };
            let branch = reference::of_branch(&self.repository.settings.default_branch);
            let delivery = generated(DeliveryVia::Schedule, GitEvent::Schedule, Some(branch));
            self.send(IntakeCommand::Receive(Box::new(PendingDelivery::new(delivery, change)))).await?;
        }
        Ok(())
    }

    pub(super) async fn resolve_occurrence(
        &self,
        pending: &PendingDelivery,
        key: &FileScheduleKey,
        occurrence: Occurrence,
    ) -> Result<Resolved, RepositoryError> {
        let (Some(schedule), Some(sha)) = (self.intake.schedule(key), self.default_sha.clone()) else {
            return Ok(Resolved::Ignored("the default branch no longer has this schedule"));
        };
        if occurrence.due_at + schedule.catch_up < pending.delivery.received_at {
            return Ok(Resolved::Ignored("the scheduled time is older than `catchUp`"));
        }
        // A failover has interrupted the next commit. A later run of this one would count as the newer deployment.
        let is_half_started = |other: &PendingDelivery| {
            other.covers_all_files()
                && !other.started.is_empty()
                && other.delivery.reference == pending.delivery.reference
        };
        if self.intake.pending.iter().any(is_half_started) {
            return Ok(Resolved::Waits);
        }
        let earlier = schedule
            .last_run
            .filter(|_| pending.started.is_empty())
            .and_then(|run| self.service.cluster.reader().run(&run));
        // An unanswered request after a restore must not make the schedule skip its later times.
        let is_held = earlier.as_ref().is_some_and(|run| run.held_step().is_some());
        let overlap = match schedule.overlap {
            Overlap::Skip if is_held => Overlap::CancelRunning,
            overlap => overlap,
        };
        match (earlier.filter(|run| !run.status.is_terminal()), overlap) {
            (None, _) | (_, Overlap::Allow) => {}
            (Some(_), Overlap::Skip) => {
                return Ok(Resolved::Ignored("the schedule's last run has not ended"));
            }
            (Some(run), Overlap::CancelRunning) if run.is_replaceable() && !run.is_uninterruptible => {
                let reason = format!("the next run of schedule {} is due", key.trigger).into();
                self.proposer.propose(Command::CancelRun { run: run.id, reason }).await?;
                return Ok(Resolved::Waits);
            }
            (Some(_), Overlap::CancelRunning | Overlap::Queue) => return Ok(Resolved::Waits),
        }
        let branch = reference::of_branch(&self.repository.settings.default_branch);
        let git = self.describe(GitEvent::Schedule, &branch, sha, None).await?.0;
        Ok(Resolved::Commit(Box::new(Commit::new(git))))
    }
}

fn schedule(path: &Text, cron: &CronTrigger, now: Timestamp) -> FileSchedule {
    let schedule = FileSchedule {
        key: FileScheduleKey { path: path.clone(), trigger: cron.id.as_str().into() },
        cron: cron.cron.clone(),
        timezone: cron.timezone.clone(),
        overlap: cron.overlap,
        catch_up: cron.catch_up,
        jitter: cron.jitter,
        next: NEVER,
        last_run: None,
    };
    FileSchedule { next: next_after(&schedule, now), ..schedule }
}

pub(in crate::repositories) fn next_after(schedule: &FileSchedule, time: Timestamp) -> Occurrence {
    let instant =
        Calendar::stored(&schedule.cron, &schedule.timezone).ok().and_then(|calendar| calendar.after(time));
    let delay =
        Duration::from_millis(Uuid::new_v4().as_u64_pair().1 % millis(schedule.jitter).saturating_add(1));
    instant.map_or(NEVER, |instant| Occurrence { instant, due_at: instant + delay })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
