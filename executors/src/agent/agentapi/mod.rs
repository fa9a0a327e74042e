//! Runs `agent` steps on an AgentAPI server, which keeps one coding agent in a terminal and offers its
//! conversation over HTTP. The agent outlives attempts and workers, so each prompt carries a marker by which
//! a later attempt finds it.

mod events;
mod prompt;
mod server;
mod terminal;
mod turn;

use std::sync::Arc;
use std::time::Duration;

use orc_client::wire::{self, LogStream, Raw, codes};
use orc_client::{TaskCtx, TaskError};
use tokio::sync::OwnedMutexGuard;

use super::answer::{Answer, OutputSchema};
use crate::redaction::{self, Redaction};
use prompt::Request;
use turn::Turn;

pub use server::InvalidAgentApiUrl;
pub(super) use server::Server;

pub(super) async fn run(server: Arc<Server>, ctx: TaskCtx, payload: Raw) -> Result<Raw, TaskError> {
    let request = Request::parse(payload.get(), ctx.setup(), server.name())?;
    let schema = request.output_schema.as_ref().map(OutputSchema::new).transpose()?;
    let masks = Redaction::of_masks(&ctx);
    let text = ctx.alive_while(Box::pin(ask(server, &ctx, &request, masks.clone()))).await?;
    let answer = Answer::from_text(terminal::without_padding(&text)).hiding(&masks);
    let output = match schema {
        None => answer.to_text_output()?,
        Some(schema) => {
            let json = Answer::from_text(terminal::json_in(&text).unwrap_or_default()).hiding(&masks);
            json.to_json_output(&schema).inspect_err(|_| ctx.leave(&answer.to_text_output().ok()))?
        }
    };
    wire::raw(&output).map_err(|error| TaskError::permanent(codes::INVALID_OUTPUT, error.to_string()))
}

/// Returns the agent's answer. If the attempt ends without one, the agent is interrupted. A lost attempt
/// leaves the agent working, because the next attempt would take an interrupted answer for a complete one.
async fn ask(
    server: Arc<Server>,
    ctx: &TaskCtx,
    request: &Request,
    masks: Redaction,
) -> Result<String, TaskError> {
    let (marker, secrets) = (prompt::marker(ctx), redaction::on_screen(ctx));
    let turn = Turn { server: &server, ctx, marker: &marker, secrets: &secrets, masks: &masks };
    let mut reservation = None;
    let answered = async {
        reservation = Some(reserve(&server, ctx).await);
        turn.take(&request.message(&marker)).await
    };
    let limit = request.timeout.map_or(Duration::MAX, Duration::from);
    let answer = tokio::select! {
        answer = tokio::time::timeout(limit, answered) => answer.unwrap_or_else(|_| {
            Err(TaskError::new(codes::TASK_TIMEOUT, "the agent took too long and was interrupted"))
        }),
        () = ctx.cancelled() => Err(TaskError::cancelled("the agent was interrupted")),
    };
    if answer.is_err() && reservation.is_some() && !ctx.is_lost() {
        // The server delays all calls while it types a prompt, which can outlast the attempt's grace period.
        let ctx = ctx.clone();
        let interruption = tokio::spawn(async move {
            Turn { server: &server, ctx: &ctx, marker: &marker, secrets: &secrets, masks: &masks }
                .interrupt()
                .await;
            drop(reservation);
        });
        interruption.await.ok();
    }
    answer
}

async fn reserve(server: &Server, ctx: &TaskCtx) -> OwnedMutexGuard<()> {
    if let Ok(reservation) = server.reservation().try_lock_owned() {
        return reservation;
    }
    ctx.log_to(&LogStream::System, format!("Waiting until another step has finished with {}", server.name()));
    server.reservation().lock_owned().await
}
