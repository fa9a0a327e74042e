//! `/tasks/{id}/journal`: an attempt writes and reads its journal, and a person reads it.

use std::{borrow::Cow, sync::Arc, time::Duration};

use orc_api::{
    Raw, codes,
    journal::{
        self as wire, DIGEST_BYTES_MAX, JournalPage, JournalQuery, KEY_BYTES_MAX, SyncJournal,
        VALUE_BYTES_MAX, WRITTEN_MAX,
    },
};
use orc_domain::{
    Command, EntryKey, EntryKind, EntryName, EntryState, Failure, JournalCommand, JournalEntry, Json,
    NewEntry, Rejection, StepKind, TaskId, TaskJournal, Token, WriteJournal,
};
use orc_services::secrets::Redaction;
use orc_workflow::expression::fill_secrets;

use crate::{
    Gateway,
    components::attempts::{readable, redacted_failure},
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    runs::SIGNAL_NAME_BYTES_MAX,
};

const PAGE_ENTRIES_MAX: usize = 1_000;
const PAGE_BYTES: usize = 1024 * 1024;
const WAIT_MAX: Duration = Duration::from_secs(30);
/// A waiting read looks at its journal after each log entry, but not more often than this.
const LOOK_PAUSE: Duration = Duration::from_millis(5);
const DURATION_MAX: Duration = Duration::from_hours(100 * 366 * 24);

/// `POST`
pub async fn sync(gateway: Arc<Gateway>, call: Call) -> Answered {
    // A value that nests too deep fails its own entry, so that the other results of the write are kept.
    let (task, body): (_, SyncJournal) = (call.task_id()?, call.json_of_any_depth()?);
    let token = Token(body.token);
    if body.entries.is_empty() {
        gateway.cluster.read_barrier().await?;
        gateway.confirm(&call.caller)?;
        gateway.attempt(&call.caller, task, token)?;
        await_news(&gateway, task, token, &body).await;
    } else {
        // A node that lags would not know the secrets that it must hide.
        if gateway.cluster.task(&task).is_none_or(|task| !task.is_current(token)) {
            gateway.cluster.read_barrier().await?;
        }
        gateway.attempt(&call.caller, task, token)?;
        let command = Command::Journal(Box::new(JournalCommand::Write(write(&gateway, &call, task, &body)?)));
        let outcome = gateway.propose_as(&call.caller, None, command).await?;
        outcome.result?;
        gateway.cluster.wait_applied(outcome.rev).await?;
    }
    let page = loop {
        let journal = gateway.cluster.journal(task).unwrap_or_default();
        let page = page(&gateway, task, &journal, body.after).await;
        // A restart deletes the entries that an overlapping call is reading.
        if page.is_ok() || gateway.cluster.journal(task).is_none_or(|now| now.discarded == journal.discarded)
        {
            break page;
        }
    };
    // After the attempt's end, the journal may have been deleted.
    let Some(current) = gateway.cluster.task(&task).filter(|task| task.is_current(token)) else {
        return Err(Rejection::StaleAttempt { task, token }.into());
    };
    let mut page = page?;
    page.paused = current.held;
    Ok(Reply::json(&page))
}

/// `GET`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (task, query): (_, JournalQuery) = (call.task_id()?, call.query()?);
    gateway.await_consistency(&call).await?;
    let (journal, masks) = match task.step() {
        Some((run, place)) => {
            let run = gateway.run(run).await?;
            let missing = || Refusal::not_found(format!("there is no task {task}"));
            let journal = run.steps.get(usize::from(place)).ok_or_else(missing)?.journal.clone();
            (journal, gateway.cluster.masks_of(&run).await?)
        }
        None => (gateway.task(task).await?.journal.clone(), Default::default()),
    };
    let journal = journal.unwrap_or_default();
    let mut page = page(&gateway, task, &journal, query.after.unwrap_or(0)).await?;
    page.open = journal.open_waits().map(|wait| wait.number).collect();
    page.input = query.after.is_none().then(|| input_with_hidden_secrets(&gateway, task)).flatten();
    masks.hide_in_json(page.input.as_mut());
    masks.hide_in_texts(page.stopping.as_mut());
    for entry in &mut page.entries {
        // A digest would confirm a guess. A worker cannot leave masked values out, because the run may add them later.
        if !masks.is_empty() && !entry.digest.is_empty() {
            wire::HIDDEN_SECRET.clone_into(&mut entry.digest);
        }
        masks.hide_in_json(entry.value.as_mut());
        masks.hide_in_texts(
            entry.error.as_mut().map(|error| &mut error.message).into_iter().chain([&mut entry.key]),
        );
    }
    Ok(Reply::json(&page))
}

/// The stored payload has `null` in place of each text with a secret, which a replay could not take as its input.
fn input_with_hidden_secrets(gateway: &Gateway, task: TaskId) -> Option<Raw> {
    let (run, place) = task.step()?;
    let run = gateway.cluster.run(&run)?;
    let definition = gateway.cluster.definition(&run.definition)?;
    let StepKind::Task { config, .. } = &definition.block(run.block).get(usize::from(place))?.kind else {
        return None;
    };
    let filled = fill_secrets(config, &gateway.cluster.task(&task)?.payload, |_| Some(wire::HIDDEN_SECRET));
    filled.expect("every name has a value").map(|input| render::raw(&input))
}

async fn await_news(gateway: &Gateway, task: TaskId, token: Token, body: &SyncJournal) {
    let Some(wait) = body.wait else { return };
    let cluster = &gateway.cluster;
    let look = || {
        let is_current = cluster.task(&task).is_some_and(|task| task.is_current(token));
        let (length, is_stopping) =
            cluster.look_at_journal(task, |all| (all.length, all.stopping.is_some())).unzip();
        (is_current, length.unwrap_or(0) > body.after, is_stopping)
    };
    let news = async {
        let (mut seq, before) = (cluster.last_seq(), look());
        while before.0 && !before.1 && look() == before {
            cluster.await_event_after(seq).await;
            tokio::time::sleep(LOOK_PAUSE).await;
            seq = cluster.last_seq();
        }
    };
    tokio::time::timeout(Duration::from(wait).min(WAIT_MAX), news).await.ok();
}

async fn page(
    gateway: &Gateway,
    task: TaskId,
    journal: &TaskJournal,
    after: u32,
) -> Result<JournalPage, Refusal> {
    let Some(entries) = gateway.journal_entries(journal, after).await? else {
        let lost =
            Refusal::new(codes::JOURNAL_LOST, format!("entries in the journal of {task} have been deleted"));
        return Err(lost.hint("if its run was deleted during a retry, begin again with `orc runs rerun`"));
    };
    let mut page = JournalPage::default();
    page.entries = entries.iter().map(|(key, entry)| render::journal::entry(task, *key, entry)).collect();
    page.length = journal.length;
    page.stopping = journal.stopping.as_ref().map(|stopping| stopping.reason.to_string());
    Ok(page)
}

impl Gateway {
    /// One page of the entries behind `after`, or `None` if they have been deleted.
    pub(crate) async fn journal_entries(
        &self,
        journal: &TaskJournal,
        after: u32,
    ) -> Result<Option<Vec<(EntryKey, Arc<JournalEntry>)>>, Refusal> {
        let keys = Vec::from_iter(journal.keys_after(after).take(PAGE_ENTRIES_MAX));
        let entries = self.cluster.find_journal_entries(keys.clone(), PAGE_BYTES).await?;
        Ok(entries.map(|entries| keys.into_iter().zip(entries).collect()))
    }
}

fn write(gateway: &Gateway, call: &Call, task: TaskId, body: &SyncJournal) -> Result<WriteJournal, Refusal> {
    if body.entries.len() > WRITTEN_MAX {
        return Err(Refusal::invalid("/entries", format!("a write has at most {WRITTEN_MAX} entries")));
    }
    let (token, mut redaction) = (Token(body.token), gateway.secrets.redaction(Some(task)));
    let mut entries = Vec::with_capacity(body.entries.len());
    for (place, given) in body.entries.iter().enumerate() {
        let invalid = |detail: String| Refusal::invalid(format!("/entries/{place}"), detail);
        let name = name_of(given, &redaction).map_err(invalid)?;
        let entry = match content_of(given, &mut redaction) {
            Ok(entry) => entry,
            Err(Unfit::Malformed) => {
                let (kind, state) = (&given.kind, &given.state);
                return Err(invalid(format!("the entry is no valid `{kind}` with the state `{state}`")));
            }
            Err(Unfit::Content(code, why)) => {
                NewEntry::Known(EntryState::Failed(Failure::new(code, format!("`{}`: {why}", name.key))))
            }
        };
        entries.push((name, entry));
    }
    gateway.log_notices(&call.caller, task, token, redaction.notices);
    let mut dropped = body.drop.clone();
    dropped.sort_unstable();
    Ok(WriteJournal { task, token, after: body.after, entries, dropped })
}

fn name_of(given: &wire::NewEntry, redaction: &Redaction<'_>) -> Result<EntryName, String> {
    let kind = match given.kind {
        wire::EntryKind::Step => EntryKind::Step,
        wire::EntryKind::Race => EntryKind::Race,
        wire::EntryKind::Sleep => EntryKind::Sleep,
        wire::EntryKind::Signal => EntryKind::Signal,
        wire::EntryKind::Call => EntryKind::Call,
        wire::EntryKind::Ask => EntryKind::Ask,
        wire::EntryKind::Restart => EntryKind::Restart,
        _ => return Err("the entry has an unknown `kind`".to_owned()),
    };
    let name = given.name.as_deref().unwrap_or_default();
    if given.key.is_empty()
        || given.key.len().max(name.len()) > KEY_BYTES_MAX
        || given.digest.len() > DIGEST_BYTES_MAX
    {
        return Err(format!(
            "the entry needs a key of 1 to {KEY_BYTES_MAX} bytes, and a digest of at most {DIGEST_BYTES_MAX}"
        ));
    }
    // A replay would not find a key in which a secret was hidden.
    if [&*given.key, name].iter().any(|text| redaction.has_secret(text)) {
        return Err("the entry has a secret in its key or name: give the step another name".to_owned());
    }
    let (key, digest) = (given.key.as_str().into(), given.digest.as_str().into());
    Ok(EntryName { key, kind, digest, begun_after: given.begun_after })
}

enum Unfit {
    /// The library is wrong.
    Malformed,
    /// The function is wrong, and gets this code and reason as the result.
    Content(&'static str, String),
}

fn content_of(given: &wire::NewEntry, redaction: &mut Redaction<'_>) -> Result<NewEntry, Unfit> {
    use wire::{EntryKind as Kind, EntryState as State};
    let duration = given.duration.map(|length| Duration::from(length).min(DURATION_MAX));
    let name = || given.name.as_deref().map(Into::into).ok_or(Unfit::Malformed);
    Ok(match (&given.kind, &given.state) {
        (Kind::Step, State::Started) => NewEntry::Known(EntryState::Started),
        (Kind::Step | Kind::Race, State::Completed) => {
            NewEntry::Known(EntryState::Completed(redaction.result(&value_of(given)?, "recorded value")))
        }
        (Kind::Restart, State::Completed) => {
            NewEntry::Known(EntryState::Completed(input_of(given, redaction)?))
        }
        (_, State::Failed) => NewEntry::Known(EntryState::Failed(redacted_failure(
            redaction,
            given.error.as_ref().ok_or(Unfit::Malformed)?,
        ))),
        (_, State::Cancelled) => {
            let reason = given.error.as_ref().map(|error| redacted_failure(redaction, error).message);
            NewEntry::Known(EntryState::Cancelled(
                reason.unwrap_or_else(|| "the function was asked to stop".into()),
            ))
        }
        (Kind::Sleep, State::Waiting) => NewEntry::Sleep(duration.ok_or(Unfit::Malformed)?),
        (Kind::Signal, State::Waiting)
            if given.name.as_ref().is_some_and(|name| name.len() > SIGNAL_NAME_BYTES_MAX) =>
        {
            let why = format!("a signal's name has at most {SIGNAL_NAME_BYTES_MAX} bytes: shorten it");
            return Err(Unfit::Content(codes::INVALID_PAYLOAD, why));
        }
        (Kind::Signal, State::Waiting) => NewEntry::Signal { name: name()?, timeout: duration },
        (Kind::Call, State::Waiting) => NewEntry::Call { name: name()?, input: input_of(given, redaction)? },
        (Kind::Ask, State::Waiting) => {
            let question = given.question.as_ref().ok_or(Unfit::Malformed)?;
            let shown = super::questions::shown(question, redaction)
                .and_then(|shown| readable(shown.as_str()).map(|json| Json::from(&*json)));
            NewEntry::Ask {
                request: shown.map_err(|why| Unfit::Content(codes::INVALID_PAYLOAD, why))?,
                approvers: question.approvers.iter().map(|name| name.as_str().into()).collect(),
                self_approval: question.self_approval != Some(false),
                timeout: super::questions::timeout(question),
            }
        }
        _ => return Err(Unfit::Malformed),
    })
}

/// The journal stores no secret, and work must not begin with asterisks in its place.
fn input_of(given: &wire::NewEntry, redaction: &Redaction<'_>) -> Result<Json, Unfit> {
    let json = value_of(given)?;
    if redaction.changes_result(&json) {
        let why = "its input has a secret, which the journal cannot store: let the step in `calls` name the secret, or \
                   read it from the worker's environment";
        return Err(Unfit::Content(codes::INVALID_PAYLOAD, why.to_owned()));
    }
    Ok(Json::from(&*json))
}

fn value_of(given: &wire::NewEntry) -> Result<Cow<'_, str>, Unfit> {
    let json = given.value.as_ref().map_or("null", |value| value.get());
    if json.len() > VALUE_BYTES_MAX {
        let why = format!(
            "its value has {} bytes, and the limit is {VALUE_BYTES_MAX}: store it elsewhere, and return a reference",
            json.len()
        );
        return Err(Unfit::Content("RESULT_TOO_LARGE", why));
    }
    readable(json).map_err(|why| Unfit::Content(codes::INVALID_OUTPUT, why))
}
