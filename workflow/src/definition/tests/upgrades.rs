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
