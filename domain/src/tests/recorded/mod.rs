//! Replays the logs in `tests/stored/logs`, which an earlier release has recorded for each version of the
//! rules. A failure means that nodes of two releases would disagree. See `tests/stored/README.md`.

extern crate std;

pub(super) mod codec;
mod record;
mod replica;
pub(super) mod scenarios;

use alloc::{collections::BTreeSet, string::String};
use serde::de::{DeserializeOwned, IntoDeserializer, value::Error};
use std::{fs, println};

pub(super) use self::record::apply;
use self::{
    codec::{decode, encode},
    replica::{Fingerprint, Replica},
};
use crate::tests::*;

/// Starts a log in a file: its name, its initial rules and its number of entries.
type Header = (String, Rules, u64);
type StoredEntry = (Timestamp, Proposal, Fingerprint);

#[test]
fn recorded_logs_replay_to_the_recorded_hashes() {
    let mut accepted = BTreeSet::new();
    for rules in (0..).map_while(Rules::numbered) {
        record::write_if_requested(rules);
        let file = fs::read(path(rules)).expect("each version has logs: run tests/stored/record_logs.sh");
        let bytes = miniz_oxide::inflate::decompress_to_vec_zlib(&file).expect("the file is intact");
        let mut rest = bytes.as_slice();
        assert!(!rest.is_empty(), "{rules:?} has no logs");
        while !rest.is_empty() {
            replay(rules, &mut rest, &mut accepted);
        }
    }
    let missing = [
        missing::<Command>(&accepted),
        missing::<MessageCommand>(&accepted),
        missing::<ArtifactCommand>(&accepted),
        missing::<AccessCommand>(&accepted),
        missing::<Evaluation>(&accepted),
    ];
    assert_eq!(missing.concat(), [""; 0], "no log has these variants: see tests/stored/README.md");
}

fn path(rules: Rules) -> String {
    format!("{}/../tests/stored/logs/rules-{}", env!("CARGO_MANIFEST_DIR"), rules.number())
}

/// Replays the next log of a file, and collects the variants in its accepted commands.
fn replay(file: Rules, rest: &mut &[u8], accepted: &mut BTreeSet<Variant>) {
    let (log, initial, count): Header = decode(rest);
    let mut replica = Replica::new(initial);
    for rev in 1..=count {
        let _reporter = EntryReporter { file, log: &log, rev };
        let before = *rest;
        let stored: StoredEntry = decode(rest);
        assert!(encode(&stored) == before[..before.len() - rest.len()], "other bytes for {stored:?}");
        let (proposed_at, proposal, recorded) = stored;
        let entry = Entry { rev, proposed_at, proposal };
        let (found, command) = (replica.apply(&entry), &entry.proposal.command);
        assert_eq!(found, recorded, "\ncommand: {command:?}\nevents: {:?}", replica.state.journal.events);
        if found.is_accepted {
            accepted.extend(variants(command));
        }
    }
}

/// Names the entry in any panic, including those of the decoder and the rules.
struct EntryReporter<'a> {
    file: Rules,
    log: &'a str,
    rev: u64,
}

impl Drop for EntryReporter<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!(
                "first difference: entry {} of `{}` in rules-{}",
                self.rev,
                self.log,
                self.file.number()
            );
        }
    }
}

/// The name of an enum and a tag.
type Variant = (&'static str, u8);

fn variants(command: &Command) -> impl Iterator<Item = Variant> {
    fn variant<T: serde::Serialize>(value: &T) -> Variant {
        (core::any::type_name::<T>(), encode(value)[0])
    }
    let inner = match command.inner() {
        Command::Message(command) => Some(variant(command)),
        Command::Artifact(command) => Some(variant(command)),
        Command::Access(command) => Some(variant(&**command)),
        Command::RecordEvaluation { evaluation, .. } => Some(variant(evaluation)),
        _ => None,
    };
    inner.into_iter().chain([variant(command)])
}

/// The variants of `T` that are not in `found`. Serde lists all variants in its error for an unknown one.
fn missing<T: DeserializeOwned + core::fmt::Debug>(found: &BTreeSet<Variant>) -> Vec<String> {
    let error: Error = T::deserialize("?".into_deserializer()).expect_err("no variant has this name");
    let (error, of) = (error.to_string(), core::any::type_name::<T>());
    let (_, names) = error.split_once("expected one of ").expect("the error lists the variants");
    let missing = (0..).zip(names.split(", ")).filter(|(tag, _)| !found.contains(&(of, *tag)));
    missing.map(|(_, name)| format!("{name} of {of}")).collect()
}
