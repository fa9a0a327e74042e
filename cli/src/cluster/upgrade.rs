//! `orc cluster upgrade`. A node with an older program reports success, because it knows no newer rules.

use orc_client::{Cluster, wire::ClusterNode};
use orc_domain::Rules;

use crate::{Failure, Out};

const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) async fn run(out: &Out, cluster: &Cluster) -> Result<(), Failure> {
    let (raised, latest) = (cluster.upgrade().await?, Rules::LATEST.number());
    if raised.rules < latest {
        if let Some(ids) = left_out(&cluster.status().await?.nodes) {
            let message =
                format!("the rules have version {}: orc {VERSION} does not run on {ids}", raised.rules);
            let advice = "restart these nodes with the new program, then repeat the call";
            return Err(Failure::Conflict(message).advise(advice.to_owned()));
        }
        out.hint(&format!(
            "note: for version {latest}, restart every node with orc {VERSION} and without `rules` in its settings"
        ));
    }
    out.item(&raised, &raised.rules.to_string(), || format!("Rules of version {} decide now", raised.rules))
}

/// Names the nodes that a begun upgrade to this program has not reached.
fn left_out(nodes: &[ClusterNode]) -> Option<String> {
    let is_current = |node: &ClusterNode| node.version.as_deref() == Some(VERSION);
    let ids: Vec<&str> = nodes.iter().filter(|node| !is_current(node)).map(|node| node.id.as_str()).collect();
    (!ids.is_empty() && ids.len() < nodes.len()).then(|| ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_upgrade_names_its_older_nodes() {
        let node = |id: &str, version: &str| -> ClusterNode {
            serde_json::from_str(&format!(r#"{{"id":"{id}","role":"follower","version":"{version}"}}"#))
                .unwrap()
        };
        for (first, second, expected) in
            [(VERSION, "0.2.0", Some("node-2")), (VERSION, VERSION, None), ("0.2.0", "0.2.0", None)]
        {
            assert_eq!(left_out(&[node("node-1", first), node("node-2", second)]).as_deref(), expected);
        }
    }
}
