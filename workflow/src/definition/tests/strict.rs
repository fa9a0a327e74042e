//! Tests the positions of warnings, and what `strict: true` makes of them.

use std::path::Path;

use orc_domain::Rules;

use super::*;
use crate::definition::repository::Files;

/// The calls of `warn_once` and `warn_of_risk` in the release of `strict`. Never raise this number.
const STRICT_CHECKS_MAX: usize = 40;
/// The calls of `warn_since_0_4`. Never raise this number after that release.
const CHECKS_OF_0_4_MAX: usize = 17;
const TWICE: &str = "name: W\nsteps:\n- { run: x, env: { A-B: 1 } }\n- { run: x, env: { A-B: 2 } }\n";
const DROPS: &str = "a shell drops `A-B`: name variables by letters, digits and `_`, no digit first";

fn rendered(compiled: &Compiled) -> Vec<String> {
    compiled.located_warnings.iter().map(|warning| warning.render_as_warning("a.yaml")).collect()
}

#[test]
fn a_warning_is_reported_at_each_position() {
    let found = compiled(TWICE);
    assert_eq!(rendered(&found), [3, 4].map(|line| format!("a.yaml:{line}:20 warning: {DROPS}")));
    assert_eq!(found.warnings, [0, 1].map(|step| format!("/steps/{step}/env/A-B: {DROPS}")));
    let many = compiled(&workflow(&"- { run: x, env: { A-B: 1 } }\n".repeat(150))).warnings;
    assert_eq!((many.len(), many[100].as_str()), (101, "/: further warnings are not shown"));
}

#[test]
fn warnings_are_errors_in_a_strict_file_until_it_is_stored() {
    let (text, config) = (format!("{TWICE}strict: true"), ClusterConfig::default());
    let expected = format!("a:3:20 error: {DROPS} [strict]\na:4:20 error: {DROPS} [strict]\n2 errors\n");
    assert_eq!(compile(&text).unwrap_err().render("a"), expected);
    assert_eq!(Compiler::new(&config).under(Rules::V0).stored(&text).unwrap().warnings.len(), 2);
    assert_eq!(compiled(&format!("{TWICE}strict: false")).warnings.len(), 2);
}

#[test]
fn strict_and_a_computed_matrix_wait_until_every_node_can_read_them() {
    for steps in ["- { run: x }\nstrict: true", "- { run: x, matrix: { v: '${{ [1] }}' } }"] {
        let text = workflow(steps);
        let errors = Compiler::new(&ClusterConfig::default()).under(Rules::V5).text(&text).unwrap_err();
        assert!(errors.to_string().contains("orc cluster upgrade"), "{errors}");
    }
}

#[test]
fn a_release_enforces_the_checks_up_to_it() {
    let config = ClusterConfig::default();
    let text = |strict: &str| workflow(&format!("- run: \"make && echo ok\\nls\"\nstrict: {strict}"));
    for strict in ["true", "0.3", "'0.3.0'"] {
        assert_eq!(compiled(&text(strict)).warnings.len(), 1, "{strict}");
        assert!(compile(&format!("{TWICE}strict: {strict}")).is_err(), "{strict}");
    }
    for strict in ["0.4", "'0.4'", "0.4.2"] {
        assert!(compile(&text(strict)).unwrap_err().render("a").contains("`&&` follows it"), "{strict}");
        assert!(compile(&format!("{TWICE}strict: {strict}")).is_err(), "{strict}");
        assert_eq!(Compiler::new(&config).stored(&text(strict)).unwrap().warnings.len(), 1);
    }
    for strict in ["0.40", "0.5", "1", "latest", "0.4.x"] {
        assert!(
            compile(&text(strict)).unwrap_err().to_string().contains("knows \"0.3\" and \"0.4\""),
            "{strict}"
        );
    }
    let errors = Compiler::new(&config).under(Rules::V6).text(&text("0.3")).unwrap_err();
    assert!(errors.to_string().contains("orc cluster upgrade"), "{errors}");
}

#[test]
fn the_main_file_decides_for_the_files_that_it_uses() {
    let with = |top: &str, used: &str| {
        let main = format!("name: CI\n{top}\nsteps: [{{ uses: ./b.yaml }}]");
        let files: Files = [(".orc/a.yaml", main.as_str()), (".orc/b.yaml", used)]
            .into_iter()
            .map(|(path, text)| (path.to_owned(), Some(text.as_bytes().to_vec())))
            .collect();
        let found = Compiler::new(&ClusterConfig::default()).repository_file(".orc/a.yaml", &files);
        found.map_or_else(|errors| errors.render("a.yaml"), |compiled| rendered(&compiled).concat())
    };
    assert!(with("", TWICE).starts_with(".orc/b.yaml:3:20 warning: a shell drops"));
    assert!(with("strict: true", TWICE).starts_with(".orc/b.yaml:3:20 error: a shell drops"));
    let strict = "strict: true\nsteps: [{ run: x }]";
    assert!(with("", strict).starts_with(".orc/b.yaml:1:9 warning: only the main file"));
    assert_eq!([with("strict: true", strict), with("strict: false", strict)], ["", ""]);
}

#[test]
fn a_strict_step_with_a_report_needs_a_worker_that_fails_it() {
    for is_strict in [true, false] {
        let text = format!("- {{ run: x, reports: {{ junit: a.xml }} }}\nstrict: {is_strict}");
        let step = &steps(&text)[0];
        assert_eq!(step.labels.contains_key("orc.reports.strict"), is_strict);
        assert_eq!(task(step).1["orc.setup"]["strictReports"] == true, is_strict);
    }
}

#[test]
fn no_check_joins_those_that_make_a_strict_file_invalid() {
    fn count(path: &Path, call: &str) -> usize {
        if path.ends_with("tests") {
            return 0;
        }
        if path.is_dir() {
            return std::fs::read_dir(path).unwrap().map(|entry| count(&entry.unwrap().path(), call)).sum();
        }
        let text = std::fs::read_to_string(path).unwrap_or_default();
        text.matches(call).count()
    }
    let count = |call: &str| count(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), call);
    for (calls, calls_max) in [
        (count(".warn_once(") + count(".warn_of_risk("), STRICT_CHECKS_MAX),
        (count(".warn_since_0_4("), CHECKS_OF_0_4_MAX),
    ] {
        assert!((10..=calls_max).contains(&calls), "{calls} calls: a new check must use `Report::advise`");
    }
}

#[test]
fn a_guess_about_the_intention_is_no_error_in_a_strict_file() {
    for steps in [
        "- { action: repo.commit }",
        "- { run: 'echo $CI_COMMIT_SHA' }",
        "- { run: x, if: inputs.a != null }\ntriggers: {}\ninputs: { a: { type: string, default: b } }",
        "- { run: \"./load &\\nsleep 60\" }",
        "- { run: set -o pipefail, shell: sh, image: alpine }",
        "- { run: echo A=2 >> $ORC_ENV }\n- { run: x, if: env.A == '1' }\nenv: { A: '1' }",
        "- { stop: { as: completed, outputs: { file: inputs.txt } } }",
    ] {
        let warnings = compiled(&format!("{}\nstrict: 0.4\ncheckout: true", workflow(steps))).warnings;
        assert_eq!(warnings.len(), 1, "{steps}: {warnings:?}");
    }
}

/// Never edit these files to make the test pass.
#[test]
fn strict_files_of_the_first_release_stay_valid() {
    for steps in [
        "- { run: npm ci }\n- { run: npm test | tee log, reports: { junit: junit.xml }, timeout: 10m }",
        "- { id: a, run: make }\n- { id: b, needs: [a], if: git.branch == 'main', run: ./deploy.sh }",
        "- { matrix: { node: [20, 22] }, image: 'node:${{ matrix.node }}', run: npm test }",
        "- { http: { url: 'https://chat.test/', method: PURGE, body: { text: '${{ git.sha }}' } } }",
        "- { action: repo.of_my_own_worker }",
    ] {
        compiled(&format!("{}\nstrict: true\ntriggers: {{ push: {{}} }}", workflow(steps)));
    }
}
