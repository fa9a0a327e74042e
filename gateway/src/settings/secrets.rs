//! Loads a node's secrets from the environment and from a file. Their values are never shown.

use std::{borrow::Cow, collections::BTreeMap, fmt, path::Path};

use orc_domain::Json;

use crate::settings::{ConfigErrors, redaction::Finder};
use orc_workflow::text;

/// Prefix of the environment variables that hold secrets.
const PREFIX: &str = "ORC_SECRET_";
/// Each line of a multi-line secret is redacted if it has at least this many bytes. Lines are matched
/// separately because logs arrive line by line.
const REDACTED_LINE_MIN: usize = 8;

#[derive(Clone, Default)]
pub struct Secrets {
    values: BTreeMap<String, String>,
    /// Finds only complete secrets. It is used for task results, where needless redaction could break later
    /// steps. A single line of a multi-line secret, such as a certificate, is often not confidential.
    whole: Option<Finder>,
    /// Finds complete secrets as well as the individual lines of multi-line secrets. It is used for logs.
    lines: Option<Finder>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl Secrets {
    /// Reads `ORC_SECRET_<NAME>` variables and the `NAME=value` lines of a file. Variables override the file.
    pub fn load(
        file: Option<&Path>,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Secrets, ConfigErrors> {
        let mut secrets = BTreeMap::new();
        if let Some(path) = file {
            let shown = path.display();
            let text = text::read(path)
                .map_err(|error| ConfigErrors(vec![format!("secrets-file {shown}: {error}")]))?;
            for (line, content) in (1..).zip(text.lines()) {
                let content = content.trim();
                if content.is_empty() || content.starts_with('#') {
                    continue;
                }
                let (name, value) =
                    content.split_once('=').filter(|(name, _)| !name.trim().is_empty()).ok_or_else(|| {
                        ConfigErrors(vec![format!("secrets-file {shown}:{line}: write NAME=value")])
                    })?;
                secrets.insert(name.trim().to_owned(), value.to_owned());
            }
        }
        secrets.extend(
            variables.filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?.to_owned(), value))),
        );
        Ok(Secrets { values: secrets, whole: None, lines: None }.also_hiding(&[]))
    }

    /// Returns the same secrets. Their redaction covers their own values and `others`.
    pub(crate) fn also_hiding(&self, others: &[&str]) -> Secrets {
        let values = || self.values.values().map(String::as_str).chain(others.iter().copied());
        // Match secrets without their surrounding line breaks. A secret that came from a file often ends in a
        // line break, which programs strip before use.
        let whole = || values().map(|value| value.trim_matches(['\r', '\n']));
        let lines = whole().filter(|value| value.contains('\n')).flat_map(str::lines).map(str::trim);
        let lines = lines.filter(|line| line.len() >= REDACTED_LINE_MIN);
        let (lines, whole) = (Finder::new(whole().chain(lines)), Finder::new(whole()));
        Secrets { values: self.values.clone(), whole, lines }
    }

    /// Redacts secrets in a text, including encoded secrets and single lines of multi-line secrets.
    pub fn redact<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let redacted = self.lines.as_ref().and_then(|finder| finder.redact(text));
        redacted.map_or(Cow::Borrowed(text), Cow::Owned)
    }

    /// Removes the values of secrets from a JSON text.
    pub fn redact_json(&self, json: &str) -> Json {
        let redacted = self.whole.as_ref().and_then(|finder| finder.redact_json(json));
        redacted.map_or_else(|| Json::from(json), Json::from)
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_come_from_file_and_environment_and_are_not_shown() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("secrets");
        std::fs::write(&file, "# mine\nA=one\n\n B = two=2 \n").expect("the file can be written");
        let variable = |name: &str| (name.to_owned(), "from the environment".to_owned());
        let variables = || [variable("ORC_SECRET_A"), variable("ORC_NODE_ID")].into_iter();
        let secrets = Secrets::load(Some(&file), variables()).expect("the input can be read");
        assert_eq!(secrets.get("A"), Some("from the environment"));
        assert_eq!((secrets.get("B"), secrets.get("NODE_ID")), (Some(" two=2"), None));
        assert_eq!(secrets.redact("it is two=2, ab"), "it is***, ab");
        assert_eq!(secrets.redact("A is from the environment."), "A is ***.");
        let json = r#"{"a":["from the environment!"],"n":1.50}"#;
        assert_eq!(secrets.redact_json(json).as_str(), r#"{"a":["***!"],"n":1.50}"#);
        assert_eq!(secrets.redact_json("{\"n\":1.50}").as_str(), "{\"n\":1.50}");
        assert_eq!(format!("{secrets:?}"), "{\"A\", \"B\"}");
        let mine = [("A", "admin"), ("B", "admin-s3cret"), ("KEY", "BEGIN\nabcdefgh\nEND")];
        let mine = mine.map(|(name, value)| (format!("{PREFIX}{name}"), value.to_owned()));
        let mine = Secrets::load(None, mine.into_iter()).expect("the variables can be read");
        assert_eq!(mine.redact("admin-s3cret, admin, abcdefgh"), "***, ***, ***");
        let json = r#"["BEGIN\nabcdefgh\nEND","abcdefgh"]"#;
        assert_eq!(mine.redact_json(json).as_str(), r#"["***","abcdefgh"]"#, "a result keeps its lines");
        std::fs::write(&file, "A=1\njust words").expect("the file can be written");
        let error = Secrets::load(Some(&file), variables()).expect_err("the file is rejected");
        assert!(error.to_string().ends_with(":2: write NAME=value"), "{error}");
    }
}
