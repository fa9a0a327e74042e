//! Records facts about the document in its definition, because the state machine cannot parse the source.

use orc_domain::{ActionFacts, ClusterConfig, Definition, Labels, Rules};

use super::{Compiled, Compiler, read::Reader};
use crate::expression::runs_after_failure;

/// See [`Reader::revisions`].
pub(super) const STATUS_REVISION: &str = "status functions are found by the parser";

/// The id does not depend on the rules, so that an unchanged file is still unchanged after an upgrade.
pub(super) fn record(
    reader: &mut Reader<'_>,
    label_templates: &Labels,
    definition: &mut Definition,
    has_timeout: bool,
) {
    definition.options.uses_pipeline_forms = reader.uses_pipeline_forms;
    definition.options.has_flexible_budget = reader.has_flexible_budget;
    if reader.rules < Rules::V5 {
        if !has_timeout {
            definition.timeout = Definition::marked_as_default(definition.timeout);
        }
        return;
    }
    definition.options.has_default_timeout = Some(!has_timeout);
    definition.options.has_title =
        Some(!label_templates.is_empty() || definition.options.cache_scope.is_some());
    for step in definition.steps.iter_mut().chain(definition.blocks.iter_mut().flatten()) {
        step.options.facts = step.action().filter(|_| reader.rules >= Rules::V7).map(|name| of_action(name));
        let inferred = step.runs_after_failure();
        step.options.runs_after_failure = step.only_if.as_deref().map(runs_after_failure);
        // The exception: older rules execute such a step wrongly, unless its `if` was respelled for them.
        if step.runs_after_failure() != inferred {
            reader.revisions.insert(STATUS_REVISION);
        }
    }
}

fn of_action(name: &str) -> ActionFacts {
    let none = ActionFacts::default();
    match name {
        "run" => ActionFacts { is_script: true, ..none },
        "agent" => ActionFacts { is_agent: true, is_costly: true, ..none },
        "repo.pull_request" => ActionFacts { is_costly: true, ..none },
        "repo.plan" => ActionFacts { is_costly: true, takes_feedback: true, ..none },
        "repo.land" => ActionFacts { is_costly: true, merges: true, takes_feedback: true, ..none },
        "repo.merge" => ActionFacts { merges: true, ..none },
        _ => none,
    }
}

impl Compiled {
    /// The oldest version of the rules that can execute the document. This compiles it again.
    pub fn rules_min(&self) -> Rules {
        let oldest =
            Compiler::new(&ClusterConfig::default()).under(Rules::V0).stored(self.definition.source.as_str());
        oldest.as_ref().unwrap_or(self).definition.rules_min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compiles a workflow for versions 4 and 5 of the rules.
    fn both(top: &str, condition: &str) -> [Definition; 2] {
        let text =
            format!("name: W\n{top}\nsteps: [{{ id: a }}]\nfinally: [{{ id: b, if: \"{condition}\" }}]");
        [Rules::V4, Rules::V5].map(|rules| {
            let compiled = Compiler::new(&ClusterConfig::default()).under(rules).text(&text).expect(&text);
            assert_eq!(compiled.rules_min(), Rules::V0);
            (*compiled.definition).clone()
        })
    }

    #[test]
    fn only_new_rules_get_the_fields_and_the_id_stays() {
        for (top, is_default, has_title) in
            [("title: a", true, true), ("timeout: 1h", false, false), ("labels: { title: a }", true, false)]
        {
            let [old, new] = both(top, "true");
            assert_eq!((old.id, old.rules_min(), new.rules_min()), (new.id, Rules::V0, Rules::V5));
            assert_eq!([old.has_default_timeout(), new.has_default_timeout()], [is_default; 2]);
            assert_eq!((new.timeout.subsec_nanos(), new.options.has_title), (0, Some(has_title)));
        }
    }

    #[test]
    fn an_action_has_the_same_facts_before_and_after_they_are_stored() {
        let text = "name: W\nsteps: [{ action: own }, { run: make }]\nfinally: [{ action: own }]";
        let [old, new] = [Rules::V6, Rules::V7].map(|rules| {
            Compiler::new(&ClusterConfig::default()).under(rules).text(text).unwrap().definition
        });
        assert_eq!(old.id, new.id);
        assert!(old.all_steps().all(|step| step.options.facts.is_none()));
        assert!(
            new.all_steps().map(|step| step.options.facts).eq(old.all_steps().map(|step| Some(step.facts())))
        );
        for name in ["agent", "repo.pull_request", "repo.land", "repo.merge", "repo.comment"] {
            let mut step = old.steps[0].clone();
            let orc_domain::StepKind::Task { action, .. } = &mut step.kind else { unreachable!() };
            *action = name.into();
            assert_eq!(step.facts(), of_action(name), "{name}");
        }
    }

    #[test]
    fn a_condition_is_respelled_only_for_old_rules() {
        for (condition, expected) in [
            ("always( )", [true, true]),
            ("'a' == 'failure()'", [false, false]),
            ("'a' == r'failure()'", [true, false]),
        ] {
            let [old, new] = both("", condition);
            assert_eq!([&old, &new].map(|it| it.block(1)[0].runs_after_failure()), expected, "{condition}");
            assert_eq!(new.block(1)[0].only_if.as_deref(), Some(condition));
            assert_eq!(old.id == new.id, expected[0] == expected[1], "{condition}");
        }
    }
}
