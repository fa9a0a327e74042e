//! Scalar values that have their own text format: times, durations and priorities.

use std::fmt;
use std::time::Duration;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const DAY_MS: u64 = 86_400_000;
const UNITS: [(&str, u64); 5] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", DAY_MS)];
/// The last millisecond of the year 9999, where RFC 3339 ends.
const LAST_MS: u64 = 253_402_300_799_999;

/// A point in time. In JSON it is RFC 3339 text in UTC with milliseconds: `2026-11-22T04:11:08.250Z`.
/// Parsing accepts any offset, and reads a time before 1970 as the start of 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(
    /// Milliseconds since 1970-01-01T00:00:00Z.
    pub u64,
);

impl fmt::Display for Timestamp {
    // An answer can hold many times, and `write!` with seven padded numbers is several times slower.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, month, day) = civil_from_days(self.0 / DAY_MS);
        let ms = self.0 % DAY_MS;
        let (hour, minute, second) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60);
        let mut text = *b"0000-00-00T00:00:00.000Z";
        let fields = [
            (0..4, year),
            (5..7, month),
            (8..10, day),
            (11..13, hour),
            (14..16, minute),
            (17..19, second),
            (20..23, ms),
        ];
        for (places, mut number) in fields {
            for digit in text[places].iter_mut().rev() {
                *digit += (number % 10) as u8;
                number /= 10;
            }
        }
        if year > 9999 {
            write!(formatter, "{}", year / 10_000)?;
        }
        formatter.write_str(std::str::from_utf8(&text).expect("digits are ASCII"))
    }
}

impl std::str::FromStr for Timestamp {
    type Err = &'static str;

    // The parser of `jiff` rejects times that callers send, such as `2027-1-5T9:00:00Z`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str = "expected a time like 2026-11-22T04:11:08.250Z or 2026-11-22T05:11:08+01:00";
        let (date, time) = text.split_once(['T', 't']).ok_or(WRONG)?;
        let (time, offset_ms) = split_offset(time).ok_or(WRONG)?;
        let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
        let [year, month, day] = numbers(date, '-').ok_or(WRONG)?;
        let [hour, minute, second] = numbers(time, ':').ok_or(WRONG)?;
        let in_range = year <= 9999 && (1..=12).contains(&month) && (1..=31).contains(&day);
        if !in_range
            || hour > 23
            || minute > 59
            || second > 60
            || !fraction.bytes().all(|byte| byte.is_ascii_digit())
        {
            return Err(WRONG);
        }
        // The calendar repeats every 400 years, so this shift keeps the days before 1970 positive.
        let (year, epoch) = (year + 2000, days_from_civil(1970 + 2000, 1, 1));
        let days = days_from_civil(year, month, day);
        if civil_from_days(days) != (year, month, day) {
            return Err("this month has no such day");
        }
        let ms =
            fraction.bytes().chain(*b"000").take(3).fold(0, |ms, digit| ms * 10 + u64::from(digit - b'0'));
        let local = days * DAY_MS + hour * 3_600_000 + minute * 60_000 + second * 1000 + ms;
        Ok(Self(local.saturating_add_signed(-offset_ms).saturating_sub(epoch * DAY_MS).min(LAST_MS)))
    }
}

/// Splits a time of day from its offset to UTC, which is returned in milliseconds.
fn split_offset(text: &str) -> Option<(&str, i64)> {
    if let Some(time) = text.strip_suffix(['Z', 'z']) {
        return Some((time, 0));
    }
    let (time, offset) = text.split_at(text.rfind(['+', '-'])?);
    let (hours, minutes) = offset[1..].split_once(':')?;
    let below = |digits: &str, end: i64| {
        digits.parse::<i64>().ok().filter(|number| digits.len() == 2 && *number < end)
    };
    let ms = (below(hours, 24)? * 60 + below(minutes, 60)?) * 60_000;
    Some((time, if offset.starts_with('-') { -ms } else { ms }))
}

fn numbers(text: &str, separator: char) -> Option<[u64; 3]> {
    let mut parts = text.splitn(3, separator).map(|part| part.parse().ok());
    Some([parts.next()??, parts.next()??, parts.next()??])
}

/// Converts days since 1970 to (year, month, day). The algorithm splits the calendar into eras of 400 years.
/// It treats 1 March as the start of the year, so that the leap day falls at the end.
fn civil_from_days(days: u64) -> (u64, u64, u64) {
    let days = days + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted_month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted_month + 2) / 5 + 1;
    let month = if shifted_month < 10 { shifted_month + 3 } else { shifted_month - 9 };
    (era * 400 + year_of_era + u64::from(month <= 2), month, day)
}

fn days_from_civil(year: u64, month: u64, day: u64) -> u64 {
    let year = if month <= 2 { year - 1 } else { year };
    let (era, year_of_era) = (year / 400, year % 400);
    let shifted_month = if month > 2 { month - 3 } else { month + 9 };
    let day_of_year = (153 * shifted_month + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// A duration. It is serialized as a number of milliseconds. Deserialization also accepts text with units
/// (`"250ms"`, `"1.5s"`, `"1h30m"`, `"2d"`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Millis(
    /// The number of milliseconds.
    pub u64,
);

impl From<Duration> for Millis {
    fn from(duration: Duration) -> Self {
        Self(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }
}

impl From<Millis> for Duration {
    fn from(millis: Millis) -> Self {
        Self::from_millis(millis.0)
    }
}

impl std::str::FromStr for Millis {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str = "expected milliseconds or a number with a unit: ms, s, m, h, d";
        let number = text.trim_end();
        if number.bytes().all(|byte| byte.is_ascii_digit()) {
            return number.parse().map(Self).map_err(|_| WRONG);
        }
        let millis = millis_of_units(text).ok_or(WRONG)?.round();
        if millis < u64::MAX as f64 { Ok(Self(millis as u64)) } else { Err("the duration is too long") }
    }
}

/// Adds up numbers with units, such as `1h30m` or `1.5 s`. Workflow files, flags and settings use this
/// grammar too.
#[doc(hidden)]
pub fn millis_of_units(mut text: &str) -> Option<f64> {
    let mut sum = None;
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let strip = |(unit, factor)| Some((rest.trim_start().strip_prefix(unit)?, factor));
        let (rest, factor) = UNITS.into_iter().find_map(strip)?;
        *sum.get_or_insert(0.0) += number.parse::<f64>().ok()? * factor as f64;
        text = rest.trim_start();
    }
    sum
}

impl Serialize for Millis {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.0)
    }
}

impl<'de> Deserialize<'de> for Millis {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a duration: milliseconds, or text such as \"30s\"";
        deserializer.deserialize_any(NumberOrText { expected, of_number: |number| Some(Self(number)) })
    }
}

/// A point in time, given either as a timestamp or as a delay from now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// At this point in time.
    At(Timestamp),
    /// After this delay, counted from when the node receives the request.
    In(Millis),
}

impl std::str::FromStr for When {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let at = text.parse().map(Self::At);
        at.or_else(|_| text.parse().map(Self::In)).map_err(
            |_| "expected a time like 2026-11-22T04:11:08Z, or a duration from now: 250ms, 30s, 20m, 1h, 2d",
        )
    }
}

impl Serialize for When {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::At(at) => at.serialize(serializer),
            Self::In(millis) => millis.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for When {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a time such as \"2026-11-22T04:11:08Z\", or a duration from now";
        deserializer
            .deserialize_any(NumberOrText { expected, of_number: |number| Some(Self::In(Millis(number))) })
    }
}

/// The priority of a run or a task. It is serialized as a level from 1 to 5. Deserialization also accepts a
/// name such as `"HIGH"`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Priority {
    /// Level 1, the least urgent.
    Low = 1,
    /// Level 2, the default.
    #[default]
    Normal = 2,
    /// Level 3.
    High = 3,
    /// Level 4.
    Critical = 4,
    /// Level 5, the most urgent.
    Urgent = 5,
}

impl Priority {
    const ALL: [(Self, &'static str); 5] = [
        (Self::Low, "LOW"),
        (Self::Normal, "NORMAL"),
        (Self::High, "HIGH"),
        (Self::Critical, "CRITICAL"),
        (Self::Urgent, "URGENT"),
    ];

    /// The level, from 1 to 5.
    #[must_use]
    pub const fn level(self) -> u8 {
        self as u8
    }

    /// Returns the priority for a level from 1 to 5, or `None` for any other number.
    #[must_use]
    pub fn from_level(level: u64) -> Option<Self> {
        Self::ALL
            .into_iter()
            .map(|(priority, _)| priority)
            .find(|priority| u64::from(priority.level()) == level)
    }
}

impl std::str::FromStr for Priority {
    type Err = &'static str;

    /// Parses a level (`3`) or a case-insensitive name (`high`).
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let word = Self::ALL.into_iter().find(|(_, word)| word.eq_ignore_ascii_case(text));
        let level = || text.parse().ok().and_then(Self::from_level);
        word.map(|(priority, _)| priority)
            .or_else(level)
            .ok_or("expected LOW, NORMAL, HIGH, CRITICAL, URGENT or 1 to 5")
    }
}

impl Serialize for Priority {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u8(self.level())
    }
}

impl<'de> Deserialize<'de> for Priority {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a priority: 1 to 5, or LOW, NORMAL, HIGH, CRITICAL, URGENT";
        deserializer.deserialize_any(NumberOrText { expected, of_number: Self::from_level })
    }
}

/// Reads a value that JSON gives as a whole number or as text.
struct NumberOrText<T> {
    expected: &'static str,
    of_number: fn(u64) -> Option<T>,
}

impl<T: std::str::FromStr<Err = &'static str>> Visitor<'_> for NumberOrText<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.expected)
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<T, E> {
        (self.of_number)(value).ok_or_else(|| E::invalid_value(de::Unexpected::Unsigned(value), &self))
    }

    /// Reads `5000.0` as an integer, as JSON Schema does. From 2^53 on, such a number may have been rounded.
    fn visit_f64<E: de::Error>(self, value: f64) -> Result<T, E> {
        if value.fract() == 0.0 && (0.0..9_007_199_254_740_992.0).contains(&value) {
            self.visit_u64(value as u64)
        } else {
            Err(E::invalid_type(de::Unexpected::Float(value), &self))
        }
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<T, E> {
        value.parse().map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_001, "2000-02-29T00:00:00.001Z"),
            (1_735_689_599_999, "2024-12-31T23:59:59.999Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(Timestamp(ms).to_string(), text);
            assert_eq!(text.parse(), Ok(Timestamp(ms)));
        }
        assert_eq!("1970-01-01T00:00:01Z".parse(), Ok(Timestamp(1000)));
        assert_eq!("1970-01-01T00:00:00.25Z".parse(), Ok(Timestamp(250)));
        assert_eq!("1970-01-01T00:00:00.123987Z".parse(), Ok(Timestamp(123)));
        assert_eq!(Timestamp(253_402_300_800_000).to_string(), "10000-01-01T00:00:00.000Z");
        for wrong in
            ["", "1970-01-01", "1970-13-01T00:00:00Z", "1970-01-01T00:00:00.é1Z", "1970-01-01T00:00:00"]
        {
            assert!(wrong.parse::<Timestamp>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn days_that_a_month_does_not_have_are_refused() {
        let exists = |date| format!("{date}T00:00:00Z").parse::<Timestamp>().is_ok();
        assert_eq!(["2026-02-31", "2026-02-29", "2100-02-29", "2026-04-31"].map(exists), [false; 4]);
        assert_eq!(["2028-02-29", "2026-01-31"].map(exists), [true; 2]);
    }

    #[test]
    fn a_start_time_is_a_time_or_a_duration() {
        let when = |json| serde_json::from_str::<When>(json).ok();
        assert_eq!(when("\"1970-01-01T00:00:01Z\""), Some(When::At(Timestamp(1000))));
        assert_eq!(["1500", "\"1500ms\""].map(when), [Some(When::In(Millis(1500))); 2]);
        assert_eq!(["-1", "\"tomorrow\"", "\"1970-01-01\"", "null"].map(when), [None; 4]);
        let written = |when: When| serde_json::to_string(&when).ok();
        assert_eq!(written(When::At(Timestamp(0))).as_deref(), Some("\"1970-01-01T00:00:00.000Z\""));
        assert_eq!(written(When::In(Millis(5))).as_deref(), Some("5"));
    }

    #[test]
    fn durations_and_priorities_read_numbers_and_words() {
        let millis = |json| serde_json::from_str::<Millis>(json).ok().map(|millis| millis.0);
        assert_eq!(
            ["5", "\"5\"", "\"250ms\"", "\"30s\"", "\"1h\""].map(millis),
            [5, 5, 250, 30_000, 3_600_000].map(Some)
        );
        assert_eq!(["-1", "\"h\"", "\"1w\"", "\"99999999999999999999d\""].map(millis), [None; 4]);

        let priority = |json| serde_json::from_str::<Priority>(json).ok();
        assert_eq!(["3", "\"HIGH\"", "\"high\"", "\"3\""].map(priority), [Some(Priority::High); 4]);
        assert_eq!(["0", "6", "\"SOON\""].map(priority), [None; 3]);
        assert_eq!(serde_json::to_string(&Priority::Urgent).ok().as_deref(), Some("5"));
    }

    #[test]
    fn a_duration_may_have_several_units_and_fractions() {
        for text in ["1h30m", "1h 30m", "1.5h", "90 m", "89m59s1000ms", "5400000 "] {
            assert_eq!(text.parse(), Ok(When::In(Millis(5_400_000))), "{text}");
        }
        assert_eq!(["1.001s", "3650d"].map(str::parse), [Ok(Millis(1001)), Ok(Millis(3650 * DAY_MS))]);
        for wrong in ["", " ", "1.5", "1h30", "1hm", "1min", "1h-5m", "1e3s", ".s", "1é", "213503982335d"] {
            assert!(wrong.parse::<Millis>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_time_may_have_any_offset() {
        for (text, utc) in [
            ("2027-01-01T00:00:00+00:00", "2027-01-01T00:00:00.000Z"),
            ("2027-01-01T00:00:00.123456+05:45", "2026-12-31T18:15:00.123Z"),
            ("2028-02-28T23:30:00-00:30", "2028-02-29T00:00:00.000Z"),
            ("2027-1-5T9:00:00Z", "2027-01-05T09:00:00.000Z"),
            ("2027-01-01t00:00:00z", "2027-01-01T00:00:00.000Z"),
            ("1969-12-31T23:00:00-02:00", "1970-01-01T01:00:00.000Z"),
            ("0000-01-01T00:00:00+23:59", "1970-01-01T00:00:00.000Z"),
            ("9999-12-31T23:59:59-01:00", "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(text.parse::<Timestamp>().map(|time| time.to_string()).as_deref(), Ok(utc));
        }
        for offset in ["+", "+01", "+0100", "+1:00", "+24:00", "+01:60", "+-1:00", "Z+01:00", "+é:00"] {
            assert!(format!("2027-01-01T00:00:00{offset}").parse::<Timestamp>().is_err(), "{offset}");
        }
    }
}
