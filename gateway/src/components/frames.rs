//! Splits a component's WebSocket frame into messages. A malformed task result fails the attempt but does not
//! end the session. Otherwise, the component would resend the unanswered result and lose every new session,
//! too.

use std::fmt;

use orc_api::{
    ErrorBody, codes,
    session::{ComponentMessage, Fail, Parser},
    setup::WithVars,
};
use serde::{
    Deserialize, Deserializer as _,
    de::{IgnoredAny, MapAccess, Visitor},
};
use serde_json::{Deserializer, Error};

use crate::http::schema_types::SchemaTypes;

/// Returns the messages of a frame. A message may span several lines.
pub fn messages(mut frame: &str) -> impl Iterator<Item = Result<WithVars<ComponentMessage>, Error>> {
    std::iter::from_fn(move || {
        let text = frame.trim_start();
        let line = text.lines().next()?;
        frame = &text[line.len()..];
        let mut message = WithVars::parse::<SchemaJson>(line);
        if message.as_ref().is_err_and(Error::is_eof) {
            let mut values = Deserializer::from_str(text).into_iter::<IgnoredAny>();
            // If the message is malformed, its end is unknown, so the rest of the frame is skipped.
            let end = if values.next()?.is_ok() { values.byte_offset() } else { text.len() };
            (message, frame) = (WithVars::parse::<SchemaJson>(&text[..end]), &text[end..]);
        }
        Some(
            message.or_else(|error| {
                failed_attempt(text, &error).map(|fail| WithVars::new(fail, None)).ok_or(error)
            }),
        )
    })
}

struct SchemaJson;

impl Parser for SchemaJson {
    fn parse<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, Error> {
        serde_json::from_str::<SchemaTypes<T>>(text).map(|read| read.0)
    }
}

/// Converts a malformed task result to a failure message. This works only if the fields that identify the
/// attempt come before the parse error.
fn failed_attempt(text: &str, error: &Error) -> Option<ComponentMessage> {
    let mut header = Header::default();
    // Ignore the parse error, which the caller already has. Only the fields parsed up to that point are
    // needed.
    let _ = SchemaTypes(&mut Deserializer::from_str(text)).deserialize_map(&mut header);
    if !matches!(header.kind.as_deref(), Some("complete" | "fail")) {
        return None;
    }
    let error = ErrorBody::new(codes::INVALID_OUTPUT, format!("the result cannot be read: {error}"));
    Some(ComponentMessage::Fail(Fail {
        task_id: header.task_id?,
        token: header.token?,
        error: ErrorBody { retryable: Some(false), ..error },
        retry_after: None,
        output: None,
    }))
}

#[derive(Default)]
struct Header {
    kind: Option<String>,
    task_id: Option<String>,
    token: Option<u64>,
}

impl<'de> Visitor<'de> for &mut Header {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("a message")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        while let Some(name) = fields.next_key::<String>()? {
            match name.as_str() {
                "type" => self.kind = fields.next_value()?,
                "taskId" => self.task_id = fields.next_value()?,
                "token" => self.token = fields.next_value()?,
                _ => IgnoredAny = fields.next_value()?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(outputs: &[&str]) -> Vec<String> {
        let line = |output| {
            format!("{{\"type\":\"complete\",\"taskId\":\"t\",\"token\":7,\"output\":{output}}}\r\n")
        };
        let frame: String = outputs.iter().map(line).collect();
        let summary = |message| match message {
            Ok(ComponentMessage::Complete(complete)) => complete.output.get().to_owned(),
            Ok(ComponentMessage::Fail(fail)) => {
                format!("{} {} {}", fail.task_id, fail.token, fail.error.code)
            }
            other => panic!("{other:?}"),
        };
        messages(&frame).map(|read| read.map(|read| read.message)).map(summary).collect()
    }

    #[test]
    fn a_result_may_span_several_lines() {
        let outputs = ["1", "{\n \"rows\": [\r\n1\n]\n}", "2"];
        assert_eq!(read(&outputs), outputs);
    }

    #[test]
    fn a_malformed_result_fails_its_attempt_and_not_the_session() {
        assert_eq!(read(&["{\"loss\":NaN}", "2"]), ["t 7 INVALID_OUTPUT", "2"]);
        assert_eq!(read(&["{\n\"loss\":NaN\n}"]), ["t 7 INVALID_OUTPUT"]);
        assert!(matches!(messages("{\"type\":\"complete\"").next(), Some(Err(_))));
    }

    #[test]
    fn a_list_is_not_read_as_the_fields_of_an_object() {
        for frame in [
            r#"["hello"]"#,
            r#"{"type":"hello","held":[["t",7]]}"#,
            r#"{"type":"heartbeat","attempts":[["t",7]]}"#,
            r#"{"type":"reply","messageId":"m","error":["A","b"]}"#,
            r#"{"type":"log","taskId":"t","token":7,"lines":[["stdout",1,"a"]]}"#,
        ] {
            let error = messages(frame).next().unwrap().expect_err(frame);
            assert!(error.to_string().contains("expected an object"), "{frame}: {error}");
        }
        assert_eq!(read(&["[80, 4.0]"]), ["[80, 4.0]"]);
    }

    #[test]
    fn a_token_may_have_a_fraction_of_zero() {
        for (error, code) in [(r#"{"code":"A","message":"b"}"#, "A"), (r#"["A","b"]"#, "INVALID_OUTPUT")] {
            let frame = format!(r#"{{"type":"fail","taskId":"t","token":7.0,"error":{error}}}"#);
            let message = messages(&frame).next().unwrap().unwrap().message;
            let ComponentMessage::Fail(fail) = message else { panic!("{frame}") };
            assert_eq!((fail.token, fail.error.code.as_str()), (7, code));
        }
    }
}
