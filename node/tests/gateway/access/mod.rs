//! Tests of access control, TLS, the audit log and stored secrets.

mod administration;
mod approvals;
mod audit;
mod authority;
mod callers;
mod certificates;
mod claims;
mod command_line;
mod dashboard;
mod founding;
mod https_clients;
mod keys;
mod leaks;
mod limits;
mod matrix;
mod permissions;
mod redaction;
mod retired_authority;
mod secret_pieces;
mod secrets;
pub mod support;
mod tasks;
mod token_life;
mod workers;
