//! Calls for the parts and relatives of a run: its steps and items, its children, and the runs that repeat
//! it.

use crate::http::Call;
use crate::wire::{
    ChildView, ItemView, ItemsQuery, Page, PageQuery, RerunRun, RetryRun, RunGraph, RunStarted, StepView,
    paths,
};
use crate::{Error, RunHandle};

impl RunHandle {
    /// Starts a new run that continues from the failed steps of this run. This run must have ended
    /// unsuccessfully.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn retry(&self, asked: &RetryRun) -> Result<RunStarted, Error> {
        self.client.call(Call::post(paths::fill(paths::RUN_RETRY, &self.id), asked)?).await
    }

    /// Starts a new run that repeats this one, from its start or from a given step. This run must have ended.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn rerun(&self, asked: &RerunRun) -> Result<RunStarted, Error> {
        self.client.call(Call::post(paths::fill(paths::RUN_RERUN, &self.id), asked)?).await
    }

    /// Reads a step of the run.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn step(&self, step: &str) -> Result<StepView, Error> {
        self.client.call(Call::get(self.of_step(paths::RUN_STEP, step))).await
    }

    /// Lists the items of a `foreach` step in their order.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn items(&self, step: &str, query: &ItemsQuery) -> Result<Page<ItemView>, Error> {
        self.client.call(Call::get(self.of_step(paths::RUN_ITEMS, step)).query(query)).await
    }

    /// Lists the runs that this run has started, newest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn children(&self, query: &PageQuery) -> Result<Page<ChildView>, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN_CHILDREN, &self.id)).query(query)).await
    }

    /// Reads the steps of the run and their dependencies as a graph.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn graph(&self) -> Result<RunGraph, Error> {
        self.client.call(Call::get(paths::fill(paths::RUN_GRAPH, &self.id))).await
    }

    fn of_step(&self, template: &str, step: &str) -> String {
        paths::fill(&paths::fill(template, &self.id), step)
    }
}
