//! Reads a workflow's `concurrency` settings and its handlers (`onFailure`, `onCancel` and `finally`).

use orc_domain::{BlockIx, Concurrency, Handlers, OnConflict, Text};

use super::{
    error::code,
    graph::Linker,
    inherit::Defaults,
    names::{Ids, NameScope, ROOTS, VisibleNames},
    read::Reader,
    step::{Draft, GeneratedId, read_list, read_step},
    tree::Node,
};

/// The maximum for `concurrency.limit`.
const LIMIT_MAX: u32 = 100_000;
/// The names that are available in expressions before a run starts.
const EARLY_ROOTS: [&str; 2] = ["inputs", "trigger"];

pub(super) struct HandlerDrafts<'n> {
    on_failure: Vec<Draft<'n>>,
    on_cancel: Vec<Draft<'n>>,
    finally: Vec<Draft<'n>>,
}

impl<'n> HandlerDrafts<'n> {
    pub(super) fn read(reader: &mut Reader<'_>, root: &'n Node, defaults: &Defaults<'n>) -> Self {
        HandlerDrafts {
            on_failure: read_handler(reader, root, "onFailure", "on_failure", defaults),
            on_cancel: read_handler(reader, root, "onCancel", "on_cancel", defaults),
            finally: read_handler(reader, root, "finally", "finally", defaults),
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Draft<'n>> {
        self.on_failure.iter().chain(&self.on_cancel).chain(&self.finally)
    }

    /// Creates a block for each handler. Handler steps can use the results of the workflow's top-level steps.
    pub(super) fn link(self, linker: &mut Linker<'_, '_>, ended: &VisibleNames) -> Handlers {
        let mut block = |drafts: Vec<Draft<'n>>| -> Option<BlockIx> {
            (!drafts.is_empty()).then(|| linker.block(drafts, ended))
        };
        Handlers {
            on_failure: block(self.on_failure),
            on_cancel: block(self.on_cancel),
            finally: block(self.finally),
        }
    }
}

/// Reads the steps of one handler. Handler steps may omit their names.
pub(super) fn read_handler<'n>(
    reader: &mut Reader<'_>,
    root: &'n Node,
    field: &'static str,
    id: &str,
    defaults: &Defaults<'n>,
) -> Vec<Draft<'n>> {
    let Some(node) = root.get(field) else { return Vec::new() };
    let defaults = &defaults.of_cleanup();
    let unnamed = |number: usize| GeneratedId { id: format!("{id}_{number}"), allowed: true };
    let steps = reader.inside(Some(field), &[], |reader| {
        read_list(reader, node, &format!("`{field}`"), &mut |reader, step, number| {
            read_step(reader, step, &unnamed(number), defaults)
        })
    });
    super::order_warnings::check_inferred_graph(&mut reader.report, &steps);
    steps
}

/// Reads the `concurrency` of a workflow or step. The two differ in the names that `group` can use.
pub(super) fn concurrency(
    reader: &mut Reader<'_>,
    parent: &Node,
    read_template: fn(&mut Reader<'_>, &Node, &str) -> Option<Text>,
) -> Option<Concurrency> {
    let node = parent.get("concurrency")?;
    if !reader.fields(node, "`concurrency`", &["group", "limit", "onConflict", "scope"], &[]) {
        reader.report.hint("write `concurrency: { group: NAME }`");
        return None;
    }
    let group = node.get("group").and_then(|group| read_template(reader, group, "group"));
    warn_of_shared_group(reader, parent, node);
    let limit = reader.integer(node, "limit", 1..=LIMIT_MAX).unwrap_or(1);
    let mut concurrency = Concurrency::new(group, limit, OnConflict::Queue);
    match node.get("onConflict").filter(|policy| policy.text().is_some_and(|text| text.contains("${{"))) {
        Some(policy) => concurrency.on_conflict_template = read_template(reader, policy, "onConflict"),
        None => {
            concurrency.on_conflict = reader.choice(node, "onConflict", OnConflict::NAMES).unwrap_or_default()
        }
    }
    concurrency.is_cluster_wide =
        reader.choice(node, "scope", [("workflow", false), ("cluster", true)]).unwrap_or(false);
    if concurrency.is_cluster_wide && reader.report.is_of_repository {
        let message = "the file of a repository cannot join a group with `scope: cluster`";
        reader.report.at(node.get("scope").unwrap_or(node), code::CONFLICT, message);
        reader.report.hint("to deploy one commit at a time, give the step an `environment`");
    } else if concurrency.is_cluster_wide {
        reader.required(node, "group", "`concurrency` with `scope: cluster`");
    }
    Some(concurrency)
}

/// `git.branch` is null in every pull request, whereas `github.ref` differs.
fn warn_of_shared_group(reader: &mut Reader<'_>, root: &Node, concurrency: &Node) {
    let trigger = root.get("triggers").and_then(|triggers| triggers.get("pullRequest"));
    let Some(group) = trigger.and(concurrency.get("group")) else { return };
    let text = group.text().unwrap_or_default();
    if text.contains("git.branch")
        && !["git.pr", "git.head", "git.sha"].iter().any(|name| text.contains(*name))
    {
        let warning =
            "all pull requests share this group, because their `git.branch` is null: add `/${{ git.pr }}`";
        reader.report.advise(group, warning);
    }
}

/// Reads a template that is evaluated before the run starts. Such a template can use only `inputs` and
/// `trigger`.
pub(super) fn template_before_run(reader: &mut Reader<'_>, node: &Node, field: &str) -> Option<Text> {
    let text = reader.text(node, &format!("`{field}`"))?;
    let outer = std::mem::take(&mut reader.uses);
    reader.templates(node);
    let uses = std::mem::replace(&mut reader.uses, outer);
    let (early, late): (Vec<_>, Vec<_>) = uses.into_iter().partition(|of| {
        let root = of.path[0].as_str();
        EARLY_ROOTS.contains(&root) || !(ROOTS.contains(&root) || (root == "vars" && !reader.vars.is_empty()))
    });
    NameScope { before: Vec::new(), outer: &VisibleNames::default() }.check(reader, &early, &Ids::default());
    for of in late {
        let message = format!(
            "the {field} of a run is found before it starts: there is no `{}` yet, name `inputs` or `trigger`",
            of.path[0]
        );
        reader.report.at(&of.node, code::NOT_BEFORE, message);
    }
    Some(Text::from(text))
}
