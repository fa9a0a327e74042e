//! One turn of the conversation: a prompt, which is sent at most once, and the agent's answer.
//! The server accepts a prompt only while the agent is idle, and an answer ends at the next prompt.
//! Several workers can therefore share a server without a lock in the cluster.

use std::time::Duration;

use orc_client::wire::{LogStream, Timestamp};
use orc_client::{TaskCtx, TaskError};
use orc_internal::redaction::{End, ScreenRedactor};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::events::{Event, Events};
use super::server::{AGENT_FAILED, Delivery, Message, Role, Server};
use super::terminal::{Transcript, without_padding};
use crate::agent::answer::Answer;
use crate::redaction::{Redaction, in_outputs};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a prompt may be missing from the conversation, or an idle agent may stay silent.
const PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Turn<'a> {
    pub(super) server: &'a Server,
    pub(super) ctx: &'a TaskCtx,
    pub(super) marker: &'a str,
    pub(super) secrets: &'a ScreenRedactor,
    /// Has the masked values that are too short for `secrets`.
    pub(super) masks: &'a Redaction,
}

/// The part of the conversation that begins with the turn's prompt.
struct Exchange {
    prompt: Message,
    answer: String,
    /// Whether another prompt has followed.
    is_over: bool,
}

/// What the events have shown of the turn.
#[derive(Default)]
struct Progress {
    events: Option<Events>,
    text: String,
    transcript: Transcript,
    /// The time of the next prompt.
    ended_at: Option<Timestamp>,
    /// The time of the last logged warning.
    warned_at: Option<Timestamp>,
}

impl Turn<'_> {
    /// Returns the agent's answer to `message`, which must begin with the marker.
    pub(super) async fn take(&self, message: &str) -> Result<String, TaskError> {
        let prompt = self.deliver(message).await?;
        let mut progress = Progress::default();
        let answer = self.follow(&prompt, &mut progress).await;
        let screen = match &answer {
            Ok(answer) => self.hide(answer, End::Complete),
            Err(_) => self.hide(&progress.text, End::Growing),
        };
        self.log(&progress.transcript.rest(&screen)).await;
        let answer = answer?;
        let Some(redacted) = self.secrets.redact(&answer, End::Complete, &in_outputs) else {
            return Ok(answer);
        };
        self.note(&redacted.notice("the agent's output"));
        Ok(redacted.text)
    }

    /// Presses Escape, but only while the agent works on this turn.
    pub(super) async fn interrupt(&self) {
        let interrupted = async {
            let is_current = self.exchange().await?.is_some_and(|exchange| !exchange.is_over);
            if is_current && !self.server.is_stable().await? {
                self.server.press_escape().await?;
                self.note("Interrupted the agent");
            }
            Ok::<_, TaskError>(())
        };
        if let Err(error) = interrupted.await {
            self.note(&format!("Warning: the agent was not interrupted: {}", error.message));
        }
    }

    /// Makes sure that the conversation contains the prompt, and returns it.
    async fn deliver(&self, message: &str) -> Result<Message, TaskError> {
        let mut is_first_look = true;
        loop {
            let is_stable = self.server.is_stable().await?;
            if (is_stable || is_first_look)
                && let Some(exchange) = self.exchange().await?
            {
                self.note("The agent has the prompt of a lost attempt, so it is not sent again");
                return Ok(exchange.prompt);
            }
            if is_stable {
                match self.server.send(message).await? {
                    Delivery::Accepted => return self.find_sent("it answered that it has sent it").await,
                    Delivery::Unknown(reason) => return self.find_sent(&reason).await,
                    Delivery::Busy => {}
                }
            }
            if std::mem::take(&mut is_first_look) {
                self.note("Waiting until the agent is idle");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The error is permanent, because a second prompt could make the agent do its work twice.
    async fn find_sent(&self, reason: &str) -> Result<Message, TaskError> {
        let deadline = Instant::now() + PATIENCE;
        while Instant::now() < deadline {
            if let Some(exchange) = self.exchange().await? {
                return Ok(exchange.prompt);
            }
            sleep(POLL_INTERVAL).await;
        }
        let what = format!(
            "does not show the prompt ({reason}). The agent may have received it: look at its terminal \
             before you retry the run"
        );
        Err(TaskError { retryable: false, ..self.server.error(AGENT_FAILED, &what) })
    }

    /// Waits until two reads in a row find the agent idle with the same answer. Events only supply the log and
    /// the agent's errors, because the server may end their stream at any time.
    async fn follow(&self, prompt: &Message, progress: &mut Progress) -> Result<String, TaskError> {
        let mut idle: Option<(String, Instant)> = None;
        loop {
            self.watch(prompt, progress).await?;
            let screen = self.hide(&progress.text, End::Growing);
            // A cancel or a timeout drops this future.
            self.ctx.leave(&Answer::from_text(without_padding(&screen)).to_text_output().ok());
            self.log(progress.transcript.settled(&screen)).await;
            if !self.server.is_stable().await? && progress.ended_at.is_none() {
                idle = None;
                continue;
            }
            let lost = || self.server.error(AGENT_FAILED, "has lost the conversation, probably in a restart");
            let Exchange { answer, is_over, .. } = self.exchange().await?.ok_or_else(lost)?;
            match &idle {
                Some((previous, since)) if *previous == answer => {
                    if !answer.trim().is_empty() {
                        return Ok(answer);
                    }
                    if is_over || since.elapsed() > PATIENCE {
                        return Err(self
                            .server
                            .error(AGENT_FAILED, "is idle, but its agent has not answered"));
                    }
                }
                _ => idle = Some((answer, Instant::now())),
            }
        }
    }

    /// Reads events for one poll interval, after reconnecting if necessary.
    async fn watch(&self, prompt: &Message, progress: &mut Progress) -> Result<(), TaskError> {
        if progress.events.is_none() {
            // If the server is gone, the next read of its status reports that.
            progress.events = self.server.events().await.ok().map(Events::new);
        }
        let until = Instant::now() + POLL_INTERVAL;
        while let Some(events) = &mut progress.events
            && let Ok(received) = timeout_at(until, events.next()).await
        {
            match received {
                Some(events) => {
                    events.into_iter().try_for_each(|event| self.apply(event, prompt, progress))?
                }
                None => progress.events = None,
            }
        }
        sleep_until(until).await;
        Ok(())
    }

    fn apply(&self, event: Event, prompt: &Message, progress: &mut Progress) -> Result<(), TaskError> {
        match event {
            Event::Message(message) if message.id > prompt.id && message.role == Role::User => {
                progress.ended_at.get_or_insert(message.time);
            }
            Event::Message(message) if message.id == prompt.id + 1 => progress.text = message.content,
            Event::Message(_) => {}
            // A connection replays the errors of other turns too.
            Event::Error(error)
                if error.time < prompt.time || progress.ended_at.is_some_and(|end| error.time >= end) => {}
            Event::Error(error) if error.level == "error" => {
                let message = self.hide(&error.message, End::Complete);
                return Err(self.server.error(AGENT_FAILED, &format!("reports: {message}")));
            }
            Event::Error(warning) if progress.warned_at < Some(warning.time) => {
                progress.warned_at = Some(warning.time);
                self.note(&format!("Warning: {}", self.hide(&warning.message, End::Complete)));
            }
            Event::Error(_) => {}
        }
        Ok(())
    }

    async fn exchange(&self) -> Result<Option<Exchange>, TaskError> {
        let is_own =
            |message: &Message| message.role == Role::User && message.content.starts_with(self.marker);
        let mut messages = self.server.messages().await?.into_iter().skip_while(|message| !is_own(message));
        let Some(prompt) = messages.next() else { return Ok(None) };
        let later: Vec<Message> = messages.collect();
        let answers = later.iter().take_while(|message| message.role == Role::Agent);
        let answers: Vec<&str> = answers.map(|message| message.content.as_str()).collect();
        Ok(Some(Exchange { prompt, answer: answers.join("\n"), is_over: answers.len() < later.len() }))
    }

    /// Prepares text from the terminal for the log or an error. The node does not recognize a wrapped secret.
    fn hide(&self, screen: &str, end: End) -> String {
        let redacted = self.secrets.redact(screen, end, &|_, _| true);
        self.masks.without_masks(redacted.map_or_else(|| screen.to_owned(), |redacted| redacted.text))
    }

    async fn log(&self, lines: &[String]) {
        for line in lines {
            self.ctx.log_in_turn(&LogStream::Stdout, line).await;
        }
    }

    fn note(&self, line: &str) {
        self.ctx.log_to(&LogStream::System, line);
    }
}
