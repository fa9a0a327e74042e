//! Checks that no credential acts after its end (P19). A token ends when it expires or is revoked, a session
//! also ends with its token, and an invitation ends at its first use.

use std::collections::HashMap;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::{
    log::Log,
    verdict::{Findings, Rule},
};

pub const AFTER_ITS_END: Rule = Rule::new(19, "a token acted after its end");

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Record {
    /// Empty for a custom event, whose type may also begin with `access`.
    what: String,
    /// The id of the caller's token.
    token: Option<String>,
    parent: Option<String>,
    expires_at: Option<String>,
}

/// The known credentials by id, with the positions of their events in the log.
#[derive(Default)]
struct Credentials<'a> {
    added: HashMap<&'a str, (usize, Record)>,
    revoked: HashMap<&'a str, usize>,
}

/// Checks the whole log.
///
/// # Errors
/// Fails if the data of an event cannot be parsed.
pub fn check(log: &Log, findings: &mut Findings) -> Result<()> {
    let mut known = Credentials::default();
    for (index, event) in log.events.iter().enumerate().filter(|(_, event)| event.kind.starts_with("access."))
    {
        let record: Record = event.data().with_context(|| log.place(index).to_string())?;
        if record.what.is_empty() {
            continue;
        }
        let used = if event.kind == "access.joined" { Some(&event.subject) } else { record.token.as_ref() };
        // A token that revokes itself also revokes its sessions, in the following events of the same command.
        let parent = known
            .added
            .get(&*event.subject)
            .and_then(|(_, added)| known.revoked.get(added.parent.as_deref()?));
        let follows_parent =
            event.kind == "access.revoked" && parent.is_some_and(|at| log.events[*at].rev == event.rev);
        if let Some(id) = used.filter(|_| !follows_parent)
            && let Some(end) = known.end_of(id, &event.at)
        {
            findings.violated(
                AFTER_ITS_END,
                format!("{} by {id}", record.what),
                vec![log.quote(end), log.quote(index)],
            );
        }
        match &*event.kind {
            "access.tokenAdded" | "access.invited" => {
                known.added.insert(&event.subject, (index, record));
            }
            "access.revoked" | "access.joined" => {
                known.revoked.insert(&event.subject, index);
            }
            _ => {}
        }
    }
    Ok(())
}

impl Credentials<'_> {
    /// The position of an event that proves that the credential has ended by `now`.
    fn end_of(&self, id: &str, now: &str) -> Option<usize> {
        self.revoked.get(id).copied().or_else(|| {
            let (index, added) = self.added.get(id)?;
            if added.expires_at.as_deref().is_some_and(|end| end <= now) {
                return Some(*index);
            }
            self.revoked.get(added.parent.as_deref()?).copied()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::LogBuilder;

    const ADDED: &str = r#"
1 access.tokenAdded {"what":"token.create","subject":"t","expiresAt":"2026-01-01T00:00:09.000Z"}
2 access.tokenAdded {"what":"session.create","subject":"s","token":"t","parent":"t"}
2 access.revoked {"data":{"token":1},"subject":"t"}
3 access.did {"what":"run.start","token":"t"}"#;
    const REVOKED: &str = r#"4 access.revoked {"what":"token.revoke","subject":"t","token":"t"}"#;
    const JOINED: &str = r#"4 access.joined {"what":"invite.use","subject":"i"}"#;

    #[test]
    fn p19_only_an_event_after_the_end_is_reported() {
        for (first, second, is_broken) in [
            (REVOKED, r#"4 access.revoked {"what":"session.revoke","subject":"s","token":"t"}"#, false),
            (JOINED, r#"8 access.did {"what":"run.start","token":"t"}"#, false),
            (JOINED, r#"9 access.did {"what":"run.start","token":"t"}"#, true),
            (REVOKED, r#"4 access.did {"what":"run.start","token":"t"}"#, true),
            (REVOKED, r#"5 access.did {"what":"run.start","token":"s"}"#, true),
            (JOINED, JOINED, true),
        ] {
            let mut log = LogBuilder::events(&[ADDED, first, second].join("\n")).log();
            for event in &mut log.events {
                let data: serde_json::Value = event.data().expect("JSON");
                event.subject = data["subject"].as_str().unwrap_or_default().into();
            }
            let mut findings = Findings::default();
            check(&log, &mut findings).expect("events");
            assert_eq!(findings.broken().len(), usize::from(is_broken), "{second}");
        }
    }
}
