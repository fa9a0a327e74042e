//! Compares two versions of a text.

use similar::{Algorithm, udiff::unified_diff};

const CONTEXT_LINES: usize = 3;

/// Returns a unified diff with these titles, which is empty for equal texts. The library's other entry points are
/// generic, and add 0.7 MB of machine code to each crate that calls them.
#[must_use]
pub fn unified(before: &str, after: &str, titles: (&str, &str)) -> String {
    unified_diff(Algorithm::Myers, before, after, CONTEXT_LINES, Some(titles))
}
