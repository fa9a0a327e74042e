//! Tests of small files that grow when they are compiled.

use super::*;

fn scripts(count: usize) -> Value {
    json!(vec![json!({"run": "true"}); count])
}

/// Adds a name, and 900 scripts if the fields have no steps.
fn file(mut fields: Value) -> String {
    fields["name"] = "large".into();
    if fields.get("steps").is_none() {
        fields["steps"] = scripts(900);
    }
    fields.to_string()
}

fn mistakes(text: &str) -> DefinitionErrors {
    compile(text).map(drop).expect_err("the file is too large")
}

#[test]
fn a_setting_that_makes_the_steps_too_large_is_named() {
    let long = "x".repeat(4_000);
    let (map, computed) = (json!({"A": long}), format!("${{{{ run.id }}}}{long}"));
    let template = json!({"t": {"steps": scripts(900)}});
    for (field, pointer, fields) in [
        ("env", "/env", json!({"env": map})),
        ("env", "/env", json!({"env": map, "templates": template, "steps": [{"uses": "t"}]})),
        ("env", "/steps", json!({"steps": [{"env": map, "steps": scripts(900)}]})),
        ("labels", "/defaults/labels", json!({"defaults": {"labels": map}})),
        ("labels", "/defaults/labels", json!({"defaults": {"labels": {"a": computed}}})),
        ("retry", "/defaults/retry", json!({"defaults": {"retry": {"on": [long]}}})),
        ("image", "/defaults/image", json!({"defaults": {"image": computed}})),
        ("fairness", "/fairness", json!({"fairness": computed})),
        ("rateLimit", "/rateLimit", json!({"rateLimit": {"key": computed, "limit": 1, "per": "1s"}})),
        ("if", "/steps", json!({"steps": [{"if": format!("run.id == '{long}'"), "parallel": scripts(900)}]})),
    ] {
        let errors = mistakes(&file(fields));
        let [error] = &errors.0[..] else { panic!("{field}: {errors}") };
        assert_eq!((error.code, error.pointer.as_str()), ("limit", pointer), "{error}");
        assert!(error.message.contains(&format!("`{field}`")), "{error}");
    }
}

#[test]
fn settings_that_are_not_stored_do_not_count() {
    let env = json!({"A": "x".repeat(4_000)});
    compiled(&file(json!({"env": env, "steps": vec![json!({"action": "echo"}); 900]})));
    compiled(&file(json!({"env": env, "defaults": {"env": {"A": "short"}}})));
    compiled(&file(json!({"templates": {"unused": {"env": env, "steps": scripts(900)}}})));
}

#[test]
fn a_stored_workflow_stays_readable_at_any_size() {
    let text = file(json!({"env": {"A": "x".repeat(4_000)}}));
    let stored = Compiler::new(&ClusterConfig::default()).stored(&text).expect("the limit does not apply");
    assert_eq!(stored.definition.steps.len(), 900);
}

#[test]
fn the_compiler_stops_far_beyond_the_limit_of_steps() {
    let errors = mistakes(&file(json!({"steps": scripts(4_100)})));
    assert!(errors.to_string().ends_with("more than the 1000 steps allowed"), "{errors}");
}

#[test]
fn errors_below_a_long_name_are_counted_and_not_kept() {
    let with = json!({"x".repeat(100_000): "${{ ?? }}".repeat(1_000)});
    let errors = mistakes(&file(json!({"steps": [{"action": "echo", "with": with}]})));
    assert_eq!(errors.0[1].message, "958 further mistakes are not shown");
}

#[test]
fn nested_anchors_are_limited() {
    let (values, aliases) = ("0,".repeat(300), "*values,".repeat(300));
    let nested = format!("{}{aliases}{}", "&a [".repeat(50), "]".repeat(50));
    let errors = mistakes(&format!("x-values: &values [{values}]\nx-nested: {nested}"));
    assert!(errors.to_string().contains("anchors hold more than"), "{errors}");
}
