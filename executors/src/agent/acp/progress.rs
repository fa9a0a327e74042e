//! Follows the work of an ACP agent on one prompt: writes the transcript, and decides about permissions.

use std::collections::VecDeque;
use std::path::PathBuf;

use orc_client::TaskError;
use orc_internal::{redaction::End, transcript::Event};
use serde_json::{Value, json};

use super::calls::{AllowedKinds, Call};
use super::{MESSAGE_BYTES_MAX, failed};
use crate::agent::answer::Answer;
use crate::agent::attempt::Attempt;
use crate::agent::request::Setting;
use crate::cut;
use crate::masks::Masks;
use crate::proxy::Models;
use crate::redaction::Redaction;

/// A longer message or output keeps its end.
const TEXT_BYTES_MAX: usize = 1024 * 1024;
const OPEN_CALLS_MAX: usize = 64;

pub(super) struct Progress<'a> {
    attempt: &'a Attempt<'a>,
    /// The working directory, as the agent sees it.
    pub(super) folder: PathBuf,
    allowed: AllowedKinds,
    /// `None` until the prompt is sent. Before that, updates repeat the history of a loaded session.
    session: Option<String>,
    has_worked: bool,
    /// Codex gives an error as its answer and ends its turn as usual. Only the status of its thread differs.
    has_system_error: bool,
    /// The pieces of the current message.
    text: String,
    last_message: String,
    open_calls: VecDeque<Call>,
    first_denial: Option<String>,
    /// The input and output tokens that the agent has reported.
    tokens: Option<(u64, u64)>,
}

impl<'a> Progress<'a> {
    pub(super) fn new(attempt: &'a Attempt<'a>) -> Result<Self, TaskError> {
        let folder = attempt.place.seen(&attempt.place.dir.path);
        Ok(Self {
            attempt,
            folder: std::path::absolute(&folder).unwrap_or(folder),
            allowed: AllowedKinds::of(&Setting::AllowedTools.of(attempt.request).unwrap_or_default())?,
            session: None,
            has_worked: false,
            has_system_error: false,
            text: String::new(),
            last_message: String::new(),
            open_calls: VecDeque::new(),
            first_denial: None,
            tokens: None,
        })
    }

    pub(super) fn begin(&mut self, session: &str) {
        self.session = Some(session.to_owned());
    }

    pub(super) fn update(&mut self, update: &Value) {
        self.attempt.transcript.touch();
        match update["sessionUpdate"].as_str().filter(|_| self.session.is_some()) {
            Some("agent_message_chunk") => {
                self.note_work();
                // Gemini CLI starts its message again after a broken stream.
                if update["_meta"]["reset"] == true {
                    self.end_message();
                }
                append_bounded(&mut self.text, update["content"]["text"].as_str().unwrap_or_default());
            }
            Some("tool_call" | "tool_call_update") => {
                let mut call = self.take_call(update);
                // The arguments of a pending call may still be incomplete.
                if !call.is_pending() {
                    self.record(call.announce());
                }
                match call.result() {
                    None => self.open_calls.push_back(call),
                    result => self.record(result),
                }
            }
            Some("session_info_update") => {
                self.has_system_error = match update["_meta"]["codex"]["threadStatus"]["type"].as_str() {
                    Some("systemError") => true,
                    Some("active") => false,
                    _ => self.has_system_error,
                };
            }
            _ => {}
        }
    }

    /// Returns the outcome of a request for permission. It never selects an option that outlasts the call.
    pub(super) async fn decide(&mut self, request: &Value) -> Result<Value, TaskError> {
        let option = |kind: &str| {
            let found = request["options"].as_array()?.iter().find(|option| option["kind"] == kind)?;
            Some(json!({ "outcome": "selected", "optionId": found["optionId"] }))
        };
        let (mut call, consent) = (self.take_call(&request["toolCall"]), option("allow_once"));
        self.record(call.announce());
        let is_covered = self.allowed.covers(&call, &self.folder, self.attempt.request.is_sandboxed);
        let is_allowed = if consent.is_some() && is_covered {
            true
        } else if consent.is_some() && self.attempt.request.ask.is_some() {
            self.attempt.permit(call.kind(), &self.subject_of(&call)).await?.is_ok()
        } else {
            let denied = cut::head(&format!("denied {}: {}", call.kind(), call.title()), MESSAGE_BYTES_MAX);
            self.note(&denied);
            self.first_denial.get_or_insert(denied);
            false
        };
        self.open_calls.push_back(call);
        let selected = if is_allowed { consent } else { option("reject_once") };
        Ok(selected.unwrap_or_else(|| json!({ "outcome": "cancelled" })))
    }

    /// The call that a permission covers. Outside a sandbox, a parked task may continue under another path.
    fn subject_of(&self, call: &Call) -> Value {
        let mut input = call.input();
        for name in ["path", "details"].into_iter().filter(|_| !self.attempt.place.setup.is_isolated()) {
            if let Some(Value::String(text)) = input.get_mut(name) {
                *text = text.replace(&*self.folder.to_string_lossy(), "<working directory>");
            }
        }
        input
    }

    pub(super) fn note(&self, text: &str) {
        self.record(
            (!text.trim().is_empty()).then(|| Event::Notice { text: cut::head(text, MESSAGE_BYTES_MAX) }),
        );
    }

    pub(super) fn set_usage(&mut self, usage: &Value) {
        self.tokens = usage["inputTokens"].as_u64().zip(usage["outputTokens"].as_u64());
    }

    /// The reason why a turn that the agent has ended is no success.
    pub(super) fn failure(&self) -> Option<TaskError> {
        if !self.has_worked {
            return Some(failed("the agent has ended its turn without a message or a tool call"));
        }
        let Some(denied) = self.first_denial.as_ref().filter(|_| !self.attempt.request.allow_denials) else {
            let message = "the agent has ended its turn on an error: see the last message in its log";
            return self.has_system_error.then(|| failed(message));
        };
        let message =
            format!("the agent was {denied}: extend `allowedTools`, or set `ask` or `allowDenials`");
        Some(TaskError::permanent("AGENT_DENIED", message))
    }

    pub(super) fn into_answer(mut self) -> Answer {
        for mut call in std::mem::take(&mut self.open_calls) {
            self.record(call.announce());
        }
        self.end_message();
        // A secret can be spread over several pieces.
        let redaction = Redaction::with_credentials(self.attempt.ctx, &self.attempt.environment.credentials)
            .with_long_masks(Masks::in_memory(self.attempt.ctx));
        let mut answer = Answer::from_text(redaction.output(self.last_message.trim(), End::Complete));
        answer.metadata.extend(self.session.map(|id| ("sessionId".to_owned(), id.into())));
        // OpenCode reports only the tokens of its last request, so the count of the proxy comes first.
        let counted = self.attempt.environment.models.as_ref().and_then(Models::take_tokens);
        let usage = counted
            .or(self.tokens)
            .map(|(input, output)| json!({ "input_tokens": input, "output_tokens": output }));
        answer.metadata.extend(usage.map(|usage| ("usage".to_owned(), usage)));
        answer
    }

    /// Removes the call from the open ones, and applies `update` to it.
    fn take_call(&mut self, update: &Value) -> Call {
        self.note_work();
        let place = self.open_calls.iter().position(|call| update["toolCallId"] == call.id());
        if place.is_none() {
            self.end_message();
        }
        let mut call = place.and_then(|place| self.open_calls.remove(place)).unwrap_or_default();
        call.apply(update);
        if self.open_calls.len() >= OPEN_CALLS_MAX {
            let oldest = self.open_calls.pop_front();
            self.record(oldest.and_then(|mut call| call.announce()));
        }
        call
    }

    /// A session is worth continuing once the model has answered in it.
    fn note_work(&mut self) {
        if let Some(session) = self.session.as_ref().filter(|_| !self.has_worked) {
            self.attempt.checkpoints.set_acp_session(session);
            self.attempt.checkpoints.turned();
            self.attempt.notes().model_has_answered();
            self.has_worked = true;
        }
    }

    fn end_message(&mut self) {
        let text = std::mem::take(&mut self.text);
        if !text.trim().is_empty() {
            self.last_message.clone_from(&text);
            self.record(Some(Event::Text { text }));
        }
    }

    fn record(&self, event: Option<Event>) {
        if let Some(event) = event {
            self.attempt.transcript.record(event);
        }
    }
}

pub(super) fn append_bounded(text: &mut String, piece: &str) {
    text.push_str(piece);
    if text.len() > TEXT_BYTES_MAX {
        let kept = &text[text.ceil_char_boundary(text.len() - TEXT_BYTES_MAX / 2)..];
        *text = cut::from_boundary(kept).to_owned();
    }
}
