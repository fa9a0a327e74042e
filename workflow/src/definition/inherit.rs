//! The settings that a step takes over from its workflow, and from the blocks and templates around it.

use std::{rc::Rc, time::Duration};

use orc_domain::{Fairness, Labels, RateLimit, Retry, Scheduling, Text, WorkspaceUse};
use serde_json::Value as JsonValue;

use super::{
    container,
    error::code,
    graph::Mark,
    matrix,
    read::Reader,
    repository,
    sandbox::{self, Sandbox},
    script_warnings, template,
    tools::{self, Tools},
    tree::Node,
    workspace,
};

/// The maximum length of a literal rate limit key or fairness key, in bytes.
const KEY_MAX: usize = Scheduling::KEY_BYTES_MAX;

/// The settings and surroundings of the steps in one list.
#[derive(Clone)]
pub(super) struct Defaults<'n> {
    pub(super) timeout: Duration,
    /// Whether `timeout` comes from the file. Otherwise it is the cluster's default.
    pub(super) has_timeout: bool,
    pub(super) retry: Retry,
    /// Whether `retry` comes from the file.
    pub(super) has_retry: bool,
    pub(super) allows_repeat: bool,
    /// Whether the step, or one around it, has `effects` or an `environment`.
    pub(super) declares_effects: bool,
    pub(super) labels: Labels,
    /// Each enclosing `env`, the outermost first. Steps that run no script only share these lists.
    pub(super) env: Vec<Rc<[(String, String)]>>,
    /// Each enclosing `env` of the file with its positions, for warnings.
    pub(super) written_env: Vec<Rc<Node>>,
    /// The `shell` and `workdir` of scripts, by the name of the field.
    pub(super) script: Labels,
    /// The owner is a [`Mark`] until the steps are linked.
    pub(super) workspace: Option<WorkspaceUse>,
    /// The `container` field of a script's setup.
    pub(super) container: Option<JsonValue>,
    pub(super) sandbox: Sandbox,
    pub(super) tools: Tools,
    /// The services of each enclosing block.
    pub(super) services: Vec<super::services::Group>,
    /// Whether the workflow has `permissions`.
    pub(super) has_permissions: bool,
    /// The `checkout` field of the setup of scripts and agents.
    pub(super) checkout: Option<JsonValue>,
    pub(super) merges_streams: bool,
    pub(super) rate_limits: Vec<RateLimit>,
    pub(super) fairness: Option<Fairness>,
    /// The workflow's id, followed by the name of the current template. Default keys begin with it.
    pub(super) namespace: String,
    /// The document's `templates` field.
    pub(super) templates: Option<&'n Node>,
    /// The number of enclosing steps.
    pub(super) depth: usize,
    /// The block that a `stop` ends by default. `None` if there is no such block.
    pub(super) block: Option<Mark>,
    /// Whether the steps belong to a handler or a compensation.
    pub(super) is_cleanup: bool,
    /// The names that the settings of the enclosing steps use.
    pub(super) captured: Vec<String>,
    /// The names of the enclosing items that come from a literal list.
    pub(super) literal_items: Vec<String>,
    /// A template for the item of each enclosing matrix.
    pub(super) matrices: Vec<Text>,
}

impl<'n> Defaults<'n> {
    pub(super) fn of_workflow(reader: &mut Reader<'_>, root: &'n Node, workflow: &str) -> Self {
        let mut defaults = Defaults {
            timeout: reader.config.step_timeout,
            has_timeout: false,
            retry: reader.config.step_retry.clone(),
            has_retry: false,
            allows_repeat: false,
            declares_effects: false,
            labels: Labels::new(),
            env: Vec::new(),
            written_env: Vec::new(),
            script: Labels::new(),
            workspace: None,
            container: None,
            sandbox: Sandbox::Unset,
            tools: Tools::new(),
            services: Vec::new(),
            has_permissions: root.get("permissions").is_some(),
            checkout: None,
            merges_streams: false,
            rate_limits: Vec::new(),
            fairness: None,
            namespace: workflow.to_owned(),
            templates: root.get("templates"),
            depth: 0,
            block: None,
            is_cleanup: false,
            captured: Vec::new(),
            literal_items: Vec::new(),
            matrices: Vec::new(),
        };
        if let Some(checkout) = root.get("checkout") {
            repository::set_defaults(reader, checkout, &mut defaults);
            super::env::check_secrets(&mut reader.report, root);
        }
        defaults.read_header(reader, root, 0, workspace::DEFAULT);
        defaults
    }

    /// Adds the settings at the top of a workflow or template. `workspace: true` gets this owner and name.
    pub(super) fn read_header(&mut self, reader: &mut Reader<'_>, header: &Node, owner: Mark, name: &str) {
        if let Some(env) = header.get("env") {
            super::env::read(reader, env);
        }
        self.read_env(reader, header);
        if let Some(node) = header.get("workspace") {
            self.workspace = workspace::read(reader, node, owner, name);
        }
        self.read_sandbox(reader, header);
        tools::read(reader, header, &mut self.tools);
        self.read_scheduling(reader, header, &self.namespace.clone());
        let Some(node) = header.get("defaults") else { return };
        if !reader.fields(
            node,
            "`defaults`",
            &["timeout", "retry", "labels", "env", "image", "shell", "workdir", "mergeStreams"],
            &[],
        ) {
            return;
        }
        self.read_env(reader, node);
        self.has_timeout |= node.get("timeout").is_some();
        self.timeout = reader.time_limit(node, "timeout").unwrap_or(self.timeout);
        self.has_retry |= node.get("retry").is_some();
        self.retry = reader.retry(node, &self.retry);
        self.allows_repeat = self.allows_repeat_with(node, &self.retry);
        self.read_placement(reader, node);
        script_warnings::check_shell(reader, node, &[]);
        for field in ["shell", "workdir"] {
            let text = node.get(field).and_then(|given| reader.templated_text(given, &format!("`{field}`")));
            self.script.extend(text.map(|text| (Text::from(field), Text::from(text))));
        }
    }

    /// Returns the settings of a step, which the steps inside it inherit.
    pub(super) fn of_step(&self, reader: &mut Reader<'_>, step: &Node, id: &str, mark: Mark) -> Self {
        let mut own = Defaults { depth: self.depth + 1, ..self.clone() };
        own.declares_effects |= step.get("effects").or(step.get("environment")).is_some();
        if let Some(node) = step.get(matrix::NAME) {
            own.matrices.push(Text::from("${{ matrix }}"));
            own.literal_items.extend((!matrix::is_computed(node)).then(|| matrix::NAME.to_owned()));
            // Only in a repository does a new workspace get the files that the item needs.
            if let Some(workspace) = own.workspace.as_mut().filter(|_| reader.report.is_of_repository) {
                (workspace.owner, workspace.name) = (mark, format!("step.{id}").into());
            }
        }
        if let Some(node) = step.get("workspace") {
            own.workspace = workspace::read(reader, node, mark, &format!("step.{id}"));
        }
        own.read_scheduling(reader, step, &format!("{}/{id}", self.namespace));
        own.read_sandbox(reader, step);
        tools::read(reader, step, &mut own.tools);
        own.read_placement(reader, step);
        if let Some(foreach) = step.get("foreach") {
            let name = foreach.get("as").and_then(Node::text).unwrap_or("item");
            own.literal_items.retain(|outer| outer != name);
            if foreach.get("items").and_then(Node::text).is_none() {
                own.literal_items.push(name.to_owned());
            }
        }
        own
    }

    /// Reports a loop variable that would change the meaning of an inherited expression. That expression is
    /// evaluated inside the loop.
    pub(super) fn check_hiding(&self, reader: &mut Reader<'_>, step: &Node, item_names: &[Text]) {
        let field = if step.get(matrix::NAME).is_some() { matrix::NAME } else { "foreach" };
        let of_items =
            item_names.iter().filter(|name| reader.bound.contains(name)).map(|name| (field, &**name));
        for (field, name) in of_items.chain(reader.is_in_loop.then_some(("repeat", "repeat"))) {
            if let Some(node) = step.get(field).filter(|_| self.captured.iter().any(|used| used == name)) {
                let message =
                    format!("this loop hides the `{name}` that a setting of an enclosing step uses");
                reader.report.at(node, code::CONFLICT, message);
                reader.report.hint("rename an item with `as` or `index`, or move this step into a template");
            }
        }
    }

    /// Whether the file asks for further attempts. `retry` is the policy of `parent`.
    pub(super) fn allows_repeat_with(&self, parent: &Node, retry: &Retry) -> bool {
        let asks = |node: &Node| retry.limit > 1 || (node.get("maxLost").is_some() && retry.lost_max > 0);
        parent.get("retry").map_or(self.allows_repeat, asks)
    }

    pub(super) fn of_cleanup(&self) -> Self {
        Defaults { block: None, is_cleanup: true, ..self.clone() }
    }

    /// Returns the settings that a template inherits. Their expressions keep the names of the caller.
    pub(super) fn of_template(&self, name: &str) -> Self {
        let mut inner = Defaults { captured: Vec::new(), literal_items: Vec::new(), ..self.clone() };
        let workflow = self.namespace.split('/').next().unwrap_or_default();
        inner.namespace = format!("{workflow}/{}", name.trim_start_matches("./"));
        let keys = inner.rate_limits.iter_mut().map(|limit| &mut limit.key);
        let keys = keys.chain(inner.fairness.iter_mut().map(|fairness| &mut fairness.key));
        let keys = keys.chain(inner.tools.values_mut());
        for text in
            keys.chain(inner.labels.values_mut()).chain(inner.script.values_mut()).chain(&mut inner.matrices)
        {
            *text = Text::from(template::in_caller(text));
        }
        for env in inner.env.iter_mut().filter(|env| env.iter().any(|(_, text)| template::has_any(text))) {
            *env = env.iter().map(|(name, text)| (name.clone(), template::in_caller(text))).collect();
        }
        for (_, value) in inner.container.iter_mut().filter_map(JsonValue::as_object_mut).flatten() {
            if let JsonValue::String(text) = value {
                *text = template::in_caller(text);
            }
        }
        inner.services.iter_mut().for_each(super::services::Group::enter_template);
        inner
    }

    pub(super) fn read_env(&mut self, reader: &mut Reader<'_>, parent: &Node) {
        if let Some(env) = parent.get("env") {
            reader.task_templates(env);
            super::env::advise_on_values(reader, parent, &self.env);
            self.env.push(reader.environment(parent).into());
            self.written_env.push(Rc::new(env.clone()));
        }
    }

    fn read_sandbox(&mut self, reader: &mut Reader<'_>, parent: &Node) {
        if let Some(node) = parent.get("sandbox") {
            self.sandbox = sandbox::read(reader, node);
        }
    }

    fn read_placement(&mut self, reader: &mut Reader<'_>, parent: &Node) {
        self.labels.extend(reader.labels(parent, "labels"));
        // Earlier releases took a label as plain text, so a stored label may not be a valid template.
        if let Some(labels) = parent.get("labels").filter(|_| !reader.report.is_stored) {
            reader.templates(labels);
        }
        self.merges_streams = reader.boolean(parent, "mergeStreams").unwrap_or(self.merges_streams);
        // `container` is reported as an unknown field. Reading it spares the errors about a missing image.
        let container = parent.get("container").map(|node| node.get("image").unwrap_or(node));
        if let Some(image) = parent.get("image").or(container.filter(|node| node.text().is_some())) {
            reader.uses_pipeline_forms = true;
            self.container = container::image(reader, image);
        }
    }

    fn read_scheduling(&mut self, reader: &mut Reader<'_>, parent: &Node, default_key: &str) {
        if let Some(node) = parent.get("rateLimit") {
            self.rate_limits.extend(rate_limit(reader, node, default_key));
            if self.rate_limits.len() > Scheduling::RATE_LIMITS_MAX {
                let message = format!("more than {} rate limits apply here", Scheduling::RATE_LIMITS_MAX);
                reader.report.at(node, code::LIMIT, message);
            }
        }
        if let Some(node) = parent.get("fairness") {
            self.fairness = fairness(reader, node);
        }
    }
}

/// Returns the names in the expressions that a step passes on to the steps inside it.
pub(super) fn passed_names(reader: &Reader<'_>, step: &Node) -> Vec<String> {
    let mut names = Vec::new();
    for node in ["with", "env", "labels", "image", "tools", "services", "rateLimit", "fairness"]
        .iter()
        .filter_map(|field| step.get(field))
    {
        node.texts(&mut |_, text| {
            let paths = template::expressions(text).flatten().flat_map(reader.check).flatten();
            names.extend(paths.filter_map(|path| path.into_iter().next()));
        });
    }
    names.sort();
    names.dedup();
    names
}

fn rate_limit(reader: &mut Reader<'_>, node: &Node, default_key: &str) -> Option<RateLimit> {
    if !reader.fields(node, "`rateLimit`", &["key", "limit", "per"], &[]) {
        reader.report.hint("write `rateLimit: { limit: 100, per: 1m }`");
        return None;
    }
    for field in ["limit", "per"] {
        reader.required(node, field, "`rateLimit`");
    }
    if node.get("key").is_none() && default_key.len() > KEY_MAX {
        let message = "this `rateLimit` needs a `key`, because the default key would be too long";
        reader.report.at(node, code::LIMIT, message);
    }
    let key = node.get("key").map_or_else(|| Some(Text::from(default_key)), |node| key(reader, node));
    let (limit, per) = (
        reader.integer(node, "limit", 1..=RateLimit::LIMIT_MAX),
        reader.duration_within(node, "per", Duration::from_millis(1)..=RateLimit::PER_MAX),
    );
    Some(RateLimit { key: key?, limit: limit?, per: per? })
}

/// `fairness: KEY` is short for `fairness: { key: KEY }`.
fn fairness(reader: &mut Reader<'_>, node: &Node) -> Option<Fairness> {
    let given = reader.short_form(node, "`fairness`", &["key", "weight"])?;
    let weight = reader.integer(node, "weight", 1..=Fairness::WEIGHT_MAX).unwrap_or(1);
    Some(Fairness { key: key(reader, given)?, weight })
}

fn key(reader: &mut Reader<'_>, node: &Node) -> Option<Text> {
    let key = reader.templated_text(node, "`key`")?;
    if key.len() > KEY_MAX && !template::has_any(key) {
        reader.report.at(node, code::LIMIT, format!("`key` is longer than {KEY_MAX} bytes"));
    }
    Some(Text::from(key))
}
