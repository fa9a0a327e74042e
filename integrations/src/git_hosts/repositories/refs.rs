//! Lists branches and tags with git's own protocol. That is one request on every host, and uses none of the API's
//! rate limit. Pages of the API could also miss a branch while another one is deleted.

use orc_internal::{
    git_host::{Heads, HostError},
    git_protocol::{request, split_packet},
};

use super::{
    checkout::git_request,
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::is_sha,
    host::{BODY_BYTES_MAX, Failure},
};

impl Repository<'_> {
    /// A server ends its answer at once if the request names the wrong hash function.
    pub(super) async fn heads(&self, http: &reqwest::Client, prefixes: &[&str]) -> Result<Heads, HostError> {
        let remote = &self.remote;
        for is_sha256 in [false, true] {
            let prefixes = ["HEAD"].iter().chain(prefixes).map(|prefix| format!("ref-prefix {prefix}"));
            let arguments: Vec<_> =
                ["peel", "symrefs"].map(String::from).into_iter().chain(prefixes).collect();
            let body = request("ls-refs", is_sha256, &arguments);
            let request =
                git_request(http, remote, "upload-pack").header("git-protocol", "version=2").body(body);
            let answer = self.account.api.download(&remote.clone_url, request, BODY_BYTES_MAX).await;
            if let Some(heads) = parse(&answer.map_err(|failure| self.explain(Need::Code, failure))?.2) {
                return Ok(heads);
            }
        }
        Err(self
            .explain(Need::Code, Failure::Outage("the list of branches and tags is incomplete".to_owned())))
    }
}

fn parse(mut rest: &[u8]) -> Option<Heads> {
    let mut heads = Heads::default();
    while !rest.starts_with(b"0000") {
        let (line, after) = split_packet(rest)?;
        rest = after;
        let Ok(line) = str::from_utf8(line) else { continue };
        let mut words = line.trim_end_matches('\n').split(' ');
        let (sha, name) = (words.next().filter(|sha| is_sha(sha))?, words.next()?);
        if name == "HEAD" {
            let target = words.find_map(|word| word.strip_prefix("symref-target:refs/heads/"));
            heads.default_branch = target.filter(|branch| !branch.is_empty()).map(str::to_owned);
        } else if is_branch_or_tag(name) {
            let sha = words.find_map(|word| word.strip_prefix("peeled:")).unwrap_or(sha);
            heads.refs.insert(name.to_owned(), is_sha(sha).then(|| sha.to_ascii_lowercase())?);
        }
    }
    Some(heads)
}

pub(super) fn is_branch_or_tag(name: &str) -> bool {
    name.starts_with("refs/heads/") || name.starts_with("refs/tags/")
}

/// Reads the bytes as a list of refs.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_refs(bytes: &[u8]) {
    let Some(heads) = parse(bytes) else { return };
    assert!(bytes.windows(4).any(|digits| digits == b"0000"), "a cut list was accepted");
    assert_ne!(heads.default_branch.as_deref(), Some(""));
    for (name, sha) in &heads.refs {
        crate::fuzzing::check_reference(name);
        crate::fuzzing::check_sha(sha);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_has_its_commit_and_a_cut_list_is_no_list() {
        let [commit, tag] = ["1", "2"].map(|digit| digit.repeat(40));
        let list = format!(
            "0050{commit} HEAD symref-target:refs/heads/main\n006a{tag} refs/tags/v1 peeled:{commit}\n0000"
        );
        let expected =
            Heads { default_branch: Some("main".into()), refs: [("refs/tags/v1".into(), commit)].into() };
        assert_eq!(parse(list.as_bytes()), Some(expected));
        assert!((0..list.len()).all(|length| parse(&list.as_bytes()[..length]).is_none()));
        assert_eq!(parse(b"00010000"), None);
    }

    #[test]
    fn a_tag_without_a_valid_commit_is_rejected() {
        let list = |commit: &str| {
            let line = format!("{} refs/tags/v1 peeled:{commit}\n", "2".repeat(40));
            parse(format!("{:04x}{line}0000", line.len() + 4).as_bytes())
        };
        assert_eq!(list("main"), None);
        assert_eq!(list(&"A".repeat(40)).unwrap().refs["refs/tags/v1"], "a".repeat(40));
    }
}
