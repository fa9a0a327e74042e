//! Reports the panic of a thread as a fatal error.

use crate::error::{Fatal, FatalHandler};

/// A guard that calls the fatal handler if the thread panics while holding it.
pub struct PanicGuard {
    name: &'static str,
    fatal: FatalHandler,
}

impl PanicGuard {
    pub fn new(name: &'static str, fatal: FatalHandler) -> Self {
        PanicGuard { name, fatal }
    }
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.fatal)(&Fatal::Panic(self.name));
        }
    }
}
