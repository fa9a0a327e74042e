//! Warnings about the placeholders, variables and patterns of other systems, which would leave a run green.

use super::{outputs::check, *};

#[test]
fn a_known_name_in_other_brackets_stays_text() {
    check(&[
        ("- { run: x, env: { A: '{{ git.sha }}' } }", "`{{ git.sha }}` stays text: write `${{ git.sha }}`"),
        ("- { run: x, env: { A: 'v${git.sha}' } }", "`${git.sha}` stays text"),
        ("- { run: x, image: 'a:$(inputs.tag)' }", "`$(inputs.tag)` stays text"),
        (
            "- agent: { provider: p, prompt: 'Fix {{trigger.issue.title}}' }",
            "write `${{ trigger.issue.title }}`",
        ),
        ("- run: echo {{ git.sha }}", "is no expression: write `env:"),
        ("- { run: x, env: { A: '${{ git.sha }}', B: '$${{ git.sha }}' } }", ""),
        ("- { run: x, env: { A: \"${{ '{{ git.sha }}' }}\", B: \"${{ '${git.sha}' }}\" } }", ""),
        ("- { run: x, env: { A: '{{ .Values.a }} {{ user.name }} {{ git.config }} {{' } }", ""),
        ("- { run: x, env: { A: \"${{ 'x {{ git.sha }}' }}\" } }", ""),
        (
            "- agent:\n    provider: p\n    prompt: Fix issue #${{ git.pr }} now",
            "YAML takes `#${{ git.pr }} now` for a comment",
        ),
        ("- agent:\n    provider: p\n    prompt: Fix it # 2 rounds", ""),
        ("- { run: x, description: 'not {{ git.sha }}' }", ""),
    ]);
}

#[test]
fn a_variable_outside_of_a_script_stays_text() {
    check(&[
        ("- { run: x, env: { T: $DEPLOY_TOKEN } }", "such as `${{ secrets.DEPLOY_TOKEN }}`"),
        ("- { run: x, env: { T: 'Bearer ${KEY}' } }\nsecrets: [KEY]", "write `${{ secrets.KEY }}`"),
        ("- { run: x, env: { PRICE: $5, HASH: $2y$10$ABC, FORMAT: $name } }", ""),
        ("- http: { url: u, headers: { Authorization: Bearer $TOKEN } }", "no shell reads it"),
        ("- http: 'https://a.test/$ORC_GIT_SHA'", "write `${{ git.sha }}`"),
        ("- { run: x, image: node:$NODE }\nenv: { NODE: '22' }", "write `${{ env.NODE }}`"),
        ("- http: 'https://a.test/?$filter=a'", ""),
        ("- { action: f, with: { url: $BASE } }", ""),
    ]);
}

#[test]
fn a_variable_that_nothing_sets_is_empty() {
    check(&[
        ("- run: echo $ORC_GIT_COMMIT", "`$ORC_GIT_COMMIT` is empty here: use `$ORC_GIT_SHA`"),
        ("- run: echo $CI_COMMIT_SHA", "use `$ORC_GIT_SHA`"),
        ("- run: echo $CI_PIPELINE_SOURCE", "belongs to another system"),
        ("- run: echo a=1 >> $ORC_OUTPUTS", "did you mean `ORC_OUTPUT`?"),
        ("- run: echo $ORC_ZEBRA", "no worker sets it"),
        ("- run: echo $ORC_GIT_SHA $ORC_RUN_ID $ORC_SERVICE_DB_PORT $HOME $OF_THE_IMAGE", ""),
        ("- run: echo ${CI_COMMIT_SHA:-} ${BUILD_NUMBER:?} '$GIT_COMMIT'", ""),
        ("- { run: echo $CI_COMMIT_SHA, env: { CI_COMMIT_SHA: '${{ git.sha }}' } }", ""),
        (
            "- run: echo $NPM_TOKEN\nsecrets: [NPM_TOKEN]",
            "write `env: { NPM_TOKEN: \"${{ secrets.NPM_TOKEN }}\" }`",
        ),
        ("- run: echo $VERSION\ninputs: { version: string }\ntriggers: {}", "${{ inputs.version }}"),
        ("- { run: echo $node, matrix: { node: [20] } }", "${{ matrix.node }}"),
        ("- run: export V=1; make\n- run: echo $V", "each script has its own shell"),
        ("- run: V=$(git describe --tags); make\n- run: echo $V", "each script has its own shell"),
        ("- run: V=1 make\n- run: echo $V", ""),
        ("- run: V=1; echo V=$V >> $ORC_ENV\n- run: echo $V", ""),
        ("- run: V=1; make\n- run: for V in a b; do echo $V; done", ""),
        ("- run: V=1; make\n- run: . ./settings; echo $V", ""),
    ]);
    let warnings = compiled(&workflow("- run: echo $ORC_GIT_SHA")).warnings;
    assert!(warnings.concat().contains("only the file of a repository"), "{warnings:?}");
}

#[test]
fn a_setting_of_the_shell_ends_with_its_script() {
    check(&[
        ("- run: cd web", "set `workdir`"),
        ("- run: export PATH=$PATH:bin", "`$ORC_PATH`"),
        ("- run: make; export A=1", "`$ORC_ENV`"),
        ("- run: python3 -m venv v && . v/bin/activate", "has no effect"),
        ("- run: cd web && make", ""),
        ("- run: cd web; make; cd ..", ""),
    ]);
}

#[test]
fn a_field_of_another_trigger_is_null() {
    let steps =
        |path: &str, triggers: &str| format!("- {{ run: x, if: {path} != null }}\ntriggers: {triggers}");
    check(&[
        (
            &steps("trigger.issue.number", "{ push: {} }"),
            "`trigger.issue` is null for all triggers of this file",
        ),
        (&steps("trigger.issue.number", "{ push: {}, issue: { label: a } }"), ""),
        (&steps("git.tag", "{ push: { branches: [main] } }"), "it needs `tags`"),
        (&steps("git.tag", "{ push: {} }"), ""),
    ]);
    assert_eq!(
        compiled(&workflow("- { run: x, if: trigger.body != null }")).warnings,
        [""; 0],
        "it may be called"
    );
}

#[test]
fn a_pattern_is_neither_a_regular_expression_nor_a_list() {
    let steps = |filter: &str| format!("- run: x\ntriggers: {{ push: {{ {filter} }} }}");
    check(&[
        (&steps("branches: ['^release/.*$']"), "not as a regular expression"),
        (&steps("branches: ['release/.*']"), "not as a regular expression"),
        (&steps("branches: 'main|develop'"), "not as a regular expression"),
        (&steps("branches: 'main, develop'"), "write a list, as in `branches: [a, b]`"),
        (&steps("paths: 'src/**,docs'"), "write a list"),
        (&steps("tags: ['v1.*', '{a,b}', 'v[^0]'], paths: ['**/.*', 'My Files/**']"), ""),
    ]);
}

#[test]
fn a_habit_of_the_terminal_gets_a_warning() {
    check(&[
        ("- run: TAG = $(git describe)", "write `TAG=…` without spaces"),
        ("- run: test A = B", ""),
        ("- run: sudo apt-get install jq", "add `-y`"),
        ("- run: apt-get -qy install jq", ""),
        ("- run: npm start\n- run: npm run e2e", "declare it in `services`"),
        ("- run: npm start & npm run e2e", ""),
        ("- run: npm test\n- run: npm ci", "`npm test` comes before this installation"),
        ("- run: npm ci\n- run: npm test\n- { run: npm ci, workdir: web }", ""),
        (
            "- run: . .venv/bin/activate; pip install .\n- run: pytest",
            "`pytest` runs without the environment",
        ),
        ("- run: . .venv/bin/activate; pip install .\n- run: . .venv/bin/activate; pytest", ""),
        ("- run: . .venv/bin/activate; echo .venv/bin >> $ORC_PATH\n- run: pytest", ""),
        ("- { run: x, artifacts: { paths: [dist/], expire_in: 1 week } }", "`expire_in` is one of its own"),
    ]);
}

#[test]
fn a_step_for_a_failure_needs_a_status_function() {
    let steps = |first: &str, condition: &str| {
        format!("- {{ id: a, run: x{first} }}\n- {{ run: y, if: \"{condition}\" }}")
    };
    check(&[
        (&steps("", "steps.a.status == 'failed'"), "this step never runs"),
        (&steps("", "git.pr > 0 && steps.a.conclusion == 'failure'"), "write `if: failure()`"),
        (&steps("", "always() && steps.a.status == 'failed'"), ""),
        (&steps(", continueOnError: true", "steps.a.status == 'failed'"), ""),
    ]);
}

#[test]
fn a_database_needs_a_password() {
    let step = |service: &str| format!("- {{ run: x, image: a, services: {{ db: {service} }} }}");
    check(&[
        (&step("'postgres:17'"), "`env: { POSTGRES_PASSWORD: test }`"),
        (&step("{ image: mysql, env: { MYSQL_DATABASE: a } }"), "MYSQL_ROOT_PASSWORD"),
        (&step("{ image: postgres, env: { POSTGRES_HOST_AUTH_METHOD: trust } }"), ""),
        (&step("acme/postgres"), ""),
    ]);
}

#[test]
fn a_file_does_not_reach_the_next_script_without_a_workspace() {
    for (steps, is_lost) in [
        ("- run: curl -o a.csv $URL\n- run: wc -l ./a.csv", true),
        ("- run: date >a.csv\n- run: date >a.csv; wc -l a.csv", false),
        ("- run: date >/tmp/a.csv\n- run: wc -l /tmp/a.csv", false),
        ("- run: date >a.csv\n- run: wc -l a.csv\nworkspace: true", false),
    ] {
        let warnings = compiled(&workflow(steps)).warnings.concat();
        assert_eq!(warnings.contains("starts in an empty folder"), is_lost, "{steps}");
    }
}
