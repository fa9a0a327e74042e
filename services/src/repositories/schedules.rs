//! Lets the routes of schedules read and resume the schedules of repositories.

use orc_api::{ScheduleView, ScheduledRun};
use orc_domain::{Command, Rejection, RepositoryCommand, RepositoryRejection, State, Text};

use super::{Repositories, RepositoryError, intake::schedules::next_after};
use crate::render::{repository as render, time};

impl Repositories {
    /// Such a schedule has no version and no counters, and only its file has the inputs.
    pub async fn schedule(&self, name: Text) -> Result<ScheduleView, RepositoryError> {
        let read = move |state: &State| -> Result<ScheduleView, Rejection> {
            let (repo, intake, schedule) = state.file_schedule(&name)?;
            let row =
                state.repositories.get(&repo).ok_or_else(|| RepositoryRejection::Unknown(repo.clone()))?;
            let listed = render::schedule(row, intake, schedule);
            let last = schedule.last_run.and_then(|id| state.runs.get(&id));
            Ok(ScheduleView {
                id: listed.name,
                workflow: listed.workflow,
                of_file: true,
                cron: listed.cron,
                timezone: listed.timezone,
                overlap: listed.overlap,
                catch_up: schedule.catch_up.into(),
                jitter: schedule.jitter.into(),
                inputs: None,
                paused: listed.paused,
                version: 0,
                created_at: time(row.created_at),
                next: listed.next,
                last: last.map(|run| ScheduledRun {
                    run_id: run.id.to_string(),
                    instant: time(run.created_at),
                    at: time(run.created_at),
                }),
                running: last
                    .iter()
                    .filter(|run| !run.status.is_terminal())
                    .map(|run| run.id.to_string())
                    .collect(),
                waiting: intake
                    .pending
                    .iter()
                    .filter(|one| one.change.schedule() == Some(&schedule.key))
                    .count() as u64,
                started: 0,
                skipped: 0,
                missed: 0,
            })
        };
        Ok(self.cluster.inspect(read).await??)
    }

    /// The command that continues a schedule with its first occurrence after now.
    pub async fn plan_resume(&self, name: Text) -> Result<Command, RepositoryError> {
        let wanted = name.clone();
        let read = move |state: &State| state.file_schedule(&wanted).map(|(.., schedule)| schedule.clone());
        let found = self.cluster.inspect(read).await?.map_err(Rejection::Repository)?;
        let next = next_after(&found, self.cluster.now());
        Ok(RepositoryCommand::ResumeSchedule {
            schedule: name,
            cron: found.cron,
            timezone: found.timezone,
            next,
        }
        .into())
    }
}
