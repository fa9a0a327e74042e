//! Tests files that a cluster compiles before and after it raises its rules.

use orc_domain::Rules;

use super::*;

fn under(rules: Rules, step: &str) -> Result<Compiled, DefinitionErrors> {
    Compiler::new(&ClusterConfig::default()).under(rules).text(&workflow(&format!("- {{ id: a, {step} }}")))
}

#[test]
fn a_step_with_a_mask_or_a_summary_avoids_older_workers() {
    for (step, is_newer) in [
        ("run: 'echo ::add-mask::$T'", true),
        ("run: 'date >>$ORC_SUMMARY'", true),
        ("agent: { provider: p, prompt: x, check: 'echo ::add-mask::$T' }", true),
        ("action: echo, config: { text: '::add-mask::' }", false),
        ("run: make", false),
    ] {
        let [old, new] = [Rules::V5, Rules::V6].map(|rules| under(rules, step).expect(step).definition);
        let demands = [&old, &new].map(|definition| definition.steps[0].labels.contains_key("orc.masks"));
        assert_eq!((demands, old.id != new.id), ([false, is_newer], is_newer), "{step}");
    }
}

/// A cluster keeps the first definition of an id for as long as any run or workflow uses it.
#[test]
fn a_definition_from_before_the_upgrade_does_not_hide_a_retry() {
    for step in ["run: x, retry: 2", "run: x, retry: { maxLost: 1 }"] {
        let [old, new] = [Rules::V5, Rules::V6].map(|rules| under(rules, step).expect(step).definition);
        assert!(new.steps[0].options.allows_repeat, "{step}");
        assert_ne!(old.id, new.id, "{step}");
    }
}

#[test]
fn effects_before_the_upgrade_are_refused_with_a_form_that_works() {
    let (errors, form) = (under(Rules::V5, "run: x, effects: true").unwrap_err(), "retry: { maxLost: 0 }");
    assert!(errors.to_string().contains(form), "{errors}");
    assert_eq!(under(Rules::V5, &format!("run: x, {form}")).unwrap().definition.rules_min(), Rules::V5);
}
