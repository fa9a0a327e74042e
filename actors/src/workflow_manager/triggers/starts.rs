//! Starts runs for event triggers: builds the `trigger` that a run sees, applies the filter, and starts each
//! run only once.

use orc_domain::{
    CACHE_SCOPE_LABEL, Command, CreateRun, DebounceRun, Event, Idempotency, IdempotencyKey, Json, Outcome,
    Recorded, Rejection, Run, RunId, SkippedStartCause, SkippedStarts, StartedBy, Text, Unreadable,
};
use orc_workflow::expression::filter;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use tracing::debug;
use uuid::Builder;

use super::{
    Leader,
    chain::{CHAIN_MAX, Chain},
    index::TriggeredWorkflow,
    order::{Next, Planned},
};
use crate::{
    EventRenderer,
    plan::{PlanError, debounce, request::RunRequest},
};

struct Start<'a> {
    target: &'a TriggeredWorkflow,
    /// The id of the trigger.
    id: &'a str,
    by: StartedBy,
    event: &'a Recorded,
    chain: Chain,
}

impl Leader {
    /// Starts a run for an event trigger. A workflow ignores events caused by its own runs, unless a step
    /// emitted the event explicitly.
    pub(super) async fn start_by_event(
        &self,
        event: &Recorded,
        target: &TriggeredWorkflow,
        position: usize,
        render: &EventRenderer,
    ) -> Result<Next, Unreadable> {
        let trigger = &target.compiled.triggers.events[position];
        let chain = self.chain(event).await?;
        let start = Start { target, id: &trigger.id, by: StartedBy::Event(text(&trigger.id)), event, chain };
        if start.is_loop() && !matches!(event.event, Event::Emitted { .. }) {
            return Ok(Next::Nothing(None));
        }
        let trigger_data = Map::from_iter([
            ("type".to_owned(), json!("event")),
            ("id".to_owned(), json!(trigger.id)),
            ("event".to_owned(), render(event)),
            ("chain".to_owned(), json!(start.chain.workflows)),
        ]);
        match trigger.filter.as_deref().map(|source| filter(source, &trigger_data)) {
            None | Some(Ok(true)) => self.plan_start(start, trigger_data).await,
            Some(Ok(false)) => Ok(Next::Nothing(None)),
            Some(Err(error)) => Ok(start.skipped(SkippedStartCause::FilterFailed, &error.to_string())),
        }
    }

    /// Starts a run because a run of another workflow has ended.
    pub(super) async fn start_by_end(
        &self,
        event: &Recorded,
        target: &TriggeredWorkflow,
        position: usize,
        run: &Run,
    ) -> Result<Next, Unreadable> {
        let trigger = &target.compiled.triggers.ends[position];
        let chain = self.chain(event).await?;
        let start = Start { target, id: &trigger.id, by: StartedBy::Ended(text(&trigger.id)), event, chain };
        if start.is_loop() {
            let detail = format!("a run of {} triggered the run that ended", target.name);
            return Ok(start.skipped(SkippedStartCause::Circle, &detail));
        }
        let version = run.origin.workflow.as_ref().map(|workflow| workflow.version);
        // The run's row has its masked values, and the event does not.
        let Event::RunEnded { outputs, failure, .. } = &event.event else { return Ok(Next::Nothing(None)) };
        let outputs = orc_workflow::json::parse(outputs.as_str()).ok();
        let error = failure.as_ref().map(|error| json!({"code": &*error.code, "message": &*error.message}));
        let trigger_data = Map::from_iter([
            ("type".to_owned(), json!("workflow")),
            ("id".to_owned(), json!(trigger.id)),
            ("workflow".to_owned(), json!(trigger.workflow.as_str())),
            ("version".to_owned(), json!(version)),
            ("run".to_owned(), json!(run.id.to_string())),
            ("edited".to_owned(), json!(run.origin.edited_step.is_some())),
            ("status".to_owned(), json!(run.status.name())),
            ("conclusion".to_owned(), json!(run.conclusion.map(|conclusion| conclusion.name()))),
            ("outputs".to_owned(), outputs.unwrap_or(Value::Null)),
            ("error".to_owned(), json!(error)),
            ("chain".to_owned(), json!(start.chain.workflows)),
        ]);
        self.plan_start(start, trigger_data).await
    }

    async fn plan_start(
        &self,
        start: Start<'_>,
        trigger_data: Map<String, Value>,
    ) -> Result<Next, Unreadable> {
        if start.chain.git.as_ref().is_some_and(|git| git.is_fork()) {
            return Ok(start.skipped(SkippedStartCause::Refused, "the run of a fork triggers no workflow"));
        }
        if start.chain.workflows.len() >= CHAIN_MAX {
            let detail = format!("it would follow a chain of {CHAIN_MAX} runs that triggered each other");
            return Ok(start.skipped(SkippedStartCause::ChainTooLong, &detail));
        }
        let create = match start.create(trigger_data) {
            Ok(create) => create,
            Err(error) => return Ok(start.skipped(SkippedStartCause::Refused, &error.to_string())),
        };
        // The run's id is derived from the event, so an existing run proves that the event was already
        // handled. This check works even after the idempotency key has expired.
        if self.state.archive().find_run(create.id).await?.is_some() {
            return Ok(Next::Nothing(None));
        }
        if let Some(detail) = self.state.missing_secret(&start.target.name, &start.target.definition).await {
            return Ok(start.skipped(SkippedStartCause::Refused, &detail));
        }
        let (run, skipped) = (create.id, start.report());
        let command = match start.command(create) {
            Ok(command) => command,
            Err(error) => return Ok(start.skipped(SkippedStartCause::Refused, &error.to_string())),
        };
        let on_outcome = move |outcome: Outcome| match outcome.result {
            Ok(_) => {
                let SkippedStarts { workflow, trigger, seq, .. } = &skipped;
                debug!(%workflow, %trigger, seq, %run, "an event started a run");
                None
            }
            // The run exists already, or its workflow was deleted. Neither needs a report.
            Err(Rejection::RunExists { .. } | Rejection::WorkflowUnknown { .. }) => None,
            Err(rejection) => {
                let (cause, detail) = (SkippedStartCause::of(&rejection), text(&rejection.to_string()));
                Some(SkippedStarts { cause, detail, ..skipped })
            }
        };
        Ok(Next::Propose(Box::new(Planned {
            key: Some(start.key()),
            command,
            body: Some(start.target.definition.clone()),
            on_outcome: Box::new(on_outcome),
        })))
    }
}

impl Start<'_> {
    /// Whether the workflow to be started is among the workflows that led to the event.
    fn is_loop(&self) -> bool {
        self.chain.workflows.iter().any(|name| name == self.target.name.as_str())
    }

    fn create(&self, trigger_data: Map<String, Value>) -> Result<CreateRun, PlanError> {
        let wanted = RunRequest {
            workflow: Some((self.target.name.clone(), self.target.version)),
            by: self.by.clone(),
            trigger: Some(Json::from(Value::Object(trigger_data).to_string())),
            ..RunRequest::default()
        };
        let mut create = wanted.create(&self.target.compiled, &self.target.definition)?;
        create.labels.extend(self.chain.cache_scope.clone().map(|scope| (CACHE_SCOPE_LABEL.into(), scope)));
        create.origin.git.clone_from(&self.chain.git);
        Ok(CreateRun { id: self.run(), lost_work: self.chain.lost_work, ..create })
    }

    /// The command that starts the run, or holds it back if the trigger has `debounce`.
    fn command(&self, create: CreateRun) -> Result<Command, PlanError> {
        let trigger = self.target.compiled.triggers.events.iter().find(|trigger| trigger.id == self.id);
        let Some(debounce) = trigger.and_then(|trigger| trigger.debounce.as_ref()) else {
            return Ok(Command::CreateRun(Box::new(create)));
        };
        let request = debounce::request(debounce, self.id, &self.target.definition, create)?;
        Ok(Command::DebounceRun(Box::new(DebounceRun { seq: Some(self.event.seq), ..request })))
    }

    fn hash(&self) -> [u8; 32] {
        let (name, seq) = (&self.target.name, self.event.seq);
        Sha256::digest(format!("trigger\0{name}\0{}\0{seq}", self.id)).into()
    }

    fn key(&self) -> Idempotency {
        let hash = self.hash();
        Idempotency { key: IdempotencyKey(std::array::from_fn(|position| hash[position])), request: 0 }
    }

    /// Derives the run's id from the event, so that every leader computes the same id. Like other ids, it
    /// begins with a timestamp.
    fn run(&self) -> RunId {
        let hash = self.hash();
        let rest = std::array::from_fn(|position| hash[16 + position]);
        RunId(Builder::from_unix_timestamp_millis(self.event.at.0, &rest).into_uuid())
    }

    fn skipped(&self, cause: SkippedStartCause, detail: &str) -> Next {
        Next::Nothing(Some(SkippedStarts { cause, detail: text(detail), ..self.report() }))
    }

    /// Prepares the report for a skipped run. The caller fills in the cause.
    fn report(&self) -> SkippedStarts {
        let (workflow, trigger, seq) = (self.target.name.clone(), text(self.id), self.event.seq);
        SkippedStarts {
            workflow,
            trigger,
            seq,
            count: 1,
            cause: SkippedStartCause::Refused,
            detail: text(""),
        }
    }
}

fn text(text: &str) -> Text {
    Text::from(text)
}
