//! The facts that a landing keeps between its attempts and rounds. They are hidden on the pull request, as `notes`
//! explains, and signed, because accounts that may not merge can edit its texts. A commit is listed before it is pushed.

use aws_lc_rs::hmac;
use orc_domain::RunId;
use serde::{Deserialize, Serialize};

use super::super::{
    Failed,
    texts::{defused, inert},
};
use crate::replica::Cluster;

pub(super) const STATE_START: &str = "<!-- orc:state -->";
pub(super) const LEDGER_START: &str = "<!-- orc:land ";
const LEDGER_END: &str = " -->";
/// GitHub accepts 65,536 characters, which must also hold the agent's answer.
const BYTES_MAX: usize = 20_000;
/// A pull request whose tests take longer no longer delays the others.
pub(super) const PLACE_MS: u64 = 3_600_000;
/// Each of these costs several calls to the host before a merge.
const PAST_HEADS_MAX: usize = 4;
const KEY_PURPOSE: &str = "landings";
/// A waiting landing signs its ledger again within this time after a rotation of the cluster's key.
const RETIRED_KEY_MS: u64 = 24 * 3_600_000;

/// Signs the ledgers of a repository. A signature covers the branch or the number, so a copy is void on another pull request.
pub(super) struct Signer {
    /// The first one signs.
    keys: Vec<hmac::Key>,
    repo_id: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Ledger {
    /// The top-level run of the landing.
    pub(super) run: Option<RunId>,
    /// Whether the state beside the ledger says how the landing has ended.
    pub(super) is_final: bool,
    /// The step and the number of the round in which it has ended.
    pub(super) ended_in: Option<(String, u32)>,
    /// Tells the comment of an agent's landing from that of a command.
    pub(super) is_of_agent: bool,
    pub(super) round: String,
    /// The number of that round, from 0.
    pub(super) index: u32,
    /// The agent's commit of that round.
    pub(super) commit: String,
    /// The head that this commit follows.
    pub(super) previous: Option<String>,
    pub(super) folder: Folder,
    /// The commit to review, and then its clean merges with the target. An approval of one counts for all.
    pub(super) heads: Vec<String>,
    /// The first head of the pull request, and its latest ones. Their checks are expected of the next head.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) past_heads: Vec<String>,
    /// Whether a person has pushed the first of `heads`.
    pub(super) is_adopted: bool,
    /// Whether the audit log has the approval of `heads`.
    pub(super) is_audited: bool,
    /// The newest commit of the target that the landing has put into the branch.
    pub(super) base: String,
    /// The keys of the remarks that the feedback of earlier rounds had.
    pub(super) seen: Vec<u32>,
    /// Those in the feedback of this round. Its result may still be lost, so they count as new until the next round.
    pub(super) given: Vec<u32>,
    /// The key of a blocking review that is left to a person, and the id of the newest comment when it was first read.
    pub(super) block: Option<(u32, u64)>,
    /// Whether a round without an edit keeps the head, and so its approval. The agent's mere answer to an objection
    /// must not land it.
    pub(super) may_keep_head: bool,
    /// The last round that went back to the agent with a red status, and the hash of its patch.
    pub(super) failed: Option<(String, String)>,
    /// A red head, and when it was first seen.
    pub(super) red_since: Option<(String, u64)>,
    /// A red head that has waited, because the target failed the same checks.
    pub(super) excused: Option<String>,
    /// Whether this round has merged a moved target, to see if that ends a failure.
    pub(super) has_retested: bool,
    /// The tip at which a red head was last tested again, to see if the failure is flaky.
    pub(super) rerun_at: Option<String>,
    /// A tip with which the head has no conflict, although the host reports one.
    pub(super) clean_with: Option<String>,
    pub(super) entry: Option<Entry>,
    pub(super) is_handed_over: bool,
    /// The tip onto which the host was asked to make a commit.
    pub(super) merged_onto: Option<String>,
    /// How many commits the host was to put on that tip. It is 0 in the ledger of an earlier release, and means 1 there.
    pub(super) merged_count: usize,
    /// The tip that the host was asked to merge into the branch of a fork, and the time of that request.
    pub(super) update: Option<(String, u64)>,
}

/// How the agent's folder relates to the branch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Folder {
    /// The newest commit of the branch that the folder has, or is about to take in.
    pub(super) held: String,
    /// The last such commit that the branch has lost.
    pub(super) dropped: Option<String>,
    pub(super) pending: Option<Pending>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Pending {
    /// The host has neither confirmed nor refused the push of the round's commit.
    Push,
    /// The folder may still have the content of `dropped`, which no round may publish again.
    Reset,
}

/// A place in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The place is void once this run has ended.
    pub(super) run: RunId,
    /// In milliseconds since 1970.
    pub(super) until: u64,
}

impl Signer {
    /// `None` if the node has no cluster key.
    pub(super) fn of(cluster: &Cluster, repo_id: u64) -> Option<Signer> {
        let (all, now) = (cluster.replica().trust()?.key(), cluster.now().0);
        let keys: Vec<hmac::Key> = all
            .derive_all(KEY_PURPOSE)
            .filter(|key| key.retired_at_ms.is_none_or(|at| now < at + RETIRED_KEY_MS))
            .map(|key| hmac::Key::new(hmac::HMAC_SHA256, &key.bytes))
            .collect();
        Some(Signer { keys, repo_id })
    }

    fn sign(&self, branch: &str, json: &str) -> String {
        let tag = hmac::sign(&self.keys[0], self.message(branch, json).as_bytes());
        format!("{} {json}", hex::encode(tag.as_ref()))
    }

    /// Returns the JSON of an authentic text.
    fn verify<'t>(&self, branch: &str, signed: &'t str) -> Option<&'t str> {
        let (tag, json) = signed.split_once(' ')?;
        let (tag, message) = (hex::decode(tag).ok()?, self.message(branch, json));
        self.keys.iter().any(|key| hmac::verify(key, message.as_bytes(), &tag).is_ok()).then_some(json)
    }

    fn message(&self, branch: &str, json: &str) -> String {
        format!("{} {branch} {json}", self.repo_id)
    }
}

impl Ledger {
    /// A missing or edited ledger is empty. The head of the branch then counts as a person's push.
    pub(super) fn read(body: &str, signer: &Signer, branch: &str) -> Ledger {
        let json = signed_text(body).and_then(|signed| signer.verify(branch, signed));
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// Reads a ledger without its signature. A restore may have lost that key.
    pub(super) fn claimed(body: &str) -> Option<Ledger> {
        serde_json::from_str(signed_text(body)?.split_once(' ')?.1).ok()
    }

    /// The run that `body` claims to be following it.
    pub(super) fn claimed_run(body: &str) -> Option<RunId> {
        Ledger::claimed(body).filter(|unverified| !unverified.is_final)?.run
    }

    /// Returns the new text, or `None` if `body` is up to date. It keeps the text that people have written.
    pub(super) fn write(
        &self,
        body: &str,
        state: &str,
        signer: &Signer,
        branch: &str,
    ) -> Result<Option<String>, Failed> {
        let json = serde_json::to_string(self).expect("the ledger has no map");
        if json.len() > BYTES_MAX {
            let message =
                "the pull request has too many comments and merges to keep track of: finish it by hand";
            return Err(Failed::new("LIMIT_EXCEEDED", message));
        }
        let (state, signed) = (inert(state), signer.sign(branch, &json));
        let section = format!("{STATE_START}\n\n**orc:** {state}\n\n{LEDGER_START}{signed}{LEDGER_END}");
        let (before, rest) = body.rsplit_once(STATE_START).unwrap_or((body, ""));
        let end = rest.split_once(LEDGER_START).and_then(|(_, rest)| rest.split_once(LEDGER_END));
        let after = end.map_or("", |(_, after)| after);
        let is_current = body.contains(&section) && Ledger::read(body, signer, branch) == *self;
        Ok((!is_current).then(|| format!("{}\n\n{section}{}", before.trim_end(), defused(after))))
    }

    pub(super) fn has_pushed(&self, round: &str, head: &str) -> bool {
        self.round == round && self.previous.as_deref() != Some(head)
    }

    /// Records that the commit of the round has reached the branch. A return to `previous` is then a forced push.
    pub(super) fn confirm_push(&mut self) {
        self.folder.pending = None;
        if self.previous.as_ref() == Some(&self.folder.held) {
            self.folder.held.clone_from(&self.commit);
        }
    }

    pub(super) fn needs_reset(&self) -> bool {
        self.folder.pending == Some(Pending::Reset)
    }

    /// A retry starts from the first round, and a restored snapshot from any earlier one.
    pub(super) fn is_ahead_of(&self, round: &str, index: u32) -> bool {
        self.round != round && index <= self.index
    }

    /// Whether the agent's workspace has all edits of this head, apart from those of the target.
    pub(super) fn is_own(&self, head: &str) -> bool {
        self.previous.as_deref() == Some(head)
            || (!self.is_adopted && self.heads.iter().any(|own| own == head))
    }

    /// The answer to a hand-over may have been lost, so any approved pull request may be there. So may one whose
    /// ledger is void.
    pub(super) fn may_be_in_host_queue(&self) -> bool {
        self.is_handed_over || self.is_audited || self.heads.is_empty()
    }

    /// Whether the agent's patch has already failed in an earlier round.
    pub(super) fn repeats_failure(&self, patch: &str) -> bool {
        self.failed.as_ref().is_some_and(|(round, failed)| *round != self.round && failed == patch)
    }

    pub(super) fn with_round(
        mut self,
        round: &str,
        commit: &str,
        base: &str,
        previous: Option<String>,
    ) -> Ledger {
        self.begin_round(round);
        Ledger {
            round: self.round,
            commit: commit.to_owned(),
            folder: Folder {
                held: previous.as_deref().unwrap_or(commit).to_owned(),
                dropped: self.folder.dropped,
                pending: previous.is_some().then_some(Pending::Push),
            },
            previous,
            heads: vec![commit.to_owned()],
            base: base.to_owned(),
            past_heads: self.past_heads,
            seen: self.seen,
            failed: self.failed,
            ..Ledger::default()
        }
    }

    pub(super) fn begin_round(&mut self, round: &str) {
        if self.round != round {
            self.seen.append(&mut self.given);
            round.clone_into(&mut self.round);
            self.has_retested = false;
        }
    }

    /// A place does not grow after its first merge. A pull request that never gets a result would otherwise stop the
    /// queue again each time the target moves.
    pub(super) fn next_entry(&self, run: RunId, now: u64) -> Entry {
        let has_merged = self.heads.len() > 1 || self.update.is_some();
        self.entry.filter(|own| has_merged && own.run == run).unwrap_or(Entry { run, until: now + PLACE_MS })
    }

    pub(super) fn remember(&mut self, head: &str) {
        if self.past_heads.iter().all(|known| known != head) {
            self.past_heads.push(head.to_owned());
        }
        if self.past_heads.len() > PAST_HEADS_MAX {
            self.past_heads.remove(1);
        }
    }

    /// A person's commit needs a review of its own.
    pub(super) fn adopt(&mut self, head: String) {
        (self.heads, self.is_adopted, self.is_audited) = (vec![head], true, false);
        (self.previous, self.entry, self.is_handed_over) = (None, None, false);
        (self.failed, self.has_retested, self.rerun_at, self.clean_with) = (None, false, None, None);
    }
}

/// Removes the state that people see from a text, and keeps its ledger. `None` if it has no state.
pub(super) fn without_state(body: &str) -> Option<String> {
    let (before, rest) = body.rsplit_once(STATE_START)?;
    Some(format!("{before}{}", &rest[rest.find(LEDGER_START)?..]))
}

fn signed_text(body: &str) -> Option<&str> {
    Some(body.rsplit_once(LEDGER_START)?.1.split_once(LEDGER_END)?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signer(keys: &[u8], repo_id: u64) -> Signer {
        let keys = keys.iter().map(|byte| hmac::Key::new(hmac::HMAC_SHA256, &[*byte; 32])).collect();
        Signer { keys, repo_id }
    }

    fn written(ledger: &Ledger, body: &str, state: &str) -> Option<String> {
        ledger.write(body, state, &signer(&[1], 1), "own").ok().unwrap()
    }

    fn read(body: &str) -> Ledger {
        Ledger::read(body, &signer(&[1], 1), "own")
    }

    #[test]
    fn a_description_keeps_the_text_of_people_and_one_ledger() {
        let first = Ledger::default().with_round("one", "c1", "b", None);
        let body = written(&first, "Answer", "Waits").unwrap();
        assert_eq!((read(&body), written(&first, &body, "Waits")), (first.clone(), None));

        let second = first.with_round("two", "c2", "b", Some("c1".to_owned()));
        let edited = format!("Note\n{body}\nFooter").replace('\n', "\r\n");
        let body = written(&second, &edited, "`<!-- orc:land {} -->` is red").unwrap();
        assert!(body.starts_with("Note\r\nAnswer\n\n") && body.ends_with("\r\nFooter"), "{body}");
        assert_eq!((read(&body), body.matches(LEDGER_START).count()), (second, 1));
    }

    #[test]
    fn a_ledger_of_the_last_release_stays_valid_when_its_state_is_removed() {
        let json =
            r#"{"round":"one","heads":["c1"],"isAudited":true,"unguardedUnder":{"allowsFastForward":false}}"#;
        let body = format!(
            "Answer\n\n{STATE_START}\n\n**orc:** Waits\n\n{LEDGER_START}{}{LEDGER_END}",
            signer(&[1], 1).sign("own", json)
        );
        let bare = without_state(&body).unwrap();
        assert!(read(&body).is_audited && read(&bare) == read(&body) && !bare.contains("Waits"), "{bare}");
        assert_eq!(without_state(&bare), None);
    }

    #[test]
    fn an_edited_or_copied_ledger_is_void() {
        let ledger = Ledger::default().with_round("one", "c1", "b", None);
        let body = written(&ledger, "", "").unwrap();
        let unsigned = format!("{LEDGER_START}{}{LEDGER_END}", serde_json::to_string(&ledger).unwrap());
        for text in [body.replace(r#"["c1"]"#, r#"["c1","c2"]"#), defused(&body), unsigned] {
            assert_eq!(read(&text), Ledger::default(), "{text}");
        }
        for (other, branch) in
            [(signer(&[1], 1), "other"), (signer(&[1], 2), "own"), (signer(&[2], 1), "own")]
        {
            assert_eq!(Ledger::read(&body, &other, branch), Ledger::default());
        }

        let rotated = signer(&[2, 1], 1);
        assert_eq!(Ledger::read(&body, &rotated, "own"), ledger);
        let renewed = ledger.write(&body, "", &rotated, "own").ok().flatten().unwrap();
        assert_eq!(Ledger::read(&renewed, &signer(&[2], 1), "own"), ledger);
    }

    #[test]
    fn a_run_that_has_gone_back_is_behind_its_ledger() {
        let ledger = Ledger { index: 2, ..Ledger::default().with_round("own", "c2", "b", None) };
        assert_eq!([0, 1, 2, 3].map(|index| ledger.is_ahead_of("other", index)), [true, true, true, false]);
        assert!(!ledger.is_ahead_of("own", 2));
    }

    #[test]
    fn only_the_same_patch_in_a_later_round_repeats_a_failure() {
        let mut first = Ledger::default().with_round("one", "c1", "b", None);
        first.failed = Some(("one".to_owned(), "patch".to_owned()));
        assert!(!first.repeats_failure("patch"), "a lost result is given again");
        let second = first.with_round("two", "c2", "moved", None);
        assert!(second.repeats_failure("patch") && !second.repeats_failure("edited"));
    }

    #[test]
    fn feedback_counts_as_delivered_only_in_the_next_round() {
        let first = Ledger { given: vec![7], ..Ledger::default().with_round("one", "c1", "b", None) };
        assert!(first.clone().with_round("one", "c1", "b", None).seen.is_empty());
        assert_eq!(first.with_round("two", "c2", "b", None).seen, [7]);
    }

    #[test]
    fn a_pull_request_without_a_result_stops_the_queue_only_once() {
        let run = RunId(uuid::Uuid::from_u128(1));
        let mut ledger = Ledger::default().with_round("one", "c1", "b", None);
        ledger.entry = Some(ledger.next_entry(run, 0));
        assert_eq!(ledger.next_entry(run, 7).until, PLACE_MS + 7);
        ledger.heads.push("merge".to_owned());
        assert_eq!(ledger.next_entry(run, 2 * PLACE_MS).until, PLACE_MS);
        ledger.entry = None;
        assert_eq!(ledger.next_entry(run, 7).until, PLACE_MS + 7);
    }

    #[test]
    fn a_listed_commit_is_pushed_again_until_the_branch_has_moved() {
        let mut ledger = Ledger::default().with_round("two", "c2", "b", Some("c1".to_owned()));
        assert!(!ledger.has_pushed("two", "c1") && ledger.is_own("c1"));
        assert!(ledger.has_pushed("two", "c2") && !ledger.has_pushed("three", "c2") && ledger.is_own("c2"));
        ledger.adopt("pushed".to_owned());
        assert!(!ledger.is_own("pushed") && !ledger.is_own("c1"));
    }
}
