//! Tests the client against scripted servers.

mod backups;
mod calls;
mod slow_lines;
mod streams;
mod support;
#[cfg(feature = "tls")]
mod tls;
mod tokens;
mod worker;
