//! W3C trace context, and the ids of the spans of a run. The ids are derived from names, so every node
//! computes the same ids and none has to store them.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// The label that stores the `traceparent` of the call that started a run.
pub const TRACEPARENT_LABEL: &str = "orc.traceparent";
/// The label that stores the `tracestate` of the call that started a run.
pub const TRACESTATE_LABEL: &str = "orc.tracestate";
/// The state key that stores the sequence number of the last event that was exported.
pub const POSITION_KEY: &str = "orc.otlp.position";

/// The length that W3C asks every system to pass on.
const TRACESTATE_BYTES_MAX: usize = 512;
const SAMPLED: u8 = 0b01;
const RANDOM_TRACE_ID: u8 = 0b10;

/// A position in a trace. The fields have the names and values of the W3C headers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TraceContext {
    /// The trace, the span and the flags.
    #[cfg_attr(test, schemars(with = "String"))]
    pub traceparent: Traceparent,
    /// The data that tracing systems have attached to the trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracestate: Option<String>,
}

impl TraceContext {
    /// Reads the values of the two headers. Returns `None` if `traceparent` is invalid. A `tracestate` that is
    /// longer than 512 bytes or cannot be a header is left out.
    #[must_use]
    pub fn parse(traceparent: &str, tracestate: Option<&str>) -> Option<Self> {
        let is_usable = |state: &&str| {
            (1..=TRACESTATE_BYTES_MAX).contains(&state.len())
                && state.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        };
        let tracestate = tracestate.map(str::trim).filter(is_usable).map(str::to_owned);
        Some(Self { traceparent: Traceparent::parse(traceparent)?, tracestate })
    }

    /// Reads the environment variables `TRACEPARENT` and `TRACESTATE`.
    #[must_use]
    pub fn from_env() -> Option<Self> {
        Self::parse(&std::env::var("TRACEPARENT").ok()?, std::env::var("TRACESTATE").ok().as_deref())
    }

    /// Begins a sampled trace that has no span yet.
    #[must_use]
    pub fn sampled(trace_id: u128) -> Self {
        Self { traceparent: Traceparent { trace_id, span_id: 0, flags: SAMPLED }, tracestate: None }
    }

    /// Moves to another span of the same trace.
    #[must_use]
    pub fn at(self, span: Span<'_>) -> Self {
        Self { traceparent: Traceparent { span_id: span.id(), ..self.traceparent }, ..self }
    }

    /// The names and values of the headers that carry this context.
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let state = self.tracestate.clone().map(|state| (crate::headers::TRACESTATE, state));
        std::iter::once((crate::headers::TRACEPARENT, self.traceparent.to_string())).chain(state)
    }
}

/// The value of a `traceparent` header. `to_string` writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traceparent {
    /// The id of the trace.
    pub trace_id: u128,
    /// The id of the span that is the parent of further work.
    pub span_id: u64,
    /// The W3C trace flags.
    pub flags: u8,
}

impl Traceparent {
    /// Reads a header. As W3C requires, a later version may have further fields, and unknown flags are cleared.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.trim().split('-');
        let mut field = |digits: usize| {
            let is_hex = |field: &&str| field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(fields.next().filter(|field| field.len() == digits).filter(is_hex)?, 16).ok()
        };
        let (version, trace_id, span_id, flags) = (field(2)?, field(32)?, field(16)?, field(2)?);
        if version == 0xff || (version == 0 && fields.next().is_some()) || trace_id == 0 || span_id == 0 {
            return None;
        }
        let flags = u8::try_from(flags).ok()? & (SAMPLED | RANDOM_TRACE_ID);
        Some(Self { trace_id, span_id: u64::try_from(span_id).ok()?, flags })
    }

    /// Whether the spans of the trace are recorded.
    #[must_use]
    pub fn is_sampled(self) -> bool {
        self.flags & SAMPLED != 0
    }
}

impl fmt::Display for Traceparent {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, self.flags)
    }
}

impl Serialize for Traceparent {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Traceparent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).ok_or_else(|| Error::custom("invalid traceparent"))
    }
}

/// A part of a run that has a span.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Span<'a> {
    /// The id of a run.
    Run(&'a str),
    /// The ids of a run and of one of its steps.
    Step(&'a str, &'a str),
    /// The ids of a run and of one of its steps, and the fencing token of an attempt.
    Attempt(&'a str, &'a str, u64),
}

impl Span<'_> {
    /// The id of the span, an FNV-1a hash. Nodes of different versions must agree on it.
    #[must_use]
    pub fn id(self) -> u64 {
        let (kind, run, step, token) = match self {
            Self::Run(run) => (1, run, "", 0),
            Self::Step(run, step) => (2, run, step, 0),
            Self::Attempt(run, step, token) => (3, run, step, token),
        };
        let bytes = token.to_le_bytes().into_iter().chain(step.bytes()).chain([kind]).chain(run.bytes());
        let add = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        // 0 is not a valid id.
        bytes.fold(0xcbf2_9ce4_8422_2325, add).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: &str = "0af7651916cd43dd8448eb211c80319c-00ad6b7169203331";

    #[test]
    fn a_traceparent_is_read_as_w3c_specifies() {
        let read = |text: String| Traceparent::parse(&text).map(|parent| parent.to_string());
        for (version, end, flags) in [("00", "01", "01"), ("00", "00 ", "00"), ("cc", "ff-more", "03")] {
            assert_eq!(read(format!("{version}-{IDS}-{end}")), Some(format!("00-{IDS}-{flags}")));
        }
        for invalid in [
            String::new(),
            format!("00-{IDS}"),
            format!("00-{IDS}-1"),
            format!("00-{IDS}-+1"),
            format!("00-{IDS}-01-more"),
            format!("cc-{IDS}-01more"),
            format!("ff-{IDS}-01"),
            format!("00-{}-01", IDS.to_uppercase()),
            format!("00-{:032}-{:016}-01", 0, 1),
            format!("00-{:032}-{:016}-01", 1, 0),
        ] {
            assert_eq!(read(invalid.clone()), None, "{invalid}");
        }
    }

    #[test]
    fn an_unusable_tracestate_does_not_break_the_trace() {
        let long = "a".repeat(513);
        for (given, kept) in [(" a=1,b=2 ", Some("a=1,b=2")), ("", None), ("a=\n1", None), (&long, None)] {
            let context = TraceContext::parse(&format!("00-{IDS}-01"), Some(given)).unwrap();
            assert_eq!(context.tracestate.as_deref(), kept);
        }
    }

    #[test]
    fn span_ids_never_change() {
        let ids = [Span::Run("r"), Span::Step("r", "s"), Span::Attempt("r", "s", 7)].map(Span::id);
        assert_eq!(ids, [0x69d0_13cc_20f4_ce1a, 0x4690_bddb_b9fb_4276, 0x78af_bbf2_12aa_5dd6]);
    }
}
