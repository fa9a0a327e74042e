//! Tests that the expression and cron parsers neither crash nor hang on random text.

use std::time::{Duration, Instant};

use fastrand::Rng;

use super::*;
use crate::calendar::Calendar;

const ROUNDS: u64 = 5_000;
/// The time limit is generous, because the machine may be busy with other tests.
const WITHIN: Duration = Duration::from_secs(60);

/// Calls `read` with random strings made from `pieces`. The seeds are fixed, so the test is reproducible.
fn try_all(pieces: &[&str], most: usize, read: impl Fn(&str)) {
    let started = Instant::now();
    for round in 0..ROUNDS {
        let mut rng = Rng::with_seed(round);
        let count = rng.usize(1..most);
        let text: String = (0..count).map(|_| *rng.choice(pieces).expect("the list is not empty")).collect();
        read(&text);
    }
    assert!(started.elapsed() < WITHIN, "{:?}", started.elapsed());
}

#[test]
fn random_text_cannot_crash_the_expression_parser() {
    let pieces = [
        "a",
        "steps.train.outputs.x",
        "inputs",
        "item",
        "1",
        "0x",
        "1e999",
        "9223372036854775807",
        "-",
        "1u",
        "true",
        "null",
        "'",
        "\"",
        "'x'",
        "b'\\xff'",
        "r'",
        "\\",
        "\\u",
        "\\U0010ffff",
        "é",
        "\u{0}",
        "\n",
        "//",
        " ",
        ".",
        "..",
        ",",
        "(",
        ")",
        "[",
        "]",
        "{",
        "}",
        "?",
        ":",
        "==",
        "!=",
        "<",
        ">=",
        "&&",
        "||",
        "!",
        "+",
        "*",
        "/",
        "%",
        " in ",
        "size(",
        ".map(x, ",
        ".filter(",
        ".all(",
        "has(",
        "matches('(",
        "success()",
        "state('k')",
        "duration('",
        "timestamp(",
        "${{",
        "}}",
    ];
    try_all(&pieces, 30, |text| {
        let _ = names(text);
        let _ = check(text).map(|()| value_of(text));
    });
}

#[test]
fn random_text_cannot_crash_the_cron_parser() {
    let pieces = [
        "*",
        "*/",
        "0",
        "1",
        "5",
        "59",
        "60",
        "99999999999999999999",
        "-",
        ",",
        "/",
        "#",
        "L",
        "W",
        "?",
        "MON",
        "sun",
        "JAN",
        "31",
        "2",
        "29",
        " ",
        " ",
        " ",
        " ",
        "@daily",
        "@",
        "é",
        "\u{0}",
        "+",
        "\t",
    ];
    try_all(&pieces, 16, |text| {
        if let Ok(calendar) = Calendar::new(text, "Europe/Berlin") {
            let _ = calendar.after(Timestamp(u64::MAX));
            let _ = calendar.after(Timestamp(1_774_747_800_000));
        }
    });
}

/// Replays the corpus of `make fuzz`. The corpus includes inputs that once caused failures.
#[test]
fn inputs_from_the_fuzzing_corpus_do_not_crash() {
    let corpus = |target: &str| {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fuzz/corpus/");
        let files = std::fs::read_dir(format!("{folder}{target}")).expect("the corpus is there");
        let texts = files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap_or_default());
        let texts: Vec<String> = texts.collect();
        assert!(!texts.is_empty(), "{target}");
        texts
    };
    for text in corpus("expression") {
        let _ = names(&text);
        let _ = check(&text).map(|()| value_of(&text));
    }
    for text in corpus("cron") {
        let _ = Calendar::new(&text, "Europe/Berlin").map(|calendar| calendar.after(Timestamp(u64::MAX)));
    }
}
