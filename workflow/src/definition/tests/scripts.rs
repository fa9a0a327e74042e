//! Tests of how scripts are compiled, including the choice of shell and stopping at the first failed command.

use orc_domain::DefinitionId;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{compiled, repositories::file, steps, task};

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

/// Runs a repository's script as a worker does, with only these programs. Returns its success and its output.
fn outcome(top: &str, step: &Value, programs: &[&str]) -> (bool, String) {
    let fields = step.to_string();
    let compiled = file(top, &fields[1..fields.len() - 1]).unwrap();
    let config = task(&compiled.definition.steps[0]).1;
    let folder = std::env::temp_dir().join(format!("orc-shell-{}", uuid::Uuid::new_v4()));
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("script"), config["script"].as_str().unwrap()).unwrap();
    for program in programs {
        std::os::unix::fs::symlink(format!("/bin/{program}"), folder.join(program)).unwrap();
    }
    let mut command = std::process::Command::new("/bin/sh");
    command.arg("-c").arg(format!("{} ./script 'an argument'", config["shell"].as_str().unwrap()));
    let output = command.current_dir(&folder).env("PATH", &folder).output().unwrap();
    std::fs::remove_dir_all(&folder).unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_script_of_a_repository_runs_in_bash_and_keeps_the_result_of_dash() {
    for (script, passes, printed) in [
        ("if [[ -f script ]]; then exit 1; fi", false, ""),
        ("false &> log", false, ""),
        ("all=(a b); set -euo pipefail; echo ${all[1]} $LINENO \"$1\"", true, "b 1 an argument\n"),
        (r"echo 'a\tb'; echo -n c", true, "a\tb\nc"),
        ("alias say=echo\nsay a", true, "a\n"),
        ("a=$(false; echo on); echo $a", false, ""),
        ("false | true", true, ""),
    ] {
        let found = outcome("", &json!({ "run": script }), &["sh", "bash"]);
        assert_eq!(found, (passes, printed.to_owned()), "{script}");
    }
}

#[test]
fn a_script_for_dash_stays_in_sh_or_gets_a_warning() {
    for (script, is_in_bash, warning) in [
        ("UID=$(id -u) docker compose up", false, ""),
        ("export A=$(id -g) GROUPS=a; id", false, ""),
        ("while read -r NAME UID; do :; done", false, ""),
        (r#"echo "\33[1m" '\u00e9'"#, false, ""),
        ("aws --query [].{a:a,b:b} | grep -E [0-9]{1,3}", false, ""),
        ("A=1 docker build --build-arg UID=$(id -u) .; export UID; id", true, ""),
        (r"echo $A | sed 's/(a)/\1/'; echo -e '\x41' '{a,b}' ${A:-a,b}", true, ""),
        ("[[ -f a ]]; mkdir {a,b}", true, ""),
        ("mkdir {a,b}", true, "Bash expands `{a,b}`"),
        ("UID=1; [[ -f a ]]", true, "set `UID`"),
        ("UID=1; echo ${A:0:7}", true, "set `UID`"),
        ("UID=1; cat <<END\nEND\n[[ -f a ]]", true, "set `UID`"),
    ] {
        let compiled = file("", &format!("run: {}", json!(script))).unwrap();
        assert_eq!(task(&compiled.definition.steps[0]).1["shell"].is_string(), is_in_bash, "{script}");
        let warnings = compiled.warnings.concat();
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{script}: {warnings}"
        );
    }
    assert!(file("strict: true", "run: 'mkdir {a,b}'").unwrap().warnings.is_empty());
}

#[test]
fn a_script_runs_in_sh_where_there_is_no_bash() {
    for top in ["", "strict: true"] {
        let step = json!({ "run": "echo \"$1\"; false; echo on" });
        assert_eq!(outcome(top, &step, &["sh"]), (false, "an argument\n".to_owned()));
    }
}

#[test]
fn a_strict_file_gets_pipefail_where_the_shell_has_it() {
    let outcome = |step: Value| outcome("strict: true", &step, &["sh", "bash"]);
    assert_eq!(outcome(json!({ "run": "echo a; false | true" })), (false, "a\n".to_owned()));
    assert_eq!(outcome(json!({ "run": "echo a", "shell": "sh" })), (true, "a\n".to_owned()));
}

#[test]
fn checks_and_services_get_the_shell_of_scripts_unless_the_author_chooses() {
    let config = |step: &str| task(&file("", step).unwrap().definition.steps[0]).1;
    let script = config("run: x, services: { web: { run: y } }");
    assert!(script["shell"].as_str().unwrap().contains("bash"));
    assert_eq!(script["orc.setup"]["serviceGroups"][0]["processes"]["web"]["shell"], script["shell"]);
    assert_eq!(config("agent: { provider: p, prompt: p, check: x }")["check"]["shell"], script["shell"]);
    assert_eq!(config("run: x, shell: sh")["shell"], "sh");
}

#[test]
fn an_unnamed_step_of_a_repository_is_named_after_its_first_command() {
    let long = "é".repeat(61);
    let steps = json!([{ "run": "#!/bin/sh\nset -u\n\n make test\nb" }, { "run": long }, { "run": "# a" }]);
    let definition =
        compiled(&json!({ "name": "W", "checkout": true, "steps": steps }).to_string()).definition;
    let names: Vec<String> =
        definition.steps.iter().map(|step| format!("{} {}", step.id, step.name)).collect();
    assert_eq!(names, ["step_1 make test", &format!("step_2 {}…", "é".repeat(60)), "step_3 Step 3"]);
}
