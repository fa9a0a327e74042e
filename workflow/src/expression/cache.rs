//! Caches compiled expressions by their text, so that each is compiled once and not once per run.

use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;

use super::{error::ExpressionError, program::Program};
use crate::cache::BoundedCache;

const BYTES_MAX: usize = 32 << 20;
/// An estimate for dense expressions, in which each character becomes a node of the syntax tree.
const BYTES_PER_CHARACTER: usize = 256;

type Programs = BoundedCache<Arc<str>, Arc<Program>, BYTES_MAX>;

static PROGRAMS: LazyLock<Mutex<Programs>> = LazyLock::new(Mutex::default);

pub(super) fn program(source: &str) -> Result<Arc<Program>, ExpressionError> {
    if let Some(known) = PROGRAMS.lock().get(source) {
        return Ok(known);
    }
    let program = Arc::new(Program::compile(source)?);
    PROGRAMS.lock().insert(source.into(), program.clone(), source.len() * BYTES_PER_CHARACTER);
    Ok(program)
}
