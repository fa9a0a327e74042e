//! The HTTP infrastructure that handlers build on: connections, limits, routing, requests, answers, streams
//! and lists.

pub mod acceptor;
pub mod access;
pub mod activity;
pub mod body;
pub mod budget;
pub mod call;
pub mod capacity;
pub mod channel;
pub mod dispatch;
pub mod encryption;
pub mod filter;
pub mod guard;
pub mod json;
pub mod listen;
pub mod paging;
pub mod problem;
pub mod remote;
pub mod reply;
pub mod routes;
mod schema_types;
pub mod search;
pub mod searchable;
pub mod slots;
pub mod sse;
pub mod starting;
pub mod stream_buffer;
pub mod websocket;
pub mod write_timeout;
