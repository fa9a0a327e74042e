//! Keeps secrets out of uploaded transcripts and changes. The worker knows only the secrets of its own task, but
//! an agent's folder can also have those that other steps have written to files.

use std::sync::Arc;

use futures::{StreamExt, stream};
use orc_api::{Change, codes};
use orc_domain::TaskId;
use orc_internal::transcript;
use orc_services::artifacts::Content;
use tokio::time::{Duration, Instant, timeout_at};

use crate::{Gateway, http::problem::Refusal};

const RECEIVE_TIMEOUT: Duration = Duration::from_secs(120);
/// The largest patch, with the header and the padding of its archive.
const CHANGE_BYTES_MAX: usize = Change::PATCH_BYTES_MAX as usize + 4096;

/// Reads the whole `body`, and replaces it with the content to store.
pub(super) async fn redact_transcript(
    gateway: &Gateway,
    task: TaskId,
    name: &str,
    body: &mut Content,
) -> Result<(), Refusal> {
    let received = receive(body, "transcript", transcript::BYTES_MAX).await?;
    let (secrets, name) = (Arc::clone(&gateway.secrets), name.to_owned());
    let redacted = tokio::task::spawn_blocking(move || {
        let (redaction, mut lines) = (secrets.redaction(Some(task)), String::new());
        for mut entry in transcript::entries(&received) {
            entry.event.map_texts(&|text| redaction.text(text));
            lines += &entry.to_line();
        }
        transcript::archive(&name, &lines)
    });
    let archive = redacted.await.map_err(|_| search_failed())?;
    *body = stream::iter([Ok(archive.into())]).boxed();
    Ok(())
}

/// Refuses a patch that adds a secret, because a pull request would publish it before any review.
pub(super) async fn check_change(gateway: &Gateway, task: TaskId, body: &mut Content) -> Result<(), Refusal> {
    let archive = receive(body, "change", CHANGE_BYTES_MAX).await?;
    let secrets = Arc::clone(&gateway.secrets);
    let searched = tokio::task::spawn_blocking(move || {
        let patch = Change::patch_in(&archive).unwrap_or_default();
        let found = secrets.redaction(Some(task)).secret_in_patch(patch);
        (archive, found)
    });
    let (archive, found) = searched.await.map_err(|_| search_failed())?;
    if let Some(name) = found {
        let refusal = Refusal::new(codes::VALIDATION_FAILED, format!("the patch adds the secret {name}"));
        return Err(refusal.hint("remove it from the folder, or list its file in .gitignore"));
    }
    *body = stream::iter([Ok(archive.into())]).boxed();
    Ok(())
}

async fn receive(body: &mut Content, noun: &str, bytes_max: usize) -> Result<Vec<u8>, Refusal> {
    let (mut received, deadline) = (Vec::new(), Instant::now() + RECEIVE_TIMEOUT);
    let late = |_| Refusal::bad_request(format!("the {noun} did not arrive within two minutes"));
    while let Some(piece) = timeout_at(deadline, body.next()).await.map_err(late)? {
        let piece = piece.map_err(|error| Refusal::bad_request(format!("the upload broke off: {error}")))?;
        received.extend_from_slice(&piece);
        if received.len() > bytes_max {
            return Err(Refusal::bad_request(format!("a {noun} has at most {bytes_max} bytes")));
        }
    }
    Ok(received)
}

fn search_failed() -> Refusal {
    Refusal::new(codes::INTERNAL, "the search for secrets ended unexpectedly")
}
