//! The prices of models. `prices.json` has the defaults, in the format of `orc worker --model-prices`.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::usage::{FAST, Tokens};
use crate::proxy::InvalidNetwork;

#[derive(Clone, Debug)]
pub(crate) struct Prices(BTreeMap<String, Price>);

/// US dollars for a million tokens, which equals millionths of a dollar for one token.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Price {
    input: f64,
    output: f64,
    cache_read: Option<f64>,
    cache_write: Option<f64>,
    long_prompt: Option<LongPrompt>,
}

/// The surcharge on a request whose prompt has more than `above` tokens.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct LongPrompt {
    above: u64,
    input_factor: f64,
    output_factor: f64,
}

impl Default for Prices {
    fn default() -> Self {
        Self(serde_json::from_str(include_str!("prices.json")).expect("the built-in prices are valid"))
    }
}

impl Prices {
    pub(crate) fn add(&mut self, json: &str) -> Result<(), InvalidNetwork> {
        for (model, price) in serde_json::from_str::<BTreeMap<String, Price>>(json)? {
            let factor = price.long_prompt.map(|long| long.input_factor.min(long.output_factor));
            let amounts =
                [Some(price.input), Some(price.output), price.cache_read, price.cache_write, factor];
            if amounts.into_iter().flatten().any(|usd| usd < 0.0) {
                return Err(InvalidNetwork::NegativePrice(model));
            }
            self.0.insert(model, price);
        }
        Ok(())
    }

    /// The cost in millionths of a dollar. An unknown model costs as much as the dearest known one would.
    pub(super) fn micros(&self, model: &str, tokens: Tokens) -> u64 {
        let highest =
            || self.0.values().map(|price| price.with_cache().micros(tokens)).max().unwrap_or_default();
        self.of(model).map_or_else(highest, |price| price.micros(tokens))
    }

    /// A name may have a gateway's prefix and a date. Any other ending can mean a dearer model.
    pub(super) fn of(&self, model: &str) -> Option<&Price> {
        let bare = model.rsplit('/').next().unwrap_or(model);
        // Some gateways write `claude-sonnet-4.5`.
        let bare = if bare.starts_with("claude-") { bare.replace('.', "-") } else { bare.to_owned() };
        let find = |name: &str| self.0.get(name).or_else(|| self.0.get(&without_date(name)));
        find(model).or_else(|| find(&bare))
    }
}

fn without_date(model: &str) -> String {
    let (name, tier) = model.strip_suffix(FAST).map_or((model, ""), |name| (name, FAST));
    let mut splits = name.match_indices("-20").map(|(at, _)| name.split_at(at));
    let dated = splits.find(|(_, date)| {
        matches!(date.len(), 9 | 11) && date.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
    });
    format!("{}{tier}", dated.map_or(name, |(name, _)| name))
}

impl Price {
    /// A model that reports cached tokens has a discount for them, which is usually nine tenths.
    fn with_cache(&self) -> Self {
        Self { cache_read: self.cache_read.or(Some(self.input / 10.0)), ..*self }
    }

    fn micros(&self, tokens: Tokens) -> u64 {
        let prompt = tokens.input as f64 * self.input
            + tokens.cache_read as f64 * self.cache_read.unwrap_or(self.input)
            + tokens.cache_write.saturating_sub(tokens.cache_write_hour) as f64
                * self.cache_write.unwrap_or(self.input * 1.25)
            + tokens.cache_write_hour as f64 * self.input * 2.0;
        let answer = tokens.output as f64 * self.output;
        let long = self.long_prompt.filter(|long| tokens.prompt() > long.above);
        let micros =
            long.map_or(prompt + answer, |long| prompt * long.input_factor + answer * long.output_factor);
        micros.round() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_model_is_charged_at_the_highest_prices() {
        let mut prices = Prices::default();
        let own = r#"{"a": {"input": 4, "output": 10, "cacheRead": 1,
                            "longPrompt": {"above": 100, "inputFactor": 2, "outputFactor": 1.5}},
                      "b": {"input": 1000, "output": 2000}}"#;
        prices.add(own).unwrap();
        let plain = Tokens { input: 10, output: 2, ..Tokens::default() };
        for (model, tokens, expected) in [
            ("a", plain, 60),
            ("a-20250929", plain, 60),
            ("a-2025-09-20", plain, 60),
            ("a-pro", plain, 14_000),
            ("a", Tokens { cache_read: 7, cache_write: 3, cache_write_hour: 1, ..plain }, 85),
            ("a", Tokens { input: 101, ..plain }, 838),
        ] {
            assert_eq!(prices.micros(model, tokens), expected, "{model} {tokens:?}");
        }
        for wrong in [r#"{"a": {"input": -1, "output": 1}}"#, r#"{"a": {"input": 1}}"#, "[]"] {
            assert!(prices.add(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_turn_has_its_list_price_under_each_name_and_tier() {
        let prices = Prices::default();
        let turn = Tokens { input: 1_000, output: 500, cache_read: 100_000, ..Tokens::default() };
        for (model, expected) in [
            ("claude-sonnet-5", 27_000),
            ("anthropic/claude-sonnet-5", 27_000),
            ("openrouter/anthropic/claude-sonnet-4.5", 40_500),
            ("claude-opus-5", 67_500),
            ("claude-opus-5-fast", 135_000),
            ("openai/gpt-5.5-2026-04-23-fast", 175_000),
            ("gpt-5.6-luna", 2_800),
        ] {
            assert_eq!((prices.of(model).is_some(), prices.micros(model, turn)), (true, expected), "{model}");
        }
        assert_eq!((prices.of("mine").is_some(), prices.micros("mine", turn)), (false, 420_000));
    }
}
