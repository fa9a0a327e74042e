//! The messages of a component session, see `docs/reference/worker-protocol.md`. A frame has one JSON message
//! per line, and `type` names its kind. Payloads and outputs are not parsed.

mod bodies;

use std::borrow::Cow;

use serde::{Deserialize, Serialize, Serializer};

pub use bodies::*;

/// Defines an enum of messages. Serde's internally tagged enums buffer their input, and buffering does not
/// work with raw JSON. `from_line` therefore reads the `type` field first and then parses the whole line as
/// that type.
macro_rules! tagged_messages {
    ($(#[$meta:meta])* $name:ident { $($(#[$variant_meta:meta])* $tag:literal => $variant:ident($body:ty),)+ }) => {
        $(#[$meta])*
        #[derive(Clone, Debug)]
        pub enum $name {
            $($(#[$variant_meta])* $variant($body),)+
            /// A message type that this version does not know. The receiver should ignore the message.
            Unknown(String),
        }

        impl $name {
            /// Reads one line of a frame.
            ///
            /// # Errors
            /// If the line is not a JSON object with a `type`, or if a required field is missing.
            pub fn from_line(line: &str) -> Result<Self, serde_json::Error> {
                match tag(line)?.as_ref() {
                    $($tag => serde_json::from_str(line).map(Self::$variant),)+
                    other => Ok(Self::Unknown(other.to_owned())),
                }
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    $(Self::$variant(body) => Tagged { tag: $tag, body }.serialize(serializer),)+
                    Self::Unknown(tag) => Tagged { tag, body: &Empty {} }.serialize(serializer),
                }
            }
        }

        $(impl From<$body> for $name {
            fn from(body: $body) -> Self {
                Self::$variant(body)
            }
        })+
    };
}

#[derive(Serialize)]
struct Tagged<'a, T> {
    #[serde(rename = "type")]
    tag: &'a str,
    #[serde(flatten)]
    body: &'a T,
}

#[derive(Serialize)]
struct Empty {}

/// Returns the `type` field of a line. Nodes and this library write that field first, so it can usually be
/// found without parsing the whole line.
fn tag(line: &str) -> Result<Cow<'_, str>, serde_json::Error> {
    #[derive(Deserialize)]
    struct Tag<'a> {
        #[serde(rename = "type", borrow)]
        tag: Cow<'a, str>,
    }
    let at_the_beginning = line.strip_prefix(r#"{"type":""#).and_then(|rest| rest.split_once('"'));
    match at_the_beginning {
        Some((tag, _)) if !tag.contains('\\') => Ok(Cow::Borrowed(tag)),
        _ => serde_json::from_str::<Tag<'_>>(line).map(|found| found.tag),
    }
}

tagged_messages! {
    /// A message from a node to a component.
    NodeMessage {
        /// The session has been recorded, and tasks can follow.
        "welcome" => Welcome(Welcome),
        /// Start an attempt.
        "task" => Task(TaskOrder),
        /// Stop an attempt, then send `fail` with code `CANCELLED`.
        "cancel" => Cancel(CancelOrder),
        /// Handle a message, then send `reply`.
        "message" => Message(MessageOrder),
        /// Handle a durable message, then send `ack` or `nack`.
        "durable" => Durable(DurableOrder),
        /// The cluster has recorded an `ack` or `nack`, or has rejected it as stale.
        "settled" => Settled(Settled),
        /// The cluster has recorded a result.
        "accepted" => Accepted(Accepted),
        /// The cluster has rejected a result. The attempt is void.
        "refused" => Refused(Refused),
        /// The node does not know whether a result was recorded. The component must send the result again.
        "retry" => Retry(RetryResult),
        /// The node closes the session.
        "bye" => Bye(Bye),
    }
}

tagged_messages! {
    /// A message from a component to a node.
    ComponentMessage {
        /// The first message of a session, which describes the component.
        "hello" => Hello(Hello),
        /// An attempt succeeded.
        "complete" => Complete(Complete),
        /// An attempt failed.
        "fail" => Fail(Fail),
        /// The component and the listed attempts are alive.
        "heartbeat" => Heartbeat(Heartbeat),
        /// The reply to a message.
        "reply" => Reply(Reply),
        /// A durable message was handled.
        "ack" => Ack(Ack),
        /// A durable message could not be handled.
        "nack" => Nack(Nack),
        /// The component wants no new tasks.
        "drain" => Drain(Drain),
        /// Lines that an attempt has logged.
        "log" => Log(Log),
    }
}

/// Writes messages into one frame, one message per line.
pub fn encode_frame<'a, M: Serialize + 'a>(messages: impl IntoIterator<Item = &'a M>) -> String {
    let mut frame = Vec::new();
    for message in messages {
        if !frame.is_empty() {
            frame.push(b'\n');
        }
        serde_json::to_writer(&mut frame, message)
            .expect("session messages have string keys, so they serialize");
    }
    String::from_utf8(frame).expect("JSON is UTF-8")
}

/// The lines of a frame that are not empty.
pub fn frame_lines(frame: &str) -> impl Iterator<Item = &str> {
    frame.split('\n').map(str::trim).filter(|line| !line.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `line`, writes it again and expects `written`.
    fn check_node(line: &str, written: &str) {
        let message = NodeMessage::from_line(line).expect("reads");
        assert_eq!(encode_frame([&message]), written);
    }

    #[test]
    fn messages_round_trip_with_raw_payloads() {
        let line = r#"{"type":"task","taskId":"t","token":17,"attempt":1,"attemptsMax":3,"action":"a","name":"n","payload":{"x" : [1.0, "\u00e9"]},"deadline":5,"runId":"r"}"#;
        check_node(line, line);
        let line =
            r#"{"type":"message","messageId":"m","messageType":"ping","payload":null,"replyBefore":9}"#;
        check_node(line, line);
        check_node(r#"{"reason":"superseded", "type":"bye"}"#, r#"{"type":"bye","reason":"superseded"}"#);
        check_node(
            r#"{"type":"accepted","taskId":"t","token":1,"new":{}}"#,
            r#"{"type":"accepted","taskId":"t","token":1}"#,
        );
        check_node(r#"{"type":"confetti","colour":1}"#, r#"{"type":"confetti"}"#);
        check_node(
            r#"{"t\u0079pe":"retry","taskId":"t","token":1,"retryAfter":5}"#,
            r#"{"type":"retry","taskId":"t","token":1,"retryAfter":5}"#,
        );
    }

    #[test]
    fn a_frame_has_one_message_per_line() {
        let output = serde_json::from_str("{\"a\" :1}").expect("reads");
        let messages: [ComponentMessage; 3] = [
            Heartbeat::default().into(),
            Complete { task_id: "t\n".into(), token: 2, output }.into(),
            Drain {}.into(),
        ];
        let frame = encode_frame(&messages);
        let lines: Vec<&str> = frame_lines(&frame).collect();
        assert_eq!(
            lines,
            [
                r#"{"type":"heartbeat"}"#,
                r#"{"type":"complete","taskId":"t\n","token":2,"output":{"a" :1}}"#,
                r#"{"type":"drain"}"#
            ]
        );
        assert!(
            matches!(ComponentMessage::from_line(lines[1]), Ok(ComponentMessage::Complete(read)) if read.task_id == "t\n")
        );
    }

    #[test]
    fn invalid_session_messages_are_errors() {
        for line in [
            "",
            "[]",
            "{}",
            r#"{"type":"task"}"#,
            r#"{"type":"cancel","taskId":"t","token":-1}"#,
            r#"{"type":"#,
        ] {
            assert!(NodeMessage::from_line(line).is_err(), "{line}");
        }
    }
}
