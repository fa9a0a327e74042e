//! Writes and deletes state keys, optionally only if the key has an expected version. Values keep their
//! original bytes.

use std::sync::Arc;

use orc_api::{self, SetState, StateDeleted, StateEntry, codes, headers};
use orc_domain::{Answer, Command, Expect, Json, KeyWrite};
use warp::http::header;

use crate::{
    Gateway,
    http::{
        access::unexpected,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    state::history::checked_ttl,
};

/// `PUT /state/keys/{key}`
pub async fn set(gateway: Arc<Gateway>, call: Call) -> Answered {
    let key = call.state_key()?;
    let expect = call.condition()?;
    let body: SetState = call.json()?;
    let value = Some(Json::from(body.value.get()));
    let command = match body.ttl {
        None => Command::SetState { key: key.clone(), value, expect },
        Some(ttl) => {
            let ttl = Some(checked_ttl("/ttl", ttl)?);
            let write = KeyWrite { ttl, ..KeyWrite::new(key.clone(), value, expect) };
            Command::Transact(Box::new(write.into()))
        }
    };
    let accepted = gateway.command(&call, command).await.map_err(|refusal| compared(refusal, expect))?;
    let version = match &accepted.answer {
        Answer::Key { version } => *version,
        Answer::Keys(versions) if versions.len() == 1 => versions[0],
        answer => return Err(unexpected(answer)),
    };
    // If this call repeats an earlier call, the time of the original write is unknown, so the expiry time is
    // left out.
    let ttl = body.ttl.filter(|_| !accepted.replayed);
    let expires_at = ttl.map(|ttl| orc_api::Timestamp(gateway.cluster.now().0 + ttl.0));
    let entry =
        StateEntry { key: key.to_string(), value: body.value, version, rev: accepted.rev, expires_at };
    let reply = Reply::json(&entry).header(header::ETAG, &headers::entity_tag(version));
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

/// `DELETE /state/keys/{key}`
pub async fn delete(gateway: Arc<Gateway>, call: Call) -> Answered {
    let key = call.state_key()?;
    let expect = match call.condition()? {
        Expect::Absent => return Err(Refusal::bad_request("If-None-Match makes no sense with DELETE")),
        expect => expect,
    };
    let command = Command::SetState { key: key.clone(), value: None, expect };
    let accepted = gateway.command(&call, command).await.map_err(|refusal| compared(refusal, expect))?;
    let Answer::Key { version } = accepted.answer else { return Err(unexpected(&accepted.answer)) };
    let deleted = StateDeleted { key: key.to_string(), version, rev: accepted.rev };
    Ok(Reply::json(&deleted).rev(accepted.rev).replayed(accepted.replayed))
}

/// Extends the message of a version conflict to say what the caller expected.
fn compared(refusal: Refusal, expect: Expect) -> Refusal {
    let expected = match expect {
        Expect::Version(version) => format!("you expected {version}"),
        Expect::Absent => "you expected it to have no value".to_owned(),
        Expect::Present => "you expected it to have a value".to_owned(),
        Expect::Any => return refusal,
    };
    if refusal.code() == codes::STATE_VERSION_CONFLICT { refusal.and(&expected) } else { refusal }
}
