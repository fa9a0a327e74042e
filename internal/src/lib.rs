//! Code that nodes, workers and bridges share. It is no part of the API, and may change in any release.

pub mod actions;
pub mod commit_order;
pub mod commit_status;
pub mod derived_credential;
pub mod failure_cause;
pub mod git_host;
pub mod git_protocol;
pub mod hosts;
pub mod json_text;
#[cfg(feature = "jwt")]
pub mod jwt;
pub mod locks;
pub mod model_key;
pub mod outside;
pub mod pod;
pub mod redaction;
pub mod shown_status;
pub mod sign_in;
pub mod skip_marks;
pub mod submodules;
pub mod toolchains;
pub mod transcript;
pub mod wildcard;
