//! Warnings about valid files whose run would pass, or fail, for another reason than their author expects.

use super::habits::{REPOSITORY, check, check_field};

#[test]
fn tests_whose_failure_is_excused_get_a_warning() {
    check_field(
        REPOSITORY,
        "run",
        &[
            ("npm test || echo 'Tests failed'", "although `npm test` fails"),
            ("pytest -q || true\nmake docs", "although `pytest` fails"),
            ("pytest || { echo red; exit 1; }", ""),
            ("pytest || echo red && exit 1", ""),
            ("pytest || echo red=true >> \"$ORC_OUTPUT\"", ""),
            ("rm old || true", ""),
        ],
    );
    check(REPOSITORY, &[("- { run: pytest || true, reports: { junit: a.xml } }", "")]);
}

#[test]
fn a_folder_that_an_earlier_script_has_entered_is_named() {
    let after = |step: &str| format!("- run: cd web && npm ci\n- {step}");
    check(
        REPOSITORY,
        &[
            (&after("run: npm run bundle"), "`workdir: web`"),
            (&after("{ run: npm run bundle, workdir: web }"), ""),
            (&after("run: npm run bundle --prefix web"), ""),
            (&after("run: cd web && npm run bundle"), ""),
            (&after("run: npm ci"), ""),
            (&format!("- run: npm ci\n{}", after("run: npm run bundle")), ""),
        ],
    );
}

#[test]
fn a_cleanup_that_a_failure_would_skip_gets_a_warning() {
    let after = |step: &str| format!("- {{ id: up, run: docker compose up -d }}\n{step}");
    check(
        "checkout: true\ntimeout: 90m",
        &[
            (&after("- { id: down, run: docker compose down -v }"), "`finally`"),
            (&after("- { id: down, run: docker compose down -v, if: always() }"), ""),
            (&after("finally: [{ run: docker compose down -v }]"), ""),
            ("- { id: down, run: docker compose down -v }", ""),
        ],
    );
}

#[test]
fn a_variable_that_does_not_reach_its_program_gets_a_warning() {
    check_field(
        "checkout: true\nenv: { STAGE: live, OWN_TOKEN: a }",
        "run",
        &[
            ("curl -d '{\"text\": \"On $STAGE\"}' \"$URL\"", "`$STAGE` stays text"),
            ("echo 'Built $ORC_GIT_SHA'", "`$ORC_GIT_SHA` stays text"),
            ("echo 'cd $STAGE' >> start.sh; sh -c 'echo $STAGE'; echo \\$STAGE 'costs $USD'", ""),
            ("./upload --token \"$UPLOAD_TOKEN\"", "secrets.UPLOAD_TOKEN"),
            ("./upload \"${UPLOAD_TOKEN:?}\" \"$OWN_TOKEN\" \"$ORC_TOKEN\"", ""),
            ("echo $CI_COMMIT_SHORT_SHA", "`${ORC_GIT_SHA:0:8}`"),
        ],
    );
}

#[test]
fn a_parent_commit_that_the_checkout_lacks_gets_a_warning() {
    let compares = "if git diff --quiet HEAD~1 -- src; then exit 0; fi";
    check_field(
        REPOSITORY,
        "run",
        &[
            (compares, "knows no parent"),
            ("git rev-parse HEAD^{tree}", ""),
            ("git commit -am wip\ngit diff HEAD^", ""),
        ],
    );
    check_field("checkout: { depth: 2 }", "run", &[(compares, "")]);
}

#[test]
fn a_deployment_that_nothing_holds_back_gets_a_warning() {
    let deploy = |fields: &str| format!("- {{ id: deploy, run: ./deploy.sh, effects: true, {fields} }}");
    let for_requests = "checkout: true\ntriggers: { pullRequest: {} }";
    check(for_requests, &[(&deploy(""), "each pull request"), (&deploy("if: git.branch == 'main'"), "")]);
    let beside_tests = |own: &str, of_tests: &str| {
        format!("{}\n- {{ id: test, run: npm test, needs: {of_tests} }}", deploy(&format!("needs: {own}")))
    };
    check(
        REPOSITORY,
        &[
            (&beside_tests("a", "a"), "add `test` to its `needs`"),
            (&beside_tests("test", "a"), ""),
            (&beside_tests("a", "deploy"), ""),
        ],
    );
}

#[test]
fn a_setting_that_cannot_have_its_effect_gets_a_warning() {
    let cache = |fields: &str| format!("- {{ run: x, cache: {{ paths: [web/node_modules], {fields} }} }}");
    let matrix = |version: &str| {
        format!(
            "- {{ id: b, run: x, workspace: true, matrix: {{ node: [24, 26] }}, tools: {{ node: '{version}' }} }}"
        )
    };
    check(
        REPOSITORY,
        &[
            (&cache("key: modules"), "`keyFiles: [package-lock.json]`"),
            (&cache("key: modules, keyFiles: [yarn.lock]"), ""),
            (&cache("key: '${{ git.sha }}'"), ""),
            (&matrix("26"), "`${{ matrix.node }}`"),
            (&matrix("${{ matrix.node }}"), ""),
        ],
    );
    for (schedule, part) in [("* 2 * * *", "`0 2 * * *`"), ("* 9-17 * * *", ""), ("* * * * *", "")] {
        check(&format!("triggers: {{ cron: [{{ schedule: '{schedule}' }}] }}"), &[("", part)]);
    }
}

#[test]
fn an_expression_that_the_author_did_not_mean_is_explained() {
    check_field(
        REPOSITORY,
        "if",
        &[
            ("steps.a.outputs.image-tag == 'a'", "`-tag` is a subtraction"),
            ("trigger.event == 'pullRequest'", "write `pull_request`"),
            ("trigger.event == 'pull_request'", ""),
            ("git.branch == 'main' || 'staging'", "`git.branch in ['main', 'staging']`"),
        ],
    );
}

#[test]
fn the_address_of_a_failed_job_of_the_host_is_a_known_name() {
    let top = "checkout: true\ntriggers: { failure: { file: .github/workflows/ci.yml } }";
    check(top, &[("- { run: x, env: { URL: '${{ trigger.failure.url }}' } }", "")]);
}

#[test]
fn a_report_at_another_path_gets_a_warning() {
    let step = |script: &str, path: &str| format!("- {{ run: '{script}', reports: {{ junit: '{path}' }} }}");
    check(
        REPOSITORY,
        &[
            (&step("pytest --junitxml=out/junit.xml", "junit.xml"), "`out/junit.xml`"),
            (&step("pytest --junitxml ./junit.xml", "junit.xml"), ""),
            (&step("pytest --junitxml=out/junit.xml", "out/*.xml"), ""),
            (&step("pytest --junitxml=a.xml; mv a.xml junit.xml", "junit.xml"), ""),
            (&step("cd api; pytest --junitxml=junit.xml", "api/junit.xml"), ""),
        ],
    );
}
