//! Hides the secrets of an attempt before the worker cuts a text, because a node does not know the
//! worker's credentials, and recognizes only long pieces. See decision 050.

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use orc_client::TaskCtx;
use orc_client::wire::setup::TaskSecrets;
use orc_internal::redaction::{
    Cuts, End, MASK_NAME, MaskFinder, Part, Redacted, Redactor, ScreenRedactor, Wanted,
};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::masks::{self, Masks};

/// Shorter values are left to the node. They could match the words of an agent's protocol.
const VALUE_BYTES_MIN: usize = 8;
/// Replaces a whole text after a mask was refused.
const WITHHELD: &str = "***";

/// Hides secrets, tokens and the worker's credentials in the texts of one attempt.
#[derive(Clone, Default)]
pub(crate) struct Redaction {
    pub(crate) known: Arc<Known>,
    pub(crate) masked: Option<Arc<Masked>>,
    /// Whether the worker parses lines as JSON, so that they must stay valid.
    pub(crate) keeps_json: bool,
}

/// The values that are known before the program starts.
#[derive(Default)]
pub(crate) struct Known {
    secrets: Vec<(String, String)>,
    /// The values that other steps of the run have passed on.
    masks: Vec<String>,
    redactor: Arc<Redactor>,
}

/// The values that the program may add while it runs.
pub(crate) struct Masked {
    masks: Masks,
    /// Whether short values stay, because the worker parses the text before it shows any of it.
    is_parsed: bool,
    /// The number of masks that the redactor finds besides the known values. A second redactor would not do,
    /// because hiding one value can split another.
    built: Mutex<Option<(usize, Arc<Redactor>)>>,
}

impl Redaction {
    pub(crate) fn of(ctx: &TaskCtx) -> Self {
        Self::with_credentials(ctx, &[])
    }

    pub(crate) fn with_credentials(ctx: &TaskCtx, credentials: &[(String, String)]) -> Self {
        let credentials = credentials.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let secrets = ctx.secrets().into_iter().flat_map(TaskSecrets::iter).chain(credentials);
        let (mut named, mut masks) = (Vec::new(), Vec::new());
        for (name, value) in secrets {
            if TaskSecrets::is_mask(name) {
                masks.push(value.to_owned());
            } else if value.len() >= VALUE_BYTES_MIN {
                named.push((name.to_owned(), value.to_owned()));
            }
        }
        let redactor = Arc::new(Redactor::with_masks(&named, &masks));
        Self { known: Arc::new(Known { secrets: named, masks, redactor }), ..Self::default() }
    }

    /// Also hides the present and future values of `masks`.
    pub(crate) fn with_masks(self, masks: Option<Masks>) -> Self {
        let is_parsed = self.keeps_json;
        self.masking(masks, is_parsed)
    }

    /// Like [`Redaction::with_masks`], for a text that must keep its short values until it is parsed.
    pub(crate) fn with_long_masks(self, masks: Masks) -> Self {
        self.masking(Some(masks), true)
    }

    fn masking(self, masks: Option<Masks>, is_parsed: bool) -> Self {
        Self {
            masked: masks.map(|masks| Arc::new(Masked { masks, is_parsed, built: Mutex::default() })),
            ..self
        }
    }

    /// For the output of a service, which may show a value before a script hides it.
    pub(crate) fn of_masks(ctx: &TaskCtx) -> Self {
        Self::of(ctx).with_masks(Some(Masks::in_memory(ctx)))
    }

    pub(crate) fn masks(&self) -> Option<&Masks> {
        self.masked.as_ref().map(|masked| &masked.masks)
    }

    pub(crate) fn redactor(&self) -> Arc<Redactor> {
        let Some(masked) = &self.masked else { return Arc::clone(&self.known.redactor) };
        let (values, mut built) =
            (masked.masks.values(), masked.built.lock().unwrap_or_else(PoisonError::into_inner));
        if let Some((_, redactor)) = built.as_ref().filter(|(count, _)| *count == values.len()) {
            return Arc::clone(redactor);
        }
        let all = [self.known.masks.as_slice(), values.as_slice()].concat();
        let redactor = if all.is_empty() {
            Arc::clone(&self.known.redactor)
        } else if masked.is_parsed {
            let known = self.known.secrets.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let long = all.iter().filter(|value| value.len() >= VALUE_BYTES_MIN);
            Arc::new(Redactor::new(known.chain(long.map(|value| (MASK_NAME, value.as_str())))))
        } else {
            Arc::new(Redactor::with_masks(&self.known.secrets, &all))
        };
        *built = Some((values.len(), Arc::clone(&redactor)));
        redactor
    }

    /// Hides only the masked values, but also the short ones.
    pub(crate) fn without_masks(&self, text: String) -> String {
        self.mask_finder().and_then(|finder| finder.hidden(&text)).unwrap_or(text)
    }

    /// Like [`Redaction::without_masks`]. An object stays an object.
    pub(crate) fn data_without_masks(&self, data: Value) -> Value {
        let hidden = self.mask_finder().and_then(|finder| finder.hidden_in_json(&data.to_string()));
        hidden.map_or(data, |text| serde_json::from_str(&text).unwrap_or_default())
    }

    fn mask_finder(&self) -> Option<MaskFinder> {
        let mut all = self.masks().map(|masks| masks.values().clone()).unwrap_or_default();
        all.extend_from_slice(&self.known.masks);
        (!all.is_empty()).then(|| MaskFinder::new(&all))
    }

    /// Removes the lines that have added masks.
    pub(crate) fn without_commands<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if self.masked.is_none() || !text.contains(masks::COMMAND) {
            return Cow::Borrowed(text);
        }
        Cow::Owned(text.split_inclusive('\n').filter(|line| masks::value_in(line).is_none()).collect())
    }

    /// Redacts a log line or an error message.
    pub(crate) fn line<'t>(&self, text: &'t str, end: End) -> Cow<'t, str> {
        self.redact(text, end, &|_, _| true)
    }

    /// Redacts a text that later steps can read. It keeps single lines of multi-line secrets.
    pub(crate) fn output(&self, text: &str, end: End) -> String {
        let kept = self.without_commands(text);
        let text: &str = &kept;
        let is_unfinished = end != End::Complete && !text.lines().next_back().is_some_and(is_json);
        match self.keeps_json && !is_unfinished {
            true => {
                text.split_inclusive('\n').map(|line| self.redact(line, End::Complete, &in_outputs)).collect()
            }
            false => self.redact(text, end, &in_outputs).into_owned(),
        }
    }

    fn redact<'t>(&self, text: &'t str, end: End, wanted: Wanted<'_>) -> Cow<'t, str> {
        if self.masked.as_ref().is_some_and(|masked| !masked.is_parsed && masked.masks.refusal().is_some()) {
            return Cow::Borrowed(WITHHELD);
        }
        let redactor = self.redactor();
        let redacted = match redactor.redact_excerpt(text, Cuts { start: false, end }, wanted) {
            Some(_) if self.keeps_json && is_json(text) => redactor.redact_json(text, wanted),
            redacted => redacted,
        };
        redacted.map_or(Cow::Borrowed(text), |Redacted { text, .. }| Cow::Owned(text))
    }
}

impl fmt::Debug for Redaction {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Redaction").finish_non_exhaustive()
    }
}

/// Finds the secrets of an attempt on the screen of a terminal.
pub(crate) fn on_screen(ctx: &TaskCtx) -> ScreenRedactor {
    let masks = Masks::in_memory(ctx).values().clone();
    let secrets = ctx.secrets().into_iter().flat_map(TaskSecrets::iter);
    let secrets = secrets.chain(masks.iter().map(|value| (MASK_NAME, value.as_str())));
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
    fn a_mask_inside_a_secret_or_around_it_reveals_no_rest() {
        let (credentials, masks) = ([("KEY".to_owned(), "sk-0123456789".to_owned())], Masks::default());
        let redaction =
            Redaction::with_credentials(&context().0, &credentials).with_masks(Some(masks.clone()));
        assert_eq!(redaction.line("2345", End::Complete), "2345");
        masks.add("2345").unwrap();
        masks.add("user:sk-0123456789@host").unwrap();
        assert_eq!(
            redaction.line("2345 sk-0123456789 user:sk-0123456789@host", End::Complete),
            "*** *** ***"
        );
    }

    #[test]
    fn the_short_fields_of_a_masked_json_value_are_hidden() {
        let masks = Masks::default();
        masks.add(r#"{"user": "root", "pin": 4711, "admin": true}"#).unwrap();
        let redaction = Redaction::default().with_masks(Some(masks));
        assert_eq!(redaction.output("root 4711 true", End::Complete), "*** *** true");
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
