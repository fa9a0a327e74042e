//! Searches for leaked secrets and credentials. Test nodes hold a marked secret, and test clients send a
//! marked token. The tests of the `node` package include this file, too.
//!
//! RocksDB compresses its tables with LZ4, which stores the first occurrence of random text unchanged. A
//! chance match can still split a mark, so each half of a mark is searched separately.

use std::{
    fs::{self, File},
    io::Read,
    path::Path,
    sync::LazyLock,
};

use memchr::memmem::Finder;
use orc_client::wire::credential::{self, Credential, Kind};

pub const SECRET_VARIABLE: &str = "ORC_SECRET_MARKED";
pub const SECRET: &str = "Zq7Kx2Vw9Jm4Hb6TfY3Lp8Rn5Gd1Wc0X";
const TOKEN_SECRET: &str = "u4Nz8Qh1Ek6Sv3ByM9jC2gF7tD5aP0iU";

/// The files whose purpose is to hold a credential. A killed node may leave `local.tmp` behind.
const CREDENTIAL_FILES: [&str; 3] = ["local.key", "local.tmp", "contexts.toml"];
/// Only this much of each file is searched. Longer files are large artifacts and tables.
const FILE_BYTES_MAX: u64 = 64 << 20;
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// In the store for artifacts, a checksum of 4 bytes follows each block of this size.
const BLOCK_BYTES: usize = 256 << 10;

/// A well-formed token that no cluster has issued.
pub fn token() -> String {
    credential::compose(Kind::Token, &format!("MarkedTest{TOKEN_SECRET}"))
}

/// Fails the test if there are findings, unless it has failed already.
#[track_caller]
pub fn assert_none(found: &[String]) {
    assert!(found.is_empty() || std::thread::panicking(), "leaks: {found:#?}");
}

/// Searches a file, or all files below a folder. A running node may delete files in the meantime.
pub fn in_path(path: &Path) -> Vec<String> {
    let Ok(metadata) = fs::symlink_metadata(path) else { return Vec::new() };
    if metadata.is_dir() {
        return fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .flat_map(|entry| in_path(&entry.path()))
            .collect();
    }
    // The image of a simulated disk contains a `local.key`.
    let is_image = path.extension().is_some_and(|extension| extension == "img");
    if !metadata.is_file() || is_image || CREDENTIAL_FILES.iter().any(|name| path.ends_with(name)) {
        return Vec::new();
    }
    File::open(path).map(|file| in_stream(&path.display().to_string(), file)).unwrap_or_default()
}

pub fn in_stream(place: &str, stream: impl Read) -> Vec<String> {
    let mut bytes = Vec::new();
    // Some tests damage files on purpose. The readable part is still searched.
    stream.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok();
    if place.contains("/artifacts/art_") {
        let blocks = bytes.chunks(BLOCK_BYTES + 4).map(|block| &block[..block.len().min(BLOCK_BYTES)]);
        bytes = Vec::from_iter(blocks).concat();
    }
    [in_bytes(place, &bytes), in_bytes(place, &decompressed(&bytes))].concat()
}

/// The content of all zstd frames. Compression hides the marks in artifacts and task logs.
fn decompressed(bytes: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    for start in memchr::memmem::find_iter(bytes, &ZSTD_MAGIC) {
        let frame = zstd::Decoder::with_buffer(&bytes[start..]).expect("a decoder").single_frame();
        frame.take(FILE_BYTES_MAX - content.len() as u64).read_to_end(&mut content).ok();
    }
    content
}

/// Describes the first occurrence of each mark, and the first credential with a valid checksum.
pub fn in_bytes(place: &str, bytes: &[u8]) -> Vec<String> {
    static MARKS: LazyLock<Vec<Finder<'static>>> = LazyLock::new(|| {
        [SECRET, TOKEN_SECRET]
            .into_iter()
            .flat_map(forms)
            .map(|form| Finder::new(&form).into_owned())
            .collect()
    });
    let marks = MARKS.iter().filter_map(|mark| Some(("a mark", mark.find(bytes)?)));
    let credential = Finder::new("orc").find_iter(bytes).find(|at| starts_with_credential(&bytes[*at..]));
    let describe = |(what, at): (&str, usize)| {
        format!("{place} has {what} after \"{}\"", bytes[at.saturating_sub(160)..at].escape_ascii())
    };
    marks.chain(credential.map(|at| ("a credential", at))).map(describe).collect()
}

/// The halves of a mark, and the two forms in which logs show bytes.
fn forms(mark: &str) -> [String; 4] {
    let (first, second) = mark.split_at(mark.len() / 2);
    let hex: Vec<String> = first.bytes().map(|byte| format!("{byte:02x}")).collect();
    let list: Vec<String> = first.bytes().map(|byte| byte.to_string()).collect();
    [first.to_owned(), second.to_owned(), hex.concat(), list.join(", ")]
}

/// Tries each length, because in a row the next field may begin with a letter.
fn starts_with_credential(bytes: &[u8]) -> bool {
    let [_, _, _, _, b'_', body @ ..] = bytes else { return false };
    let length = body.iter().take(256).take_while(|byte| byte.is_ascii_alphanumeric()).count();
    (48..=length).any(|end| std::str::from_utf8(&bytes[..5 + end]).ok().and_then(Credential::parse).is_some())
}
