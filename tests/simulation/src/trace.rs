//! The trace of a simulation: every log line is hashed and written to a file.

use std::{
    fs::File,
    hash::Hasher as _,
    io::{self, BufWriter, Write},
    path::Path,
    sync::{Arc, Mutex, PoisonError},
};

use crate::system;
use siphasher::sip::SipHasher13;
use tracing_subscriber::{EnvFilter, fmt::MakeWriter, fmt::format::Writer, fmt::time::FormatTime};

/// The default log filter; `ORC_SIM_LOG` overrides it. The size of a backup is left out, because RocksDB
/// writes ids of its own into the files.
const LOG_FILTER: &str = "info,orc_raft=debug,orc_actors=debug,orc_services=debug,orc_gateway=debug,orc_node=debug,openraft=info,\
     orc_gateway::cluster::backup=warn";

/// The trace of this process.
#[derive(Clone)]
pub struct Trace(Arc<Mutex<Inner>>);

struct Inner {
    hash: SipHasher13,
    lines: u64,
    file: BufWriter<File>,
}

impl Trace {
    /// Records every log line from now on.
    pub fn begin(path: &Path) -> io::Result<Trace> {
        let inner = Inner { hash: SipHasher13::new(), lines: 0, file: BufWriter::new(File::create(path)?) };
        let trace = Trace(Arc::new(Mutex::new(inner)));
        let filter = EnvFilter::try_from_env("ORC_SIM_LOG").unwrap_or_else(|_| EnvFilter::new(LOG_FILTER));
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_ansi(false)
            .with_timer(Simulated)
            .with_writer(trace.clone())
            .init();
        Ok(trace)
    }

    /// Returns the hash of all lines and the line count.
    pub fn end(&self) -> io::Result<(u64, u64)> {
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        inner.file.flush()?;
        Ok((inner.hash.finish(), inner.lines))
    }
}

struct Simulated;

impl FormatTime for Simulated {
    fn format_time(&self, to: &mut Writer<'_>) -> std::fmt::Result {
        let elapsed = system::elapsed();
        write!(to, "{:>9.3}", elapsed.as_secs_f64())
    }
}

impl<'a> MakeWriter<'a> for Trace {
    type Writer = Trace;

    fn make_writer(&'a self) -> Trace {
        self.clone()
    }
}

impl Write for Trace {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut inner = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        inner.hash.write(bytes);
        inner.lines += bytes.iter().filter(|byte| **byte == b'\n').count() as u64;
        inner.file.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
