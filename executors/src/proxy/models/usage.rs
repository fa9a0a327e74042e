//! Reads the numbers of tokens from a model's answer, which is one JSON value or a stream of events.

use orc_internal::json_text;
use serde_json::Value;

use super::endpoints::Api;
use super::setbacks::is_busy_event;

/// A longer event is not parsed.
const EVENT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The basis of estimates.
const BYTES_PER_TOKEN: usize = 4;
/// Images make a request far larger than its tokens.
const ESTIMATED_TOKENS_MAX: u64 = 200_000;
pub(super) const FAST: &str = "-fast";

/// The ending that a tier of speed adds to the name of a price. `None` if the value selects no tier.
pub(super) fn tier_of(value: &Value) -> Option<&'static str> {
    match value.as_str()? {
        "fast" | "priority" => Some(FAST),
        "ultrafast" => Some("-ultrafast"),
        "standard" | "default" | "flex" => Some(""),
        _ => None,
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tokens {
    /// Without the tokens that were read from a cache or written to it.
    pub(super) input: u64,
    pub(super) output: u64,
    pub(super) cache_read: u64,
    pub(super) cache_write: u64,
    /// The part of `cache_write` that is kept for an hour.
    pub(super) cache_write_hour: u64,
}

impl Tokens {
    pub(super) fn prompt(self) -> u64 {
        self.input + self.cache_read + self.cache_write
    }
}

pub(super) struct Usage {
    api: Api,
    request_bytes: usize,
    /// `None` before the first byte that is not white space.
    is_stream: Option<bool>,
    /// The current line of a stream, or else the whole answer.
    pending: Vec<u8>,
    reported: Tokens,
    generated_bytes: usize,
    is_final: bool,
    is_busy: bool,
    /// The tier of the request, until the answer names the one that has served it.
    pub(super) tier: &'static str,
}

impl Usage {
    pub(super) fn new(api: Api, request_bytes: usize) -> Self {
        let reported = Tokens::default();
        Self {
            api,
            request_bytes,
            is_stream: None,
            pending: Vec::new(),
            reported,
            generated_bytes: 0,
            is_final: false,
            is_busy: false,
            tier: "",
        }
    }

    pub(super) fn read(&mut self, chunk: &[u8]) {
        let first = chunk.trim_ascii_start().first();
        self.is_stream = self.is_stream.or(first.map(|first| !matches!(first, b'{' | b'[')));
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.pending.extend_from_slice(&piece[..piece.len().min(EVENT_BYTES_MAX - self.pending.len())]);
            if self.is_stream == Some(true) && piece.ends_with(b"\n") {
                self.end();
            }
        }
    }

    /// Reads the bytes that are left.
    pub(super) fn end(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        let prefix: &[u8] = if self.is_stream == Some(true) { b"data:" } else { b"" };
        let Some(json) = pending.trim_ascii_start().strip_prefix(prefix) else { return };
        match json_text::parse(json) {
            Ok(Value::Array(events)) => events.iter().for_each(|event| self.observe(event)),
            Ok(event) => self.observe(&event),
            Err(_) => self.generated_bytes += json.len(),
        }
    }

    /// Whether the API has stated the usage of the whole answer.
    pub(super) fn is_final(&self) -> bool {
        self.is_final
    }

    /// Whether the answer has reported an overload or a rate limit.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// The reported numbers, and estimates for those that are missing.
    pub(super) fn tokens(&self) -> Tokens {
        let estimate = |bytes: usize| (bytes.div_ceil(BYTES_PER_TOKEN) as u64).min(ESTIMATED_TOKENS_MAX);
        let mut tokens = self.reported;
        if !self.is_final {
            tokens.output = tokens.output.max(estimate(self.generated_bytes));
            if tokens.prompt() == 0 {
                tokens.input = estimate(self.request_bytes);
            }
        }
        tokens
    }

    fn observe(&mut self, event: &Value) {
        self.generated_bytes += generated_bytes(event);
        self.is_busy |= is_busy_event(event);
        let tiers = ["/usage/speed", "/message/usage/speed", "/service_tier", "/response/service_tier"];
        self.tier = tiers.iter().find_map(|place| tier_of(event.pointer(place)?)).unwrap_or(self.tier);
        let places = ["/usage", "/message/usage", "/response/usage", "/usageMetadata"];
        let Some(usage) =
            places.iter().filter_map(|place| event.pointer(place)).find(|usage| usage.is_object())
        else {
            return;
        };
        let count = |place: &str| count_at(usage, place);
        let with_cache = |prompt: u64, cache_read: u64, output: u64| Tokens {
            input: prompt.saturating_sub(cache_read),
            output,
            cache_read,
            ..Tokens::default()
        };
        let known = self.reported;
        let (tokens, is_last) = match self.api {
            Api::Anthropic => {
                // The numbers are cumulative, and a later event may leave some out.
                let total = |place: &str| count(place).max(count_in_iterations(usage, place));
                let tokens = Tokens {
                    input: total("/input_tokens").max(known.input),
                    output: total("/output_tokens").max(known.output),
                    cache_read: total("/cache_read_input_tokens").max(known.cache_read),
                    cache_write: total("/cache_creation_input_tokens").max(known.cache_write),
                    cache_write_hour: total("/cache_creation/ephemeral_1h_input_tokens")
                        .max(known.cache_write_hour),
                };
                (tokens, event["type"] != "message_start")
            }
            Api::OpenAi => {
                let prompt = count("/input_tokens").max(count("/prompt_tokens"));
                let cached = count("/input_tokens_details/cached_tokens")
                    .max(count("/prompt_tokens_details/cached_tokens"));
                let plain =
                    with_cache(prompt, cached, count("/output_tokens").max(count("/completion_tokens")));
                let cache_write = count("/input_tokens_details/cache_write_tokens")
                    .max(count("/prompt_tokens_details/cache_write_tokens"))
                    .min(plain.input);
                (Tokens { input: plain.input - cache_write, cache_write, ..plain }, true)
            }
            Api::Gemini => {
                let output = count("/candidatesTokenCount") + count("/thoughtsTokenCount");
                let tokens =
                    with_cache(count("/promptTokenCount"), count("/cachedContentTokenCount"), output);
                (tokens, event["candidates"][0]["finishReason"].is_string())
            }
        };
        if tokens.prompt() + tokens.output > 0 {
            self.reported = tokens;
            self.is_final |= is_last;
        }
    }
}

fn count_at(usage: &Value, place: &str) -> u64 {
    usage.pointer(place).and_then(Value::as_u64).unwrap_or(0).min(u32::MAX.into())
}

/// Anthropic's totals leave out some parts of an answer, such as a compaction.
fn count_in_iterations(usage: &Value, place: &str) -> u64 {
    let iterations = usage["iterations"].as_array().into_iter().flatten();
    iterations.map(|iteration| count_at(iteration, place)).sum::<u64>().min(u32::MAX.into())
}

/// The length of the text and the tool arguments in an event.
fn generated_bytes(value: &Value) -> usize {
    let of_field = |(name, value): (&String, &Value)| match (name.as_str(), value) {
        ("text" | "thinking" | "partial_json" | "delta" | "content" | "arguments", Value::String(text)) => {
            text.len()
        }
        ("args", _) => value.to_string().len(),
        _ => generated_bytes(value),
    };
    match value {
        Value::Array(items) => items.iter().map(generated_bytes).sum(),
        Value::Object(fields) => fields.iter().map(of_field).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_counted_or_estimated_however_the_answer_is_split() {
        let start =
            r#"{"type":"message_start","message":{"usage":{"input_tokens":9,"cache_read_input_tokens":5}}}"#;
        let (text, end) = (r#"{"delta":{"text":"twelve bytes"}}"#, r#"{"usage":{"output_tokens":2}}"#);
        let response =
            r#"{"response":{"usage":{"input_tokens":9,"input_tokens_details":{"cached_tokens":4}}}}"#;
        let completion = r#"{"usage":{"prompt_tokens":9,"completion_tokens":7}}"#;
        let counts =
            r#""usageMetadata":{"promptTokenCount":9,"candidatesTokenCount":2,"thoughtsTokenCount":4}"#;
        let gemini = format!(r#"{{"candidates":[{{"finishReason":"STOP"}}],{counts}}}"#);
        let stream = |events: &[&str]| format!("event: a\ndata: {}\n\n", events.join("\r\n\r\ndata:"));
        for (api, answer, expected) in [
            (Api::Anthropic, stream(&[start, text, end]), (9, 5, 2, true)),
            (Api::Anthropic, stream(&[start, text]), (9, 5, 3, false)),
            (Api::Anthropic, String::new(), (100, 0, 0, false)),
            (Api::OpenAi, stream(&[response]), (5, 4, 0, true)),
            (Api::OpenAi, stream(&[completion, "[DONE]"]), (9, 0, 7, true)),
            (Api::OpenAi, stream(&[r#"{"delta":"four","usage":null}"#]), (100, 0, 1, false)),
            (Api::OpenAi, completion.replace(',', ",\n"), (9, 0, 7, true)),
            (Api::Gemini, stream(&[&gemini]), (9, 0, 6, true)),
            (Api::Gemini, format!("\n[{gemini}]"), (9, 0, 6, true)),
        ] {
            for size in [1, 7, 1000] {
                let mut usage = Usage::new(api, 400);
                answer.as_bytes().chunks(size).for_each(|chunk| usage.read(chunk));
                usage.end();
                let Tokens { input, cache_read, output, .. } = usage.tokens();
                assert_eq!((input, cache_read, output, usage.is_final()), expected, "{answer}");
            }
        }
    }
}
