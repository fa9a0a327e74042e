//! Computes when a cron pattern fires in a given time zone, following crontab(5). Daylight saving time can
//! skip or repeat a time of day. A pattern for a skipped time fires right after the clock change, and a
//! pattern for a repeated time fires only once. These two rules do not apply if the minute or hour field
//! contains `*` or a step value. Such a pattern fires whenever the local clock matches it.

use croner::{
    Cron,
    parser::{CronParser, Seconds, Year},
};
use jiff::tz::TimeZone;
use orc_domain::Timestamp;

use crate::zones;

#[derive(Debug, Clone)]
pub struct Calendar {
    cron: Cron,
    zone: TimeZone,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CalendarError {
    /// The pattern has an invalid field or does not have exactly five fields.
    #[error("`{pattern}` is not a cron pattern: {reason}")]
    Pattern { pattern: String, reason: String },
    /// The zone is not in the IANA database.
    #[error("`{zone}` is not a time zone: write one such as Europe/Berlin or UTC")]
    Zone { zone: String },
    /// The pattern matches only impossible dates, such as the 30th of February.
    #[error("`{pattern}` never occurs")]
    Never { pattern: String },
}

impl Calendar {
    /// Creates a calendar from a five-field cron pattern and an IANA time zone.
    pub fn new(pattern: &str, zone: &str) -> Result<Calendar, CalendarError> {
        match other_form(pattern) {
            Some(reason) => Err(CalendarError::Pattern { pattern: named(pattern), reason }),
            None => Calendar::parse(pattern, zone),
        }
    }

    /// Creates the calendar of a stored schedule. Older releases accepted some malformed patterns, and
    /// schedules with those patterns must keep running.
    pub fn stored(pattern: &str, zone: &str) -> Result<Calendar, CalendarError> {
        Calendar::parse(pattern, zone)
            .or_else(|error| Calendar::parse(&repaired(pattern), zone).or(Err(error)))
    }

    fn parse(pattern: &str, zone: &str) -> Result<Calendar, CalendarError> {
        let wrong = |reason: String| CalendarError::Pattern { pattern: named(pattern), reason };
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed)
            .dom_and_dow(both_days_match(pattern))
            .build();
        let cron = parser.parse(standard(pattern)).map_err(|error| wrong(error.to_string()))?;
        let zone = zones::find(zone).ok_or_else(|| CalendarError::Zone { zone: named(zone) })?;
        let calendar = Calendar { cron, zone };
        // Check that the pattern ever fires by searching for an occurrence after 1 January 2023. Because 2024
        // is a leap year, even 29 February is found quickly.
        match calendar.after(Timestamp(1_672_531_200_000)) {
            Some(_) => Ok(calendar),
            None => Err(CalendarError::Never { pattern: named(pattern) }),
        }
    }

    /// Returns the pattern's first occurrence after `time`.
    pub fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let from = jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()?;
        let next = self.cron.find_next_occurrence(&from.to_zoned_datetime(self.zone.clone()), false).ok()?;
        u64::try_from(next.timestamp().as_millisecond()).ok().map(Timestamp).filter(|next| *next > time)
    }
}

/// Shortens a text for an error message.
fn named(text: &str) -> String {
    text.chars().take(80).collect()
}

/// Rewrites a malformed pattern so that it means what it did in older releases. Those releases read day and
/// month names as numbers in any field. They ignore empty list entries, text after `W`, and a lone `L` in the
/// weekday field.
fn repaired(pattern: &str) -> String {
    let days = "SUN MON TUE WED THU FRI SAT".split(' ').zip(0..);
    let months = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC".split(' ').zip(1..);
    let mut pattern = pattern.to_uppercase().replace("-SUN", "-7");
    for (name, number) in days.chain(months) {
        pattern = pattern.replace(name, &u8::to_string(&number));
    }
    let field = |(place, field): (usize, &str)| {
        let entries = field.split(',').filter_map(|entry| entry.split_inclusive('W').next());
        let entries: Vec<&str> = entries.filter(|entry| (place, *entry) != (4, "L")).collect();
        // If the day-of-month or day-of-week field is empty, only the other field restricts the date.
        if entries.is_empty() && matches!(place, 2 | 4) {
            "*".to_owned()
        } else {
            entries.join(",").replace("+,", "+")
        }
    };
    pattern.split_whitespace().enumerate().map(field).collect::<Vec<_>>().join(" ")
}

/// Whether a date must match both the day-of-month and the day-of-week field. crontab(5) requires both if
/// either field begins with `*`, as in `*/2`. Otherwise one matching field is enough.
fn both_days_match(pattern: &str) -> bool {
    let fields: Vec<&str> = pattern.split_whitespace().collect();
    [2, 4].iter().any(|place| fields.get(*place).is_some_and(|field| field.starts_with('*')))
}

/// Replaces `@midnight` with `@daily`, because all node versions accept `@daily`. Schedules are stored in
/// this form.
pub fn standard(pattern: &str) -> &str {
    if pattern.trim().eq_ignore_ascii_case("@midnight") { "@daily" } else { pattern }
}

/// Suggests a replacement for syntax that only other cron programs accept.
fn other_form(pattern: &str) -> Option<String> {
    let fields: Vec<&str> = pattern.split_whitespace().collect();
    match fields.as_slice() {
        [every, distance] if every.eq_ignore_ascii_case("@every") => Some(match pattern_of(distance) {
            Some(pattern) => format!("write `{pattern}`"),
            None => "name the times in five fields, such as `*/5 * * * *` for every 5 minutes".to_owned(),
        }),
        [name] if name.eq_ignore_ascii_case("@reboot") => {
            Some("a cluster has no reboot: name times, such as `@hourly`".to_owned())
        }
        [_, rest @ ..] if rest.len() == 5 => {
            Some(format!("it has six fields, and schedules have no seconds: write `{}`", rest.join(" ")))
        }
        [_, _, "*", _, weekday] if weekday.starts_with('+') => {
            Some("`+` combines a weekday with a day of the month: name that day, or remove `+`".to_owned())
        }
        // A leader that runs an older release cannot schedule a pattern with a wildcard inside a list.
        _ if fields
            .iter()
            .any(|field| field.contains(',') && field.split(',').any(|entry| matches!(entry, "*" | "?"))) =>
        {
            Some("`*` cannot be part of a list: write `*` alone".to_owned())
        }
        _ => None,
    }
}

/// Converts an interval such as `5m` or `6h` to a cron pattern. The interval must divide an hour or a day
/// evenly.
fn pattern_of(distance: &str) -> Option<String> {
    let (number, unit) = distance.split_at_checked(distance.len().checked_sub(1)?)?;
    let number: u32 = number.parse().ok().filter(|number| *number > 0)?;
    match unit {
        "m" if number == 60 => pattern_of("1h"),
        "m" if number == 1 => Some("* * * * *".to_owned()),
        "m" if 60 % number == 0 => Some(format!("*/{number} * * * *")),
        "h" if number == 1 => Some("0 * * * *".to_owned()),
        "h" if number == 24 => Some("0 0 * * *".to_owned()),
        "h" if 24 % number == 0 => Some(format!("0 */{number} * * *")),
        "d" if number == 1 => pattern_of("24h"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chrono::DateTime;

    fn check(pattern: &str, zone: &str, from: &str, expected: &[&str]) {
        let calendar = Calendar::new(pattern, zone).expect("a legal pattern");
        let millis =
            |text: &str| DateTime::parse_from_rfc3339(text).expect("a time").timestamp_millis() as u64;
        let mut time = Timestamp(millis(from));
        for expected in expected {
            time = calendar.after(time).expect("the schedule has no end");
            assert_eq!(time, Timestamp(millis(expected)), "`{pattern}` in {zone}: not {expected}");
        }
    }

    #[test]
    fn patterns_are_evaluated_in_their_time_zone() {
        let berlin = ["2026-07-01T01:00:00Z", "2026-07-02T01:00:00Z"];
        check("0 3 * * *", "Europe/Berlin", "2026-06-30T12:00:00Z", &berlin);
        check("0 3 * * *", "UTC", "2026-06-30T12:00:00Z", &["2026-07-01T03:00:00Z"]);
        check(
            "*/15 9 * * MON",
            "UTC",
            "2026-06-29T09:20:00Z",
            &["2026-06-29T09:30:00Z", "2026-06-29T09:45:00Z"],
        );
        check("0 0 29 2 *", "UTC", "2026-01-01T00:00:00Z", &["2028-02-29T00:00:00Z"]);
        check("@hourly", "UTC", "2026-01-01T00:00:00Z", &["2026-01-01T01:00:00Z"]);
    }

    #[test]
    fn the_zone_changes_of_2026_are_known() {
        check("0 9 * * *", "America/Vancouver", "2026-12-22T00:00:00Z", &["2026-12-22T16:00:00Z"]);
        check("0 9 * * *", "America/Edmonton", "2026-12-22T00:00:00Z", &["2026-12-22T15:00:00Z"]);
    }

    #[test]
    fn malformed_patterns_are_rejected_but_keep_running_if_stored() {
        let times = |calendar: Calendar| -> Vec<Timestamp> {
            std::iter::successors(Some(Timestamp(0)), |time| calendar.after(*time)).take(20).collect()
        };
        for (malformed, meaning) in [
            ("0 0 * * jan", "0 0 * * 1"),
            ("0 0 1 mon *", "0 0 1 1 *"),
            ("0 0 * * SUN6", "0 0 * * 6"),
            ("5, 0 * * SAT-SUN", "5 0 * * 6,0"),
            ("0 0 * * +1", "0 0 * * 1"),
            ("0 0 15W5 * *", "0 0 15W * *"),
            ("0 0 * * WED,L", "0 0 * * 3"),
            ("0 0 L * L", "0 0 L * *"),
        ] {
            assert!(Calendar::new(malformed, "UTC").is_err(), "{malformed}");
            let stored = Calendar::stored(malformed, "UTC").expect(malformed);
            assert_eq!(times(stored), times(Calendar::new(meaning, "UTC").expect(meaning)), "{malformed}");
        }
    }

    #[test]
    fn the_day_fields_match_as_in_crontab() {
        // 1 May 2026 is a Friday.
        let from = "2026-05-01T12:00:00Z";
        let fridays = ["2026-05-08T10:00:00Z", "2026-05-15T10:00:00Z"];
        check("0 10 */1 * 5", "UTC", from, &fridays);
        check("0 10 * * 5", "UTC", from, &fridays);
        check("0 10 */2 * FRI", "UTC", from, &["2026-05-15T10:00:00Z", "2026-05-29T10:00:00Z"]);
        check("0 10 13 * */5", "UTC", from, &["2026-09-13T10:00:00Z", "2026-11-13T10:00:00Z"]);
        check("0 10 13 * 5", "UTC", from, &["2026-05-08T10:00:00Z", "2026-05-13T10:00:00Z"]);
        check("0 10 1-7 * 1", "UTC", from, &["2026-05-02T10:00:00Z", "2026-05-03T10:00:00Z"]);
        check("0 10 * * SUN-SUN", "UTC", from, &["2026-05-03T10:00:00Z", "2026-05-10T10:00:00Z"]);
        check("0 10 13 * +FRI", "UTC", from, &["2026-11-13T10:00:00Z"]);
        check("0 10 13 * *", "UTC", from, &["2026-05-13T10:00:00Z", "2026-06-13T10:00:00Z"]);
    }

    #[test]
    fn aliases_are_accepted_and_unsupported_syntax_is_explained() {
        for (name, next) in [
            ("@midnight", "2026-01-02T00:00:00Z"),
            ("@daily", "2026-01-02T00:00:00Z"),
            ("@hourly", "2026-01-01T01:00:00Z"),
            ("@weekly", "2026-01-04T00:00:00Z"),
            ("@monthly", "2026-02-01T00:00:00Z"),
            ("@yearly", "2027-01-01T00:00:00Z"),
            ("@annually", "2027-01-01T00:00:00Z"),
        ] {
            check(name, "UTC", "2026-01-01T00:00:00Z", &[next]);
        }
        for (pattern, words) in [
            ("@every 5m", "write `*/5 * * * *`"),
            ("@every 1h", "write `0 * * * *`"),
            ("@every 6h", "write `0 */6 * * *`"),
            ("@every 1d", "write `0 0 * * *`"),
            ("@every 7m", "name the times in five fields"),
            ("@every 90s", "name the times in five fields"),
            ("@reboot", "name times"),
            ("0 30 2 * * *", "schedules have no seconds: write `30 2 * * *`"),
        ] {
            let error = Calendar::new(pattern, "UTC").expect_err("another form").to_string();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_time_skipped_by_a_clock_change_fires_right_after_it() {
        let fixed = ["2026-03-28T01:30:00Z", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"];
        check("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00:00Z", &fixed);
        let half_hours = ["2026-03-29T00:30:00Z", "2026-03-29T01:00:00Z", "2026-03-29T01:30:00Z"];
        check("*/30 * * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", &half_hours);
    }

    #[test]
    fn a_time_repeated_by_a_clock_change_fires_once() {
        let fixed = ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"];
        check("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", &fixed);
        let hours = ["2026-10-25T00:00:00Z", "2026-10-25T01:00:00Z", "2026-10-25T02:00:00Z"];
        check("0 * * * *", "Europe/Berlin", "2026-10-24T23:00:00Z", &hours);
    }

    #[test]
    fn patterns_without_valid_times_are_rejected() {
        for (pattern, zone) in [
            ("0 3 * *", "UTC"),
            ("0 0 3 * * *", "UTC"),
            ("61 * * * *", "UTC"),
            ("", "UTC"),
            ("*,5 * * * *", "UTC"),
            ("0 0 30 2 *", "UTC"),
            ("0 3 * * *", "Berlin"),
        ] {
            assert!(Calendar::new(pattern, zone).is_err(), "{pattern} in {zone}");
        }
    }
}
