//! The answer of a handler. It is sent either as an HTTP response or as a WebSocket message on a call
//! channel.

use std::sync::Arc;

use bytes::Bytes;
use orc_api::{
    calls::{AnswerHead, Headers, join},
    headers,
};
use orc_domain::NodeId;
use serde::Serialize;
use uuid::Uuid;
use warp::{
    Reply as _,
    http::{HeaderName, HeaderValue, StatusCode, header},
    reply::Response,
};

use crate::http::{
    budget::{self, Budget},
    problem::Refusal,
};

/// Most answers fit, so their buffer never grows.
const USUAL_BODY_BYTES: usize = 512;

/// Bodies up to this number of bytes do not count against the memory budget.
const SHORT: usize = 16 << 10;

pub type Answered = Result<Reply, Refusal>;

#[derive(Debug)]
pub struct Reply {
    status: StatusCode,
    body: Body,
    headers: Vec<(HeaderName, HeaderValue)>,
    rev: Option<u64>,
}

#[derive(Debug)]
enum Body {
    Bytes { media_type: &'static str, bytes: Bytes },
    Ready(Response),
    Nothing,
}

impl Reply {
    /// A reply with status 200 and a JSON body.
    pub fn json<T: Serialize>(value: &T) -> Reply {
        let mut bytes = Vec::with_capacity(USUAL_BODY_BYTES);
        serde_json::to_writer(&mut bytes, value).expect("bodies have string keys, so they serialize");
        Reply::bytes(headers::JSON, bytes.into())
    }

    /// A reply with status 200 and a body of this media type.
    pub fn bytes(media_type: &'static str, bytes: Bytes) -> Reply {
        Reply {
            status: StatusCode::OK,
            body: Body::Bytes { media_type, bytes },
            headers: Vec::new(),
            rev: None,
        }
    }

    /// A reply with status 204 and no body.
    pub fn nothing() -> Reply {
        Reply { status: StatusCode::NO_CONTENT, body: Body::Nothing, headers: Vec::new(), rev: None }
    }

    /// A reply that is already a complete response, such as a stream or a WebSocket upgrade.
    pub fn ready(response: Response) -> Reply {
        Reply { status: response.status(), body: Body::Ready(response), headers: Vec::new(), rev: None }
    }

    pub fn status(mut self, status: StatusCode) -> Reply {
        self.status = status;
        self
    }

    /// Changes the status to 201, and adds the location of the new resource.
    pub fn created(self, location: &str) -> Reply {
        self.status(StatusCode::CREATED).header(header::LOCATION, location)
    }

    /// Adds a header. A header with an invalid value is left out.
    pub fn header(mut self, name: HeaderName, value: &str) -> Reply {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.push((name, value));
        }
        self
    }

    pub fn headers(mut self, headers: Vec<(HeaderName, HeaderValue)>) -> Reply {
        self.headers.extend(headers);
        self
    }

    /// Sets the log index that is reported to the client with the answer. The default is the last index
    /// applied on this node.
    pub fn rev(mut self, rev: u64) -> Reply {
        self.rev = Some(rev);
        self
    }

    /// Counts a large body against the memory budget until the body is written. Refuses the call if the
    /// budget has no room.
    pub fn held(mut self, budget: &Arc<Budget>) -> Answered {
        if let Body::Bytes { bytes, .. } = &mut self.body
            && bytes.len() > SHORT
        {
            let share = budget.take(bytes.len().min(budget::ANSWER_SHARE_MAX)).ok_or_else(budget::refusal)?;
            *bytes = share.with(std::mem::take(bytes));
        }
        Ok(self)
    }

    /// If `replayed` is set, marks the answer as a repetition: an earlier call with the same idempotency key
    /// got the same answer.
    pub fn replayed(self, replayed: bool) -> Reply {
        match replayed {
            true => self.header(HeaderName::from_static(headers::IDEMPOTENT_REPLAYED), "true"),
            false => self,
        }
    }

    /// Names the cluster in which the stream positions of the answer are valid.
    pub fn cluster(self, id: Uuid) -> Reply {
        self.header(HeaderName::from_static(headers::ORC_CLUSTER), &id.to_string())
    }

    /// Replaces the response if its body is streamed.
    pub fn map_stream(mut self, change: impl FnOnce(Response) -> Response) -> Reply {
        self.body = match self.body {
            Body::Ready(response) if self.status.is_success() => Body::Ready(change(response)),
            other => other,
        };
        self
    }

    pub fn index(&self) -> Option<u64> {
        self.rev
    }

    pub fn status_code(&self) -> u16 {
        self.status.as_u16()
    }

    /// Converts the answer to a message of a call channel. `leader` is set if another node leads. Returns `None`
    /// for streams and upgrades.
    pub fn to_message(&self, id: u64, index: u64, leader: Option<NodeId>) -> Option<Bytes> {
        let mut own: Headers<'_> = Vec::with_capacity(2 + self.headers.len());
        own.push((headers::ORC_INDEX.into(), index.to_string().into()));
        own.extend(leader.map(|leader| (headers::ORC_LEADER.into(), leader.to_string().into())));
        let bytes: &[u8] = match &self.body {
            Body::Bytes { media_type, bytes } => {
                if *media_type != headers::JSON {
                    own.push((header::CONTENT_TYPE.as_str().into(), (*media_type).into()));
                }
                bytes
            }
            Body::Nothing => &[],
            Body::Ready(_) => return None,
        };
        for (name, value) in &self.headers {
            own.extend(value.to_str().ok().map(|value| (name.as_str().into(), value.into())));
        }
        Some(join(&AnswerHead { id, status: self.status_code(), headers: own }, bytes))
    }

    pub fn into_response(self) -> Response {
        let mut response = match self.body {
            Body::Bytes { media_type, bytes } => {
                let mut response = Response::new(bytes.into());
                response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
                response
            }
            Body::Ready(response) => response,
            Body::Nothing => warp::reply().into_response(),
        };
        *response.status_mut() = self.status;
        response.headers_mut().extend(self.headers);
        response
    }
}
