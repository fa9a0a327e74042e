//! The files of the dashboard and the manual, as part of the program. The dashboard is built from `web/` into
//! `dist/`, which is committed, so that compiling this crate needs no Node.js.

/// The name and the content of each file of the dashboard.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// The path below `docs/` and the content of each page and picture.
pub static MANUAL: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/manual.rs"));
