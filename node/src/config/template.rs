//! `orc server --print-config`: writes the given settings into a commented configuration file.

use serde_json::Value;

use super::{ConfigErrors, Layer, Layers, ServerConfig, without_credentials};

const TEMPLATE: &str = include_str!("template.toml");

/// A configuration file, and notes on the settings that it lacks.
#[derive(Debug, Default)]
pub struct CommentedFile {
    pub text: String,
    pub notes: Vec<String>,
}

/// Returns a configuration file with the settings of `layers`. Required settings may be missing, but all others
/// must be valid.
pub fn commented_file(layers: &Layers) -> Result<CommentedFile, ConfigErrors> {
    validate(layers)?;
    let mut file = CommentedFile::default();
    let mut given = layers.merged();
    // TOML cannot have both the value `tls` and the table. Beside `tls = "off"`, the table has no effect.
    if given.get("tls").is_some_and(|tls| *tls == "off") {
        given.retain(|key, _| !key.starts_with("tls."));
    } else {
        given.remove("tls");
    }
    if given.remove("bootstrap").is_some_and(|is_on| *is_on == true) {
        let why = "it would create a second cluster on a new disk; pass it for the first start only";
        file.notes.push(format!("bootstrap is left out, because {why}"));
    }
    let missing = ["node-id", "data-dir"].into_iter().filter(|key| !given.contains_key(key));
    let missing = missing.filter(|key| *key != "node-id" || !given.contains_key("bootstrap-expect"));
    file.notes.extend(missing.map(|key| format!("{key} is not set, and a node needs it")));
    for line in TEMPLATE.lines() {
        match setting_of(line).and_then(|key| given.remove_entry(key)) {
            Some((key, value)) => file.add_setting(key, value)?,
            None => file.add_line(line),
        }
    }
    given.into_iter().try_for_each(|(key, value)| file.add_setting(key, value))?;
    Ok(file)
}

impl CommentedFile {
    /// A setting that contains a credential is masked and commented out.
    fn add_setting(&mut self, key: &str, value: &Value) -> Result<(), ConfigErrors> {
        let line = assignment(key, value)?;
        let masked = without_credentials(line.clone());
        if masked == line {
            self.add_line(&line);
        } else {
            self.add_line(&format!("#{}", masked.replace('\n', " ")));
            self.notes
                .push(format!("{key} is commented out, because it may hold a credential: set it by hand"));
        }
        Ok(())
    }

    fn add_line(&mut self, line: &str) {
        self.text.extend([line, "\n"]);
    }
}

fn validate(layers: &Layers) -> Result<(), ConfigErrors> {
    let mut required = Layer::default();
    required.set("node-id", Value::from(1), "node-id");
    required.set("data-dir", Value::from("data"), "data-dir");
    ServerConfig::of_layers(&Layers([vec![required], layers.0.clone()].concat())).map(drop)
}

/// Returns the name of the setting in a line of the template, or `None` for a comment.
fn setting_of(line: &str) -> Option<&str> {
    let (key, _) = line.strip_prefix('#')?.split_once(" = ")?;
    Some(key).filter(|key| !key.contains(' '))
}

fn assignment(key: &str, value: &Value) -> Result<String, ConfigErrors> {
    let number = value
        .as_str()
        .filter(|_| ["node-id", "bootstrap-expect"].contains(&key))
        .and_then(|text| text.parse().ok());
    let value =
        number.map_or_else(|| toml::Value::try_from(value), |number| Ok(toml::Value::Integer(number)));
    let value =
        value.map_err(|error| ConfigErrors(vec![format!("{key}: TOML cannot hold this value: {error}")]))?;
    Ok(format!("{key} = {value}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::layer::KEYS;

    const REQUIRED: &str = "node-id = 7\ndata-dir = 'data'\n";

    fn file(text: &str) -> Layers {
        Layers(vec![Layer::of_toml(text, "orc.toml").unwrap_or_else(|errors| panic!("{errors}\n{text}"))])
    }

    fn flags(pairs: &[&str]) -> Layers {
        let mut layer = Layer::default();
        pairs.iter().for_each(|pair| layer.set_pair(pair).expect("the setting exists"));
        Layers(vec![layer])
    }

    fn config(layers: &Layers) -> ServerConfig {
        ServerConfig::of_layers(layers).unwrap_or_else(|errors| panic!("{errors}"))
    }

    #[test]
    fn the_template_has_every_setting_of_a_node() {
        let is_table =
            |key: &str| key != "tls" && KEYS.iter().any(|other| other.starts_with(&format!("{key}.")));
        let mut expected: Vec<&str> = KEYS.into_iter().filter(|key| !is_table(key)).collect();
        let mut found: Vec<&str> =
            TEMPLATE.lines().filter_map(setting_of).filter(|key| !key.starts_with("cluster.")).collect();
        expected.sort_unstable();
        found.sort_unstable();
        assert_eq!(found, expected);
    }

    #[test]
    fn the_template_shows_the_real_defaults() {
        let plain = config(&file(REQUIRED));
        for line in TEMPLATE.lines().filter(|line| setting_of(line).is_some() && !line.ends_with("# example"))
        {
            assert_eq!(config(&file(&format!("{REQUIRED}{}", &line[1..]))), plain, "{line}");
        }
    }

    #[test]
    fn a_printed_file_configures_the_same_node() {
        let given = flags(&[
            "node-id=2",
            "data-dir=/srv/o\"r c\\\nü",
            "join=127.0.0.1:1,127.0.0.1:2",
            "tls=on",
            "tls.names=orc.example.com",
            "raft.heartbeat=50ms",
            "cluster.maxConcurrentTasks=7",
            "cluster.state.maxVersions=3",
        ]);
        let printed = commented_file(&given).expect("the settings are valid").text;
        assert_eq!(config(&file(&printed)), config(&given));
        assert_eq!(commented_file(&file(&printed)).expect("the file is valid").text, printed);
    }

    #[test]
    fn credentials_and_bootstrap_are_left_out_with_a_note() {
        let given = flags(&[
            "postgres.url=postgres://orc:hunter2@db/orc",
            "otlp.headers=key=hunter2",
            "bootstrap=true",
        ]);
        let CommentedFile { text, notes } = commented_file(&given).expect("the settings are valid");
        assert!(!text.contains("hunter2") && text.contains("#postgres.url = \"postgres://***@db"), "{text}");
        assert!(file(&text).merged().is_empty());
        let subjects: Vec<&str> = notes.iter().filter_map(|note| note.split(' ').next()).collect();
        assert_eq!(subjects, ["bootstrap", "node-id", "data-dir", "otlp.headers", "postgres.url"]);
    }

    #[test]
    fn invalid_settings_are_refused() {
        let errors = commented_file(&flags(&["raft.heartbeat=soon"])).expect_err("the duration is invalid");
        assert!(errors.to_string().contains("raft.heartbeat"), "{errors}");
    }
}
