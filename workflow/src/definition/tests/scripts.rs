//! Tests of how scripts are compiled, including the choice of shell and stopping at the first failed command.

use orc_domain::DefinitionId;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{compiled, steps, task};

/// Checks that a script compiles to the expected task config, ignoring the environment.
fn check(fields: &Value, expected: &Value) {
    let mut step = fields.clone();
    step["id"] = json!("a");
    assert_eq!(&task(&steps(&format!("- {step}\n"))[0]).1, expected, "of {fields}");
}

#[test]
fn a_script_stops_at_the_first_command_that_fails() {
    check(&json!({"run": "a\nb"}), &json!({"script": "set -e; a\nb"}));
    check(&json!({"type": "run", "config": {"script": "a"}}), &json!({"script": "set -e; a"}));
    let of_task = json!({"action": "run", "config": {"action": "run", "script": "a"}});
    check(&of_task, &json!({"action": "run", "script": "set -e; a"}));
    let all = steps(
        "- { id: a, foreach: { items: [1] }, run: x, compensate: { run: y } }\n- { id: b, parallel: [{ id: c, run: z }] }\n",
    );
    assert_eq!(task(&all[1]).1, json!({"script": "set -e; z"}));
}

#[test]
fn shell_options_decide_whether_a_script_stops() {
    for (shell, program, options) in [
        ("sh", "sh", "set -e; "),
        ("/bin/sh", "sh", "set -e; "),
        ("bash", "bash", "set -eo pipefail; "),
        ("/usr/bin/env  bash", "bash", "set -eo pipefail; "),
        ("bash -eux", "bash", "set -eux; "),
        ("sh -x", "sh", "set -x; "),
        ("python3", "python3", ""),
    ] {
        let expected = json!({"script": format!("{options}a"), "shell": program});
        check(&json!({"run": "a", "shell": shell}), &expected);
    }
    let others =
        ["python", "bash {0}", "bash -l", "sh -", "python3 -u", "zsh", "/opt/bin/bash", "pwsh -File {0}"];
    for shell in others.into_iter().chain(["${{ inputs.shell }}"]) {
        let expected = json!({"script": "a", "shell": shell, "errexit": true});
        check(&json!({"run": "a", "shell": shell}), &expected);
    }
}

#[test]
fn the_first_line_names_the_program_unless_the_step_does() {
    for (line, program, options) in [
        ("#!/bin/sh", "sh", "set -e; "),
        ("#! /usr/bin/env bash ", "bash", "set -eo pipefail; "),
        ("#!/bin/bash -ex", "bash", "set -ex; "),
        ("#!/usr/bin/python3", "python3", ""),
    ] {
        let expected = json!({"script": format!("{options}{line}\na"), "shell": program});
        check(&json!({"run": format!("{line}\na")}), &expected);
    }
    let node = "#!/usr/bin/env node\na";
    check(&json!({"run": node}), &json!({"script": node, "shell": "/usr/bin/env node", "errexit": true}));
    check(&json!({"run": node, "shell": "python3"}), &json!({"script": node, "shell": "python3"}));
    check(&json!({"run": "#!\na"}), &json!({"script": "set -e; #!\na"}));
}

/// Older releases computed a definition's id from its text alone. The same text now compiles to scripts that
/// stop at the first failure, so the definition must get a different id.
#[test]
fn a_stored_workflow_changes_when_it_is_applied_again() {
    let is_its_text = |text: &str| {
        let definition = compiled(text).definition;
        let digest = Sha256::digest(definition.source.as_str());
        definition.id == DefinitionId(std::array::from_fn(|byte| digest[byte]))
    };
    assert!(is_its_text("name: W\ntimeout: 1h\nsteps: [{ id: a }]"));
    assert!(!is_its_text("name: W\ntimeout: 1h\nsteps: [{ id: a, run: x }]"));
    assert!(!is_its_text("name: W\ntimeout: 1h\nsteps: [{ id: a }]\nfinally: [{ run: x }]"));
    assert!(!is_its_text("name: W\nsteps: [{ id: a }]"), "the default time limit excludes waiting");
}

#[test]
fn scripts_inherit_shell_and_workdir_from_defaults() {
    let text = "name: W\ninputs: { d: string }\ndefaults: { shell: bash, workdir: '${{ inputs.d }}' }\n\
                templates: { t: { steps: [run: x] } }\n\
                steps: [run: x, { run: x, shell: sh, workdir: own }, run: '#!/bin/zsh', uses: t]";
    assert_eq!(super::schema::mistakes(text), [""; 0]);
    let definition = super::compiled(text).definition;
    for (step, expected) in [
        (&definition.steps[0], ["bash", "${{ inputs.d }}"]),
        (&definition.steps[1], ["sh", "own"]),
        (&definition.steps[2], ["/bin/zsh", "${{ inputs.d }}"]),
        (&definition.block(1)[0], ["bash", "${{ ^inputs.d }}"]),
    ] {
        let (_, config, templated) = super::task(step);
        assert_eq!([&config["shell"], &config["workdir"]], expected);
        assert_eq!(templated, expected[1] != "own");
    }
}
