//! Splits a stored line into its leading fields. That is many times quicker than parsing its JSON.

use std::io::BufRead;

pub(super) struct Line<'a> {
    /// Everything after the brace and the offset.
    pub(super) fields: &'a [u8],
    /// For a notice about a gap, the number of missing lines.
    pub(super) dropped: Option<u64>,
    pub(super) at: u64,
    /// The fields `step`, `task` and `attempt`.
    pub(super) writer: &'a [u8],
}

impl<'a> Line<'a> {
    pub(super) fn split(line: &'a [u8]) -> Option<Line<'a>> {
        let fields = line.strip_prefix(b"{")?;
        let fields = number_field(fields, r#""to":"#).map_or(fields, |(_, rest)| rest);
        let (dropped, rest) = number_field(fields, r#""dropped":"#).unzip();
        let (at, rest) = number_field(rest.unwrap_or(fields), r#""at":"#)?;
        let mut length = 0;
        while !rest[length..].starts_with(br#""stream":"#) {
            length += (&rest[length..]).skip_until(b',').ok().filter(|skipped| *skipped > 0)?;
        }
        Some(Line { fields, dropped, at, writer: &rest[..length] })
    }
}

/// Splits a leading field such as `"to":12,` from the fields that follow it.
pub(super) fn number_field<'a>(fields: &'a [u8], name: &str) -> Option<(u64, &'a [u8])> {
    let value = fields.strip_prefix(name.as_bytes())?;
    let comma = value.iter().position(|byte| *byte == b',')?;
    Some((std::str::from_utf8(&value[..comma]).ok()?.parse().ok()?, &value[comma + 1..]))
}
