//! Tests the warnings about built-in actions, and that the schema and the manual describe the same arguments.

use orc_internal::actions::{ALL, HTTP};

use super::{repositories::file, *};

#[test]
fn a_mistake_in_a_built_in_action_gets_a_warning_that_names_the_right_form() {
    let cases: [(&str, &[&str]); 18] = [
        ("http: { url: u, method: post, timeout: 5s, maxBytes: 9, expect: [200], x-note: 1 }", &[]),
        ("http: { url: u, method: PROPFIND, expect: '${{ [200] }}' }", &[]),
        ("http: { url: u, json: { a: 1 } }", &["write `body`"]),
        ("http: { url: u, header: {}, expectStatus: 200 }", &["did you mean `headers`?", "write `expect`"]),
        ("http: { url: u, method: PSOT, expect: 200 }", &["did you mean `POST`?", "a list of status codes"]),
        ("action: http, with: { url: u, zebra: 1 }", &["allowed here: body, expect"]),
        ("config: { action: http, url: u }", &[]),
        ("action: repo.pullrequest", &["did you mean `repo.pull_request`?"]),
        ("action: repo.synchronize", &["none of the built-in actions"]),
        ("action: jira.comment", &[]),
        ("action: repo.get_issue", &[]),
        ("action: repo.land", &["needs the argument `change`, or the trigger `comment`"]),
        ("action: repo.comment", &["needs the argument `body`"]),
        ("action: repo.comment, with: { body: a, issue: '7', pullRequest: null }", &["a whole number"]),
        (
            "action: repo.merge, with: { aproval: 1, method: octopus }",
            &[
                "needs the argument `approval`",
                "did you mean `approval`?",
                "one of fastForward, merge, squash",
            ],
        ),
        ("action: repo.merge, with: { approval: { approved: true } }", &["without a person's decision"]),
        ("name: Test", &["does nothing"]),
        ("action: echo", &[]),
    ];
    for (step, expected) in cases {
        let warnings = file("", step).unwrap().warnings;
        let has_all = expected.iter().all(|part| warnings.concat().contains(part));
        assert!(has_all && warnings.len() == expected.len(), "{step}: {warnings:?}");
    }
    assert_eq!(compiled(&workflow("- { name: Test }")).warnings, [""; 0], "programs make such steps");
}

#[test]
fn a_landing_waits_for_days_and_survives_the_closing_of_its_issue() {
    let landing = "action: repo.land, with: { change: {} }";
    let (hour, month) = (Duration::from_hours(1), Duration::from_hours(30 * 24));
    for (top, step, of_run, of_step) in [
        ("", landing.to_owned(), month, month),
        ("", format!("{landing}, timeout: 1h"), month, hour),
        ("timeout: 1h", landing.to_owned(), hour, month),
    ] {
        let definition = file(top, &step).unwrap().definition;
        assert_eq!((definition.timeout.as_secs(), definition.steps[0].timeout), (of_run.as_secs(), of_step));
        assert!(definition.steps[0].options.is_uninterruptible);
    }
}

#[test]
fn the_schema_and_the_manual_list_the_arguments_of_each_action() {
    let schema: Value = serde_json::from_str(crate::definition::SCHEMA).unwrap();
    let step = &schema["$defs"]["stepFields"];
    let page = |path: &str| {
        std::fs::read_to_string(format!("{}/../docs/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    };
    let (reference, changes) = (page("reference/workflow-file.md"), page("agents/changes.md"));
    for action in ALL {
        let (name, mut names) = (action.name, action.argument_names());
        let described = if name == HTTP {
            let fields = step["properties"]["http"]["oneOf"][1]["properties"].as_object().unwrap();
            let mut fields: Vec<&str> = fields.keys().map(String::as_str).collect();
            fields.sort_unstable();
            names.sort_unstable();
            assert_eq!(fields, names);
            reference.split("\n### ").find(|section| section.starts_with("HTTP request"))
        } else {
            let mut rules = step["allOf"].as_array().unwrap().iter();
            let rule = rules.find(|rule| rule["if"]["properties"]["action"]["const"] == name).expect(name);
            let required = &names[..action.required_count];
            let expected = json!({ "propertyNames": { "enum": names }, "required": required });
            assert_eq!(rule["then"]["properties"]["with"], expected);
            changes.lines().find(|line| line.starts_with(&format!("| `{name}` |")))
        };
        for argument in names {
            assert!(described.expect(name).contains(&format!("`{argument}`")), "{name}: {argument}");
        }
    }
}
