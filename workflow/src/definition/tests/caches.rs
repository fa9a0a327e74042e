//! Tests of the forms of `cache`.

use orc_domain::{CACHE_SCOPE_LABEL, Labels, Rules};
use serde_json::json;

use super::{compiled, pipelines::refused, schema, steps, task, workflow};

#[test]
fn only_the_forms_that_an_older_worker_would_misread_need_a_label() {
    for (cache, needs_label) in [
        ("{ key: k, paths: a, relocatable: true }", false),
        ("[{ key: k, paths: a }]", false),
        ("[{ key: k, paths: a }, { key: k, paths: b }]", true),
        ("{ keyFiles: uv.lock, paths: a }", true),
        ("{ key: k, paths: a, when: always }", true),
        ("{ key: k, paths: [~/.cargo/registry] }", true),
        ("{ key: k, paths: [../node_modules] }", true),
    ] {
        let text = format!("- {{ run: x, cache: {cache} }}");
        assert_eq!(steps(&text)[0].labels.contains_key("orc.cache"), needs_label, "{cache}");
        assert_eq!(schema::mistakes(&workflow(&text)), [""; 0]);
    }
}

#[test]
fn each_line_is_a_path_and_only_the_home_variable_is_expanded() {
    let text =
        r#"- { run: x, artifacts: { a: "a\nb\n" }, cache: { key: k, paths: "$HOME/n\n!${HOME}/n/a\n$GO" } }"#;
    let (_, config, _) = task(&steps(text)[0]);
    assert_eq!(config["orc.setup"]["cache"]["paths"], json!(["~/n", "!~/n/a", "$GO"]));
    assert_eq!(config["orc.setup"]["artifacts"]["a"]["paths"], json!(["a", "b"]));
    assert!(compiled(&workflow(text)).warnings.concat().contains("a shell variable"));
}

#[test]
fn mistakes_in_a_cache_have_a_position() {
    for (cache, part) in [
        ("{ key: k, keyFiles: §a }", "`keyFiles` needs `paths`"),
        ("[§{ key: k }]", "needs `paths`"),
        ("{ key: k, paths: §~/../a }", "outside the step's folder"),
        ("{ paths: a, keyFiles: §/a }", "outside the step's folder"),
    ] {
        refused(&workflow(&format!("- {{ run: x, cache: {cache} }}")), part);
    }
}

#[test]
fn a_hook_for_pull_requests_needs_a_scope_and_a_failing_scope_is_private() {
    let text = workflow(
        "- { run: x, cache: { key: k, paths: a } }
triggers: { webhook: { id: git, secret: HOOK, filter: has(trigger.body.pull_request) } }",
    );
    assert!(compiled(&text).warnings.concat().contains("`cache.scope`"));
    let scoped = compiled(&(text + "\ncache: { scope: '${{ trigger.body.n }}' }"));
    assert!(!scoped.warnings.concat().contains("`cache.scope`"));
    assert_eq!(scoped.rules_min(), Rules::V5);
    let [empty, number, missing, other] = [json!({"n": ""}), json!({"n": 7}), json!({}), json!({"m": 1})]
        .map(|body| {
            let (mut labels, trigger) = (Labels::new(), json!({"type": "webhook", "body": body}).to_string());
            scoped.set_cache_scope(&mut labels, &"{}".into(), Some(&trigger.into()));
            labels.remove(CACHE_SCOPE_LABEL)
        });
    assert_eq!((empty, number), (None, Some("7".into())));
    assert_ne!(missing.unwrap(), other.unwrap());
}
