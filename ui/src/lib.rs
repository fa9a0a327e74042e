//! The files of the dashboard, as part of the program. They are built from `web/` into `dist/`, which is
//! committed, so that compiling this crate needs no Node.js.

/// The name and the content of each file.
pub static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
