//! Asks whether one commit is in the history of another. Git's protocol answers this alike on every host, and uses
//! none of the API's rate limit.

use orc_client::wire::ReadRepository;
use orc_internal::{
    git_host::{HostError, Remote},
    git_protocol,
    outside::times,
};
use tokio::time::timeout;

use super::{Hosts, checked, checkout, first_line, unavailable};

/// The signature, the version and the number of objects.
const PACK_HEADER_BYTES: usize = 12;
/// How many generations are searched without the help of dates.
const DEPTH: u32 = 1_000;

#[derive(Debug, PartialEq, Eq)]
enum Reply {
    Pack {
        is_empty: bool,
    },
    /// The commit that the client has called shallow is within [`DEPTH`] of the wanted one.
    Unshallow,
    Refusal(String),
}

/// A client that has `sha` needs no object of its ancestors, so the pack is empty. That search follows the dates of
/// commits, and a wrong date can hide an ancestor. The search for a deeper clone ignores dates.
pub(super) async fn contains(
    hosts: &Hosts,
    remote: &Remote,
    sha: &str,
    ancestor: &str,
) -> Result<bool, HostError> {
    if checked(sha)? == checked(ancestor)? {
        return Ok(true);
    }
    let by_depth = vec![format!("shallow {ancestor}"), format!("deepen {DEPTH}")];
    for (search, is_by_date) in [(vec![format!("want {ancestor}")], true), (by_depth, false)] {
        match fetch(hosts, remote, sha, search).await? {
            Reply::Unshallow => return Ok(true),
            Reply::Pack { is_empty } if is_empty && is_by_date => return Ok(true),
            Reply::Pack { .. } => {}
            Reply::Refusal(reason) if reason.contains(ancestor) => break,
            Reply::Refusal(reason) if reason.contains(sha) => {
                return Err(HostError::NotFound(format!("{} has no commit {sha}", remote.path)));
            }
            Reply::Refusal(reason) => {
                return Err(unavailable(format!("the host cannot compare two commits: {reason}")));
            }
        }
    }
    Ok(false)
}

/// Reads the answer only up to the header of its pack.
async fn fetch(hosts: &Hosts, remote: &Remote, sha: &str, search: Vec<String>) -> Result<Reply, HostError> {
    // A server ignores an unknown `have`, but refuses an unknown `want`.
    let arguments = [
        vec![format!("want {sha}")],
        search,
        vec![format!("have {sha}"), "no-progress".into(), "done".into()],
    ];
    let mut request = ReadRepository::default();
    request.upload_pack = git_protocol::request("fetch", sha.len() == 64, &arguments.concat());
    let reading = async {
        let mut transfer = checkout::read(hosts, remote, sha, &request).await?;
        let mut reader = Reader::default();
        while let Some(piece) = transfer.next_piece().await? {
            if let Some(reply) = reader.read(&piece) {
                return Ok(Some(reply));
            }
        }
        Ok::<_, HostError>(None)
    };
    let reply = timeout(times().answer, reading).await.unwrap_or(Ok(None))?;
    reply.ok_or_else(|| unavailable(format!("the host did not compare the commit {sha:.12} with another")))
}

/// Keeps only the unfinished packet and the beginning of the pack, however long the answer is.
#[derive(Default)]
struct Reader {
    pending: Vec<u8>,
    pack: Vec<u8>,
}

impl Reader {
    /// `None` until enough of the answer has arrived.
    fn read(&mut self, piece: &[u8]) -> Option<Reply> {
        let malformed = || Reply::Refusal("its answer is not in git's protocol".to_owned());
        self.pending.extend_from_slice(piece);
        let mut rest = self.pending.as_slice();
        while let Some((packet, after)) = git_protocol::split_packet(rest) {
            if let Some(reason) = git_protocol::refusal(packet) {
                return Some(Reply::Refusal(first_line(&reason)));
            }
            if packet.starts_with(b"unshallow ") {
                return Some(Reply::Unshallow);
            }
            self.pack.extend_from_slice(packet.strip_prefix(b"\x01").unwrap_or_default());
            if let Some(header) = self.pack.get(..PACK_HEADER_BYTES) {
                let is_empty = header.ends_with(&[0; 4]);
                return Some(if header.starts_with(b"PACK") {
                    Reply::Pack { is_empty }
                } else {
                    malformed()
                });
            }
            rest = after;
        }
        if rest.first_chunk().is_some_and(|digits| git_protocol::packet_length(*digits).is_none()) {
            return Some(malformed());
        }
        let read_bytes = self.pending.len() - rest.len();
        self.pending.drain(..read_bytes);
        None
    }
}

/// Reads the bytes as the answer to a comparison, in pieces of several sizes.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_ancestry(bytes: &[u8]) {
    let reply = Reader::default().read(bytes);
    for size in [1, 7] {
        let mut reader = Reader::default();
        let found = bytes.chunks(size).find_map(|piece| reader.read(piece));
        assert_eq!(found, reply, "the pieces have changed the reply");
        let keeps_packet = git_protocol::split_packet(&reader.pending).is_some();
        assert!(found.is_some() || !keeps_packet, "a complete packet stays in memory");
    }
    if let Some(Reply::Refusal(reason)) = reply {
        crate::fuzzing::check_line(&reason);
    }
}

#[cfg(test)]
mod tests {
    use orc_internal::git_host::GitHosts;

    use super::{super::plain::tests::repository, *};

    /// The commit `early` has a later date than its descendants.
    const HISTORY: &str = r#"git init -b main && git config user.name Ann && git config user.email a@example.test
        commit() { GIT_COMMITTER_DATE="$1 +0000" git commit --allow-empty -m "$2" && git tag "$2"; }
        commit 1700000000 root && git switch -c topic && commit 1700009000 early
        for second in $(seq 10 21); do commit 17000001$second "after-$second"; done
        git switch main && commit 1700009500 side && GIT_COMMITTER_DATE="1700009600 +0000" git merge --no-edit topic"#;

    #[tokio::test]
    async fn an_ancestor_is_found_whatever_its_date() {
        let (folder, remote) = repository(HISTORY).await;
        let hosts = Hosts::new(folder.join("mirrors"), || true);
        let refs = hosts.heads(&remote, &["refs/"]).await.unwrap().refs;
        let [main, root, early, side] =
            ["heads/main", "tags/root", "tags/early", "tags/side"].map(|name| &refs[&format!("refs/{name}")]);
        let unknown = &"1".repeat(40);
        for (sha, ancestor, expected) in [
            (main, root, true),
            (main, early, true),
            (root, main, false),
            (side, early, false),
            (main, unknown, false),
        ] {
            assert_eq!(contains(&hosts, &remote, sha, ancestor).await, Ok(expected), "{sha} {ancestor}");
        }
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_long_answer_is_not_kept_in_memory() {
        let mut reader = Reader::default();
        assert_eq!(reader.read(&b"0005\x01".repeat(1_000)), None);
        assert_eq!(reader.read(b"0011\x01PACK"), None);
        assert_eq!(reader.pending.len(), 9);
        assert_eq!(reader.read(b"\0\0\0\x02\0\0\0\0"), Some(Reply::Pack { is_empty: true }));
    }

    #[test]
    fn an_answer_in_another_format_proves_no_ancestor() {
        for answer in ["<html>", "0011\x01JUNK\0\0\0\0\0\0\0\0"] {
            assert!(matches!(Reader::default().read(answer.as_bytes()), Some(Reply::Refusal(_))), "{answer}");
        }
    }
}
