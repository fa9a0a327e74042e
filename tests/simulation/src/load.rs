//! Simulated clients that read and write keys, start runs, and read event streams. Each value is written only
//! once. Each start request has its own idempotency key and is sent by several callers.

use std::{io::Write as _, rc::Rc, time::Duration};

use anyhow::Result;
use fastrand::Rng;
use http_body_util::BodyExt;
use hyper::{Method, StatusCode};
use orc_check::{
    history::{Answer, Call, Outcome, Started},
    watch::{Line, Open},
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    harness::{Harness, Phase},
    http::{ApiRequest, Failed, Http, Reply},
    workflows,
};

const KEYS: u64 = 6;
/// The maximum number of times that a start request is sent while its outcome is unknown.
const TRIES_MAX: u32 = 4;
const SILENCE_MAX: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const PATTERN: &str = "hot.*";

/// Classifies the outcome of a call. `answer` parses the body of a successful response. For a read, "not
/// found" counts as a success.
pub fn outcome(
    reply: Result<Reply, Failed>,
    reads: bool,
    answer: impl Fn(Answer, &Value) -> Answer,
) -> Outcome {
    let reply = match reply {
        Ok(reply) => reply,
        Err(Failed::NotSent) => return Outcome::Rejected { conflict: false },
        Err(Failed::Unknown) => return Outcome::Unknown,
    };
    let Reply { status, rev, body, .. } = reply;
    match (status.is_success(), rev) {
        (true, Some(rev)) => Outcome::Ok(answer(Answer { rev, ..Answer::default() }, &body)),
        (false, Some(rev)) if reads && status == StatusCode::NOT_FOUND => {
            Outcome::Ok(Answer { rev, ..Answer::default() })
        }
        (true, None) => Outcome::Unknown,
        (false, _) if body["executed"] == false => {
            let conflicts = [StatusCode::NOT_FOUND, StatusCode::CONFLICT, StatusCode::PRECONDITION_FAILED];
            Outcome::Rejected { conflict: conflicts.contains(&status) }
        }
        (false, _) => Outcome::Unknown,
    }
}

/// Sends reads, writes, compare-and-sets and deletions for a few keys until the faults are over. `home` is
/// the node that the client uses, or `None` for all nodes.
pub async fn keys(harness: Rc<Harness>, name: String, home: Option<u64>, mut rng: Rng) -> Result<()> {
    let (mut http, mut op) = (Http::default(), 0);
    while harness.phase() <= Phase::Recovery {
        op += 1;
        let home = home.filter(|home| harness.members().contains(home));
        let node = home.unwrap_or_else(|| harness.random_member(&mut rng));
        let call = any_call(&mut rng, format!("{name}-{op}"));
        let key = format!("{name}-{op}");
        let done = call_key(&harness, &mut http, &name, op, node, call, &key).await?;
        let pause = Duration::from_millis(rng.u64(5..60));
        sleep(if matches!(done, Outcome::Ok(_)) { pause } else { RETRY_DELAY }).await;
    }
    Ok(())
}

fn any_call(rng: &mut Rng, value: String) -> Call {
    let (key, value) = (format!("hot.k{}", rng.u64(..KEYS)), json!(value));
    match rng.u32(..100) {
        0..40 => Call::Read { key },
        40..75 => Call::Write { key, value },
        75..95 => Call::CompareAndSet { key, version: rng.u64(..4), value },
        _ => Call::Delete { key },
    }
}

/// Sends an operation on a key to a node, and records it in the history.
pub async fn call_key(
    harness: &Harness,
    http: &mut Http,
    process: &str,
    op: u64,
    node: u64,
    mut call: Call,
    idempotency: &str,
) -> Result<Outcome> {
    let path = format!("/state/keys/{}", call.key().unwrap_or_default());
    let address = Harness::http(node);
    if let Call::CompareAndSet { version, .. } = &mut call
        && *version > 0
        && let Ok(reply) =
            http.call(&address, ApiRequest::new(Method::GET, &format!("{path}?consistency=stale"))).await
        && let Some(current) = reply.body["version"].as_u64()
    {
        *version = current;
    }
    let request = match &call {
        Call::Read { .. } | Call::Start { .. } | Call::Report { .. } | Call::Send { .. } => {
            ApiRequest::new(Method::GET, &path)
        }
        Call::Delete { .. } => ApiRequest::new(Method::DELETE, &path),
        Call::Write { value, .. } => ApiRequest::new(Method::PUT, &path).json(json!({"value": value})),
        Call::CompareAndSet { value, version, .. } => {
            let request = ApiRequest::new(Method::PUT, &path).json(json!({"value": value}));
            match version {
                0 => request.header("if-none-match", "*"),
                version => request.header("if-match", format!("\"{version}\"")),
            }
        }
    };
    let (reads, request) = (call.is_read(), request.header("idempotency-key", idempotency));
    let answer = move |answer: Answer, body: &Value| {
        let value = body.get("value").filter(|_| reads).cloned();
        Answer { version: body["version"].as_u64(), value, ..answer }
    };
    let asked = async { outcome(http.call(&address, request).await, reads, answer) };
    harness.recorded(process, op, &Harness::node(node), call, asked).await
}

/// Keeps starting new runs until the faults are over.
pub async fn starts(harness: Rc<Harness>, name: String, mut rng: Rng) -> Result<()> {
    let mut callers: Vec<Http> = (0..3).map(|_| Http::default()).collect();
    let (mut number, mut again) = (0u64, None);
    while harness.phase() <= Phase::Recovery {
        number += 1;
        let fresh = || {
            (format!("{name}-{number}"), workflows::any(&mut rng.fork(), harness.has_newest_rules.get()), 1)
        };
        let (key, definition, tries) = again.take().unwrap_or_else(fresh);
        let calls = callers.iter_mut().take(rng.usize(1..=3)).enumerate().map(|(caller, http)| {
            let (harness, node) = (&harness, harness.random_member(&mut rng));
            let (process, key, definition) = (format!("{name}.{caller}"), &key, &definition);
            async move {
                let body = json!({"definition": definition, "labels": {"key": key}});
                let request =
                    ApiRequest::new(Method::POST, "/runs").header("idempotency-key", key).json(body);
                let answer = |answer: Answer, body: &Value| Answer {
                    id: body["runId"].as_str().map(str::to_owned),
                    ..answer
                };
                let call = Call::Start { what: Started::Run, idempotency_key: key.to_owned() };
                let asked = async { outcome(http.call(&Harness::http(node), request).await, false, answer) };
                harness.recorded(&process, number, &Harness::node(node), call, asked).await
            }
        });
        let done = futures::future::try_join_all(calls.collect::<Vec<_>>()).await?;
        let all_unknown = done.iter().all(|outcome| *outcome == Outcome::Unknown);
        again = (all_unknown && tries < TRIES_MAX).then_some((key, definition, tries + 1));
        sleep(Duration::from_millis(rng.u64(50..400))).await;
    }
    Ok(())
}

/// Watches keys until all nodes are running again. Each connection goes to a random node.
pub async fn watch(harness: Rc<Harness>, name: String, mut rng: Rng) -> Result<()> {
    let (mut record, mut last) = (harness.file(&format!("watch-{name}.jsonl"))?, 0);
    let path = format!("/state/watch?pattern={PATTERN}");
    while harness.phase() <= Phase::Ending {
        let node = harness.random_member(&mut rng);
        let request = ApiRequest::new(Method::GET, &path).header("last-event-id", last.to_string());
        // A stream needs its own connection.
        let sent = Http::default().send(&Harness::http(node), request).await;
        if let Ok(response) = sent
            && response.status().is_success()
        {
            let (since, key) = (Some(last), Some(PATTERN.to_owned()));
            let types = vec!["state.changed".to_owned()];
            note(&mut record, &Line::Open(Open { node: Harness::node(node), since, rev: None, types, key }))?;
            // One connection in four reads so slowly that the server closes the stream, which forces the
            // client to resume.
            let pause = Duration::from_millis(if rng.u32(..4) == 0 { 400 } else { 0 });
            let lasts = if pause.is_zero() { rng.u64(500..4000) } else { 15_000 };
            let until = Instant::now() + Duration::from_millis(lasts);
            let (mut body, mut text) = (response.into_body(), String::new());
            while Instant::now() < until {
                let Ok(Some(Ok(frame))) = timeout(SILENCE_MAX, body.frame()).await else { break };
                let Ok(piece) = frame.into_data() else { continue };
                sleep(pause).await;
                text.push_str(&String::from_utf8_lossy(&piece));
                while let Some((event, rest)) = text.split_once("\n\n") {
                    let line = line_of(event)?;
                    text = rest.to_owned();
                    let Some(line) = line else { continue };
                    last = match &line {
                        Line::Event(event) => event.seq,
                        Line::Bookmark(seq) => last.max(*seq),
                        Line::Reset(first_seq) => first_seq.saturating_sub(1),
                        Line::Open(_) => last,
                    };
                    note(&mut record, &line)?;
                }
            }
        }
        sleep(RETRY_DELAY).await;
    }
    Ok(())
}

fn note(record: &mut std::fs::File, line: &Line) -> Result<()> {
    let mut text = serde_json::to_vec(line)?;
    text.push(b'\n');
    Ok(record.write_all(&text)?)
}

/// Parses a server-sent event. Returns `None` if the event has neither data nor an id.
fn line_of(event: &str) -> Result<Option<Line>> {
    let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name));
    Ok(match (field("event: "), field("data: "), field("id: ")) {
        (Some("reset"), Some(data), _) => {
            let reset: Value = serde_json::from_str(data)?;
            Some(Line::Reset(reset["firstSeq"].as_u64().unwrap_or(0)))
        }
        (_, Some(data), _) => Some(Line::Event(serde_json::from_str(data)?)),
        (_, None, Some(id)) => Some(Line::Bookmark(id.parse()?)),
        (_, None, None) => None,
    })
}
