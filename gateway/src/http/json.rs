//! Strict parsing of JSON bodies. Errors have a line and column, a JSON pointer, and a suggestion for a
//! misspelt field.

use std::borrow::Cow;

use orc_api::{ProblemError, codes};
use orc_internal::json_text::{has_reserved_key, reserved_key_message};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::error::Category;
use serde_path_to_error::{Path, Segment, Track};

use crate::http::{problem::Refusal, schema_types::SchemaTypes};
use orc_workflow::{
    definition::suggest::did_you_mean,
    text::{self, NotText},
};

/// The maximum nesting depth of a body.
pub const DEPTH_MAX: usize = 64;

pub fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    let text = checked_text(body)?;
    let body = text.as_bytes();
    let read = serde_json::from_slice::<SchemaTypes<T>>(body).map(|read| read.0);
    read.map_err(|error| explain(body, error, &path_of_error::<T>(body)))
}

/// Like [`read`], for a handler that checks the depth of each value in the body.
pub fn read_any_depth<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    read(body).or_else(|refusal| {
        let text = std::str::from_utf8(body).ok().filter(|text| !has_reserved_key(text));
        let parsed = text.and_then(|text| serde_json::from_str::<SchemaTypes<T>>(text).ok());
        parsed.map(|parsed| parsed.0).ok_or(refusal)
    })
}

fn checked_text(body: &[u8]) -> Result<Cow<'_, str>, Refusal> {
    if body.is_empty() {
        return Err(Refusal::bad_request("the request needs a JSON body"));
    }
    let text = text::decode(body).map_err(|error| no_text(&error))?;
    if let Some((line, column)) = too_deep(text.as_bytes()) {
        let detail = format!("the body nests more than {DEPTH_MAX} deep");
        return Err(Refusal::invalid("", detail.clone()).errors(vec![place("", (line, column), detail)]));
    }
    if has_reserved_key(&text) {
        return Err(Refusal::invalid("", reserved_key_message()));
    }
    Ok(text)
}

/// The refusal of a body that is not valid Unicode text.
pub fn no_text(error: &NotText) -> Refusal {
    let (line, column, detail) = (Some(error.line), Some(error.column), error.detail.clone());
    let wrong = ProblemError { pointer: String::new(), line, column, detail };
    Refusal::bad_request(format!("the body cannot be read: {error}")).errors(vec![wrong])
}

/// Parses an optional body. If the body is empty, returns the default.
pub fn read_or_default<T: DeserializeOwned + Default>(body: &[u8]) -> Result<T, Refusal> {
    if body.iter().all(u8::is_ascii_whitespace) { Ok(T::default()) } else { read(body) }
}

/// Shortens serde's message about an unknown field and suggests the nearest known one: "unknown field `typ`,
/// did you mean `type`?".
pub fn with_suggestion(message: &str) -> String {
    let message = message.split(" at line ").next().unwrap_or(message);
    let Some((_, rest)) = message.split_once("unknown field `") else { return message.to_owned() };
    let Some((unknown, expected)) = rest.split_once('`') else { return message.to_owned() };
    let known: Vec<&str> = expected.split('`').skip(1).step_by(2).collect();
    match did_you_mean(unknown, known.iter().copied()) {
        meant if meant.is_empty() && known.is_empty() => {
            format!("unknown field `{unknown}`: none is expected")
        }
        meant if meant.is_empty() => format!("unknown field `{unknown}`, expected {}", known.join(", ")),
        meant => format!("unknown field `{unknown}`{meant}"),
    }
}

fn explain(body: &[u8], mut error: serde_json::Error, path: &Path) -> Refusal {
    // A list is refused at its first bracket, even if the text is not JSON at all.
    if error.to_string().starts_with("invalid type: sequence") {
        error = serde_json::from_slice::<IgnoredAny>(body).err().unwrap_or(error);
    }
    let message = error.to_string();
    let detail = with_suggestion(&message);
    let pointer = pointer_of(path);
    let code = match error.classify() {
        Category::Data if !message.contains("unknown field") => codes::VALIDATION_FAILED,
        Category::Data | Category::Syntax | Category::Eof | Category::Io => codes::BAD_REQUEST,
    };
    let at = (error.line(), error.column());
    let summary = match error.classify() {
        Category::Data => detail.clone(),
        Category::Syntax | Category::Eof | Category::Io => {
            format!("the body is not JSON: {detail} at line {}, column {}", at.0, at.1)
        }
    };
    Refusal::new(code, summary).errors(vec![place(&pointer, at, detail)])
}

fn place(pointer: &str, (line, column): (usize, usize), detail: String) -> ProblemError {
    let number = |value: usize| u32::try_from(value).ok().filter(|value| *value > 0);
    ProblemError { pointer: pointer.to_owned(), line: number(line), column: number(column), detail }
}

/// Parses the body again with a slower parser that tracks its path. Valid bodies never incur this cost.
fn path_of_error<T: DeserializeOwned>(body: &[u8]) -> Path {
    let (mut parser, mut track) = (serde_json::Deserializer::from_slice(body), Track::new());
    let _ = T::deserialize(SchemaTypes(serde_path_to_error::Deserializer::new(&mut parser, &mut track)));
    track.path()
}

fn pointer_of(path: &Path) -> String {
    let mut pointer = String::new();
    for segment in path {
        match segment {
            Segment::Seq { index } => pointer.push_str(&format!("/{index}")),
            Segment::Map { key } | Segment::Enum { variant: key } => {
                pointer.push('/');
                pointer.push_str(&key.replace('~', "~0").replace('/', "~1"));
            }
            Segment::Unknown => {}
        }
    }
    pointer
}

/// Returns the position at which a body exceeds the nesting limit, if any. This needs a separate scan,
/// because the parser does not check the depth of fields that it keeps as raw JSON.
fn too_deep(body: &[u8]) -> Option<(usize, usize)> {
    // Counting needs no branch, and few bodies have that many brackets.
    let brackets = |chunk: &[u8]| chunk.iter().map(|byte| u8::from(matches!(byte, b'[' | b'{'))).sum::<u8>();
    if body.chunks(128).map(brackets).map(usize::from).sum::<usize>() <= DEPTH_MAX {
        return None;
    }
    let (mut depth, mut in_text, mut escaped) = (0usize, false, false);
    for (place, byte) in body.iter().enumerate() {
        if in_text {
            (in_text, escaped) = (escaped || *byte != b'"', !escaped && *byte == b'\\');
            continue;
        }
        match byte {
            b'"' => in_text = true,
            b'[' | b'{' if depth == DEPTH_MAX => return Some(line_and_column(body, place)),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    None
}

pub fn nests_too_deep(text: &[u8]) -> bool {
    too_deep(text).is_some()
}

/// Converts a byte offset to a line and a column, both counted from 1.
pub fn line_and_column(text: &[u8], place: usize) -> (usize, usize) {
    let before = &text[..place.min(text.len())];
    let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
    let start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    (line, before.len() - start + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_api::{Millis, PacedTasks, Priority, ScheduleTask, SetState, StateTransaction, When};

    fn check<T: DeserializeOwned>(body: &str, status: u16, pointer: &str, words: &str) {
        let Err(refusal) = read::<T>(body.as_bytes()) else { panic!("{body} should be refused") };
        let (problem, _) = refusal.into_parts();
        assert_eq!(problem.status, status, "{problem}");
        let error = &problem.errors[0];
        assert_eq!(error.pointer, pointer, "{error:?}");
        assert!(error.detail.contains(words), "{error:?}");
        assert!(error.line.is_some(), "{error:?}");
    }

    #[test]
    fn a_malformed_body_is_refused_with_the_error_position() {
        check::<ScheduleTask>("{\"name\": \"a\",\n \"priority\": }", 400, "/priority", "expected value");
        check::<ScheduleTask>("{\"name\":\"a\",\"typ\":\"x\"}", 400, "/typ", "did you mean `type`?");
        check::<ScheduleTask>("{\"name\":\"a\",\"priority\":9}", 422, "/priority", "");
        check::<ScheduleTask>("{\"name\":\"a\",\"labels\":{\"gpu\":true}}", 422, "/labels/gpu", "string");
        check::<SetState>("{}", 422, "", "missing field `value`");
        check::<SetState>("[", 400, "", "EOF");
    }

    #[test]
    fn a_body_with_a_byte_order_mark_or_in_utf_16_is_read() {
        let body = "\u{feff}{\"value\": \"ü\"}";
        let wide: Vec<u8> = body.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [body.as_bytes(), &wide, &wide[2..]] {
            let read = read::<SetState>(bytes).expect("the body is JSON");
            assert_eq!(read.value.get(), "\"ü\"");
        }
        let refusal = read::<SetState>(b"{\"value\":\n \"\xfc\"}").expect_err("Windows-1252 is rejected");
        let (problem, _) = refusal.into_parts();
        assert_eq!(
            (problem.status, problem.errors[0].line, problem.errors[0].column),
            (400, Some(2), Some(3))
        );
    }

    #[test]
    fn the_nesting_depth_of_raw_json_is_limited() {
        let nested = |depth: usize| format!("{{\"value\":{}{}}}", "[".repeat(depth), "]".repeat(depth));
        assert!(read::<SetState>(nested(DEPTH_MAX - 1).as_bytes()).is_ok());
        check::<SetState>(&nested(DEPTH_MAX), 422, "", "64 deep");
        let text = format!("{{\"value\":\"{}\\\"[\"}}", "[".repeat(100));
        assert!(read::<SetState>(text.as_bytes()).is_ok(), "brackets in a text do not nest");
    }

    #[test]
    fn raw_json_cannot_have_the_reserved_key() {
        let body = br#"{"value": {"$serde_json::private::RawValue": "1"}}"#;
        let (problem, _) = read::<SetState>(body).expect_err("the key is reserved").into_parts();
        assert_eq!(problem.status, 422, "{problem}");
    }

    #[test]
    fn a_list_is_not_read_as_the_fields_of_an_object() {
        let words = "expected an object";
        check::<SetState>("[80, 443]", 422, "", words);
        check::<PacedTasks>(r#"{"name":"a","retry":[1,5000]}"#, 422, "/retry", words);
        check::<PacedTasks>(r#"[{"name":"a","fairness":["a",1]}]"#, 422, "/0/fairness", words);
        check::<StateTransaction>(r#"{"ops":[["set","a",1]]}"#, 422, "/ops/0", words);
        check::<StateTransaction>(r#"{"ops":[{"op":{"set":null}}]}"#, 422, "/ops/0/op", "a string");
        check::<StateTransaction>(r#"{"ops":[{"op":"put"}]}"#, 422, "/ops/0/op", "unknown variant");
        check::<SetState>(r#"{"value":1} 2"#, 400, "", "trailing");
        assert_eq!(read::<SetState>(br#"{"value":[80, 4.0]}"#).unwrap().value.get(), "[80, 4.0]");
    }

    #[test]
    fn an_integer_may_have_a_fraction_of_zero() {
        let body = br#"{"name":"a","timeout":5000.0,"runAt":1e3,"priority":3.0,"retry":{"limit":2.0}}"#;
        let task = read::<ScheduleTask>(body).unwrap();
        assert_eq!((task.timeout, task.run_at), (Some(Millis(5000)), Some(When::In(Millis(1000)))));
        assert_eq!((task.priority, task.retry.unwrap().limit), (Some(Priority::High), Some(2)));
        for wrong in ["1.5", "-1.0", "9007199254740993.0", "1e300"] {
            check::<ScheduleTask>(&format!(r#"{{"timeout":{wrong}}}"#), 422, "/timeout", "invalid");
            check::<ScheduleTask>(
                &format!(r#"{{"retry":{{"limit":{wrong}}}}}"#),
                422,
                "/retry/limit",
                "invalid",
            );
        }
    }
}
