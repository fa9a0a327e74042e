//! The time limit for a call to an outside system, and the times that follow from it.

use std::{env, sync::LazyLock, time::Duration};

use orc_api::Millis;

const VARIABLE: &str = "ORC_INTEGRATION_TIMEOUT";
const ANSWER_DEFAULT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// The limit for one call to one host.
    pub answer: Duration,
    /// The limit for connecting to one host.
    pub connect: Duration,
    /// The longest pause between two attempts or probes.
    pub pause_max: Duration,
    /// A failure is reported once it has lasted this long.
    pub lasting: Duration,
    /// A bridge is reported once it has been disconnected this long.
    pub absent: Duration,
}

/// The times of this process. A program rejects a wrong value at its start, with [`Times::from_env`].
#[must_use]
pub fn times() -> Times {
    static TIMES: LazyLock<Times> = LazyLock::new(|| Times::from_env().unwrap_or(Times::of(ANSWER_DEFAULT)));
    *TIMES
}

impl Times {
    pub fn from_env() -> Result<Times, String> {
        Times::parse(&env::var_os(VARIABLE).unwrap_or_default().to_string_lossy())
    }

    fn parse(text: &str) -> Result<Times, String> {
        match text.parse() {
            _ if text.is_empty() => Ok(Times::of(ANSWER_DEFAULT)),
            Ok(Millis(millis @ 1_000..=600_000)) => Ok(Times::of(Duration::from_millis(millis))),
            _ => Err(format!("{VARIABLE} must be a duration from 1s to 10m, such as 30s")),
        }
    }

    fn of(answer: Duration) -> Times {
        let third = answer / 3;
        Times { answer, connect: third, pause_max: third, lasting: third, absent: third * 2 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_limit_is_a_duration_within_bounds() {
        for (text, seconds) in [("", Some(30)), ("3s", Some(3)), ("30", None), ("11m", None), ("soon", None)]
        {
            assert_eq!(Times::parse(text).ok().map(|times| times.answer.as_secs()), seconds, "{text}");
        }
    }

    #[test]
    fn a_frozen_server_is_reported_within_a_minute() {
        let times = Times::of(ANSWER_DEFAULT);
        assert!(times.pause_max + times.answer + times.lasting < Duration::from_secs(60));
    }
}
