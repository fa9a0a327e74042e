//! Prepares the operands of CEL's time functions, to work around two problems in the `cel` crate. The crate
//! has its own, older time zone data. Its getters also use the timestamp's offset where the specification
//! requires UTC.

use cel::common::{
    types::{CelDuration, CelString, CelTimestamp},
    value::CowVal,
};
use chrono::{DateTime, Duration, FixedOffset};

use super::{
    functions::{Outcome, user_error},
    operators::read_number,
};
use crate::zones;

/// CEL timestamps cover the years 1 to 9999. These bounds are in seconds since 1970.
const SECONDS_MIN: f64 = -62_135_596_800.0;
const SECONDS_END: f64 = 253_402_300_800.0;

/// Converts a number of seconds to a timestamp. A number above the valid range, such as `run.startedAt`, is
/// read as milliseconds. Non-numeric values are unchanged.
pub(super) fn as_time<'b, 'v>(mut args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = args.swap_remove(0);
    let Some(number) = read_number(&*value).map(|number| number.as_double()) else { return Ok(value) };
    let millis = if number < SECONDS_END { number * 1000.0 } else { number };
    let time = DateTime::from_timestamp_millis(millis.round() as i64)
        .filter(|_| (SECONDS_MIN..SECONDS_END).contains(&(millis / 1000.0)))
        .ok_or_else(|| user_error("a timestamp is out of range"))?;
    Ok(CowVal::owned(CelTimestamp::from(time.fixed_offset())))
}

/// Converts a timestamp to the time zone given by the second argument. Other values are unchanged.
pub(super) fn in_zone<'b, 'v>(mut args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let Some(time) = args[0].downcast_ref::<CelTimestamp>().map(|time| *time.inner()) else {
        return Ok(args.swap_remove(0));
    };
    let offset = args[1].downcast_ref::<CelString>().and_then(|zone| offset_seconds(zone.inner(), time));
    let unknown = || user_error("unknown time zone: write one such as 'Europe/Berlin' or '+02:00'");
    let offset = offset.and_then(FixedOffset::east_opt).ok_or_else(unknown)?;
    Ok(CowVal::owned(CelTimestamp::from(time.with_timezone(&offset))))
}

fn offset_seconds(zone: &str, time: DateTime<FixedOffset>) -> Option<i32> {
    if zone.is_empty() {
        return Some(0);
    }
    if let Some((hours, minutes)) = zone.split_once(':') {
        let minutes = minutes.parse().ok().filter(|minutes: &i32| (0..60).contains(minutes))?;
        let seconds = i32::from(hours.parse::<i8>().ok()?).abs() * 3600 + minutes * 60;
        return Some(if zone.starts_with('-') { -seconds } else { seconds });
    }
    let time = jiff::Timestamp::from_second(time.timestamp()).unwrap_or(jiff::Timestamp::MAX);
    Some(zones::find(zone)?.to_offset(time).seconds())
}

/// Returns the sub-second part of a duration, as `getMilliseconds` requires. Other values are unchanged.
pub(super) fn below_second<'b, 'v>(mut args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = args.swap_remove(0);
    Ok(match value.downcast_ref::<CelDuration>().map(|whole| whole.inner().num_milliseconds()) {
        Some(millis) => CowVal::owned(CelDuration::from(Duration::milliseconds(millis % 1000))),
        None => value,
    })
}
