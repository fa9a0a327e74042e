//! Tests that the error for an unknown field or a foreign action names the right spelling.

use super::repositories::file;

#[test]
fn an_unknown_field_is_answered_with_the_right_one() {
    for (top, step, expected) in [
        ("", "run: x, working-directory: a", "hint: write `workdir`"),
        ("", "run: x, timeout-minutes: 5", "`timeout: 10m`"),
        ("", "run: x, strategy: {}", "hint: write `matrix`"),
        ("", "run: x, runs-on: a", "a worker with `labels`"),
        ("", "run: x, retries: 2", "`retry: 3`"),
        ("", "run: x, depends_on: b", "hint: write `needs`"),
        ("", "script: x", "hint: write `run`"),
        ("", "run: x, allowFailure: true", "hint: write `continueOnError`"),
        ("", "run: x, when: always", "or else `if`"),
        ("", "run: x, sleep: 5", "`wait: 30s`"),
        ("", "run: x, maxParallel: 2", "inside `matrix` or `foreach`"),
        ("", "rnu: x", "did you mean `run`?"),
        ("", "run: x, sandbox: { zebra: 1 }", "`zebra`\n  hint: allowed here: hosts\n"),
        (
            "",
            "agent: { provider: a, prompt: b, disallowedTools: [Bash] }",
            "`disallowedTools`\n  hint: there is no",
        ),
        ("triggers: { schedule: [] }", "run: x", "hint: write `cron: "),
        ("concurrency: { group: a, cancel-in-progress: true }", "run: x", "`onConflict: cancelRunning`"),
        ("inputs: { a: { options: [b] } }", "run: x", "hint: write `enum`"),
        ("defaults: { run: { shell: bash } }", "run: x", "directly in `defaults`"),
    ] {
        let errors = file(top, step).expect_err(expected);
        assert!(errors.contains(expected), "{expected}: {errors}");
    }
}

#[test]
fn an_action_of_github_names_its_replacement_and_hides_no_other_error() {
    for (action, expected) in [
        ("actions/checkout@v4", "remove the step"),
        ("actions/setup-node@v4", "`tools: { node: 22 }`"),
        ("dtolnay/rust-toolchain@stable", "`tools: { rust: "),
        ("hashicorp/setup-terraform@v3", "install the program"),
        ("docker://alpine:3", "write `image` and `run`"),
        ("acme/deploy@main", "call the tool"),
    ] {
        let errors = file("zebra: 1", &format!("uses: '{action}'")).expect_err(action);
        assert!(errors.contains(expected) && errors.ends_with("2 errors\n"), "{errors}");
    }
    assert!(file("", "uses: ./@acme/a.yaml").unwrap_err().contains("the commit has no such file"));
}

#[test]
fn a_form_of_github_is_answered_with_the_whole_right_form() {
    for (top, step, expected) in [
        ("triggers: [push, pull_request]", "run: x", "hint: write `triggers: { push: {}, pullRequest: {} }`"),
        ("triggers: { workflow_dispatch: {} }", "run: x", "keep `triggers: {}`"),
        ("inputs: { a: { type: choice } }", "run: x", "hint: write `type: string`"),
        ("concurrency: { cancel-in-progress: false }", "run: x", "`onConflict: queue` for false"),
        ("", "steps: { test: { run: x } }", "hint: begin each step with `-`"),
        ("", "run: x, environment: { name: live, url: u }", "`environment: production`"),
        ("", "run: x, environment: { A: b }", "`env` sets variables"),
        ("", "run: x, services: { db: { image: a, ports: [1] } }", "the service's name as the host"),
        ("", "run: x, services: { db: { image: a, port: '1:1' } }", "write `port: 5432`"),
        ("", "run: x, services: { db: { image: a, options: b } }", "`ready: pg_isready"),
        ("", "uses: actions/upload-artifact@v4", "when: always"),
    ] {
        let errors = file(top, step).expect_err(expected);
        assert!(errors.contains(expected), "{expected}: {errors}");
    }
}

#[test]
fn a_cache_with_path_is_not_taken_for_a_cached_output() {
    let errors = file("", "run: x, cache: { key: k, path: a }").unwrap_err();
    assert!(errors.ends_with("did you mean `paths`?\n1 error\n"), "{errors}");
}

#[test]
fn a_habit_from_github_gets_one_error_that_names_the_right_form() {
    for (top, step, expected) in [
        ("", "run: x, container: a, services: { db: b }", "hint: write `image`"),
        ("", "run: x, container: { image: a }, services: { db: b }", "hint: write `image`"),
        ("", "run: x, artifacts: { a: b, retention-days: 7 }", "`retention: 7d`"),
        ("", "run: x, artifacts: { a: { paths: b, retention-days: 7 } }", "`retention: 7d`"),
        ("", "run: x, permissions: { contents: write }", "`orc secret set --repo`"),
        ("permissions: { contents: write }", "run: x", "`orc secret set --repo`"),
        ("", "run: x, defaults: {}", "on each script"),
        ("", "run: x, labels: [linux]", "`labels: { NAME: VALUE }`"),
        ("", "run: x, tools: { node-version: 22 }", "did you mean `node`?"),
        ("", "run: x, matrix: { v: [1], fail-fast: false }", "did you mean `failFast`?"),
        ("", "run: x, matrix: { node-version: [1] }", "write `node_version`"),
        ("", "run: x, continueOnError: '${{ true }}'", "takes no expression"),
        ("", "run: x, if: \"contains(needs.*.result, 'failure')\"", "write `failure()`"),
        ("", "run: x }, { id: b, run: x, if: steps.a.outcome == 'failure'", "did you mean `conclusion`?"),
        ("", "uses: docker/login-action@v3, with: { password: '${{ secrets.A }}' }", "call the tool"),
        (
            "permissions: { contents: read, id-token: write }",
            "run: x",
            ":2:1 error: this is the `permissions`",
        ),
        ("permissions: { id-token: write }", "run: x", "`secrets.ORC_ID_TOKEN`"),
        ("permissions: read-all", "run: x", "hint: remove it"),
        ("templates: { t: { steps: [run: x] } }", "uses: t, secrets: inherit", "hint: remove it"),
        ("", "workflow: other, secrets: inherit", "hint: list the names"),
        ("", "run: x, matrix: { a-b: [1] }, env: { A: '${{ matrix.a-b }}' }", "write `a_b`"),
        ("", "run: x, matrix: { a-b: [1] }, env: { A: '${{ matrix.a_b }}' }", "write `a_b`"),
        ("", "run: x, matrix: { a_b: [1] }, env: { A: '${{ matrix.a-b }}' }", "write `matrix.a_b`"),
        ("", "run: x, artifacts: { 'a-${{ matrix.b }}': c }", "one fixed name"),
        ("", "run: 'x ${{ git.sha }}'", "`env: { VALUE: \"${{ git.sha }}\" }`"),
        ("concurrency: pages", "run: x", "`concurrency: { group: NAME }`"),
        ("triggers: { cron: '0 3 * * *' }", "run: x", "hint: write `cron: "),
        ("triggers: { workflow_run: {} }", "run: x", "into one file"),
        ("triggers: { pullRequest: { types: [opened] } }", "run: x", "each new commit"),
    ] {
        let errors = file(top, step).expect_err(expected);
        assert!(errors.contains(expected) && errors.ends_with("\n1 error\n"), "{expected}: {errors}");
    }
}

#[test]
fn a_name_of_github_gets_the_same_answer_in_each_place() {
    let expected = "`github.sha` exists only in GitHub Actions: write `git.sha`";
    let step = "run: x, env: { A: '${{ github.sha }}' }";
    assert!(file("", step).unwrap().warnings.concat().contains(expected));
    assert!(file("inputs: {}", step).unwrap_err().contains(expected));
    assert!(file("", "run: 'x ${{ github.sha }}'").unwrap_err().contains(expected));
}

#[test]
fn the_replacement_of_an_action_keeps_its_arguments() {
    for (action, with, expected) in [
        ("setup-python", "python-version: 3.10", "`tools: { python: 3.10 }`"),
        ("setup-node", "node-version: '${{ matrix.node }}'", "`tools: { node: \"${{ matrix.node }}\" }`"),
        ("download-artifact", "path: pkg", "replace `pkg` in the scripts"),
        ("upload-artifact", "retention-days: 7", "`retention: 7d`"),
        ("cache", "restore-keys: npm-", "`restoreKeys: [PREFIX]`"),
        ("setup-node", "cache: npm", "keyFiles: [package-lock.json], paths: [~/.npm]"),
        ("setup-node", "registry-url: 'https://npm.test/'", "'//npm.test/:_authToken=${NODE_AUTH_TOKEN}'"),
        ("checkout", "fetch-depth: 0", "`checkout: { depth: 0 }`"),
        ("checkout", "ref: v1", "--ref REF"),
    ] {
        let errors = file("", &format!("uses: actions/{action}@v4, with: {{ {with} }}")).expect_err(with);
        assert!(errors.contains(expected), "{errors}");
    }
}

#[test]
fn a_wrong_expression_is_answered_with_the_right_one() {
    for (expression, expected) in [
        ("trigger.tag == 'a'", "no `trigger` has `tag`: write `git.tag`"),
        ("trigger.commit == 'a'", "write `git.sha`"),
        ("trigger.pullRequest == 1", "write `git.pr`"),
        ("trigger.isue == 1", "did you mean `issue`?"),
        ("hash('a') == 'b'", "`keyFiles`"),
        ("steps.a.success", "write `steps.a.conclusion == 'success'`"),
        ("steps.a.zebra", "it has outputs, status, conclusion, error, attempts"),
        ("${{ git.branch }} == 'main'", "leave out `${{ }}`, as in `git.branch == 'main'`"),
    ] {
        let steps = format!("run: x }}, {{ id: b, run: x, if: \"{expression}\"");
        let errors = file("", &steps).expect_err(expected);
        assert!(errors.contains(expected), "{expected}: {errors}");
    }
}
