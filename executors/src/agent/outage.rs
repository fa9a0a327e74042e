//! Decides what a failed request to the model means for the step, and waits for a busy model. See decision 099.

use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::LogStream;
use orc_internal::transcript::Event;
use tokio::time::timeout;

use super::attempt::Attempt;
use super::providers::Protocol;
use crate::proxy::Setback;

/// The cluster assigns the task again after a pause, and does not count the attempt.
pub(super) use crate::faults::MODEL_BUSY;
const AGENT_FAILED: &str = "AGENT_FAILED";
/// The limits for a wait in the slot, which equal those in the cluster's rules.
const WAITS_MAX: u32 = 20;
const PAUSES: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

pub(super) fn busy(reason: &str, retry_after: Option<Duration>) -> TaskError {
    TaskError { retry_after, ..TaskError::new(MODEL_BUSY, format!("the model is busy or down: {reason}")) }
}

/// Combines the agent's own report with what the proxy has seen. Codex tells a failed request as its answer.
pub(super) fn verdict(
    protocol: Protocol,
    failure: Option<TaskError>,
    setback: Option<Setback>,
) -> Option<TaskError> {
    let is_of_agent = |error: &TaskError| {
        error.retryable
            && ([AGENT_FAILED, MODEL_BUSY].contains(&error.code.as_str()) || error.code.starts_with("EXIT_"))
    };
    let is_open = match protocol {
        Protocol::ClaudeCode => failure.as_ref().is_some_and(is_of_agent),
        Protocol::Acp => failure.as_ref().is_none_or(is_of_agent),
        Protocol::Plain => failure.is_none(),
    };
    match (setback.filter(|_| is_open), protocol) {
        // A plain program has no conversation, so it would repeat its work.
        (Some(Setback::Busy { reason, pause }), Protocol::ClaudeCode | Protocol::Acp) => {
            Some(busy(&reason, pause))
        }
        (Some(Setback::Refused(message)), Protocol::Acp | Protocol::Plain) => {
            let message = crate::cut::head(&message, super::stream::MESSAGE_BYTES_MAX);
            Some(TaskError::permanent(
                AGENT_FAILED,
                format!("the agent has stopped, because the proxy {message}"),
            ))
        }
        (Some(Setback::Failed(status)), Protocol::Acp) if failure.is_none() => {
            let message =
                format!("the agent has stopped, because its model answered with {status}: see its log");
            Some(TaskError { retryable: status.is_server_error(), ..TaskError::new(AGENT_FAILED, message) })
        }
        _ => failure,
    }
}

impl Attempt<'_> {
    /// Returns `error` to give up the slot. Without a whole checkpoint, that would lose work, so it waits here.
    pub(super) async fn wait_for_model(&self, error: TaskError, wait_count: u32) -> Result<(), TaskError> {
        // Under older rules, files retry an overload as an ordinary failure of the agent.
        if !self.account.awaits_models() {
            return Err(TaskError::new(AGENT_FAILED, error.message));
        }
        self.checkpoints.note_outage();
        if self.checkpoints.is_stored() && self.save().await.is_ok() && self.checkpoints.keeps_folder() {
            self.ctx.log_to(&LogStream::System, format!("Giving up the slot, because {}", error.message));
            return Err(error);
        }
        if wait_count >= WAITS_MAX {
            return Err(TaskError::new(AGENT_FAILED, error.message));
        }
        let asked = error.retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
        let pause = PAUSES.0.saturating_mul(1 << wait_count).min(PAUSES.1).max(asked);
        self.transcript
            .record(Event::Notice { text: format!("waiting {pause:?}, because {}", error.message) });
        match timeout(pause, self.ctx.cancelled()).await {
            Ok(()) => Err(TaskError::cancelled("the attempt was stopped while it waited for its model")),
            Err(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;

    use super::*;

    #[test]
    fn work_that_ends_on_a_failed_request_is_no_success() {
        let overload = Setback::Busy { reason: "529".to_owned(), pause: None };
        let refusal = Setback::Refused("refused POST /openai/responses".to_owned());
        let rejection = Setback::Failed(StatusCode::UNAUTHORIZED);
        for (protocol, reported, setback, expected) in [
            (Protocol::Acp, None, &refusal, Some((AGENT_FAILED, false))),
            (Protocol::Acp, None, &rejection, Some((AGENT_FAILED, false))),
            (Protocol::Acp, None, &overload, Some((MODEL_BUSY, true))),
            (Protocol::Acp, Some("AGENT_IDLE"), &overload, Some(("AGENT_IDLE", true))),
            (Protocol::ClaudeCode, Some(AGENT_FAILED), &overload, Some((MODEL_BUSY, true))),
            (Protocol::ClaudeCode, None, &refusal, None),
            (Protocol::Plain, None, &refusal, Some((AGENT_FAILED, false))),
            (Protocol::Plain, Some("EXIT_22"), &overload, Some(("EXIT_22", true))),
        ] {
            let failure = reported.map(|code: &str| TaskError::new(code, "it broke"));
            let failure = verdict(protocol, failure, Some(setback.clone()));
            let failure = failure.as_ref().map(|error| (error.code.as_str(), error.retryable));
            assert_eq!(failure, expected, "{protocol:?} {reported:?} {setback:?}");
        }
    }
}
