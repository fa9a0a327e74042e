//! Records the first panic of this process. A server survives most panics, but any panic fails the
//! simulation.

use std::{
    panic,
    sync::{Mutex, PoisonError},
};

static FIRST: Mutex<Option<String>> = Mutex::new(None);

/// Installs a hook that records the first panic. All panics are still printed.
pub fn begin() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        FIRST.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_with(|| info.to_string());
        print(info);
    }));
}

/// The location and message of the first panic, if there was one.
pub fn first() -> Option<String> {
    FIRST.lock().unwrap_or_else(PoisonError::into_inner).clone()
}
