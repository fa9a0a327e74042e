//! Warnings about expressions and scripts that are valid, but do not do what they do in GitHub Actions.

use super::*;

/// Each case has the steps after a script `a`, and a part of the only warning. An empty part means no warning.
#[track_caller]
pub(super) fn check(top: &str, cases: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for (steps, part) in cases {
        let warnings = compiled(&format!("name: W\n{top}\nsteps:\n- {{ id: a, run: x }}\n{steps}")).warnings;
        if warnings.len() != usize::from(!part.is_empty()) || !warnings.concat().contains(part) {
            wrong.push(format!("{steps}\n  expected `{part}`, found {warnings:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Like [`check`] for the text of one field of a script.
#[track_caller]
pub(super) fn check_field(top: &str, field: &str, cases: &[(&str, &str)]) {
    for (text, part) in cases {
        let mut step = json!({ "id": "b", "run": "x" });
        step[field] = json!(text);
        check(top, &[(&format!("- {step}"), part)]);
    }
}

pub(super) const REPOSITORY: &str = "checkout: true";

#[test]
fn an_expression_that_fails_or_never_holds_names_the_right_form() {
    check_field(
        "triggers: { push: {} }\ninputs: { stage: { enum: [test, live] } }",
        "if",
        &[
            ("steps.a.status == 'failure'", "completed, failed"),
            ("steps.a.conclusion in ['success', 'failed']", "is never `failed`"),
            ("trigger.type != 'schedule'", "manual, cron"),
            ("inputs.stage == 'prod'", "test, live"),
            ("git.branch == 'refs/heads/main'", "with `main`"),
            ("git.tag.startsWith('refs/tags/v')", "without `refs/tags/`"),
            ("git.branch == 'release/*'", "startsWith"),
            ("github.ref == 'x'", "`git.branch` or `git.tag`"),
            ("github.server_url == 'x'", "`run.url`"),
            ("needs.a.outputs.v == 1", "`steps.a.outputs.v`"),
            ("job.services.db.ports == 1", "`$ORC_SERVICE_DB_PORT`"),
            ("version == 1", "`steps.ID.outputs.version`"),
            ("contains(git.message, 'x')", "`a.contains(b)`"),
            ("run.attempt == 1", "`run` has no `attempt`"),
            ("has(git.tga)", "did you mean `tag`?"),
            ("git.branch.name == 'x'", "a single value"),
            ("(git.tag || 'latest') == 'x'", "`CONDITION ? a : b`"),
            ("git.tag", "`git.tag != null`"),
            ("!git.pr", "`git.pr != null`"),
            ("git.fork || git.tag != '' && !has(git.tag) || inputs.stage == 'live'", ""),
            ("steps.a.outputs.status == 'failure' || steps.a.outputs.ok", ""),
            ("steps.a.outputs.all.exists(run, run.status == 'odd' || run.attempt)", ""),
            ("size(git.message) > git.message.size() && git.message.matches('a')", ""),
        ],
    );
}

#[test]
fn outside_a_repository_a_name_alone_may_be_an_output() {
    check_field(
        "",
        "if",
        &[
            ("version == 1 && git.event == 'odd' && step.size > 1 && runs.id == 1", ""),
            ("step.a.outputs.v", "did you mean `steps`?"),
            ("github.sha == 'x'", "`git.sha`"),
        ],
    );
}

#[test]
fn an_unknown_function_names_its_counterpart() {
    for (call, part) in [
        ("hashFiles('a')", "`keyFiles`"),
        ("toJSON(inputs)", "becomes JSON"),
        ("!cancelled()", "`always()`"),
        ("'a'.startswith('b')", "`startsWith`"),
    ] {
        let errors = compile(&workflow(&format!("- {{ id: a, if: \"{call}\" }}"))).expect_err(call);
        assert!(errors.render("file").contains(part), "{errors:?}");
    }
}

#[test]
fn a_script_that_expects_github_names_the_counterpart() {
    check_field(
        REPOSITORY,
        "run",
        &[
            ("echo \"image:$GITHUB_SHA\"", "`$ORC_GIT_SHA`"),
            ("echo a=1 >> ${GITHUB_OUTPUT}", "`$ORC_OUTPUT`"),
            ("cat a >> \"$GITHUB_STEP_SUMMARY\"", "`$ORC_SUMMARY`"),
            ("x || echo '::notice::no'", "`::notice` is only text"),
            ("x || echo '::error::no'", ""),
            ("./server &\nsleep 2", "`services`"),
            ("./server &\ncurl localhost", ""),
            ("git fetch --unshallow", "`checkout: { depth: 0 }`"),
            ("git pull origin main", "no credential"),
            ("git fetch \"$URL\" main; echo git fetch", ""),
            ("git remote set-url origin \"$URL\" && git fetch origin", ""),
            ("pip install tox tox-gh-actions", "`tox -e py`"),
            ("# $GITHUB_SHA\necho '$GITHUB_SHA' \\$GITHUB_SHA ${GITHUB_SHA:-none} ${GITHUB_TOKEN:?}", ""),
            ("GITHUB_SHA=1; echo $GITHUB_SHA", ""),
            ("cat <<'END'\n$GITHUB_SHA &\nEND", ""),
            ("echo ::group::a; [[ -f a ]]", ""),
        ],
    );
    check("checkout: true\nenv: { GITHUB_SHA: a }", &[("- { id: b, run: echo $GITHUB_SHA }", "")]);
}

#[test]
fn a_fallback_that_a_default_makes_unreachable_gets_a_warning() {
    check_field(
        "inputs: { a: { type: string, default: x }, b: { type: string }, c: { type: string, default: '' } }",
        "if",
        &[("inputs.a != null", "gets its `default`"), ("inputs.b != null", ""), ("inputs.c == null", "")],
    );
}

#[test]
fn a_trace_that_shows_a_masked_value_gets_a_warning() {
    for (start, part) in [
        ("set -eux", "`set +x`"),
        ("set -o xtrace", "`set +x`"),
        ("#!/bin/bash -x", "`set +x`"),
        ("set -x; make; set +x", ""),
        ("set -eu; tar -x", ""),
    ] {
        check_field(
            REPOSITORY,
            "run",
            &[(&format!("{start}\nT=$(login)\necho \"::add-mask::$T\"\nset -x"), part)],
        );
    }
}

#[test]
fn declared_outputs_keep_the_test_report_and_the_summary() {
    for (step, expected) in [
        ("run: x, reports: { junit: a.xml }, outputs: { a: output.a }", "a testReport"),
        ("run: x >$ORC_SUMMARY, outputs: { a: output.a }", "a exitCode summary"),
        ("run: x >$ORC_SUMMARY, outputs: { summary: output.a }", "summary"),
        ("run: x >$ORC_SUMMARY, reports: { junit: a.xml }", ""),
        ("run: x, outputs: { a: output.a }", "a"),
    ] {
        let definition = compiled(&format!("name: W\nsteps: [{{ {step} }}]")).definition;
        let names: Vec<&str> = definition.steps[0].outputs.iter().map(|(name, _)| &**name).collect();
        assert_eq!(names.join(" "), expected, "{step}");
    }
}

#[test]
fn a_script_of_many_blank_lines_is_checked_to_its_end() {
    let script = format!("x\n{}echo $GITHUB_SHA", " \n".repeat(60_000));
    check_field(REPOSITORY, "run", &[(&script, "`$ORC_GIT_SHA`")]);
}

#[test]
fn bash_syntax_gets_a_warning_where_sh_runs_it() {
    let cases = [
        ("if [[ -f a.txt ]]; then exit 1; fi", "`[[`"),
        ("if [ \"$CI\" == true ]; then exit 1; fi", "`==`"),
        ("false &> log", "`&>`"),
        ("set -euo pipefail", "`pipefail`"),
        ("x && source env", "`source`"),
        ("diff <(a) b", "`<(…)`"),
        ("read a <<< b", "`<<<`"),
        ("all=(a b)", "`NAME=(…)`"),
        ("echo \"$(grep \"a &> b\" c)\" '[[' source 2>&1 | tr -d [[:space:]] # &>", ""),
        ("a=$(x); [ \"$a\" = '==' ]", ""),
        ("#!/usr/bin/env bash\n[[ -f a ]]", ""),
    ];
    check_field("", "run", &cases);
    check_field("checkout: true\ndefaults: { shell: sh }", "run", &cases);
    check_field("strict: true", "run", &[("[[ -f a ]]", "")]);
    check_field("defaults: { shell: bash }", "run", &[("[[ -f a ]]", "")]);
}

#[test]
fn values_that_do_not_reach_their_reader_get_a_warning() {
    let writes = "- id: b\n  run: if x; then echo \"changed=true\" >> \"$ORC_OUTPUT\"; fi\n";
    let reads = "- { id: c, run: x, if: steps.b.outputs.changed == 'true' }";
    check(
        "checkout: true\nenv: { MODE: quick }",
        &[
            ("- { id: b, run: x, env: { PATH: '$PATH:./bin' } }", "`$ORC_PATH`"),
            ("- { id: b, run: x, env: { CACHE: $HOME/cache } }", "`$HOME` stays text"),
            ("- { id: b, run: x, env: { PRICE: $5, TEXT: 'echo $HOME' } }", ""),
            (
                "- { id: b, run: echo MODE=full >> $ORC_ENV }\n- { id: c, run: x, if: env.MODE == 'full' }",
                "`$ORC_OUTPUT`",
            ),
            ("- { id: b, run: echo OTHER=1 >> $ORC_ENV }\n- { id: c, run: x, if: env.MODE == 'full' }", ""),
            (&format!("{writes}{reads}"), "`has(steps.b.outputs.changed) &&`"),
            (&format!("{writes}{}", reads.replace("if: ", "if: has(steps.b.outputs.changed) && ")), ""),
            (&format!("{}{reads}", writes.replace("; fi", "; else exit 1; fi")), ""),
        ],
    );
    check("triggers: { pullRequest: {} }\nenv: { KEY: '${{ secrets.KEY }}' }", &[("", "move `KEY`")]);
    check("triggers: { push: {} }\nenv: { KEY: '${{ secrets.KEY }}' }", &[("", "")]);
}

#[test]
fn a_step_that_needs_a_skipped_step_is_asked_for_its_if() {
    let build = "- { id: b, run: x, needs: a, if: git.tag != null }\n";
    check(
        REPOSITORY,
        &[
            (&format!("{build}- {{ id: c, run: x, needs: [b] }}"), "steps.b.conclusion == 'success'"),
            (&format!("{build}- {{ id: c, run: x, needs: b, if: success() }}"), ""),
            (&format!("{build}- {{ id: c, run: x, needs: b, if: steps.b.conclusion == 'success' }}"), ""),
            ("- { id: b, run: x, needs: a, if: success() }\n- { id: c, run: x, needs: b }", ""),
            ("- { id: b, run: x, needs: a, if: always() }\n- { id: c, run: x, needs: b }", ""),
        ],
    );
}

#[test]
fn parallel_items_are_asked_for_their_workspace() {
    let job = "steps: [{ id: c, run: x }, { id: d, run: x }]";
    check(
        REPOSITORY,
        &[
            (&format!("- {{ id: b, foreach: {{ items: [1, 2] }}, {job} }}"), "`workspace: true`"),
            (&format!("- {{ id: b, foreach: {{ items: [1, 2] }}, workspace: default, {job} }}"), ""),
            (&format!("- {{ id: b, foreach: {{ items: [1, 2], maxParallel: 1 }}, {job} }}"), ""),
            ("- { id: b, foreach: { items: [1, 2] }, run: x }", ""),
            (&format!("- {{ id: b, matrix: {{ v: '${{{{ steps.a.outputs.all }}}}' }}, {job} }}"), ""),
            (
                "- { id: b, matrix: { os: [linux] }, workspace: true, if: matrix.os == 'linx', run: x }",
                "`linx`",
            ),
        ],
    );
}

#[test]
fn a_file_with_inputs_is_asked_for_its_triggers() {
    check("checkout: true\ninputs: { bump: string }", &[("", "`triggers: {}`")]);
    check("checkout: true\ninputs: { bump: string }\ntriggers: {}", &[("", "")]);
    check("inputs: { bump: string }", &[("", "")]);
    let errors = repositories::file("inputs: { a: { required: true } }", "run: x").unwrap_err();
    assert!(errors.contains("only by hand, write `triggers: {}`"), "{errors}");
}

#[test]
fn a_service_is_not_on_its_own_port_of_localhost() {
    let step =
        |fields: &str| format!("- {{ id: b, {fields}, services: {{ my-db: {{ image: a, port: 80 }} }} }}");
    let block = "- { id: b, image: a, env: { URL: 'localhost:5432' }, services: { db: 'acme/postgres:16' }, steps: [STEP] }";
    check(
        REPOSITORY,
        &[
            (&step("image: a, run: x, env: { URL: 'http://localhost:80/a' }"), "write `my-db:80`"),
            (&step("run: 'curl 127.0.0.1:80'"), "`localhost:$ORC_SERVICE_MY_DB_PORT`"),
            (&step("run: 'curl localhost:$ORC_SERVICE_MY_DB_PORT'"), ""),
            (&step("image: a, run: 'curl localhost:8080 my-db:80'"), ""),
            (&block.replace("STEP", "{ run: x }"), "`URL` has port 5432"),
            (&block.replace("STEP", "{ run: x, env: { URL: 'db:5432' } }"), ""),
            ("- { id: b, run: 'curl localhost:80', services: { web: { run: x, port: 80 } } }", ""),
        ],
    );
}

#[test]
fn artifacts_that_store_something_else_get_a_warning() {
    let step = |artifacts: &str| {
        format!("- {{ id: b, run: x, reports: {{ junit: a.xml }}, artifacts: {artifacts} }}")
    };
    check(
        REPOSITORY,
        &[
            (&step("{ name: dist, path: dist/ }"), "`artifacts: { NAME: PATH }`"),
            (&step("{ dist: dist/, if-no-files-found: error }"), "`NAME: { paths: PATH, optional: true }`"),
            (&step("{ report: a.xml }"), "when: always"),
            (&step("{ report: { paths: a.xml, when: success } }"), ""),
            (&step("{ name: name.txt, dist: dist/ }"), ""),
        ],
    );
}

#[test]
fn a_script_that_publishes_is_asked_for_its_effects() {
    check(
        REPOSITORY,
        &[
            ("- { id: b, run: npm ci && npm publish }", "`npm publish` can run twice"),
            ("- { id: b, run: ./ci/deploy.sh live }", "`./ci/deploy.sh` can run twice"),
            ("- { id: b, run: npm publish, effects: false }", ""),
            ("- { id: b, run: npm publish, environment: live, workspace: true }", ""),
            ("- { id: b, effects: true, steps: [{ run: npm publish }] }", ""),
            ("- { id: b, run: npm publish --dry-run }", ""),
            ("- { id: b, run: DIR=target/release; target/release/app; echo npm publish }", ""),
        ],
    );
    check("", &[("- { id: b, run: npm publish }", "")]);
}

#[test]
fn a_deployment_in_the_folder_of_earlier_scripts_gets_a_warning() {
    check(
        REPOSITORY,
        &[
            ("- { id: b, run: x, environment: live }", "`b` deploys from the folder of `a`"),
            ("- { id: b, steps: [{ run: x }], environment: live }", "`b` deploys from the folder of `a`"),
            ("- { id: b, run: x, environment: live, workspace: true }", ""),
            ("- { id: b, http: 'https://live.test/', environment: live }", ""),
        ],
    );
}

#[test]
fn a_step_that_expects_a_token_of_the_host_gets_a_warning() {
    let step = |fields: &str| format!("- {{ id: b, effects: true, {fields} }}");
    check(
        REPOSITORY,
        &[
            (&step("run: git push"), "no credential"),
            (&step("run: git tag v1 && git push --tags origin"), "no credential"),
            (&step("run: 'git push \"https://a:$TOKEN@git.test/a.git\" v1'"), ""),
            (&step("run: gh auth setup-git; git push"), ""),
            (&step("run: git push, env: { GIT_ASKPASS: ./token.sh }"), ""),
            (&step("run: x, env: { A: '${{ secrets.GITHUB_TOKEN }}' }"), "`orc secret set --repo`"),
            (&step("run: x, env: { GITHUB_TOKEN: '${{ secrets.RELEASE_TOKEN }}' }"), ""),
        ],
    );
}

#[test]
fn a_required_input_with_a_default_gets_a_warning() {
    let inputs = "inputs: { a: { required: true, default: b } }";
    check(&format!("strict: true\n{inputs}"), &[("", "remove one of the two")]);
    check(inputs, &[("", "")]);
}

#[test]
fn jobs_without_an_order_are_asked_for_their_mode() {
    for (top, second, warns) in [
        ("", "image: b", true),
        ("mode: sequence", "image: b", false),
        ("mode: graph", "image: b", false),
        ("", "image: a", false),
        ("", "image: b, needs: a", false),
        ("", "image: b, if: steps.a.outputs.changed", false),
        ("", "timeout: 1m", false),
    ] {
        let steps = format!("run: x, image: a }}, {{ id: b, run: x, {second}");
        let warnings = repositories::file(top, &steps).unwrap().warnings.concat();
        assert_eq!(warnings.contains("`b` waits for `a`"), warns, "{top} {second}: {warnings}");
    }
}

#[test]
fn a_known_variable_in_env_is_answered_with_its_export() {
    let step = |env: &str| format!("- {{ id: b, run: x, env: {{ {env} }} }}");
    check(
        "checkout: true\nenv: { TOP: a }",
        &[
            (&step("URL: 'db:$ORC_SERVICE_DB_PORT/a'"), "`export URL=\"db:$ORC_SERVICE_DB_PORT/a\"`"),
            (&step("A: '${TOP}-1'"), "`export A=\"${TOP}-1\"`"),
            (&step("A: a, B: $A"), "`$A` stays text"),
            (&step("A: '--cache=$HOME/a'"), "`$HOME` stays text"),
            (&step("A: '${{ git.sha }}-$TOP'"), "in an entry of its own"),
            (&step("A: 'pa$sword', B: '${{ env.TOP }}'"), ""),
        ],
    );
}

#[test]
fn the_free_port_of_a_database_is_asked_for_once() {
    let job = |env: &str, script: &str| {
        format!(
            "- {{ id: b, services: {{ db: {{ image: acme/postgres, port: 5432 }} }}, env: {{ {env} }}, \
             steps: [{{ run: x }}, {{ run: '{script}' }}] }}"
        )
    };
    let address = job("URL: 'pg://localhost:5432/a'", "y");
    check(
        REPOSITORY,
        &[
            (&address, "/steps/1/env/URL: `URL` has port 5432"),
            (&address, "`export URL=\"pg://localhost:$ORC_SERVICE_DB_PORT/a\"`"),
            (&job("PGHOST: localhost, PGPORT: 5432", "y"), "no script here reads it"),
            (&job("PGHOST: localhost", "export PGPORT=$ORC_SERVICE_DB_PORT; y"), ""),
        ],
    );
}

#[test]
fn a_timeout_that_another_limit_precedes_names_that_limit() {
    let job = |timeout: &str| format!("- {{ id: b, timeout: {timeout}, steps: [{{ run: x }}] }}");
    check(
        REPOSITORY,
        &[
            (&job("60m"), "`timeout: 90m` or more at the top"),
            ("- { id: b, run: x, timeout: 2h }", "`timeout: 150m`"),
            (&job("59m"), ""),
            ("- { id: b, timeout: 1d, steps: [{ id: c, wait: 2h }] }", ""),
        ],
    );
    check("checkout: true\ntimeout: 4h", &[(&job("60m"), ""), (&job("3h"), "`defaults: { timeout: 180m }`")]);
    check("checkout: true\ntimeout: 4h\ndefaults: { timeout: 3h }", &[(&job("3h"), "")]);
    check("checkout: true\ndefaults: { timeout: 3h }", &[("", "`timeout: 210m`")]);
    check("", &[(&job("3h"), "")]);
}

#[test]
fn a_notification_that_misses_a_timeout_gets_a_warning() {
    let notify = "- { id: b, run: x, needs: a, if: failure() }";
    let compares = "- { id: b, run: x, needs: a, if: always() && steps.a.conclusion == 'failure' }";
    check(REPOSITORY, &[(notify, "`onFailure` at the top"), (compares, "`timed_out`")]);
    check("checkout: true\ntimeout: 90m", &[(notify, "")]);
}

#[test]
fn a_dry_run_inside_an_environment_gets_a_warning() {
    let job = |own: &str, other: &str| {
        format!(
            "- {{ id: b, environment: live, workspace: true, {own} steps: [{other}, {{ if: '!inputs.dry', run: ./deploy.sh }}] }}"
        )
    };
    check(
        "triggers: {}\ncheckout: true\ninputs: { dry: { type: boolean, default: false } }",
        &[
            (&job("", "{ if: inputs.dry, run: ./plan.sh }"), "counts as a deployment"),
            (&job("if: '!inputs.dry',", "{ run: x }"), ""),
            (&job("", "{ run: kubectl apply }"), ""),
            (&job("", "{ if: inputs.dry, run: ./deploy.sh small }"), ""),
        ],
    );
}

#[test]
fn a_group_of_a_branch_is_asked_for_its_pull_request() {
    for (trigger, group, part) in [
        ("pullRequest", "ci-${{ git.branch }}", "all pull requests share"),
        ("pullRequest", "ci-${{ git.branch }}/${{ git.pr }}", ""),
        ("push", "ci-${{ git.branch }}", ""),
    ] {
        check(
            &format!("triggers: {{ {trigger}: {{}} }}\nconcurrency: {{ group: '{group}' }}"),
            &[("", part)],
        );
    }
}

#[test]
fn a_matrix_of_other_systems_gets_a_warning() {
    let step = "- { id: b, run: x, workspace: true, matrix: { os: [ubuntu-latest, windows-latest] } }";
    check(REPOSITORY, &[(step, "`windows-latest` runs on Linux")]);
}

#[test]
fn a_job_with_outputs_keeps_its_artifacts() {
    let job = "- { id: a, outputs: { v: output.b.v }, steps: [{ id: b, run: x, artifacts: { dist: out } }] }";
    let outputs = &steps(job)[0].outputs;
    assert!(
        &*outputs[1].0 == "artifacts" && outputs[1].1.contains("findArtifacts(output, 'dist')"),
        "{outputs:?}"
    );
}

#[test]
fn an_env_entry_with_a_secret_is_empty_in_an_expression() {
    let warning = "`env.KEY` holds a secret";
    let template = |env: &str| {
        format!("- uses: t\ntemplates: {{ t: {{ env: {env}, steps: [{{ run: x, if: env.KEY == 'a' }}] }} }}")
    };
    check(
        "strict: true\nsecrets: [KEY]\nenv: { KEY: '${{ secrets.KEY }}', PLAIN: a }",
        &[
            ("- { run: x, env: { A: 'Bearer ${{ env.KEY }}' } }", warning),
            ("- { run: x, if: env.KEY != '' }", warning),
            ("- { run: x, image: a, services: { b: { image: b, command: ['${{ env.KEY }}'] } } }", warning),
            ("- { run: x, env: { A: '${{ env.PLAIN }}' } }", ""),
            (&template("{ OTHER: a }"), warning),
            (&template("{ KEY: a }"), ""),
        ],
    );
}
