//! Reads the files `$ORC_OUTPUT` and `$ORC_VARS`, which have the same format.

use std::io::Read;
use std::path::Path;
use std::{fs, io};

use orc_client::wire::codes;
use orc_client::{TaskCtx, TaskError};
use orc_internal::json_text::RESERVED_KEY;
use rustix::fs::{Mode, OFlags};
use serde_json::{Map, Value};

use crate::{RESULT_BYTES_MAX, too_large};

/// Sets the variables that a program has written to `$ORC_VARS`.
pub(crate) fn set_vars(ctx: &TaskCtx, path: &Path) -> Result<(), TaskError> {
    if !path.exists() {
        return Ok(());
    }
    read("$ORC_VARS", path)?.into_iter().try_for_each(|(name, value)| ctx.set_var(name, &value))
}

pub(crate) fn invalid(name: &str, message: &str) -> TaskError {
    TaskError::permanent(codes::INVALID_OUTPUT, format!("{name} {message}"))
}

/// Reads one JSON object, or lines in the format of [`for_each_pair`]. Errors call the file `name`.
pub(crate) fn read(name: &str, path: &Path) -> Result<Map<String, Value>, TaskError> {
    let unreadable = |error: io::Error| invalid(name, &format!("cannot be read: {error}"));
    let file = fs::metadata(path).map_err(unreadable)?;
    if !file.is_file() {
        return Err(invalid(name, "is no longer a file"));
    }
    if file.len() > RESULT_BYTES_MAX as u64 {
        return Err(too_large());
    }
    let text = fs::read_to_string(path).map_err(unreadable)?;
    let mut output = Map::new();
    parse(name, &text, &mut output).map(|()| output)
}

/// Returns the values before the first mistake. Links are not followed, because a container may still be running.
pub(crate) fn read_so_far(path: &Path) -> Map<String, Value> {
    let mut output = Map::new();
    parse("", &read_plain(path).unwrap_or_default(), &mut output).ok();
    output
}

/// Reads a small regular file, and follows no link.
pub(crate) fn read_plain(path: &Path) -> io::Result<String> {
    let (file, mut bytes) = (open_plain(path)?, Vec::new());
    if !file.metadata().is_ok_and(|file| file.is_file() && file.len() <= RESULT_BYTES_MAX as u64) {
        return Err(io::Error::other(format!("it is not a file of at most {RESULT_BYTES_MAX} bytes")));
    }
    file.take(RESULT_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Opens a file without following a link, or waiting for the writer of a pipe.
pub(crate) fn open_plain(path: &Path) -> io::Result<fs::File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(fs::File::from(rustix::fs::open(path, flags, Mode::empty())?))
}

fn parse(name: &str, text: &str, output: &mut Map<String, Value>) -> Result<(), TaskError> {
    if text.trim_start().starts_with('{') {
        *output = crate::json::parse(text)
            .and_then(serde_json::from_value)
            .map_err(|error| invalid(name, &format!("is not a JSON object: {error}")))?;
        return Ok(());
    }
    read_lines(name, text, output)
}

fn read_lines(name: &str, text: &str, output: &mut Map<String, Value>) -> Result<(), TaskError> {
    for_each_pair(name, text, |key, value| drop(output.insert(key, read_value(value))))
}

/// Parses `key=value` lines. A multi-line value uses heredoc syntax. It starts after the line `key<<WORD` and
/// ends before the line `WORD`.
pub(crate) fn for_each_pair(
    name: &str,
    text: &str,
    mut visit: impl FnMut(String, String),
) -> Result<(), TaskError> {
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.trim().is_empty() {
            continue;
        }
        let sign = line.find('=').into_iter().chain(line.find("<<")).min();
        let (key, rest) =
            line.split_at(sign.ok_or_else(|| invalid(name, &format!("has a line without `=`: {line}")))?);
        if key.trim() == RESERVED_KEY {
            return Err(invalid(name, &format!("has the reserved name `{RESERVED_KEY}`: rename it")));
        }
        let value = match rest.strip_prefix("<<") {
            None => rest[1..].to_owned(),
            Some(end) => {
                let mut value = Vec::new();
                loop {
                    match lines.next() {
                        Some(line) if line == end => break value.join("\n"),
                        Some(line) => value.push(line),
                        None => return Err(invalid(name, &format!("has no line `{end}` after `{line}`"))),
                    }
                }
            }
        };
        visit(key.trim().to_owned(), value);
    }
    Ok(())
}

/// Parses a value as JSON and falls back to a string. Text that looks like a number stays a string if the
/// parsed number would be printed differently. This preserves versions such as 1.10 and commit ids such as
/// 1234e56.
fn read_value(text: String) -> Value {
    let is_whole = |parsed: &Value| match parsed {
        Value::Number(number) => number.to_string() == text.trim(),
        _ => true,
    };
    crate::json::parse(&text).ok().filter(is_whole).unwrap_or(Value::String(text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn multi_line_values_use_heredoc_syntax() {
        let read = |text: &str| {
            let mut output = Map::new();
            read_lines("$ORC_OUTPUT", text, &mut output)
                .map(|()| Value::Object(output))
                .map_err(|error| error.message)
        };
        let text = "notes<<EOF\nfixed a=b\n\n  \"quotes\"\nEOF\n\n rows = 10\ncommand=cat <<EOF\n";
        let expected = json!({ "notes": "fixed a=b\n\n  \"quotes\"", "rows": 10, "command": "cat <<EOF" });
        assert_eq!(read(text), Ok(expected));
        assert_eq!(read("a<<X=1\r\n{\"b\":\r\n2}\r\nX=1"), Ok(json!({ "a": { "b": 2 } })));
        assert_eq!(read("a<<EOF\nb\n EOF"), Err("$ORC_OUTPUT has no line `EOF` after `a<<EOF`".to_owned()));
        assert_eq!(read("words"), Err("$ORC_OUTPUT has a line without `=`: words".to_owned()));
    }

    #[test]
    fn a_line_cannot_have_the_reserved_key_as_its_name() {
        let error = for_each_pair("$ORC_VARS", &format!(" {RESERVED_KEY} =x"), |_, _| {}).unwrap_err();
        assert!(error.message.contains("reserved"), "{}", error.message);
    }
}
