//! Feeds damaged variants of valid input to every parser. A parser may reject the input, but must not panic,
//! hang or run out of memory.

use std::time::{Duration, Instant};

use bytes::Bytes;
use fastrand::Rng;
use uuid::Uuid;

use super::{golden, *};
use crate::{
    membership::{Change, MembershipError},
    transport::message::{Joiner, Request, Response},
    types::{Batch, Member},
};

const ROUNDS: u64 = 20_000;
/// The time limit for each test. A test normally takes about a second, even on a busy machine.
const WITHIN: Duration = Duration::from_secs(60);

/// Truncates or extends the bytes, flips a bit, or inserts a huge length prefix.
fn distort(rng: &mut Rng, bytes: &mut Vec<u8>) {
    let at = rng.usize(..=bytes.len());
    match rng.u8(..4) {
        0 => bytes.truncate(at),
        1 => bytes.extend((0..rng.usize(..20)).map(|_| rng.u8(..))),
        2 => drop(bytes.splice(at..at, [253, rng.u8(..), 255, 255, 255, 255, 255, 255, rng.u8(..)])),
        _ => {
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 1 << rng.u8(..8);
            }
        }
    }
}

/// Passes many damaged variants of these bytes to `read`.
fn try_all(seeds: &[Vec<u8>], read: impl Fn(Vec<u8>)) {
    let started = Instant::now();
    for round in 0..ROUNDS {
        let mut rng = Rng::with_seed(round);
        let mut bytes = rng.choice(seeds).expect("the list is not empty").clone();
        (0..rng.u8(1..4)).for_each(|_| distort(&mut rng, &mut bytes));
        read(bytes);
    }
    assert!(started.elapsed() < WITHIN, "{:?}", started.elapsed());
}

#[test]
fn a_length_that_nothing_follows_is_refused() {
    for length in [1 << 31, 1 << 46, u64::MAX >> 2, u64::MAX] {
        let mut bytes = vec![253];
        bytes.extend(length.to_le_bytes());
        assert!(decode_message::<String>(&bytes).is_err(), "{length}");
        assert!(decode_message::<Vec<u8>>(&bytes).is_err(), "{length}");
    }
}

#[test]
fn damaged_messages_do_not_crash_a_node() {
    let member = Member { peer_addr: "a:1".into(), http_addr: "http://a:2".into(), incarnation: Uuid::nil() };
    let joiner = Joiner { node: 3, member };
    let requests = [
        Request::Join(joiner.clone()),
        Request::Change(Change::Add(joiner)),
        Request::Ask(Bytes::from_static(b"what")),
        Request::Cluster { node: 3 },
    ];
    let responses = [
        Response::Changed(Err(MembershipError::IdInUse { node: 3 })),
        Response::Ask(Bytes::from_static(b"that")),
        Response::Unable("why".into()),
    ];
    let seeds: Vec<Vec<u8>> =
        requests.iter().map(encode_message).chain(responses.iter().map(encode_message)).collect();
    try_all(&seeds, |bytes| parsers::message(&bytes));
}

#[test]
fn damaged_batches_do_not_crash_a_node() {
    let proposals: Vec<Bytes> = golden::proposals().iter().map(encode_proposal).collect();
    let batch = Batch::pack(orc_domain::Timestamp(1), &proposals)
        .expect("the proposals fit into a batch")
        .as_bytes()
        .to_vec();
    let seeds: Vec<Vec<u8>> = proposals.iter().map(|proposal| proposal.to_vec()).chain([batch]).collect();
    try_all(&seeds, |bytes| parsers::batch(&bytes));
}

#[test]
fn damaged_rows_do_not_crash_a_node() {
    let rows: Vec<Vec<u8>> = golden::rows();
    try_all(&rows, |bytes| parsers::row(&bytes));
}

/// Replays the corpus of `make fuzz`, including the inputs that the fuzzer found.
#[tokio::test]
async fn inputs_found_by_fuzzing_do_not_crash_a_node() {
    let corpus = |target: &str| {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fuzz/corpus/");
        let files = std::fs::read_dir(format!("{folder}{target}")).expect("the corpus is there");
        let files: Vec<_> = files.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
        assert!(!files.is_empty(), "{target}");
        files
    };
    for bytes in corpus("frames") {
        parsers::frames(&bytes).await;
    }
    corpus("message").iter().for_each(|bytes| parsers::message(bytes));
    corpus("batch").iter().for_each(|bytes| parsers::batch(bytes));
    corpus("row").iter().for_each(|bytes| parsers::row(bytes));
}
