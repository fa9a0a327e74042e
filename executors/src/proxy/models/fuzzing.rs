//! The checks that a fuzz target applies to the counting of tokens.

use std::sync::LazyLock;

use super::cost::RunningCost;
use super::endpoints::Api;
use super::prices::Prices;
use super::usage::{Tokens, Usage};

const REQUEST_BYTES: usize = 400;
/// The sum of two counts, each of 32 bits.
const COUNT_MAX: u64 = 1 << 33;
/// One model with a surcharge on long prompts, and one without.
const MODELS: [&str; 2] = ["gemini-2.5-pro", "claude-opus-5"];

static PRICES: LazyLock<Prices> = LazyLock::new(Prices::default);

/// Reads the bytes as an answer of each API.
pub(crate) fn metered_answer(bytes: &[u8]) {
    for api in [Api::Anthropic, Api::OpenAi, Api::Gemini] {
        let whole @ (tokens, is_final, micros) = count(api, bytes.chunks(usize::MAX));
        assert_eq!(count(api, bytes.chunks(3)), whole, "the chunks have changed the count or the charge");
        assert!(micros >= PRICES.micros(MODELS[0], tokens), "{tokens:?} were charged {micros}");
        let Tokens { input, output, cache_read, cache_write, cache_write_hour } = tokens;
        let counts = [input, output, cache_read, cache_write, cache_write_hour];
        assert!(counts.into_iter().all(|count| count <= COUNT_MAX), "{tokens:?}");
        assert!(is_final || tokens.prompt() > 0, "the prompt of a broken answer is free");
        let highest = PRICES.micros("unknown", tokens);
        assert!((1..u64::MAX).contains(&highest), "{tokens:?} cost {highest}");
        assert!(MODELS.iter().all(|model| PRICES.micros(model, tokens) <= highest), "{tokens:?}");
    }
    check_running_cost(bytes);
}

/// Returns the last numbers, whether they are final, and the charge.
fn count<'a>(api: Api, chunks: impl Iterator<Item = &'a [u8]>) -> (Tokens, bool, u64) {
    let mut cost = RunningCost::new(Usage::new(api, REQUEST_BYTES));
    chunks.for_each(|chunk| cost.read(chunk, &PRICES, MODELS[0]));
    cost.end(&PRICES, MODELS[0]);
    (cost.usage().tokens(), cost.usage().is_final(), cost.micros())
}

/// A bill never gives money back, so Anthropic's cumulative numbers must not fall once they are charged.
fn check_running_cost(bytes: &[u8]) {
    let (mut usage, mut charged) = (Usage::new(Api::Anthropic, REQUEST_BYTES), None);
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        usage.read(line);
        let micros = usage.is_final().then(|| PRICES.micros(MODELS[1], usage.tokens()));
        assert!(micros >= charged, "the cost fell from {charged:?} to {micros:?}");
        charged = micros;
    }
}
