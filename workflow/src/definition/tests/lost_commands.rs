//! Warnings about scripts that cannot fail. A real shell confirms each verdict.

use std::process::Command;

use super::*;

/// `run` is the YAML behind `run:`, without the indentation of the step.
fn compiled_run(run: &str) -> Compiled {
    compiled(&workflow(&format!("- run:{}\n", run.replace('\n', "\n    "))))
}

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for (run, part) in cases {
        let warnings = compiled_run(run).warnings;
        if warnings.len() != usize::from(!part.is_empty()) || !warnings.concat().contains(part) {
            wrong.push(format!("{run}\n  expected `{part}`, found {warnings:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_script_gets_a_warning_exactly_if_it_passes_although_its_test_fails() {
    for run in [
        " >\necho \"Running tests\"\ngit fails",
        " >-\necho \"Running tests\"\n\ngit fails",
        "\necho \"Running tests\"\ngit fails",
        " 'echo Running\ngit fails'",
        " >\necho Running &&\ngit fails",
        " echo checking issue #12 && git fails",
        " |\necho checking issue #12 && git fails",
        " |\necho checking 'issue #12' && git fails",
        " git fails # as in issue 12; see there",
        " |\ngit fails && echo passed\necho done",
        " |\ngit fails &&\n  echo passed\necho done",
        " git fails && echo passed; echo done",
        " |\ngit fails && echo passed || exit\necho done",
        " |\necho begun\ngit fails && echo passed",
        " |\n(git fails && echo passed)\necho done",
        " |\necho begun && git fails\necho done",
        " |\nfor a in 1 2; do\n  git fails && echo passed\ndone\necho done",
        " |\nif true; then\n  git fails && echo passed\nfi",
        " |\ncase a in\n  a) git fails && echo passed\n  ;;\n  b) echo b ;;\nesac",
        " |\n! git passes\necho done",
        " |\nif git passes; then exit 1; fi\necho done",
        " |\necho begun\n! git passes",
    ] {
        let compiled = compiled_run(run);
        let script = task(&compiled.definition.steps[0]).1["script"].as_str().unwrap().to_owned();
        let script = format!("git() {{ [ $1 = passes ]; }}\n{script}");
        let passes = Command::new("sh").args(["-c", &script]).output().unwrap().status.success();
        assert_eq!(compiled.warnings.len(), usize::from(passes), "{run}\n{:?}", compiled.warnings);
    }
}

#[test]
fn a_joined_line_is_named_unless_it_continues_its_command() {
    check(&[
        (" >\necho \"Running tests\"\n./test.sh", "YAML joins `./test.sh` to the line before it"),
        ("\nnpm install\nnpm test", "`npm test`"),
        ("\ncd backend\n./gradlew check", "`./gradlew check`"),
        ("\npip install -r requirements.txt\npytest", "`pytest`"),
        (" >\r\nset -x\r\nmake\r\n", "`make`"),
        (" >\ncargo test\n--all-features\n--locked\ncargo doc", "`cargo doc`"),
        (" >\ncargo test\n--all-features\n--locked", ""),
        (" >\napt-get install -y\ngit\ncurl\nmake", ""),
        (" >\npip install\npytest\nruff", ""),
        (" >\ndocker run --rm image\nnpm test", ""),
        (" >\nuv run\npytest -q", ""),
        (" >\nA=1 B=2\nmake test", ""),
        (" >\nuv run --with x\npytest -q", ""),
        (" >\nmicromamba run -n test\npytest -q", ""),
        (" >\ncross-env A=1\nnpm test", ""),
        (" >\nshellcheck a.sh\n./b.sh", ""),
        // A program outside the list looks like an argument.
        (" >\necho testing\nmix test", ""),
        (" >\ncat a |\ngrep b", ""),
        (" >\nmake;\nmake test", ""),
        (" >\nsh -c \"cd a &&\nmake test\"", ""),
        (" >\npytest\n./tests", ""),
        (" >\necho a\n  make test", ""),
        (" \"make\\nmake test\"", ""),
    ]);
}

#[test]
fn a_comment_is_named_if_it_swallows_part_of_a_command() {
    check(&[
        (" echo checking issue #12 && ./test.sh", "YAML takes `#12 && ./test.sh` for a comment"),
        (" git commit -m \"fix # 12\"", "YAML takes `# 12\"` for a comment"),
        (" |\necho build #$N", "the shell takes `#$N` for a comment"),
        (" ./a.sh # && ./b.sh", ""),
        (" ./a.sh #slow", ""),
        (" \"./a.sh\" #12", ""),
        (" |\n#1 builds\nmake\necho ${#A} a#1", ""),
    ]);
}

#[test]
fn a_script_that_the_shell_refuses_gets_a_warning() {
    check(&[
        (" |\nif true; then\n  make", "`if` without `fi`"),
        (" |\nfor a in 1; do\n  make\necho done", "`do` without `done`"),
        (" case a in a) make ;;", "`case` without `esac`"),
        (" |\necho it's late", "`'` without its closing one"),
        (" |\necho if do case\ncat a | while read b; do c & done > d", ""),
        (" |\nif a; then cat <<END\nit's\nEND\nfi", ""),
        (" a=$(if b; then echo c; fi)", ""),
        (" |\necho \"${MSG:-\"can't build\"}\"", ""),
        (" |\ncase a in\nif | x ) make ;;\nesac", ""),
    ]);
}

#[test]
fn a_failure_that_the_script_expects_gets_no_warning() {
    check(&[
        (" |\nnpm ci && npm test\necho done", "the script goes on if `npm ci` fails"),
        (" |\n! grep FIXME a.txt\necho done", "write `if grep FIXME a.txt; then exit 1; fi`"),
        (" |\n[ -f a ] && rm a\nmake", ""),
        (" |\ncommand -v a && a\nmake", ""),
        (" |\ngrep -Eq x f && A=1\nmake", ""),
        (" |\ncmp -s a b && echo same\nmake", ""),
        (" |\ngit diff --quiet && echo clean\nmake", ""),
        (" |\nfor a in 1 2; do\ncurl a && { echo up; break; }\nsleep 1\ndone", ""),
        (" |\nset +o errexit\nmake && make test\nmake clean", ""),
        (" |\ngrep -q a b && echo found\nmake", ""),
        (" |\nif make && make test\nthen echo a; fi\nmake", ""),
        (" |\nwhile ! curl a; do sleep 1; done\nmake", ""),
        (" |\nfor a in 1 2; do curl a && break; sleep 1; done\nmake", ""),
        (" |\nmake && make test\nstatus=$?\nexit $status", ""),
        (" |\nset +e\nmake && make test\nmake clean", ""),
        (" |\n#!/bin/sh -x\nmake && make test\nmake clean", ""),
        (" |\na=$(cd b && pwd)\nmake", ""),
    ]);
}
