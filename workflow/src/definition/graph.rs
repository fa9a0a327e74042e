//! Turns lists of steps into graphs: flattens groups, resolves dependencies, reports cycles, and creates the
//! blocks of nested steps.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    rc::Rc,
};

use orc_domain::{Block, BlockIx, OnFalse, StepDef, StepIx, StepKind, Text};

use super::{
    Mode,
    block::{BlockDraft, refuse_manual},
    calls::CallDraft,
    error::{Report, code},
    names::{Ids, NameScope, StepNames, VisibleNames},
    read::Reader,
    setup,
    step::{Body, Draft, slug},
    suggest::did_you_mean,
    tree::Node,
    workspace::Workspaces,
};
use crate::expression::uses_status_function;

/// The maximum number of steps in a definition, including nested ones.
pub(super) const STEPS_MAX: usize = 1_000;
/// The maximum nesting of the child runs of one definition.
const DEPTH_MAX: usize = 16;

/// Stands for a block whose number is not known yet, because a block is numbered after the blocks inside it.
/// The mark 0 is the workflow.
pub(super) type Mark = BlockIx;

/// Converts parsed steps (drafts) into the steps of a definition. Each nested list of steps and each handler
/// becomes a separate block.
pub(super) struct Linker<'r, 'c> {
    reader: &'r mut Reader<'c>,
    /// The ids of all steps in the workflow, or in the current template.
    ids: Ids,
    /// The blocks created so far. Block numbers start at 1.
    blocks: Vec<Vec<StepDef>>,
    /// The block of each mark. A mark that is missing stands for the workflow.
    marks: BTreeMap<Mark, BlockIx>,
    workspaces: Workspaces,
    depth: usize,
}

impl<'r, 'c> Linker<'r, 'c> {
    pub(super) fn new(reader: &'r mut Reader<'c>, ids: Ids) -> Self {
        Linker {
            reader,
            ids,
            blocks: Vec::new(),
            marks: BTreeMap::new(),
            workspaces: Workspaces::default(),
            depth: 0,
        }
    }

    /// Links the top-level steps, placing each group after its children. Returns the linked steps and the
    /// names that are visible once all steps have ended.
    pub(super) fn steps(&mut self, drafts: Vec<Draft<'_>>, mode: Mode) -> (Vec<StepDef>, VisibleNames) {
        let (list, ended) = self.list(drafts, mode, &VisibleNames::default());
        (list.assemble(), ended)
    }

    /// Creates a block of steps whose expressions can also use names from `outer`.
    pub(super) fn block(&mut self, drafts: Vec<Draft<'_>>, outer: &VisibleNames) -> BlockIx {
        self.child(Mode::of(&drafts), drafts, outer).0
    }

    /// Links the body and the handlers of a block step.
    pub(super) fn nested(&mut self, mut draft: BlockDraft<'_>, outer: &VisibleNames) -> Block {
        let Some(mut scope) = draft.template.take() else { return self.with_handlers(draft, outer).0 };
        let callers =
            mem::replace(&mut self.ids, Ids::of_template(&mut self.reader.report, &draft, &scope.uses));
        scope.swap(self.reader);
        let (block, ended) = self.with_handlers(draft, &VisibleNames::default());
        NameScope { before: Vec::new(), outer: &ended }.check(self.reader, &scope.uses, &self.ids);
        scope.swap(self.reader);
        self.ids = callers;
        block
    }

    fn with_handlers(&mut self, draft: BlockDraft<'_>, outer: &VisibleNames) -> (Block, VisibleNames) {
        let BlockDraft { block, steps, mode, on_failure, finally, mark, .. } = draft;
        let (body, ended) = self.child(mode, steps, outer);
        self.marks.extend(mark.map(|mark| (mark, body)));
        // The handlers are children of the body's run.
        self.depth += 1;
        let [on_failure, finally] =
            [on_failure, finally].map(|steps| (!steps.is_empty()).then(|| self.block(steps, &ended)));
        self.depth -= 1;
        (Block { body, on_failure, finally, ..block }, ended)
    }

    /// Replaces all marks with the numbers of their blocks, and returns the blocks.
    pub(super) fn finish(mut self, steps: &mut [StepDef]) -> (Ids, Vec<Vec<StepDef>>) {
        let block = |mark: Mark| self.marks.get(&mark).copied().unwrap_or(0);
        for step in steps.iter_mut().chain(self.blocks.iter_mut().flatten()) {
            self.workspaces.apply(step);
            super::services::link(step, block);
            if let Some(workspace) = &mut step.options.workspace {
                workspace.owner = block(workspace.owner);
            }
            if let StepKind::Stop(stop) = &mut step.kind {
                stop.block = block(stop.block);
            }
        }
        (self.ids, self.blocks)
    }

    fn child(&mut self, mode: Mode, drafts: Vec<Draft<'_>>, outer: &VisibleNames) -> (BlockIx, VisibleNames) {
        if let Some(first) = drafts.first().filter(|_| self.depth == DEPTH_MAX) {
            let message = format!("blocks, templates and loops nest more than {DEPTH_MAX} deep");
            self.reader.report.at(first.node, code::LIMIT, message);
        }
        self.depth += 1;
        let (list, ended) = self.list(drafts, mode, outer);
        self.depth -= 1;
        list.nodes.iter().for_each(|node| refuse_manual(self.reader, &node.draft));
        let block = BlockIx::try_from(self.blocks.len() + 1).expect("a step has only a few blocks");
        self.marks.extend(list.nodes.iter().filter_map(|node| Some((node.draft.mark?, block))));
        self.blocks.push(list.assemble());
        (block, ended)
    }

    fn list<'n>(
        &mut self,
        drafts: Vec<Draft<'n>>,
        mode: Mode,
        outer: &VisibleNames,
    ) -> (List<'n>, VisibleNames) {
        let mut list = List::of(&mut self.reader.report, &self.ids, drafts, mode);
        let outer = &outer.without(&list.nodes.iter().map(|node| &*node.draft.id).collect());
        let ended = outer.with(list.nodes.iter().map(|node| &node.names));
        for position in 0..list.nodes.len() {
            let Draft { uses, each, calls, body, options, .. } = &list.nodes[position].draft;
            let looks_back = !uses.is_empty()
                || each.is_some()
                || !calls.is_empty()
                || matches!(body, Body::Block(_))
                || options.setup.wants_files();
            let before = if looks_back { list.before(position) } else { Vec::new() };
            self.step(&mut list.nodes[position].draft, &NameScope { before, outer }, &ended);
        }
        (list, ended)
    }

    /// Checks the names that a step uses, and creates a block for each list inside it.
    fn step(&mut self, draft: &mut Draft<'_>, scope: &NameScope<'_>, ended: &VisibleNames) {
        scope.check(self.reader, &draft.uses, &self.ids);
        scope.check_matrix(&mut self.reader.report, draft);
        ended.check_needs(&mut self.reader.report, draft);
        super::foreach::check_workspace(&mut self.reader.report, draft);
        self.workspaces.add(&mut self.reader.report, draft);
        let visible = || scope.outer.with(&scope.before);
        draft.body = match mem::replace(&mut draft.body, Body::Group(Vec::new())) {
            Body::Block(body) => Body::Single(StepKind::Block(Box::new(self.nested(*body, &visible())))),
            other => other,
        };
        if let Body::Single(kind) = &mut draft.body {
            if let Some(resolved) = draft.options.setup.resolve(self.reader, scope, &self.ids) {
                setup::insert(kind, resolved);
            }
            if let (Some(each), StepKind::ForEach { block, .. }) = (draft.each.take(), kind) {
                *block = self.block(vec![*each], &visible());
            }
        }
        for CallDraft { name, step, mark } in mem::take(&mut draft.calls) {
            let block = self.block(vec![step], &visible());
            self.marks.insert(mark, block);
            draft.options.extra.calls.push((name, block));
        }
        if let Some(undo) = draft.compensate.take() {
            draft.options.compensate = Some(self.block(vec![*undo], ended));
        }
    }
}

impl Mode {
    /// Returns `Graph` if any step has `needs`, and `Sequence` otherwise.
    pub(super) fn of(drafts: &[Draft<'_>]) -> Mode {
        if drafts.iter().any(|draft| draft.has_needs) { Mode::Graph } else { Mode::Sequence }
    }
}

/// The dependencies of a step. Explicit dependencies are stored by name, and implicit ones by index.
#[derive(Default, Clone)]
struct Upstream<'n> {
    named: Vec<(&'n Node, &'n str)>,
    positions: Vec<usize>,
    only_if: Option<Text>,
}

struct FlatStep<'n> {
    names: Rc<StepNames>,
    draft: Draft<'n>,
    upstream: Upstream<'n>,
    children: Option<Vec<usize>>,
    /// For a condition with a `goto`, the index of the target step.
    goto_target: Option<usize>,
}

/// A flat list of steps. For each step, `needs` holds the indexes of its dependencies.
struct List<'n> {
    mode: Mode,
    nodes: Vec<FlatStep<'n>>,
    needs: Vec<BTreeSet<usize>>,
}

impl<'n> List<'n> {
    fn of(report: &mut Report, ids: &Ids, drafts: Vec<Draft<'n>>, mode: Mode) -> List<'n> {
        let mut list = List { mode, nodes: Vec::new(), needs: Vec::new() };
        list.add_all(ids, drafts, &Upstream::default());
        let positions: BTreeMap<&str, usize> = list
            .nodes
            .iter()
            .enumerate()
            .map(|(position, step)| (step.draft.id.as_str(), position))
            .collect();
        list.needs = list.nodes.iter().map(|node| resolve(report, ids, node, &positions)).collect();
        report_cycles(report, &list.nodes, &list.needs);
        report_needs_of_joins(report, &list.nodes, &positions);
        let goto_target: Vec<_> =
            (0..list.nodes.len()).map(|position| list.goto_target(report, position, &positions)).collect();
        list.nodes.iter_mut().zip(goto_target).for_each(|(node, goto_target)| node.goto_target = goto_target);
        list
    }

    /// Returns the direct and indirect dependencies of a step, excluding the step's own children.
    fn before(&self, position: usize) -> Vec<Rc<StepNames>> {
        let mut seen = vec![false; self.nodes.len()];
        let children = self.nodes[position].children.as_deref().unwrap_or_default();
        let mut open: Vec<usize> =
            self.needs[position].iter().copied().filter(|need| !children.contains(need)).collect();
        while let Some(position) = open.pop() {
            if !mem::replace(&mut seen[position], true) {
                open.extend(&self.needs[position]);
            }
        }
        self.nodes.iter().zip(seen).filter(|(_, seen)| *seen).map(|(node, _)| node.names.clone()).collect()
    }

    /// Resolves the `goto` that is taken when a condition is false. The target must be a later step in the
    /// same list.
    fn goto_target(
        &self,
        report: &mut Report,
        position: usize,
        positions: &BTreeMap<&str, usize>,
    ) -> Option<usize> {
        let Draft { id, goto, .. } = &self.nodes[position].draft;
        let (node, name) = (*goto)?;
        let Some(target) = positions.get(name).copied() else {
            let suggestion = did_you_mean(name, positions.keys().copied());
            let message =
                format!("step `{id}` goes to `{name}`, which is not in the same list of steps{suggestion}");
            report.at(node, code::UNKNOWN_STEP, message);
            return None;
        };
        let holds =
            |node: &&FlatStep<'_>| node.children.as_ref().is_some_and(|children| children.contains(&target));
        if let Some(group) = self.nodes.iter().find(holds).map(|node| &node.draft.id) {
            let message = format!(
                "step `{id}` goes to `{name}`, a member of the group `{group}`: go to `{group}`, all its members run"
            );
            report.at_unless_stored(node, code::CONFLICT, message);
        }
        let inside = format!("{}/", self.nodes[target].draft.node.pointer);
        if self
            .nodes
            .iter()
            .any(|step| step.draft.options.extra.manual && step.draft.node.pointer.starts_with(&inside))
        {
            let message =
                format!("step `{id}` goes to `{name}`, which would skip the manual steps of that group");
            report.at(node, code::CONFLICT, message);
            report.hint(format!("go to a step before `{name}`"));
        }
        if !self.before(target).iter().any(|before| before.id == *id) {
            let message = format!("step `{id}` goes to `{name}`, which does not come after it");
            report.at(node, code::CONFLICT, message);
            report.hint(format!("`{name}` comes after `{id}` if it `needs` it, directly or through others"));
            return None;
        }
        Some(target)
    }

    /// Adds steps to the list. In sequence mode, each step depends on the previous one that is not manual.
    fn add_all(&mut self, ids: &Ids, drafts: Vec<Draft<'n>>, upstream: &Upstream<'n>) {
        let mut before = None;
        for draft in drafts {
            let mut upstream = upstream.clone();
            upstream.positions.extend(before);
            let is_awaited = self.mode == Mode::Sequence && !draft.is_optional();
            let position = self.add(ids, draft, upstream);
            before = is_awaited.then_some(position).or(before);
        }
    }

    /// Adds a step's children and then the step itself. Returns the step's position.
    fn add(&mut self, ids: &Ids, mut draft: Draft<'n>, mut upstream: Upstream<'n>) -> usize {
        let names = Rc::new(StepNames::of(&draft));
        let is_optional = draft.is_optional();
        upstream.named.append(&mut draft.needs);
        draft.only_if = both(upstream.only_if.take(), draft.only_if);
        let children = match mem::replace(&mut draft.body, Body::Group(Vec::new())) {
            body @ (Body::Single(_) | Body::Block(_)) => {
                draft.body = body;
                None
            }
            Body::Group(children) => {
                let mut inherited = Upstream { only_if: draft.only_if.clone(), ..upstream.clone() };
                // Each member gets a copy, so repeated and unknown names stay with the group.
                let mut seen = BTreeSet::new();
                inherited.named.retain(|(_, name)| ids.contains(name) && seen.insert(*name));
                // An optional member becomes a step beside its group, so that the group does not wait for it.
                let mut positions = Vec::new();
                for child in children {
                    let is_awaited = is_optional || !child.is_optional();
                    let position = self.add(ids, child, inherited.clone());
                    positions.extend(is_awaited.then_some(position));
                }
                // The children have inherited the group's `if`. Remove the `if` from the group itself if it
                // calls a status function such as `success()`. The group depends on its children, so the
                // function would test the children instead of the steps before the group.
                draft.only_if = draft.only_if.filter(|expression| !uses_status_function(expression));
                Some(positions)
            }
        };
        self.nodes.push(FlatStep { names, draft, upstream, children, goto_target: None });
        self.nodes.len() - 1
    }

    fn assemble(self) -> Vec<StepDef> {
        let index =
            |position: &usize| StepIx::try_from(*position).expect("a definition has at most STEPS_MAX steps");
        let mut followers: Vec<Vec<StepIx>> = vec![Vec::new(); self.nodes.len()];
        for (position, needs) in self.needs.iter().enumerate() {
            needs.iter().for_each(|need| followers[*need].push(index(&position)));
        }
        let steps = self.nodes.into_iter().zip(self.needs).zip(followers);
        steps
            .map(|((step, needs), followers)| {
                let FlatStep { draft, children, goto_target, .. } = step;
                let kind = match (draft.body, children) {
                    (Body::Single(StepKind::Condition { expression, on_false }), _) => {
                        let on_false = goto_target.map_or(on_false, |target| OnFalse::Goto(index(&target)));
                        StepKind::Condition { expression, on_false }
                    }
                    (Body::Single(kind), _) => kind,
                    (Body::Block(_), _) => unreachable!("blocks are linked before their list is assembled"),
                    (Body::Group(_), children) => StepKind::Parallel {
                        children: children.unwrap_or_default().iter().map(index).collect(),
                    },
                };
                StepDef {
                    id: Text::from(draft.id),
                    name: draft.name,
                    needs: needs.iter().map(index).collect(),
                    followers,
                    only_if: draft.only_if,
                    kind,
                    timeout: draft.options.timeout,
                    queue_timeout: draft.options.queue_timeout,
                    heartbeat_timeout: draft.options.heartbeat_timeout,
                    total_timeout: draft.options.total_timeout,
                    retry: draft.options.retry,
                    continue_on_error: draft.options.continue_on_error,
                    labels: draft.options.labels,
                    priority: draft.options.priority,
                    limit: draft.options.limit,
                    outputs: draft.outputs,
                    compensate: draft.options.compensate,
                    cache: draft.options.cache,
                    options: draft.options.extra,
                }
            })
            .collect()
    }
}

/// Combines the `if` of a group with the `if` of a child.
fn both(group: Option<Text>, own: Option<Text>) -> Option<Text> {
    match (group, own) {
        (Some(group), Some(own)) => Some(Text::from(format!("({group}) && ({own})"))),
        (one, None) | (None, one) => one,
    }
}

fn resolve(
    report: &mut Report,
    ids: &Ids,
    step: &FlatStep<'_>,
    positions: &BTreeMap<&str, usize>,
) -> BTreeSet<usize> {
    let mut needs: BTreeSet<usize> = step.upstream.positions.iter().copied().collect();
    needs.extend(step.children.iter().flatten().copied());
    let own = step.draft.node.get("needs").map(|needs| &*needs.pointer);
    for (node, name) in &step.upstream.named {
        if let Some(position) = positions.get(name) {
            needs.insert(*position);
            continue;
        }
        // Children inherit the `needs` of their group. An error in these `needs` is reported only for the
        // group.
        if !own.is_some_and(|own| node.pointer.starts_with(own)) {
            continue;
        }
        let id = &step.draft.id;
        if ids.contains(name) {
            let message = format!("step `{id}` needs `{name}`, which is not in the same list of steps");
            report.at(node, code::UNKNOWN_STEP, message);
            continue;
        }
        let by_name = slug(name).filter(|id| positions.contains_key(id.as_str()));
        let suggestion = match &by_name {
            Some(id) => format!(" (did you mean its id, `{id}`?)"),
            None => match did_you_mean(name, positions.keys().copied()) {
                suggestion if suggestion.is_empty() => String::new(),
                suggestion => format!(" ({})", suggestion.trim_start_matches(", ")),
            },
        };
        report.at(node, code::UNKNOWN_STEP, format!("step `{id}` needs unknown step `{name}`{suggestion}"));
    }
    needs
}

/// A member of a `join` may never complete, so a step outside the group cannot depend on it.
fn report_needs_of_joins(report: &mut Report, nodes: &[FlatStep<'_>], positions: &BTreeMap<&str, usize>) {
    let joins = nodes.iter().filter(|node| node.draft.options.extra.join.is_some());
    let groups: BTreeMap<usize, &str> = joins
        .flat_map(|group| group.children.iter().flatten().map(|member| (*member, group.draft.id.as_str())))
        .collect();
    for (position, step) in nodes.iter().enumerate() {
        for (node, name) in &step.upstream.named {
            let group = positions.get(name).and_then(|needed| groups.get(needed));
            if let Some(group) = group.filter(|_| group != groups.get(&position)) {
                report.at(
                    node,
                    code::CONFLICT,
                    format!("`{name}` is a member of a `join`, so it may never complete"),
                );
                report.hint(format!(
                    "name `{group}` in `needs`, and test `steps.{group}.outputs.winner` in `if`"
                ));
            }
        }
    }
}

/// Reports each dependency cycle once. The error points to a `needs` field in the cycle.
fn report_cycles(report: &mut Report, nodes: &[FlatStep<'_>], needs: &[BTreeSet<usize>]) {
    let mut stuck = stuck_steps(needs);
    while let Some(start) = stuck.iter().next().copied() {
        let mut path: Vec<usize> = Vec::new();
        let mut at = start;
        while !path.contains(&at) {
            path.push(at);
            match needs[at].iter().find(|need| stuck.contains(need)) {
                Some(next) => at = *next,
                None => break,
            }
        }
        let begin = path.iter().position(|position| *position == at).unwrap_or(0);
        let cycle = &path[begin..];
        if needs[*cycle.last().unwrap_or(&at)].contains(&at) {
            report_cycle(report, nodes, cycle);
        }
        path.iter().for_each(|position| {
            stuck.remove(position);
        });
    }
}

/// Returns the steps that are part of a cycle or depend on a cycle. These steps are left over after a
/// topological sort.
fn stuck_steps(needs: &[BTreeSet<usize>]) -> BTreeSet<usize> {
    let mut followers: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    let mut missing: Vec<usize> = needs.iter().map(BTreeSet::len).collect();
    for (position, needs) in needs.iter().enumerate() {
        needs.iter().for_each(|need| followers.entry(*need).or_default().push(position));
    }
    let mut stuck: BTreeSet<usize> = (0..needs.len()).collect();
    let mut free: Vec<usize> = stuck.iter().copied().filter(|position| missing[*position] == 0).collect();
    while let Some(position) = free.pop() {
        stuck.remove(&position);
        for follower in followers.get(&position).into_iter().flatten() {
            missing[*follower] -= 1;
            if missing[*follower] == 0 {
                free.push(*follower);
            }
        }
    }
    stuck
}

fn report_cycle(report: &mut Report, nodes: &[FlatStep<'_>], cycle: &[usize]) {
    let ids: Vec<&str> =
        cycle.iter().chain(cycle.first()).map(|position| nodes[*position].draft.id.as_str()).collect();
    let path = ids.join(" → ");
    let with_needs = cycle.iter().find_map(|position| nodes[*position].draft.node.get("needs"));
    let node = with_needs.unwrap_or(nodes[cycle[0]].draft.node);
    let message = match cycle {
        [only] => format!("step `{}` needs itself", nodes[*only].draft.id),
        _ => format!("these steps wait for each other: {path}"),
    };
    report.at(node, code::CYCLE, message);
}
