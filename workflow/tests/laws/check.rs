//! Executes one case, and its twin if it has one, and collects the findings.

use orc_workflow::definition::Compiled;

use crate::{
    cluster::compile,
    coverage,
    generator::{
        case::{Case, Scenario},
        oracles::{Claim, Findings, Oracles},
        render::{Style, files},
        trace::{Role, Trace},
    },
    world::World,
};

/// A panic of the compiler or the rules becomes a failure, so that its case is shrunk too.
pub fn check(case: &Case) -> Findings {
    std::panic::catch_unwind(|| check_laws(case)).unwrap_or_else(|panic| {
        let text =
            panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Findings {
            failures: [("a panic".into(), text.unwrap_or_default().into())].into(),
            ..Findings::default()
        }
    })
}

fn check_laws(case: &Case) -> Findings {
    let mut findings = Findings::default();
    let workflows = compiled(case, Style::PLAIN);
    let trace = execute(case, &workflows, &mut findings);
    let original = Oracles { case, trace: &trace };
    if case.scenario.has_untrusted_run() {
        let (alone, _) = World::new(case, &workflows, &mut findings).execute(1);
        compare(
            &original,
            &Oracles { case, trace: &alone },
            [Claim::UntrustedRunChangesNothing; 2],
            &mut findings,
        );
    } else if let Some((twin, style)) = twin(case) {
        let trace = execute(&twin, &compiled(&twin, style), &mut findings);
        let claims = [Claim::TwinHasTheSameVerdict, Claim::TwinDoesTheSame];
        compare(&original, &Oracles { case: &twin, trace: &trace }, claims, &mut findings);
    }
    findings
}

pub fn twin(case: &Case) -> Option<(Case, Style<'static>)> {
    match case.scenario {
        Scenario::Renamed => Some((case.clone(), Style { is_decorated: true, ..Style::PLAIN })),
        scenario if scenario.has_twin() => Some((case.wrapped()?, Style::PLAIN)),
        _ => None,
    }
}

fn compiled(case: &Case, style: Style<'_>) -> Vec<Compiled> {
    files(case, style).iter().map(|file| compile(file)).collect()
}

fn execute(case: &Case, workflows: &[Compiled], findings: &mut Findings) -> Trace {
    let (trace, cluster) = World::new(case, workflows, findings).execute(0);
    if cluster.state.runs.is_empty() {
        let oracles = Oracles { case, trace: &trace };
        oracles.check(findings);
        trace.of(Role::Work).for_each(|work| oracles.undo_after(work, findings));
    }
    coverage::record(case, workflows, cluster.state, &mut findings.exercised);
    trace
}

fn compare(
    left: &Oracles<'_>,
    right: &Oracles<'_>,
    [verdict, behaviour]: [Claim; 2],
    findings: &mut Findings,
) {
    let [first, second] = [left, right].map(|side| side.trace.conclusions.last());
    findings.check(verdict, first == second, || format!("{first:?} differs from {second:?}"));
    let [first, second] = [left, right].map(Oracles::behaviour);
    findings.check(behaviour, first == second, || {
        let only = |own: &[String], other: &[String]| -> Vec<String> {
            own.iter().filter(|line| !other.contains(line)).cloned().collect()
        };
        format!("{:?} differs from {:?}", only(&first, &second), only(&second, &first))
    });
}
