//! Checks the laws of `docs/reference/laws.md` over generated workflow files. `LAWS_FILES` is the number of
//! files, and `LAWS_FROM` is the first seed. `LAWS_SHRUNK` limits how many files are shrunk for each claim.

mod check;
mod cluster;
mod coverage;
mod faults;
mod generator;
mod signals;
mod world;

use std::collections::BTreeMap;

use check::{check, twin};
use generator::{
    case::{Case, Scenario},
    render::{Style, files},
    setting,
};

/// From this many files on, a search must exercise every law, form and ending.
const FILES_FOR_COVERAGE: u64 = 2_000;

#[test]
fn generated_files_break_no_law() {
    let (from, count) = (setting("LAWS_FROM", 0), setting("LAWS_FILES", 200));
    let mut counts: BTreeMap<String, u64> = coverage::required().into_iter().map(|name| (name, 0)).collect();
    let mut failed: BTreeMap<String, Vec<Case>> = BTreeMap::new();
    for seed in from..from + count {
        let case = Case::generate(seed, Scenario::ALL);
        let findings = check(&case);
        for name in findings.exercised {
            counts.entry(name).and_modify(|count| *count += 1);
        }
        for failure in findings.failures.into_keys() {
            failed.entry(failure).or_default().push(case.clone());
        }
    }
    println!("Of {count} files from seed {from}, this many exercised:");
    counts.iter().for_each(|(name, count)| println!("{count:7} {name}"));
    failed.iter().for_each(|(failure, cases)| report(failure, cases));
    assert!(failed.is_empty(), "broken: {:?}", failed.keys());
    counts.retain(|_, count| *count == 0);
    assert!(count < FILES_FOR_COVERAGE || counts.is_empty(), "never exercised: {:?}", counts.keys());
}

/// Prints each distinct shrunk case once.
fn report(failure: &str, cases: &[Case]) {
    println!("\nBROKEN by {} files: {failure}", cases.len());
    let shrunk = cases
        .iter()
        .take(setting("LAWS_SHRUNK", 12) as usize)
        .map(|case| shrink(case.clone(), |case| check(case).failures.contains_key(failure)));
    for (outline, case) in shrunk.map(|case| (case.to_string(), case)).collect::<BTreeMap<_, _>>() {
        println!(
            "\n# make laws FROM={} FILES=1\n# {outline}\n# {}",
            case.seed,
            check(&case).failures[failure]
        );
        print!("{}", files(&case, Style::PLAIN).join("---\n"));
        if let Some((twin, style)) = twin(&case) {
            print!("---\n# The twin: {}\n{}", twin.root, files(&twin, style).join("---\n"));
        }
    }
}

fn shrink(mut case: Case, fails: impl Fn(&Case) -> bool) -> Case {
    while let Some(simpler) = case.simpler().into_iter().find(&fails) {
        case = simpler;
    }
    case
}

#[test]
fn a_failure_shrinks_to_the_step_that_causes_it() {
    let fails = |case: &Case| case.to_string().contains("Hangs");
    let cases = (0..200).map(|seed| Case::generate(seed, Scenario::ALL));
    let largest = cases.filter(fails).max_by_key(|case| case.root.all().len()).expect("a script hangs");
    assert_eq!(shrink(largest, fails).to_string(), "Alone, Nothing, Queue: Call[Finally](Hangs)");
}
