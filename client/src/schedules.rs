//! API methods that manage schedules.

use reqwest::Method;
use serde_json::Value;

use crate::http::Call;
use crate::wire::{
    NextInstants, NextQuery, Page, RunStarted, ScheduleView, SchedulesQuery, SetSchedule, Timestamp, paths,
};
use crate::{Client, Error, RunHandle};

/// API methods that manage schedules. See [`Client::schedules`].
#[derive(Clone, Debug)]
pub struct Schedules {
    client: Client,
}

impl Schedules {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Creates a schedule. The call fails if a schedule with this name exists.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn create(&self, schedule: &SetSchedule) -> Result<ScheduleView, Error> {
        self.client.call(Call::post(paths::SCHEDULES, schedule)?).await
    }

    /// Creates or changes a schedule.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn set(&self, id: &str, schedule: &SetSchedule) -> Result<ScheduleView, Error> {
        let call = Call::mutation(Method::PUT, paths::fill(paths::SCHEDULE, id)).json(schedule)?;
        self.client.call(call).await
    }

    /// Reads a schedule.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, id: &str) -> Result<ScheduleView, Error> {
        self.client.call(Call::get(paths::fill(paths::SCHEDULE, id))).await
    }

    /// Lists schedules, sorted by name.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &SchedulesQuery) -> Result<Page<ScheduleView>, Error> {
        self.client.call(Call::get(paths::SCHEDULES).query(query)).await
    }

    /// Lists the schedule's upcoming start times, without jitter. `count` is the number of entries to return,
    /// from 1 to 100.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn next(&self, id: &str, count: u32) -> Result<Vec<Timestamp>, Error> {
        let call = Call::get(paths::fill(paths::SCHEDULE_NEXT, id)).query(&NextQuery { n: Some(count) });
        let next: NextInstants = self.client.call(call).await?;
        Ok(next.items)
    }

    /// Pauses a schedule. The schedule does not start runs until it is resumed.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn pause(&self, id: &str) -> Result<ScheduleView, Error> {
        self.client.call(Call::mutation(Method::POST, paths::fill(paths::SCHEDULE_PAUSE, id))).await
    }

    /// Resumes a paused schedule. Any runs that were due during the pause are skipped.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn resume(&self, id: &str) -> Result<ScheduleView, Error> {
        self.client.call(Call::mutation(Method::POST, paths::fill(paths::SCHEDULE_RESUME, id))).await
    }

    /// Starts a run now, even if other runs of the schedule are active.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn trigger(&self, id: &str) -> Result<RunHandle, Error> {
        let call = Call::post(paths::fill(paths::SCHEDULE_TRIGGER, id), &Value::Object(Default::default()))?;
        let started: RunStarted = self.client.call(call).await?;
        Ok(self.client.runs().handle(started.run_id))
    }

    /// Deletes a schedule. Its active runs continue.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn delete(&self, id: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::SCHEDULE, id))).await
    }
}
