//! Follows the cost of one answer while it arrives.

use super::prices::Prices;
use super::usage::Usage;

/// A stream can lower its usage after a final figure, but a charge is never taken back. So the highest figure
/// counts, and each line is priced, wherever the chunks end.
pub(super) struct RunningCost {
    usage: Usage,
    micros: u64,
}

impl RunningCost {
    pub(super) fn new(usage: Usage) -> Self {
        Self { usage, micros: 0 }
    }

    pub(super) fn read(&mut self, chunk: &[u8], prices: &Prices, model: &str) {
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.usage.read(piece);
            if self.usage.is_final() {
                self.raise(prices, model);
            }
        }
    }

    /// Prices the rest, with an estimate if the answer is incomplete.
    pub(super) fn end(&mut self, prices: &Prices, model: &str) {
        self.usage.end();
        self.raise(prices, model);
    }

    pub(super) fn usage(&self) -> &Usage {
        &self.usage
    }

    /// Zero until the usage is final or the answer has ended.
    pub(super) fn micros(&self) -> u64 {
        self.micros
    }

    /// The name under which the price is looked up.
    pub(super) fn name_of(&self, model: &str) -> String {
        format!("{model}{}", self.usage.tier)
    }

    fn raise(&mut self, prices: &Prices, model: &str) {
        self.micros = self.micros.max(prices.micros(&self.name_of(model), self.usage.tokens()));
    }
}

#[cfg(test)]
mod tests {
    use super::super::endpoints::Api;
    use super::*;

    #[test]
    fn a_lowered_usage_costs_its_highest_figure_however_it_is_split() {
        let mut prices = Prices::default();
        prices.add(r#"{"a": {"input": 1, "output": 10}}"#).unwrap();
        let open_ai = r#"{"usage":{"prompt_tokens":9,"completion_tokens":COUNT}}"#;
        let gemini = r#"{"candidates":[{"finishReason":"STOP"}],
                         "usageMetadata":{"promptTokenCount":9,"candidatesTokenCount":COUNT}}"#;
        for (api, event) in [(Api::OpenAi, open_ai), (Api::Gemini, gemini)] {
            let line = |count: &str| format!("data: {}\n\n", event.replace('\n', "").replace("COUNT", count));
            let answer = ["5", "70", "2"].map(line).concat();
            for size in [1, 7, 100, usize::MAX] {
                let mut cost = RunningCost::new(Usage::new(api, 400));
                answer.as_bytes().chunks(size).for_each(|chunk| cost.read(chunk, &prices, "a"));
                cost.end(&prices, "a");
                assert_eq!(cost.micros(), 709, "chunks of {size}: {answer}");
            }
        }
    }

    #[test]
    fn the_answer_decides_the_tier_and_all_its_parts_count() {
        let mut prices = Prices::default();
        prices.add(r#"{"a": {"input": 4, "output": 10}, "a-fast": {"input": 8, "output": 20}}"#).unwrap();
        let compacted = r#"{"usage":{"input_tokens":1,"iterations":[
            {"type":"compaction","cache_creation_input_tokens":100,"output_tokens":2},{"input_tokens":1}]}}"#;
        let written = r#"{"usage":{"input_tokens":10,"input_tokens_details":{"cache_write_tokens":8}}}"#;
        for (api, requested, answer, expected) in [
            (Api::Anthropic, "", compacted, 524),
            (Api::Anthropic, "-fast", r#"{"usage":{"input_tokens":10}}"#, 80),
            (Api::Anthropic, "-fast", r#"{"usage":{"input_tokens":10,"speed":"standard"}}"#, 40),
            (Api::OpenAi, "", r#"{"response":{"service_tier":"fast","usage":{"input_tokens":10}}}"#, 80),
            (Api::OpenAi, "-fast", r#"{"service_tier":"default","usage":{"prompt_tokens":10}}"#, 40),
            (Api::OpenAi, "", written, 48),
        ] {
            let mut usage = Usage::new(api, 400);
            usage.tier = requested;
            let mut cost = RunningCost::new(usage);
            cost.read(answer.as_bytes(), &prices, "a");
            cost.end(&prices, "a");
            assert_eq!(cost.micros(), expected, "{answer}");
        }
    }
}
