//! The settings with which a node founds or joins a cluster, and replaces a lost member.

use std::time::Duration;

use orc_workflow::definition::duration::duration_of_value;
use serde_json::Value;

use super::{Start, reader::Reader};

const NODES_MAX: u64 = 99;
const REPLACE_AFTER_DEFAULT: Duration = Duration::from_secs(30);
/// A shorter silence is no sign of a failure.
const REPLACE_AFTER_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundingConfig {
    /// The value of `bootstrap-expect`.
    pub expected_count: Option<usize>,
    /// No id is configured, so the node takes that of its data folder, or else chooses one.
    pub chooses_id: bool,
    /// How long a member at this node's address must be silent before this node removes it.
    pub replace_after: Option<Duration>,
}

impl Reader<'_> {
    pub(super) fn start(&mut self) -> Start {
        let bootstrap = match self.layers.get("bootstrap") {
            None => false,
            Some((Value::Bool(on), _)) => *on,
            Some((value, origin)) => {
                self.errors.push(format!("{origin}: must be true or false, not {value}"));
                false
            }
        };
        let join = self.join();
        match (bootstrap, join.is_empty()) {
            (true, false) => {
                self.errors.push(
                    "bootstrap and join exclude each other: one node founds the cluster, the others join it"
                        .to_owned(),
                );
                Start::Bootstrap
            }
            (true, true) => Start::Bootstrap,
            (false, false) => Start::Join(join),
            (false, true) => Start::Existing,
        }
    }

    fn join(&mut self) -> Vec<String> {
        let texts = self.texts("join");
        let origin = self.layers.get("join").map_or("join", |(_, origin)| origin);
        for text in &texts {
            let port = text
                .rsplit_once(':')
                .filter(|(host, _)| !host.is_empty())
                .map(|(_, port)| port.parse::<u16>());
            if !matches!(port, Some(Ok(_))) {
                self.errors.push(format!(
                    "{origin}: `{text}` is not a member's peer address such as 127.0.0.1:7520"
                ));
            }
        }
        texts
    }

    pub(super) fn founding(&mut self, start: &Start) -> FoundingConfig {
        let expected_count = self.number("bootstrap-expect", 1..=NODES_MAX).map(|count| count as usize);
        if expected_count.is_some() && !matches!(start, Start::Join(_)) {
            let error =
                "bootstrap-expect needs join with the peer addresses of all nodes, and excludes bootstrap";
            self.errors.push(error.to_owned());
        }
        if expected_count.is_some() && self.layers.get("invite").is_some() {
            let error = "bootstrap-expect excludes invite: give every node the same cluster-key";
            self.errors.push(error.to_owned());
        }
        let replace_after = match self.layers.get("replace-after") {
            None => expected_count.map(|_| REPLACE_AFTER_DEFAULT),
            Some((value, _)) if duration_of_value(value).is_ok_and(|time| time.is_zero()) => None,
            Some(_) => Some(self.duration_from("replace-after", REPLACE_AFTER_MIN, REPLACE_AFTER_DEFAULT)),
        };
        FoundingConfig { expected_count, chooses_id: self.layers.get("node-id").is_none(), replace_after }
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Layer, Layers, ServerConfig};

    #[test]
    fn bootstrap_expect_needs_peers_and_no_id_and_turns_replacement_on() {
        for (pairs, expected) in [
            ("join=a:1 bootstrap-expect=3", "Some(3) true Some(30s)"),
            ("join=a:1 bootstrap-expect=3 node-id=2 replace-after=0s", "Some(3) false None"),
            ("join=a:1 node-id=2", "None false None"),
            ("join=a:1 node-id=2 replace-after=1m", "None false Some(60s)"),
            ("join=a:1", "node-id is not set"),
            ("join=a:1 bootstrap-expect=0", "from 1 to 99"),
            ("join=a:1 bootstrap-expect=3 replace-after=10ms", "at least 1 s"),
            ("join=a:1 bootstrap-expect=3 invite=x", "excludes invite"),
            ("bootstrap-expect=3", "needs join"),
            ("bootstrap-expect=3 bootstrap=true", "excludes bootstrap"),
        ] {
            let mut layer = Layer::default();
            pairs.split(' ').chain(["data-dir=d"]).for_each(|pair| layer.set_pair(pair).unwrap());
            let found = match ServerConfig::of_layers(&Layers(vec![layer])).map(|config| config.founding) {
                Ok(it) => format!("{:?} {} {:?}", it.expected_count, it.chooses_id, it.replace_after),
                Err(errors) => errors.to_string(),
            };
            assert!(found.contains(expected), "{pairs}: {found}");
        }
    }
}
