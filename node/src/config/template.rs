//! `orc server --print-config`: writes the given settings into a commented configuration file.

use serde_json::Value;

use super::{ConfigErrors, Layer, Layers, ServerConfig, without_credentials};

const TEMPLATE: &str = include_str!("template.toml");

/// Returns a configuration file with the settings of `layers`. Settings that contain a credential are masked and
/// commented out. Required settings may be missing, but all others must be valid.
pub fn commented_file(layers: &Layers) -> Result<String, ConfigErrors> {
    validate(layers)?;
    let mut given = layers.merged();
    // TOML cannot have both the value `tls` and the table. Beside `tls = "off"`, the table has no effect.
    if given.get("tls").is_some_and(|tls| *tls == "off") {
        given.retain(|key, _| !key.starts_with("tls."));
    } else {
        given.remove("tls");
    }
    let mut lines = Vec::new();
    for line in TEMPLATE.lines() {
        match setting_of(line).and_then(|key| given.remove_entry(key)) {
            Some((key, value)) => lines.push(assignment(key, value)?),
            None => lines.push(line.to_owned()),
        }
    }
    for (key, value) in given {
        lines.push(assignment(key, value)?);
    }
    Ok(lines.join("\n") + "\n")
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
    let number = value.as_str().filter(|_| key == "node-id").and_then(|text| text.parse().ok());
    let value =
        number.map_or_else(|| toml::Value::try_from(value), |number| Ok(toml::Value::Integer(number)));
    let value =
        value.map_err(|error| ConfigErrors(vec![format!("{key}: TOML cannot hold this value: {error}")]))?;
    let line = format!("{key} = {value}");
    let masked = without_credentials(line.clone());
    Ok(if masked == line { line } else { format!("#{}   # credential not shown", masked.replace('\n', " ")) })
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
        let printed = commented_file(&given).expect("the settings are valid");
        assert_eq!(config(&file(&printed)), config(&given));
        assert_eq!(commented_file(&file(&printed)).expect("the file is valid"), printed);
    }

    #[test]
    fn credentials_are_not_printed() {
        let given = flags(&["postgres.url=postgres://orc:hunter2@db/orc", "otlp.headers=key=hunter2"]);
        let printed = commented_file(&given).expect("the settings are valid");
        assert!(
            !printed.contains("hunter2") && printed.contains("#postgres.url = \"postgres://***@db"),
            "{printed}"
        );
        assert!(file(&printed).merged().is_empty());
    }

    #[test]
    fn invalid_settings_are_refused() {
        let errors = commented_file(&flags(&["raft.heartbeat=soon"])).expect_err("the duration is invalid");
        assert!(errors.to_string().contains("raft.heartbeat"), "{errors}");
    }
}
