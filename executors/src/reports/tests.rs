//! Tests the reading of reports. pytest, jest-junit and nextest wrote the files in `samples/`.

use std::fs;
use std::path::Path;

use super::*;

const SECRET: &str = "correct&horse-battery";

fn select(folder: &Path) -> Selection {
    let selection = Selection::new(File::open(folder).unwrap(), &["*.xml".to_owned()]).unwrap();
    selection.following_links(folder.to_owned())
}

fn summarize(folder: &Path, old: &OldReports) -> Summary {
    let credentials = [("KEY".to_owned(), SECRET.to_owned())];
    let redaction = Redaction::with_credentials(&crate::tests::context().0, &credentials);
    Summary::read(&select(folder), old, &redaction, &|| false).unwrap()
}

fn read(xml: &str) -> Summary {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.xml"), xml).unwrap();
    summarize(folder.path(), &OldReports::default())
}

/// Each failure is a name and a part of its message.
fn check(xml: &str, total: u32, skipped: u32, failures: &[(&str, &str)]) {
    let report = read(xml).report.unwrap();
    assert_eq!((report.total, report.skipped, report.failed as usize), (total, skipped, failures.len()));
    for (index, (name, message)) in failures.iter().enumerate() {
        let found = &report.failures[index];
        assert!(found.name == *name && found.message.contains(message), "{found:?}");
    }
}

#[test]
fn a_report_of_pytest_is_read() {
    let failures = [
        ("tests.test_broken", "ZeroDivisionError"),
        ("tests.test_cart.TestTotal::test_name[<b>&]", "assert '<b>&' == 'ä'\n"),
        ("tests.test_cart::test_teardown", "\"OSError: no database\""),
        ("tests.test_cart::test_twice", "assert 1 == 2"),
    ];
    check(include_str!("samples/pytest.xml"), 7, 2, &failures);
}

#[test]
fn a_report_of_jest_is_read() {
    let failures = [("cart adds <b> & more", "Expected: 2\nReceived: 1"), ("throws", "Error: no \"db\"")];
    check(include_str!("samples/jest.xml"), 4, 1, &failures);
}

#[test]
fn a_report_of_nextest_is_read_and_its_flaky_test_has_passed() {
    check(include_str!("samples/nextest.xml"), 3, 0, &[("shop::cart::adds", "left: 1\n right: 2")]);
}

#[test]
fn a_disabled_test_counts_as_skipped() {
    let cases = ["disabled", "notrun", "run"].map(|status| format!("<testcase name='a' status='{status}'/>"));
    check(&format!("<testsuite>{}</testsuite>", cases.concat()), 3, 2, &[]);
}

#[test]
fn an_error_after_a_failure_of_the_same_name_is_kept() {
    let xml = "<testsuite><testcase><failure message='one'/></testcase>
        <testcase><error message='two'/></testcase></testsuite>";
    check(xml, 2, 0, &[("", "one"), ("", "two")]);
}

#[test]
fn a_failure_of_go_has_its_output_as_the_message() {
    let xml = "<testsuite><testcase name='a'><failure message='Failed'>got 1</failure></testcase>
        <testcase name='b'><error message='Build error'>undefined: x</error></testcase>
        <testcase name='c'><failure message='Failed'/></testcase></testsuite>";
    check(xml, 3, 0, &[("a", "got 1"), ("b", "undefined: x"), ("c", "Failed")]);
}

#[test]
fn a_malformed_report_gives_a_warning_and_no_tests() {
    for (xml, reason) in [
        ("", "not a JUnit file"),
        ("<html><testsuite/></html>", "not a JUnit file"),
        ("<testsuite><testcase name='a'><failure/></testcase>", "ends inside"),
        ("<testsuite></testcase>", "not valid XML"),
        ("<!DOCTYPE a [<!ENTITY b 'c'>]><testsuite><testcase name='&b;'/></testsuite>", "not valid XML"),
        (&"<testsuite>".repeat(101), "levels"),
    ] {
        let Summary { report, warnings, .. } = read(xml);
        assert!(report.is_none() && warnings[0].contains(reason), "{xml}: {warnings:?}");
    }
}

#[test]
fn old_oversized_and_outside_files_are_left_out() {
    let (folder, outside) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let (folder, xml) = (folder.path(), include_str!("samples/jest.xml"));
    fs::write(folder.join("old.xml"), xml).unwrap();
    let old = OldReports::find(&select(folder), &|| false).unwrap();
    for path in [folder.join("a.xml"), folder.join("b.xml"), outside.path().to_owned()] {
        fs::write(path, xml).unwrap();
    }
    std::os::unix::fs::symlink(outside.path(), folder.join("link.xml")).unwrap();
    File::create(folder.join("large.xml")).unwrap().set_len(BYTES_MAX + 1).unwrap();
    let summary = summarize(folder, &old);
    assert_eq!((summary.report.unwrap().total, summary.warnings.len()), (8, 2));
}

#[test]
fn failures_are_bounded_plain_and_without_secrets() {
    let message = format!("{}{SECRET}{}", " x".repeat(245), " y".repeat(99));
    let case = format!("<testcase name='a&#10;&#27;[2J'><failure><![CDATA[{message}]]></failure></testcase>");
    let report = read(&format!("\u{feff}<testsuite>{}</testsuite>", case.repeat(30))).report.unwrap();
    assert_eq!(report.headline().unwrap(), "a  [2J and 29 more tests");
    assert_eq!(report.failures.len(), FAILURES_MAX);
    assert!(report.failures[0].message.ends_with("x*** y y y y…"), "{:?}", report.failures[0]);
}
