//! Loads a node's secrets from the environment and from a file. Their values are never shown.

use std::{collections::BTreeMap, fmt, path::Path};

use crate::settings::ConfigErrors;
use orc_workflow::text;

/// Prefix of the environment variables that hold secrets.
const PREFIX: &str = "ORC_SECRET_";

#[derive(Clone, Default)]
pub struct Secrets {
    values: BTreeMap<String, String>,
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
                if let Some(part) = dotenv_syntax(value) {
                    tracing::warn!(file = %shown, line, "the secret in this line includes its {part}: if that is not meant, write only NAME=value");
                }
                let name = name.strip_prefix("export ").unwrap_or(name);
                secrets.insert(name.trim().to_owned(), value.to_owned());
            }
        }
        secrets.extend(
            variables.filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?.to_owned(), value))),
        );
        Ok(Secrets { values: secrets })
    }

    /// The names and values.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }
}

/// Names the part of a value that the readers of `.env` files would remove. It stays, because a password may
/// really have it.
fn dotenv_syntax(value: &str) -> Option<&'static str> {
    if value.trim_start().starts_with(['"', '\'']) {
        Some("quotes")
    } else if value.contains(" #") || value.contains("\t#") {
        Some("comment")
    } else {
        value.starts_with([' ', '\t']).then_some("leading spaces")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_syntax_of_dotenv_files_is_named() {
        let found = ["\"abc\"", "'abc' # ok", "abc # ok", " abc", "a#b\"c"].map(dotenv_syntax);
        assert_eq!(found, [Some("quotes"), Some("quotes"), Some("comment"), Some("leading spaces"), None]);
    }

    #[test]
    fn secrets_come_from_file_and_environment_and_are_not_shown() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("secrets");
        std::fs::write(&file, "# mine\nA=one\n\n B = two=2 \nexport C=\"3\"\r\n")
            .expect("the file can be written");
        let variable = |name: &str| (name.to_owned(), "from the environment".to_owned());
        let variables = || [variable("ORC_SECRET_A"), variable("ORC_NODE_ID")].into_iter();
        let secrets = Secrets::load(Some(&file), variables()).expect("the input can be read");
        assert_eq!(secrets.get("A"), Some("from the environment"));
        assert_eq!((secrets.get("B"), secrets.get("NODE_ID")), (Some(" two=2"), None));
        assert_eq!(format!("{secrets:?}"), "{\"A\", \"B\", \"C\"}");
        assert_eq!(secrets.get("C"), Some("\"3\""));
        std::fs::write(&file, "A=1\njust words").expect("the file can be written");
        let error = Secrets::load(Some(&file), variables()).expect_err("the file is rejected");
        assert!(error.to_string().ends_with(":2: write NAME=value"), "{error}");
    }
}
