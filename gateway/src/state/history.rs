//! Handlers for transactions on state keys, for restoring and comparing earlier versions, and for exporting
//! all keys at one log index.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::{BufMut, Bytes, BytesMut};
use orc_api::{
    ExportQuery, Millis, StateCondition, StateDiff, StateEntry, StateOp, StateOperation, StateTransaction,
    StateWritten, VersionsDiffQuery, codes, headers,
};
use orc_domain::{
    Answer, BadId, Command, Expect, Json, KeyRecord, KeyWrite, StateKey, Transaction, VersionRecord,
};
use orc_raft::store::Keys;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::{runtime::Handle, sync::mpsc, time::timeout};
use warp::{Reply as _, http::header};

use crate::{
    EXPORTS_MAX, Gateway,
    http::{
        access::unexpected,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    state::view::entry,
};

/// An export is sent in pieces of about this size. At most `PIECES_MAX` pieces are buffered for the reader.
const PIECE_BYTES: usize = 64 * 1024;
const PIECES_MAX: usize = 4;
/// The maximum time to live of a value.
const TTL_MAX: Duration = Duration::from_secs(10 * 366 * 86_400);
/// A client is disconnected if it stops reading an export for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an export waits if too many others are in progress. Waiting lets a burst of short exports
/// succeed.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);

/// `POST /state/txn`
pub async fn transact(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: StateTransaction = call.json()?;
    let transaction = transaction(&body)?;
    let accepted = gateway.command(&call, Command::Transact(Box::new(transaction))).await?;
    let Answer::Keys(written) = &accepted.answer else { return Err(unexpected(&accepted.answer)) };
    let keys = body.ops.into_iter().map(|op| op.key);
    let versions: BTreeMap<String, u64> = keys.zip(written.iter().copied()).collect();
    let reply = Reply::json(&StateWritten { versions, rev: accepted.rev });
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

fn transaction(body: &StateTransaction) -> Result<Transaction, Refusal> {
    let compare = body.compare.iter().enumerate().map(|(position, condition)| {
        let at = format!("/compare/{position}");
        Ok((key(&at, &condition.key)?, expect(&at, condition)?))
    });
    let writes = body.ops.iter().enumerate().map(|(position, op)| write(&format!("/ops/{position}"), op));
    let compare = compare.collect::<Result<_, Refusal>>()?;
    Ok(Transaction { compare, writes: writes.collect::<Result<_, Refusal>>()? })
}

fn key(at: &str, text: &str) -> Result<StateKey, Refusal> {
    text.parse().map_err(|error: BadId| Refusal::invalid(format!("{at}/key"), error.to_string()))
}

fn expect(at: &str, condition: &StateCondition) -> Result<Expect, Refusal> {
    match (condition.version, condition.exists) {
        (Some(version), None) => Ok(Expect::Version(version)),
        (None, Some(true)) => Ok(Expect::Present),
        (None, Some(false)) => Ok(Expect::Absent),
        (None, None) | (Some(_), Some(_)) => {
            Err(Refusal::invalid(at, "a condition has exactly one of `version` and `exists`"))
        }
    }
}

fn write(at: &str, op: &StateOperation) -> Result<KeyWrite, Refusal> {
    let plain = KeyWrite::new(key(at, &op.key)?, None, Expect::Any);
    match (op.op, &op.value, op.ttl) {
        (StateOp::Set, Some(value), ttl) => {
            let ttl = ttl.map(|ttl| checked_ttl(&format!("{at}/ttl"), ttl)).transpose()?;
            Ok(KeyWrite { value: Some(Json::from(value.get())), ttl, ..plain })
        }
        (StateOp::Set, None, _) => Err(Refusal::invalid(format!("{at}/value"), "`set` needs a `value`")),
        (StateOp::Delete, None, None) => Ok(plain),
        (StateOp::Delete, ..) => Err(Refusal::invalid(at, "`delete` has neither `value` nor `ttl`")),
    }
}

pub fn checked_ttl(pointer: &str, ttl: Millis) -> Result<Duration, Refusal> {
    let ttl = Duration::from(ttl);
    match ttl <= TTL_MAX {
        true => Ok(ttl),
        false => Err(Refusal::invalid(pointer, "a time to live is at most ten years")),
    }
}

/// `POST /state/keys/{key}/versions/{version}/restore`: writes the old value as a new version.
pub async fn restore(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (key, number) = (call.state_key()?, number(&call)?);
    let expect = call.condition()?;
    gateway.await_consistency(&call).await?;
    // If this call repeats an accepted call, the version to restore may have been deleted since. A
    // placeholder value is enough in that case, because the cluster only replays its original answer.
    let value = match gateway.stored_version(&key, number).await {
        Err(_) if gateway.was_answered(&call).await? => Some(Json::null()),
        kept => kept?.value.clone(),
    };
    let Some(value) = value else {
        let refusal = Refusal::invalid("", format!("version {number} of {key} is a delete, it has no value"));
        return Err(refusal.hint("delete the key, or restore the version before it"));
    };
    let write =
        KeyWrite { restores: Some(number), ..KeyWrite::new(key.clone(), Some(value.clone()), expect) };
    let accepted = gateway.command(&call, Command::Transact(Box::new(write.into()))).await?;
    let Answer::Keys(versions) = &accepted.answer else { return Err(unexpected(&accepted.answer)) };
    let made = versions.first().copied().unwrap_or_default();
    gateway.cluster.wait_applied(accepted.rev).await?;
    // The version that was just written may be gone already, because a key keeps only a limited number of
    // versions.
    let written = gateway.stored_version(&key, made).await.ok();
    let value = render::raw(written.as_ref().and_then(|written| written.value.as_ref()).unwrap_or(&value));
    let shown =
        StateEntry { key: key.to_string(), value, version: made, rev: accepted.rev, expires_at: None };
    let reply = Reply::json(&shown).header(header::ETAG, &headers::entity_tag(shown.version));
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

/// `GET /state/keys/{key}/diff`
pub async fn diff(gateway: Arc<Gateway>, call: Call) -> Answered {
    let key = call.state_key()?;
    let VersionsDiffQuery { from, to } = call.query()?;
    gateway.await_consistency(&call).await?;
    let (before, after) =
        (gateway.stored_version(&key, from).await?, gateway.stored_version(&key, to).await?);
    let (before, after) = (lines(&before), lines(&after));
    let titles = (format!("{key}@{from}"), format!("{key}@{to}"));
    let diff = orc_workflow::diff::unified(&before, &after, (&titles.0, &titles.1));
    Ok(Reply::json(&StateDiff { key: key.to_string(), from, to, same: before == after, diff }))
}

/// Formats the value of a version as indented JSON. Returns an empty string if the version records a
/// deletion.
fn lines(version: &VersionRecord) -> String {
    let Some(json) = &version.value else { return String::new() };
    serde_json::to_string_pretty(&Exact::of(&render::raw(json))).expect("the keys are strings") + "\n"
}

/// A JSON value whose numbers keep their digits. A `serde_json::Value` rounds those beyond 64 bits.
#[derive(Serialize)]
#[serde(untagged)]
enum Exact<'a> {
    Object(BTreeMap<String, Exact<'a>>),
    Array(Vec<Exact<'a>>),
    Text(String),
    Literal(&'a RawValue),
}

impl<'a> Exact<'a> {
    fn of(json: &'a RawValue) -> Exact<'a> {
        if let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json.get()) {
            Exact::Object(fields.into_iter().map(|(name, value)| (name, Exact::of(value))).collect())
        } else if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(json.get()) {
            Exact::Array(items.into_iter().map(Exact::of).collect())
        } else {
            serde_json::from_str(json.get()).map_or(Exact::Literal(json), Exact::Text)
        }
    }
}

fn number(call: &Call) -> Result<u64, Refusal> {
    let text = call.param("version")?;
    text.parse().map_err(|_| Refusal::bad_request(format!("`{text}` is not a version")))
}

/// `GET /state/export`: every key that has a value, as JSON lines, all at the same log index.
pub async fn export(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: ExportQuery = call.query()?;
    gateway.await_consistency(&call).await?;
    let snapshot = query.snapshot.as_deref().map(|name| gateway.find_snapshot(name)).transpose()?;
    let Ok(Ok(turn)) = timeout(TURN_TIMEOUT, gateway.exports.clone().acquire_owned()).await else {
        let detail = format!("this node is already sending {EXPORTS_MAX} exports");
        return Err(Refusal::new(codes::LIMIT_EXCEEDED, detail).retry_after(TURN_TIMEOUT));
    };
    let wanted = Keys { prefix: query.prefix.unwrap_or_default(), after: None };
    let (pieces, mut body) = mpsc::channel::<Result<Bytes, std::io::Error>>(PIECES_MAX);
    let number = snapshot.as_ref().map(|snapshot| snapshot.number);
    tokio::spawn(async move {
        let (lines, mut piece, runtime) = (pieces.clone(), BytesMut::new(), Handle::current());
        let given_up = Arc::new(AtomicBool::new(false));
        let gives_up = given_up.clone();
        let written = gateway.cluster.each_key(number, wanted, move |row| {
            // A stalled reader is disconnected, because it would otherwise keep a view of the database open.
            let send = |piece: &mut BytesMut| {
                let sent =
                    runtime.block_on(lines.send_timeout(Ok(piece.split().freeze()), STALL_TIMEOUT)).is_ok();
                gives_up.store(!sent, Ordering::Release);
                sent
            };
            match row {
                Some(row) => line(&mut piece, &row),
                None => return send(&mut piece),
            }
            piece.len() < PIECE_BYTES || send(&mut piece)
        });
        let broken = match (written.await, &snapshot) {
            (Err(error), _) => Some(error.to_string()),
            (Ok(()), _) if given_up.load(Ordering::Acquire) => Some("the client read nothing".to_owned()),
            (Ok(()), Some(snapshot)) => {
                gateway.refuse_if_deleted(snapshot).err().map(|refusal| refusal.detail().to_owned())
            }
            (Ok(()), None) => None,
        };
        drop(turn);
        if let Some(why) = broken {
            tracing::warn!(why, "an export is cut off");
            // Sending an error aborts the connection, which shows the client that the export is incomplete.
            let _ = pieces.send(Err(std::io::Error::other(why))).await;
        }
    });
    let stream = futures::stream::poll_fn(move |context| body.poll_recv(context));
    let mut response = warp::reply::stream(stream).into_response();
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/x-ndjson"));
    Ok(Reply::ready(response))
}

fn line(piece: &mut BytesMut, row: &KeyRecord) {
    if let Some(shown) = entry(row)
        && let Ok(mut text) = serde_json::to_vec(&shown)
    {
        // Stored values keep their original formatting and may span several lines. Removing the line breaks
        // is safe, because JSON strings cannot contain raw line breaks.
        text.retain(|byte| !matches!(byte, b'\n' | b'\r'));
        piece.put_slice(&text);
        piece.put_u8(b'\n');
    }
}

impl Gateway {
    async fn stored_version(&self, key: &StateKey, number: u64) -> Result<Arc<VersionRecord>, Refusal> {
        let found = self.cluster.find_version(key.clone(), number).await?;
        found.ok_or_else(|| {
            Refusal::not_found(format!("{key} has no version {number}, or it is no longer kept"))
                .hint(format!("GET /api/v1/state/keys/{key}/versions lists those that are"))
        })
    }
}
