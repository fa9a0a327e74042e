//! Caches compiled expressions by their text, so that each is compiled once and not once per run.
//! The cache is simply cleared when it is full, because compiling an expression takes only about a
//! millisecond.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;

use super::{error::ExpressionError, program::Program};

const PROGRAMS_MAX: usize = 1024;

static PROGRAMS: LazyLock<Mutex<HashMap<Box<str>, Arc<Program>>>> = LazyLock::new(Mutex::default);

pub(super) fn program(source: &str) -> Result<Arc<Program>, ExpressionError> {
    if let Some(known) = PROGRAMS.lock().get(source) {
        return Ok(known.clone());
    }
    let program = Arc::new(Program::compile(source)?);
    let mut programs = PROGRAMS.lock();
    if programs.len() >= PROGRAMS_MAX {
        programs.clear();
    }
    programs.insert(source.into(), program.clone());
    Ok(program)
}
