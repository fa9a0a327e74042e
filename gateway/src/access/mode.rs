//! `/access`: shows and changes the access mode.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use orc_api::{AccessStatus, AuditLevel, NodeAccess, SetAccess, codes};
use orc_domain::{AccessCommand, AccessMode, Rules};
use orc_services::access::members;

use super::tokens::is_valid_token;
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

pub(super) const KEY_HINT: &str = "run `orc cluster key new cluster.pem` once, copy that file into the data folder of each node, and restart the nodes one after another";

/// `GET /access`: this node's view, with a report of each member. Works even if there is no leader.
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_min_index(&call).await?;
    Ok(Reply::json(&status(&gateway, 0).await))
}

/// `PUT /access`: answers when every member that responds has applied the change. For the mode `on`, all
/// members must respond.
pub async fn put(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (mode, audit_all) = parse(&call.json()?)?;
    gateway.cluster.read_barrier().await?;
    if mode == AccessMode::Open && audit_all != Some(true) && gateway.cluster.rules() < Rules::V4 {
        // Nothing would change, so keep the way back to the older program open.
        return get(gateway, call).await;
    }
    if mode == AccessMode::On {
        require_tls(&status(&gateway, 0).await.nodes)?;
    }
    let rules_raised = gateway.enable_access_rules().await?;
    let accepted = gateway.command(&call, AccessCommand::SetMode { mode, audit_all }.into()).await?;
    gateway.cluster.wait_applied(accepted.rev).await?;
    let mut status = status(&gateway, accepted.rev).await;
    status.rules_raised = rules_raised;
    if status.mode == orc_api::AccessMode::On
        && let Some(late) = names(&status.nodes, |node| node.mode.as_ref() != Some(&status.mode))
    {
        let refusal =
            Refusal::new(codes::OUTCOME_UNKNOWN, format!("access is on, but {late} did not confirm it"));
        return Err(refusal
            .hint("`orc access status` shows the mode of each node")
            .retry_after(Duration::from_secs(1)));
    }
    Ok(Reply::json(&status).rev(accepted.rev).replayed(accepted.replayed))
}

fn parse(request: &SetAccess) -> Result<(AccessMode, Option<bool>), Refusal> {
    let mode = AccessMode::named(request.mode.as_str())
        .ok_or_else(|| Refusal::invalid("/mode", "the mode must be `open`, `observe` or `on`"))?;
    match request.audit {
        None => Ok((mode, None)),
        Some(AuditLevel::Standard) => Ok((mode, Some(false))),
        Some(AuditLevel::All) => Ok((mode, Some(true))),
        Some(_) => Err(Refusal::invalid("/audit", "the audit level must be `standard` or `all`")),
    }
}

async fn status(gateway: &Gateway, rev: u64) -> AccessStatus {
    let mut status = AccessStatus::default();
    for report in members::reports(&gateway.access, rev).await {
        status.nodes.push(report.node);
        status.would_refuse.extend(report.observed);
    }
    status.would_refuse.sort_by_key(|calls| Reverse((calls.last_at, calls.count)));
    let (rows, now) = (gateway.cluster.access(), gateway.cluster.now());
    if rows.settings.mode != AccessMode::Observe {
        status.would_refuse.clear();
    }
    status.mode = rows.settings.mode.name().into();
    status.audit = if rows.settings.audit_all { AuditLevel::All } else { AuditLevel::Standard };
    status.tokens = rows.tokens.values().filter(|row| is_valid_token(row, now)).count() as u64;
    status
}

/// With access on, nodes refuse plain links. A member that cannot use TLS would be cut off from the others.
fn require_tls(nodes: &[NodeAccess]) -> Result<(), Refusal> {
    let refuse_if = |is_unfit: fn(&NodeAccess) -> bool, obstacle: &str, hint: &str| {
        let Some(unfit) = names(nodes, is_unfit) else { return Ok(()) };
        Err(Refusal::new(
            codes::INVALID_TRANSITION,
            format!("access cannot be switched on: {obstacle} {unfit}"),
        )
        .hint(hint))
    };
    refuse_if(
        |node| !node.reachable,
        "no answer came from",
        "start these nodes, or remove them: `orc cluster remove NODE`",
    )?;
    refuse_if(
        |node| node.mode.is_none(),
        "an older program runs on",
        "restart these nodes with the new program",
    )?;
    let has_key = nodes.iter().any(|node| node.key.is_some());
    let copy_hint =
        "copy cluster.pem from another node into the data folder of these nodes, and restart them";
    refuse_if(
        |node| node.key.is_none(),
        "there is no cluster key on",
        if has_key { copy_hint } else { KEY_HINT },
    )?;
    refuse_if(
        |node| node.plain_links > 0,
        "links without TLS are open on",
        "all nodes need the same cluster.pem: compare their keys in `orc access status`, and restart a node after changing its file",
    )
}

/// Lists the matching nodes. Returns `None` if there are none.
fn names(nodes: &[NodeAccess], matches: impl Fn(&NodeAccess) -> bool) -> Option<String> {
    let names: Vec<&str> = nodes.iter().filter(|node| matches(node)).map(|node| node.id.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn switching_on_names_the_member_that_is_not_ready() {
        let ready = json!({"id": "node-1", "reachable": true, "mode": "open", "key": "k", "tlsLinks": 2});
        for (field, value, obstacle) in [
            ("reachable", json!(false), "no answer came from node-2"),
            ("mode", json!(null), "an older program runs on node-2"),
            ("key", json!(null), "no cluster key on node-2"),
            ("plainLinks", json!(1), "without TLS are open on node-2"),
        ] {
            let mut other = ready.clone();
            (other["id"], other[field]) = (json!("node-2"), value);
            let nodes: Vec<NodeAccess> = serde_json::from_value(json!([ready, other])).expect("reports");
            assert!(require_tls(&nodes[..1]).is_ok());
            assert!(require_tls(&nodes).expect_err("a refusal").detail().ends_with(obstacle), "{field}");
        }
    }
}
