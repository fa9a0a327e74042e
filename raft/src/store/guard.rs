//! Reports the panic of a thread or task as a fatal error.

use std::future::poll_fn;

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

/// Makes a panic in `work` fatal. This is for the loops of consensus, whose state a restart would lose.
pub fn essential<F: Future>(fatal: &FatalHandler, work: F) -> impl Future<Output = F::Output> + use<F> {
    let (fatal, mut work) = (fatal.clone(), Box::pin(work));
    poll_fn(move |context| {
        // The guard covers only the poll, because the panic of other code may drop this future.
        let _guard = PanicGuard::new("consensus", fatal.clone());
        work.as_mut().poll(context)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc::sync_channel};

    use super::*;

    #[tokio::test]
    async fn an_essential_task_is_fatal_only_if_it_panics() {
        let (sender, reports) = sync_channel::<String>(2);
        let fatal: FatalHandler = Arc::new(move |fatal: &Fatal| sender.send(fatal.to_string()).unwrap());
        for panics in [false, true] {
            let ended = tokio::spawn(essential(&fatal, async move { assert!(!panics) })).await;
            assert_eq!((ended.is_err(), reports.try_recv().is_ok()), (panics, panics));
        }
    }
}
