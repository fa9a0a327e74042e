//! The entry points through which fuzz targets reach the parsers of a repository's texts. Each one panics if a parser
//! breaks one of its rules.

use orc_internal::{git_host::Issue, skip_marks::disarm};
use orc_workflow::definition::repository::{HeadSource, HostFile};

use super::{
    actions::{fuzz_draft, inert},
    comment_text::is_written_by_orc,
    work::{issue_facts, orders::Order},
};

/// Reads the text as an issue, as a comment, and as the answer of a planner.
pub fn tracker_text(text: &str) {
    let issue = Issue { body: text.to_owned(), labels: vec![text.to_owned()], ..Issue::default() };
    assert_ne!(issue_facts::branch(&issue).as_deref(), Some(""));
    let _ = issue_facts::priority(&issue);
    for prefix in ["#", "OPS-"] {
        issue_facts::named_blockers(&issue, prefix);
    }
    for order in Order::all_in(text) {
        let _ = order.may_be_quoted(text);
    }
    let quoted: String = text.lines().flat_map(|line| ["> ", line, "\n"]).collect();
    assert_eq!(Order::all_in(&quoted).next(), None, "a quotation gives an order");
    assert!(!is_written_by_orc(&inert(text)), "an agent's text has a marker");
    let disarmed = disarm(text);
    assert_eq!(disarm(&disarmed), disarmed, "a mark that skips CI has remained");
    if let Ok(tasks) = serde_json::from_str(text) {
        fuzz_draft(tasks);
    }
}

/// Reads the bytes as a workflow of GitHub Actions or Gitea Actions.
pub fn host_workflow(bytes: &[u8]) {
    let file = HostFile::read(bytes);
    let _ = (file.shares_job_with(&file), file.may_need("Test", &["call".to_owned()]));
    let _ = file.may_need("test", &["lint".to_owned()]);
    let triggers = file.triggers("topic", "main", Some(&["src/main.rs".to_owned()]));
    assert!(triggers.is_certain || !file.triggers("topic", "main", None).is_certain, "{file:?}");
    assert!(file.may_start_on_push(Some("main")) || !file.is_certain_on_push("main"), "{file:?}");
    let [of_fork, of_trusted] =
        [HeadSource::Fork, HeadSource::TrustedFork].map(|source| file.exposed_secrets(source, "main"));
    assert!(of_fork.is_subset(&of_trusted), "{file:?}");
    let _ = file.exposed_secrets(HeadSource::Branch("topic"), "main");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replay(name: &str, target: fn(&[u8])) {
        let corpus = format!("{}/../tests/fuzz/corpus/{name}", env!("CARGO_MANIFEST_DIR"));
        for entry in std::fs::read_dir(corpus).unwrap() {
            let bytes = std::fs::read(entry.unwrap().path()).unwrap();
            (0..=bytes.len()).for_each(|length| target(&bytes[..length]));
        }
    }

    #[test]
    fn no_prefix_of_the_corpus_breaks_a_rule() {
        replay("tracker_text", |bytes| tracker_text(&String::from_utf8_lossy(bytes)));
        replay("host_workflow", host_workflow);
    }
}
