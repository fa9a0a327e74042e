//! Queues the proposals that result from events, in event order.

use std::{sync::Arc, task::Poll};

use futures::future::{BoxFuture, FutureExt, ready};
use orc_domain::{
    Command, CreateRun, Definition, Idempotency, Outcome, Proposal, Rejection, SkippedStarts, Unavailable,
    Unreadable,
};
use tokio::time::sleep;

use super::{Leader, PAUSE_MIN};

pub(super) enum Next {
    /// There is nothing to propose. If a trigger could not start its run, the report says why.
    Nothing(Option<SkippedStarts>),
    Propose(Box<Planned>),
}

/// A command that has not been proposed yet.
pub(super) struct Planned {
    /// Ensures that a repeated proposal takes effect only once.
    pub(super) key: Option<Idempotency>,
    pub(super) command: Command,
    /// The workflow definition of the new run. It is added to the command only if the replicated state does
    /// not contain it.
    pub(super) body: Option<Arc<Definition>>,
    pub(super) on_outcome: OutcomeHandler,
}

/// Handles the outcome of a proposal. Returns a report if a run was not started.
pub(super) type OutcomeHandler = Box<dyn FnOnce(Outcome) -> Option<SkippedStarts> + Send>;

/// The future outcome of a queued proposal.
pub(super) type Enqueued<'a> = BoxFuture<'a, Result<Option<SkippedStarts>, Unreadable>>;

impl Leader {
    /// Queues the command for a reaction, and returns a future for the command's outcome.
    pub(super) async fn propose_in_order(&self, next: Next) -> Result<Enqueued<'_>, Unreadable> {
        let Planned { key, command, body, on_outcome } = match next {
            Next::Nothing(skipped) => return Ok(ready(Ok(skipped)).boxed()),
            Next::Propose(planned) => *planned,
        };
        loop {
            let mut proposed =
                self.proposer.propose(Proposal { command: command.clone(), idempotency: key }).boxed();
            // Poll the future once now, so that commands enter the proposal queue in event order. This poll
            // returns an error if the queue is full.
            let first = futures::poll!(&mut proposed);
            match first {
                Poll::Ready(Err(Unavailable::ShuttingDown)) => return Err(Unreadable::Stopped),
                Poll::Ready(Err(_)) => sleep(PAUSE_MIN).await,
                Poll::Ready(Ok(_)) | Poll::Pending => {
                    let decided = async move {
                        let outcome = match first {
                            Poll::Ready(outcome) => outcome,
                            Poll::Pending => proposed.await,
                        };
                        let outcome = match outcome {
                            Ok(outcome) => outcome,
                            Err(_) => self.propose_until_decided(key, command.clone()).await?,
                        };
                        match outcome.result {
                            Err(Rejection::DefinitionUnknown { .. }) => Ok(on_outcome(
                                self.propose_until_decided(key, with_body(command, body)).await?,
                            )),
                            _ => Ok(on_outcome(outcome)),
                        }
                    };
                    return Ok(decided.boxed());
                }
            }
        }
    }
}

/// Adds the definition to a command that was rejected because the definition was unknown.
fn with_body(command: Command, body: Option<Arc<Definition>>) -> Command {
    match command {
        Command::CreateRun(create) => Command::CreateRun(Box::new(CreateRun { body, ..*create })),
        Command::DebounceRun(mut request) => {
            request.create.body = body;
            Command::DebounceRun(request)
        }
        other => other,
    }
}
