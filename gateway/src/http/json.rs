//! Strict parsing of JSON bodies. Errors have a line and column, a JSON pointer, and a suggestion for a
//! misspelt field.

use orc_api::{ProblemError, codes};
use serde::de::DeserializeOwned;
use serde_json::error::Category;

use crate::http::problem::Refusal;
use orc_workflow::{
    definition::suggest::did_you_mean,
    text::{self, NotText},
};

/// The maximum nesting depth of a body.
pub const DEPTH_MAX: usize = 64;

pub fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    if body.is_empty() {
        return Err(Refusal::bad_request("the request needs a JSON body"));
    }
    let text = text::decode(body).map_err(|error| no_text(&error))?;
    let body = text.as_bytes();
    if let Some((line, column)) = too_deep(body) {
        let detail = format!("the body nests more than {DEPTH_MAX} deep");
        return Err(Refusal::invalid("", detail.clone()).errors(vec![place("", (line, column), detail)]));
    }
    serde_json::from_slice(body).map_err(|error| explain::<T>(body, &error))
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

/// Explains a parse error. To find the JSON pointer of the error, the body is parsed again with a slower
/// parser that tracks its path. Valid bodies never incur this cost.
fn explain<T: DeserializeOwned>(body: &[u8], error: &serde_json::Error) -> Refusal {
    let message = error.to_string();
    let detail = with_suggestion(&message);
    let pointer = pointer_of::<T>(body);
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

fn pointer_of<T: DeserializeOwned>(body: &[u8]) -> String {
    use serde_path_to_error::Segment;
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let Err(error) = serde_path_to_error::deserialize::<_, T>(&mut deserializer) else {
        return String::new();
    };
    let mut pointer = String::new();
    for segment in error.path() {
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
    use orc_api::{ScheduleTask, SetState};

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
}
