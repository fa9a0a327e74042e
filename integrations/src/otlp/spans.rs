//! Converts an ended run to spans: one for the run, one for each step that started, and one for each attempt.
//! The attributes follow OpenTelemetry's conventions for CI/CD. They contain no inputs and no outputs.

use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value::Value},
    trace::v1::{
        Span, SpanFlags, Status,
        span::{Link, SpanKind},
        status::StatusCode,
    },
};
use orc_client::wire::{
    AttemptView, ErrorBody, RoleView, RunView, StepView, Timestamp, codes,
    trace::{Span as Part, TRACEPARENT_LABEL, TraceContext, Traceparent},
};

use crate::source::Run;

/// Longer texts are cut, which limits the size of a batch.
const TEXT_BYTES_MAX: usize = 1_024;

/// `origin` is the span of the run that this run repeats or was detached from.
pub(super) fn of_run(run: &Run, trace: &TraceContext, origin: Option<Traceparent>) -> Vec<Span> {
    let builder = Builder { run: &run.report.run, url: run.report.url.as_deref(), trace };
    let mut spans = vec![Span { links: origin.map(link).into_iter().collect(), ..builder.run() }];
    for (step, action) in builder.run.steps.iter().zip(&run.actions) {
        // A step that was reused from an earlier run has its span in the trace of that run.
        let Some(started_at) = step.started_at.filter(|at| *at >= builder.run.created_at) else { continue };
        spans.push(builder.step(step, started_at, action.as_deref()));
        // A block shows the attempts of its child run, which has spans of its own.
        if step.child_run_id.is_none() {
            let numbers = (0..=step.attempts).rev();
            let attempts = step.history.iter().rev().zip(numbers);
            spans.extend(attempts.map(|(attempt, number)| builder.attempt(step, attempt, number)));
        }
    }
    spans
}

struct Builder<'a> {
    run: &'a RunView,
    url: Option<&'a str>,
    trace: &'a TraceContext,
}

impl Builder<'_> {
    fn run(&self) -> Span {
        let run = self.run;
        let role = run.parent.as_ref().map(|parent| &parent.role);
        let mut span = self.span(Part::Run(&run.id), self.parent_of_run(), run.created_at, run.ended_at);
        span.attributes.extend(self.url.map(|url| text("cicd.pipeline.run.url.full", url)));
        span.attributes.extend(role.and_then(|role| Some(number("orc.run.index", role.index?))));
        if let Some(name) = role.and_then(name_of_part) {
            span.name = name;
        } else {
            span.name = format!("RUN {}", cut(&run.workflow));
            span.set_kind(SpanKind::Server);
            span.attributes.extend([
                text("cicd.pipeline.action.name", "RUN"),
                text("cicd.pipeline.result", result(run.status.as_str())),
                text("orc.run.started_by", &run.started_by),
            ]);
            span.attributes.extend(run.title.as_ref().map(|title| text("orc.run.title", title)));
            let version = run.workflow_version.as_ref();
            span.attributes.extend(version.map(|version| text("orc.workflow.version", version)));
        }
        if run.parent.is_none() && !span.parent_span_id.is_empty() {
            span.flags |= SpanFlags::ContextIsRemoteMask as u32;
        }
        with_status(span, run.status.as_str(), run.error.as_ref())
    }

    fn parent_of_run(&self) -> Option<u64> {
        let Some(parent) = &self.run.parent else {
            return Some(Traceparent::parse(self.run.labels.get(TRACEPARENT_LABEL)?)?.span_id);
        };
        // A compensation names the step that it undoes, but starts long after that step has ended.
        let step = parent.role.step.as_ref().filter(|_| parent.role.handler.is_none());
        Some(step.map_or(Part::Run(&parent.run_id), |step| Part::Step(&parent.run_id, step)).id())
    }

    fn step(&self, step: &StepView, started_at: Timestamp, action: Option<&str>) -> Span {
        let run = &self.run.id;
        let mut span =
            self.span(Part::Step(run, &step.id), Some(Part::Run(run).id()), started_at, step.ended_at);
        span.name.clone_from(&step.id);
        span.attributes.extend([
            text("cicd.pipeline.task.name", &step.name),
            text("cicd.pipeline.task.run.id", &format!("{run}/{}", step.id)),
            text("cicd.pipeline.task.run.result", result(step.status.as_str())),
            text("orc.step.type", &step.kind),
        ]);
        span.attributes.extend(self.url.map(|url| text("cicd.pipeline.task.run.url.full", url)));
        span.attributes.extend(action.map(|action| text("orc.action", action)));
        span.attributes.extend(step.cached_from.as_ref().map(|run| text("orc.step.cached_from", run)));
        with_status(span, step.status.as_str(), step.error.as_ref())
    }

    fn attempt(&self, step: &StepView, attempt: &AttemptView, attempt_number: u32) -> Span {
        let part = Part::Attempt(&self.run.id, &step.id, attempt.token);
        let parent = Part::Step(&self.run.id, &step.id).id();
        let mut span = self.span(part, Some(parent), attempt.started_at, Some(attempt.ended_at));
        span.name = format!("{} attempt", step.id);
        span.attributes
            .extend([number("orc.attempt", attempt_number), text("cicd.worker.id", &attempt.component)]);
        let status = match &attempt.error {
            None => "completed",
            Some(error) if error.code == codes::CANCELLED => "cancelled",
            Some(_) => "failed",
        };
        with_status(span, status, attempt.error.as_ref())
    }

    fn span(&self, part: Part<'_>, parent: Option<u64>, start: Timestamp, end: Option<Timestamp>) -> Span {
        let nanoseconds = |at: Timestamp| at.0.saturating_mul(1_000_000);
        Span {
            trace_id: self.trace.traceparent.trace_id.to_be_bytes().into(),
            span_id: part.id().to_be_bytes().into(),
            parent_span_id: parent.map(|id| id.to_be_bytes().into()).unwrap_or_default(),
            trace_state: self.trace.tracestate.clone().unwrap_or_default(),
            flags: u32::from(self.trace.traceparent.flags) | SpanFlags::ContextHasIsRemoteMask as u32,
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: nanoseconds(start),
            end_time_unix_nano: nanoseconds(end.or(self.run.ended_at).unwrap_or(start).max(start)),
            attributes: vec![
                text("cicd.pipeline.name", &self.run.workflow),
                text("cicd.pipeline.run.id", &self.run.id),
            ],
            ..Span::default()
        }
    }
}

/// Names a handler, an item or a round. Returns `None` for a called workflow. The index is left out, because
/// backends list all names of spans.
fn name_of_part(role: &RoleView) -> Option<String> {
    match (&role.handler, &role.step) {
        (Some(handler), Some(step)) => Some(format!("{handler} {step}")),
        (Some(handler), None) => Some(handler.clone()),
        (None, step) => role.index.and(step.as_ref()).map(|step| format!("{step}[]")),
    }
}

/// Translates the status of a run or step to the word of the conventions.
fn result(status: &str) -> &'static str {
    match status {
        "completed" => "success",
        "failed" => "failure",
        "timed_out" => "timeout",
        "cancelled" => "cancellation",
        "skipped" => "skip",
        _ => "error",
    }
}

/// Marks a failure or a timeout as an error. A cancellation is not an error.
fn with_status(mut span: Span, status: &str, error: Option<&ErrorBody>) -> Span {
    if matches!(status, "failed" | "timed_out") {
        span.attributes.push(text("error.type", error.map_or(result(status), |error| &error.code)));
        let message = error.map(|error| cut(&error.message).to_owned()).unwrap_or_default();
        span.status = Some(Status { message, code: StatusCode::Error.into() });
    }
    span
}

fn link(to: Traceparent) -> Link {
    Link {
        trace_id: to.trace_id.to_be_bytes().into(),
        span_id: to.span_id.to_be_bytes().into(),
        flags: to.flags.into(),
        ..Link::default()
    }
}

pub(super) fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(cut(value).to_owned()))
}

fn number(key: &str, value: u32) -> KeyValue {
    attribute(key, Value::IntValue(value.into()))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
