//! The failed tests and the excerpts of small logs.

use super::*;

/// The name and the message of each failed test.
type Expected = &'static [(&'static str, &'static str)];

const TAX: &str = "expected 119, got 100";
const ERROR_TAX: &str = "Error: expected 119, got 100";
const VALUE_TAX: &str = "ValueError: expected 119, got 100";
const ROUNDS: &str = "rounds #2 (half up)";
const UNEQUAL: &str = "AssertionError [ERR_ASSERTION]: Expected values to be strictly equal: 2 !== 3";
const LEFT_RIGHT: &str = "assertion `left == right` failed";
const PY_PAYS: (&str, &str) = ("test_shop.py::test_pays", "OSError: no bank");
const PY_REFUND: (&str, &str) = ("test_shop.py::TestRefunds::test_refund_keeps_the_tax", VALUE_TAX);
const PY_ROUNDS: (&str, &str) = ("test_shop.py::test_rounds[half - up]", "assert (not True or 2 == 3)");
const UNITTEST: Expected = &[
    ("test_refund_keeps_the_tax (shop_test.Shop.test_refund_keeps_the_tax)", VALUE_TAX),
    ("test_rounds (shop_test.Shop.test_rounds) (way='up')", "AssertionError: 2 != 3"),
];
const GO: Expected = &[("TestRefunds/keeps_the_tax", TAX), ("TestRounds", "2 is not 3")];
const JEST: Expected = &[
    ("shop › refunds › refund keeps the tax", TAX),
    (ROUNDS, "expect(received).toBe(expected) // Object.is equality"),
];
const VITEST: Expected = &[
    ("vitest.test.mjs > shop > refunds > refund keeps the tax", ERROR_TAX),
    ("vitest.test.mjs > rounds #2 (half up)", "AssertionError: expected 2 to be 3 // Object.is equality"),
];
const RUBY_TAX: &str = "RuntimeError: expected 119, got 100";
const PHPUNIT: Expected = &[
    ("ShopTest::test_refund_keeps_the_tax", "Exception: expected 119, got 100"),
    ("ShopTest::testRounds", "Failed asserting that 2 is identical to 3."),
];
const SAMPLES: &[(&str, Expected)] = &[
    ("node-tap", &[("refund keeps the tax", TAX), (ROUNDS, "Expected values to be strictly equal: 2 !== 3")]),
    ("node-spec", &[("refund keeps the tax", ERROR_TAX), (ROUNDS, UNEQUAL)]),
    ("jest", JEST),
    ("vitest", VITEST),
    ("mocha", &[(ROUNDS, UNEQUAL), ("shop refunds refund keeps the tax", ERROR_TAX)]),
    ("pytest", &[PY_PAYS, PY_REFUND, PY_ROUNDS]),
    ("pytest-q", &[PY_PAYS, PY_REFUND, PY_ROUNDS]),
    ("pytest-v", &[PY_REFUND, PY_ROUNDS, PY_PAYS]),
    ("unittest", UNITTEST),
    ("unittest-v", UNITTEST),
    ("cargo", &[("refunds::keeps_the_tax", TAX), ("total_rounds", LEFT_RIGHT)]),
    ("nextest", &[("shop refunds::keeps_the_tax", TAX), ("shop total_rounds", LEFT_RIGHT)]),
    ("go", GO),
    ("go-v", GO),
    ("ctest", &[("refund_keeps_the_tax", TAX), ("rounds", "")]),
    (
        "bun",
        &[
            ("refunds > refund keeps the tax", "error: expected 119, got 100"),
            (ROUNDS, "error: expect(received).toBe(expected)"),
        ],
    ),
    ("rspec", &[("shop refunds refund keeps the tax", RUBY_TAX), (ROUNDS, "expected: 3")]),
    (
        "minitest",
        &[("ShopTest#test_refund_keeps_the_tax", RUBY_TAX), ("ShopTest#test_rounds", "Expected: 3")],
    ),
    ("phpunit", PHPUNIT),
];

/// Reads a sample, and expands each line `@repeat LINES TIMES`.
fn sample(runner: &str, result: &str) -> String {
    let path = format!("{}/src/failure_cause/samples/{runner}.{result}.txt", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).unwrap();
    let mut lines = Vec::new();
    for line in text.lines() {
        match line.strip_prefix("@repeat ").and_then(|rest| rest.split_once(' ')) {
            Some((count, times)) => {
                let block = &lines[lines.len() - count.parse::<usize>().unwrap()..];
                lines.extend(block.repeat(times.parse().unwrap()));
            }
            None => lines.push(line),
        }
    }
    lines.join("\n") + "\n"
}

fn cause_of(log: impl AsRef<[u8]>) -> Cause {
    let mut reader = CauseReader::default();
    reader.push(log.as_ref());
    reader.finish()
}

fn in_pieces(mut log: &[u8], rng: &mut fastrand::Rng) -> Cause {
    let mut reader = CauseReader::default();
    let size_max = [2, 50, 30_000][rng.usize(..3)];
    while !log.is_empty() {
        reader.push(log.split_off(..rng.usize(..=size_max).min(log.len())).unwrap());
    }
    reader.finish()
}

fn named(cause: &Cause) -> Vec<(&str, &str)> {
    cause.tests.iter().map(|test| (&*test.name, &*test.message)).collect()
}

fn outcome(cause: &Cause) -> (Vec<FailedTest>, String, String) {
    (cause.tests.clone(), cause.excerpt(2048), cause.excerpt(16384))
}

fn filler(word: &str, count: usize) -> String {
    (0..count).map(|at| format!("{word} number {at} of this job\n")).collect()
}

#[test]
fn a_failure_among_500_tests_is_named_and_quoted() {
    for (runner, expected) in SAMPLES {
        for after in [0, 5000] {
            let cause = cause_of(sample(runner, "red") + &filler("upload", after));
            assert_eq!(named(&cause), *expected, "{runner}");
            let excerpt = cause.excerpt(2048);
            assert!(excerpt.replace('_', " ").contains("keeps the tax"), "{runner}: {excerpt}");
            assert!(excerpt.contains(TAX), "{runner}: {excerpt}");
            // Bun quotes the source, which has the template of those names.
            let passed = excerpt.replace("prices", "").replace("`price ${n}`", "");
            assert!(passed.matches("price").count() <= 2, "{runner}: {excerpt}");
        }
    }
}

#[test]
fn passed_skipped_expected_and_flaky_tests_are_not_named() {
    for (runner, _) in SAMPLES {
        assert_eq!(named(&cause_of(sample(runner, "green"))), [], "{runner}");
    }
}

#[test]
fn another_runner_before_or_after_changes_no_name() {
    for (other, _) in SAMPLES {
        let green = sample(other, "green");
        for (runner, expected) in SAMPLES {
            let cause = cause_of([&*green, &sample(runner, "red"), &green].concat());
            let names: Vec<_> = cause.tests.iter().map(|test| &test.name).collect();
            assert_eq!(names, expected.iter().map(|test| test.0).collect::<Vec<_>>(), "{runner} in {other}");
        }
    }
}

#[test]
fn timestamps_colours_line_ends_and_pieces_change_nothing() {
    let mut rng = fastrand::Rng::with_seed(1);
    for (runner, _) in SAMPLES {
        let log = sample(runner, "red");
        let expected = outcome(&cause_of(&log));
        let hosted =
            log.lines().map(|line| format!("2026-04-23T04:08:22.8180462Z \x1b[31;1m{line}\x1b[0m\r\n"));
        let hosted = format!("\u{feff}{}", hosted.collect::<String>());
        for form in [&log, &log.replace('\n', "\r\n"), &hosted] {
            assert_eq!(outcome(&in_pieces(form.as_bytes(), &mut rng)), expected, "{runner}");
        }
        let mut reader = CauseReader::default();
        log.lines().for_each(|line| reader.push_line(line));
        assert_eq!(outcome(&reader.finish()), expected, "{runner}");
    }
}

#[test]
fn text_that_resembles_a_failed_test_stays_text() {
    let log = "not ok 1 - disk\nFAIL: no config\nERROR: retrying (1)\n  ● nginx.service\n  1) install it:\n\
        ✖ 3 problems (20ms)\nFAILED a.py::b - c\n____ title ____\n\
        ---- a stdout ----\n FAIL  a > b\nFAIL [ 1s] a b";
    assert_eq!(named(&cause_of(log)), []);
    assert_eq!(cause_of(log).excerpt(2048), log);
}

#[test]
fn pytest_needs_no_summary() {
    let log = sample("pytest", "red");
    let cause = cause_of(log.split_once("short test summary").unwrap().0);
    assert_eq!(named(&cause)[1], ("TestRefunds.test_refund_keeps_the_tax", VALUE_TAX));
}

#[test]
fn a_doctest_of_pytest_is_named_once() {
    let log = "== FAILURES ==\n__ [doctest] a.rst __\n== short test summary info ==\nFAILED doc/a.rst::a.rst";
    assert_eq!(named(&cause_of(log)), [("doc/a.rst::a.rst", "")]);
}

#[test]
fn the_first_20_tests_are_named_once_and_briefly() {
    let long = "é".repeat(400);
    let report = |at| format!("--- FAIL: Test{}{long} (0.00s)\n    a_test.go:1: {long}\n", at / 2);
    let cause = cause_of((0..200).map(report).collect::<String>());
    assert_eq!(cause.tests.len(), 20);
    for (at, test) in cause.tests.iter().enumerate() {
        assert!(test.name.starts_with(&format!("Test{at}é")));
        assert!(test.name.chars().count() <= 200 && test.message.chars().count() <= 300);
    }
}

#[test]
fn a_plain_line_has_only_the_visible_text() {
    for (line, expected) in [
        ("\u{feff}2026-04-23T04:08:22.8180462Z   two\r", "  two"),
        ("2026-04-23T04:08:22Z", ""),
        ("2026-04-23T04:08:22.818046Z 01E gitlab", "gitlab"),
        ("2026-04-23 is a date", "2026-04-23 is a date"),
        ("10%\r50%\r\x1b[2Kdone\r\x1b[0K", "done"),
        ("\x1b[1;31mred\x1b(B\x1b[m\t\x1b]8;;http://a\x1b\\link\x1b]8;;\x07\x1b[3", "red\tlink"),
        ("section_start:17:step_script\r\x1b[0K\x1b[36mExecuting", "Executing"),
        ("\x1b[0Ksection_end:17:step_script\r\x1b[0K", ""),
    ] {
        assert_eq!(plain(line), expected);
    }
    assert!(matches!(plain("2026-04-23T04:08:22Z text"), std::borrow::Cow::Borrowed("text")));
}

#[test]
fn a_short_log_is_returned_whole() {
    assert_eq!(cause_of("").excerpt(10), "");
    assert_eq!(cause_of("one\n\n##[error]two\nthree\n").excerpt(23), "one\n\n##[error]two\nthree");
}

#[test]
fn without_errors_the_excerpt_is_the_last_whole_lines() {
    let log = format!("cc -Werror src/error.c\n{}", filler("step", 20_000));
    for size in [2048, 16384] {
        let excerpt = cause_of(&log).excerpt(size);
        assert!(log.ends_with(&format!("{}\n", excerpt.strip_prefix("[…]").unwrap())));
        assert!(excerpt.starts_with("[…]\nstep") && excerpt.len() > size - 40);
    }
}

#[test]
fn a_line_above_the_limit_shows_its_end() {
    let excerpt = cause_of(format!("first\n{}the end", "é".repeat(100_000))).excerpt(2048);
    assert!(excerpt.starts_with("[…]\n…éé") && excerpt.ends_with("éthe end") && excerpt.len() > 2000);
}

#[test]
fn the_excerpt_has_early_errors_and_the_failed_step_but_no_cleanup() {
    let steps =
        format!("{}a.c:1: error: no type\n  int x\n{}the reason\n", filler("get", 9), filler("make", 9000));
    for (step_end, job_end) in [
        ("##[error]Process completed with exit code 2.\n", ""),
        ("  ❌  Failure - Main make\n", ""),
        ("section_end:17:step_script\r\x1b[0K\n", "ERROR: Job failed: exit code 2"),
    ] {
        for count in [200, 9000] {
            let excerpt = cause_of([&steps, step_end, &filler("cleanup failed:", count), job_end].concat())
                .excerpt(2048);
            assert!(
                excerpt.contains("get number 8 of this job\na.c:1: error: no type\n  int x\n"),
                "{excerpt}"
            );
            assert!(excerpt.contains("the reason") && excerpt.ends_with(job_end), "{excerpt}");
            assert!(!excerpt.contains("cleanup"), "{excerpt}");
        }
    }
}

#[test]
fn the_first_and_the_last_failed_step_are_both_quoted() {
    let step = |word| filler(word, 9000) + "##[error]Process completed with exit code 1.\n";
    let excerpt = cause_of(step("make") + &step("upload")).excerpt(2048);
    assert!(excerpt.contains("make number 8990") && excerpt.contains("upload number 8990"), "{excerpt}");
}

#[test]
fn the_retained_bytes_are_bounded() {
    let pieces: [fn(usize) -> String; 5] = [
        |_| "no line end ".repeat(50),
        |_| "\n".repeat(20),
        |at| format!("##[error]error {at} {}\n", "x".repeat(300)),
        |at| format!("--- FAIL: Test{at} (0.00s)\n    a_test.go:1: {}\n", "x".repeat(300)),
        |at| format!("=== RUN   Test{at}\n    a_test.go:1: {}\n", "x".repeat(300)),
    ];
    for piece in pieces {
        let mut reader = CauseReader::default();
        (0..5000).for_each(|at| reader.push(piece(at).as_bytes()));
        let Collector { kept, errors, .. } = &reader.collector;
        for window in
            [errors, &kept.recent, &kept.errors, &kept.first_errors, &kept.first_step, &kept.last_step]
        {
            assert!(window.bytes_from(0) < 140_000);
        }
        assert!(reader.splitter.open.capacity() + reader.scratch.capacity() < 100_000);
        assert!(format!("{:?}", reader.runners).len() < 150_000);
    }
}

#[test]
fn any_bytes_give_an_excerpt_within_its_limit() {
    let texts: String = SAMPLES.iter().map(|(runner, _)| sample(runner, "red")).collect();
    let lines: Vec<_> = std::collections::BTreeSet::from_iter(texts.lines()).into_iter().collect();
    let marks =
        ["\r", "\x1b", "\x1b[", "\x1b]", "##[error]", "2026-04-23T04:08:22Z ", "section_end:1:step_script\r"];
    for seed in 0..300 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut log = Vec::new();
        for _ in 0..rng.usize(..300) {
            let line = lines[rng.usize(..lines.len())].as_bytes();
            match rng.u16(..1000) {
                0..2 => log.extend(line.repeat(rng.usize(..1000))),
                2..100 => log.extend((0..rng.usize(..9)).map(|_| rng.u8(..))),
                100..200 => log.extend(marks[rng.usize(..marks.len())].as_bytes()),
                200..300 => log.extend(&line[..rng.usize(..=line.len())]),
                _ => log.extend([line, b"\n"].concat()),
            }
        }
        let checked = std::panic::catch_unwind(move || {
            let cause = in_pieces(&log, &mut rng);
            assert_eq!(outcome(&cause), outcome(&cause_of(&log)));
            for size in [0, rng.usize(..20), rng.usize(..500), 2048, 16384, usize::MAX] {
                assert!(cause.excerpt(size).len() <= size);
            }
        });
        assert!(checked.is_ok(), "seed {seed}");
    }
}

#[test]
fn a_reader_can_move_between_threads() {
    fn is_send(_: impl Send) {}
    is_send(CauseReader::default());
}
