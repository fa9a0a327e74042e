//! Sets up logging to stderr, as text or JSON. `ORC_LOG` or `RUST_LOG` override the default level of the
//! command.

use tracing_subscriber::EnvFilter;

use crate::output::terminal::LogWriter;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable lines.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Libraries whose errors are expected or reported elsewhere.
const NOISY: [&str; 6] = [
    "openraft=error",
    // An unreachable peer is logged on every heartbeat, although the node reports it once.
    "openraft::replication=off",
    "openraft::core=off",
    // A caller that stops waiting for `/readyz` causes an error here. Real failures are logged in `raft_inner`.
    "openraft::raft=off",
    "openraft::raft::raft_inner=error",
    // The client reports rejected certificates itself.
    "rustls_platform_verifier=off",
];

/// Initializes logging. The level `default` applies unless `-v` or an environment variable overrides it.
pub fn start(default: &str, verbose: u8, format: LogFormat) {
    let wanted = ["ORC_LOG", "RUST_LOG"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|text| !text.is_empty()));
    let directives = match verbose {
        0 => quiet(default),
        1 => quiet("info"),
        2 => "debug".to_owned(),
        3.. => "trace".to_owned(),
    };
    // At the level `trace`, tungstenite logs whole requests and messages, with their tokens and secrets.
    // The AMQP libraries do the same, and repeat every error that a bridge reports.
    let private = ["tungstenite::handshake", "tungstenite::protocol", "lapin", "amq_protocol"]
        .map(|module| format!("{module}=off"));
    let filter = private
        .iter()
        .flat_map(|text| text.parse())
        .fold(EnvFilter::new(wanted.unwrap_or(directives)), EnvFilter::add_directive);
    let builder =
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| LogWriter(std::io::stderr()));
    // If stderr is closed, drop log lines silently. Otherwise, the logger would panic while reporting the
    // write error on stderr.
    let builder = builder.log_internal_errors(false);
    // Tests run several commands in one process, so repeated initialization is ignored.
    match format {
        LogFormat::Text => builder.with_ansi(false).try_init().ok(),
        LogFormat::Json => {
            // Send panics to the log, because a program that reads JSON logs cannot parse the default panic
            // message.
            std::panic::set_hook(Box::new(|panic| tracing::error!("{panic}")));
            builder.json().flatten_event(true).try_init().ok()
        }
    };
}

fn quiet(level: &str) -> String {
    format!("{level},{}", NOISY.join(","))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, event_enabled};

    use super::*;

    #[test]
    fn an_abandoned_probe_is_not_logged_but_a_failure_of_raft_is() {
        let subscriber = tracing_subscriber::fmt().with_env_filter(quiet("info")).finish();
        tracing::subscriber::with_default(subscriber, || {
            assert!(!event_enabled!(target: "openraft::raft", Level::ERROR));
            assert!(event_enabled!(target: "openraft::raft::raft_inner", Level::ERROR));
        });
    }
}
