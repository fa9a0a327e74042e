//! Writes the requests and reads the answers of version 2 of git's protocol, as far as a checkout needs them.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};

use orc_internal::git_protocol;

/// The depth that git takes for an unlimited one.
pub(super) const WHOLE_HISTORY: u32 = 0x7fff_ffff;

/// How an answer changes the `shallow` commits of its request.
#[derive(Debug, Default)]
pub(super) struct BoundaryChange {
    pub(super) added: BTreeSet<String>,
    pub(super) removed: BTreeSet<String>,
}

/// A branch or tag of the repository.
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) id: String,
    /// Differs from `id` for an annotated tag.
    pub(super) commit: String,
    /// Whether `HEAD` names this branch. Only the answer to a request with `symrefs` says so.
    pub(super) is_default: bool,
}

/// `sha` is any id of the repository. Its length tells the hash function.
pub(super) fn request(command: &str, sha: &str, arguments: &[String]) -> String {
    git_protocol::request(command, sha.len() == 64, arguments)
}

/// Reads the answer to `ls-refs`. A server may ignore the prefixes of the request, and list all of its refs.
pub(super) fn references(mut answer: impl Read) -> io::Result<Vec<Reference>> {
    let mut references = Vec::new();
    while let Some(packet) = next_packet(&mut answer)? {
        let line = String::from_utf8_lossy(&packet);
        let mut words = line.split_ascii_whitespace();
        let (id, name) = words.next().zip(words.next()).ok_or_else(unexpected)?;
        let target =
            words.clone().find_map(|word| word.strip_prefix("symref-target:")).filter(|_| name == "HEAD");
        let name = target.unwrap_or(name);
        let commit = words.find_map(|word| word.strip_prefix("peeled:")).unwrap_or(id);
        // A zero byte would end a field in the input of `git update-ref`.
        if !is_id(id.as_bytes()) || !is_id(commit.as_bytes()) || name.contains('\0') {
            return Err(unexpected());
        }
        if name.starts_with("refs/heads/") || name.starts_with("refs/tags/") {
            references.push(Reference {
                name: name.to_owned(),
                id: id.to_owned(),
                commit: commit.to_owned(),
                is_default: target.is_some(),
            });
        }
    }
    Ok(references)
}

/// Copies the pack in the answer to `fetch`.
pub(super) fn copy_pack(mut answer: impl Read, mut pack: impl Write) -> io::Result<BoundaryChange> {
    let mut change = BoundaryChange::default();
    while let Some(packet) = next_packet(&mut answer)? {
        if let Some(bytes) = packet.strip_prefix(b"\x01") {
            pack.write_all(bytes)?;
        } else if let Some(id) = packet.strip_prefix(b"shallow ") {
            change.added.insert(read_id(id)?);
        } else if let Some(id) = packet.strip_prefix(b"unshallow ") {
            change.removed.insert(read_id(id)?);
        }
    }
    Ok(change)
}

fn read_id(line: &[u8]) -> io::Result<String> {
    let id = line.trim_ascii();
    is_id(id).then(|| String::from_utf8_lossy(id).into_owned()).ok_or_else(unexpected)
}

/// Returns `None` at the end of the answer, and an empty packet between its sections.
fn next_packet(answer: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut digits = [0; 4];
    answer.read_exact(&mut digits).map_err(|_| unexpected())?;
    let length = git_protocol::packet_length(digits).ok_or_else(unexpected)?;
    let mut packet = vec![0; length.saturating_sub(digits.len())];
    answer.read_exact(&mut packet).map_err(|_| unexpected())?;
    match git_protocol::refusal(&packet) {
        Some(reason) => {
            Err(io::Error::other(format!("the host answered `{reason}`. Check that the commit still exists")))
        }
        None => Ok((length > 0).then_some(packet)),
    }
}

pub(super) fn is_id(id: &[u8]) -> bool {
    matches!(id.len(), 40 | 64) && id.iter().all(u8::is_ascii_hexdigit)
}

fn unexpected() -> io::Error {
    let message = "the host's answer is incomplete, or is not in version 2 of git's protocol";
    io::Error::new(io::ErrorKind::UnexpectedEof, message)
}

/// Reads the bytes as both kinds of answer, and compares the results with the packets that a node sees in them.
/// Their lines also become the arguments of a request.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_packets(bytes: &[u8]) {
    /// The packets before the end of an answer, if it has an end.
    fn packets(mut rest: &[u8]) -> Option<Vec<&[u8]>> {
        let mut found = Vec::new();
        while !rest.starts_with(b"0000") {
            let (packet, after) = git_protocol::split_packet(rest)?;
            found.push(packet);
            rest = after;
        }
        Some(found)
    }

    let is_hex = |id: &str| [40, 64].contains(&id.len()) && id.chars().all(|digit| digit.is_ascii_hexdigit());
    let complete =
        packets(bytes).filter(|all| all.iter().all(|packet| git_protocol::refusal(packet).is_none()));
    if let Ok(listed) = references(bytes) {
        assert!(complete.is_some(), "a cut or refused list was accepted");
        for Reference { name, id, commit, .. } in listed {
            assert!(name.starts_with("refs/heads/") || name.starts_with("refs/tags/"), "{name}");
            assert!(
                !name.contains(['\0', '\n', ' ']) && is_hex(&id) && is_hex(&commit),
                "{id} {name} {commit}"
            );
        }
    }
    let mut pack = Vec::<u8>::new();
    if let Ok(change) = copy_pack(bytes, &mut pack) {
        let complete = complete.expect("a cut or refused pack is an error");
        let pieces = Vec::from_iter(complete.into_iter().filter_map(|packet| packet.strip_prefix(b"\x01")));
        assert_eq!(pack, pieces.concat());
        assert!(change.added.union(&change.removed).all(|id| is_hex(id)), "{change:?}");
    }

    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(16 * 1024)]);
    let arguments = Vec::from_iter(text.lines().map(str::to_owned));
    let written = request("fetch", "", &arguments);
    let read = packets(written.as_bytes()).expect("a request has an end");
    // The command and the end of its section come first.
    let read = Vec::from_iter(read[2..].iter().map(|packet| packet.strip_suffix(b"\n")));
    assert_eq!(read, Vec::from_iter(arguments.iter().map(|argument| Some(argument.as_bytes()))));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ID` in a line stands for the id of an object.
    fn answer(lines: &[&str]) -> String {
        let lines = lines.iter().map(|line| line.replace("ID", &"1".repeat(40)));
        Vec::from_iter(lines.map(|line| format!("{:04x}{line}\n", line.len() + 5))).concat() + "0000"
    }

    #[test]
    fn only_branches_and_tags_are_taken_from_a_list() {
        let list = answer(&["ID HEAD", "ID refs/heads/a", "ID refs/replace/ID", "ID refs/tags/v peeled:ID"]);
        let names = Vec::from_iter(references(list.as_bytes()).unwrap().into_iter().map(|found| found.name));
        assert_eq!(names, ["refs/heads/a", "refs/tags/v"]);
    }

    #[test]
    fn a_malformed_id_or_name_does_not_reach_git() {
        for line in ["main refs/heads/a", "ID refs/tags/v peeled:main", "ID refs/heads/a\0ID"] {
            assert!(references(answer(&[line]).as_bytes()).is_err(), "{line}");
        }
        assert!(copy_pack(answer(&["shallow main"]).as_bytes(), io::sink()).is_err());
    }
}
