//! Hides the secrets of an attempt before the worker cuts a text, because a node does not know the
//! worker's credentials, and recognizes only long pieces. See decision 050.

use std::borrow::Cow;
use std::sync::Arc;

use orc_client::TaskCtx;
use orc_client::wire::setup::TaskSecrets;
use orc_internal::redaction::{Cuts, End, Part, Redacted, Redactor, ScreenRedactor, Wanted};
use serde::de::IgnoredAny;

/// Shorter values are left to the node. They could match the words of an agent's protocol.
const VALUE_BYTES_MIN: usize = 8;

/// Hides secrets, tokens and the worker's credentials in the texts of one attempt.
#[derive(Clone, Debug, Default)]
pub(crate) struct Redaction {
    pub(crate) redactor: Arc<Redactor>,
    /// Whether the worker parses lines as JSON, so that they must stay valid.
    pub(crate) keeps_json: bool,
}

impl Redaction {
    pub(crate) fn of(ctx: &TaskCtx) -> Self {
        Self::with_credentials(ctx, &[])
    }

    pub(crate) fn with_credentials(ctx: &TaskCtx, credentials: &[(String, String)]) -> Self {
        let credentials = credentials.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let secrets = ctx.secrets().into_iter().flat_map(TaskSecrets::iter).chain(credentials);
        let redactor = Redactor::new(secrets.filter(|(_, value)| value.len() >= VALUE_BYTES_MIN));
        Self { redactor: Arc::new(redactor), keeps_json: false }
    }

    /// Redacts a log line or an error message.
    pub(crate) fn line<'t>(&self, text: &'t str, end: End) -> Cow<'t, str> {
        self.redact(text, end, &|_, _| true)
    }

    /// Redacts a text that later steps can read. It keeps single lines of multi-line secrets.
    pub(crate) fn output(&self, text: &str, end: End) -> String {
        let is_unfinished = end != End::Complete && !text.lines().next_back().is_some_and(is_json);
        match self.keeps_json && !is_unfinished {
            true => {
                text.split_inclusive('\n').map(|line| self.redact(line, End::Complete, &in_outputs)).collect()
            }
            false => self.redact(text, end, &in_outputs).into_owned(),
        }
    }

    fn redact<'t>(&self, text: &'t str, end: End, wanted: Wanted<'_>) -> Cow<'t, str> {
        let redacted = match self.redactor.redact_excerpt(text, Cuts { start: false, end }, wanted) {
            Some(_) if self.keeps_json && is_json(text) => self.redactor.redact_json(text, wanted),
            redacted => redacted,
        };
        redacted.map_or(Cow::Borrowed(text), |Redacted { text, .. }| Cow::Owned(text))
    }
}

/// Finds the secrets of an attempt on the screen of a terminal.
pub(crate) fn on_screen(ctx: &TaskCtx) -> ScreenRedactor {
    let secrets = ctx.secrets().into_iter().flat_map(TaskSecrets::iter);
    ScreenRedactor::new(secrets.filter(|(_, value)| value.len() >= VALUE_BYTES_MIN))
}

fn is_json(line: &str) -> bool {
    line.trim_start().starts_with('{') && serde_json::from_str::<IgnoredAny>(line).is_ok()
}

/// Selects the parts of secrets that are hidden in a text that later steps can read.
pub(crate) fn in_outputs(_name: &str, part: Part) -> bool {
    part != Part::Line
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::context;

    #[test]
    fn the_messages_of_an_agent_stay_valid_json() {
        let credentials = ["00000000", "type"].map(|value| ("KEY".to_owned(), value.to_owned()));
        let redaction =
            Redaction { keeps_json: true, ..Redaction::with_credentials(&context().0, &credentials) };
        let lines = |key| format!("{{\"type\":\"{key}\",\"usd\":0.30000000000000004}}\n{{ {key}\n");
        assert_eq!(redaction.output(&lines("00000000"), End::Complete), lines("***"));
    }

    #[test]
    fn half_a_credential_is_hidden_only_at_an_open_end() {
        let credentials = [("KEY".to_owned(), "sk-0123456789".to_owned())];
        let redaction = Redaction::with_credentials(&context().0, &credentials);
        assert_eq!(redaction.line("a sk-01234", End::Open), "a ***");
        assert_eq!(redaction.output("a sk-01234", End::Open), "a ***");
        assert_eq!(redaction.output("a sk-01234", End::Complete), "a sk-01234");
    }
}
