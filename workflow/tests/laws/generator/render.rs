//! Writes a case as workflow files. Each script learns its job from `$JOB`, see [`super::trace::Execution`].

use serde_json::{Map, Value, json};

use super::case::{Case, Conflict, Field, Form, Node, Scenario};

/// The choices that must not affect a verdict.
#[derive(Clone, Copy)]
pub struct Style<'a> {
    pub name: &'a str,
    pub script: &'a str,
    /// Adds ids to cleanup steps, equal names to all steps, and unused fields.
    pub is_decorated: bool,
}

impl Style<'_> {
    pub const PLAIN: Style<'static> = Style { name: "laws", script: "./step.sh", is_decorated: false };
}

/// The called workflows, followed by the main one.
pub fn files(case: &Case, style: Style<'_>) -> Vec<String> {
    let mut writer = Writer { case, style, files: Vec::new(), templates: Map::new() };
    writer.workflow(&case.root);
    writer.files
}

/// The text that passes values to a step.
#[derive(Clone)]
struct Names {
    at: String,
    target: &'static str,
}

impl Names {
    fn as_inputs(&self) -> Value {
        json!({ "who": "${{ inputs.who }}", "at": self.at, "target": self.target })
    }
}

struct Writer<'a> {
    case: &'a Case,
    style: Style<'a>,
    files: Vec<String>,
    /// The templates of the file that is being written.
    templates: Map<String, Value>,
}

impl Writer<'_> {
    /// Adds a file, and returns the name of its workflow.
    fn workflow(&mut self, node: &Node) -> String {
        let is_main = node.number == 0;
        let target = match self.case.scenario {
            Scenario::Meddler if is_main => "${{ vars.target }}",
            Scenario::Meddler => "${{ inputs.target }}",
            _ => "staging",
        };
        let names = Names { at: "${{ inputs.at }}".into(), target };
        let name = format!("{}-{}", self.style.name, node.number);
        let outer = std::mem::take(&mut self.templates);
        let mut file = json!({ "name": name, "defaults": { "retry": 1 }, "steps": self.steps(node, &names) });
        self.on_failure(&mut file, node, &names);
        self.finally(&mut file, node, &names);
        if node.has(Field::OnCancel) {
            file["onCancel"] = json!([self.script("OnCancel", node, &names)]);
        }
        if is_main {
            self.limits(&mut file, node);
        } else {
            file["outputs"] = json!({ "all": "steps" });
        }
        if self.style.is_decorated || (is_main && self.case.scenario == Scenario::Meddler) {
            file["vars"] = json!({ "target": "staging" });
        }
        if is_main && self.case.scenario == Scenario::PullRequest {
            file["cache"] = json!({ "scope": "${{ inputs.who == 'r0' ? 'pull' : '' }}" });
        }
        let templates = std::mem::replace(&mut self.templates, outer);
        if !templates.is_empty() {
            file["templates"] = templates.into();
        }
        let fields = file.as_object().expect("an object").iter();
        self.files.push(fields.map(|(key, value)| format!("{key}: {value}\n")).collect());
        name
    }

    fn steps(&mut self, node: &Node, names: &Names) -> Vec<Value> {
        let mut steps: Vec<Value> = node.children.iter().map(|child| self.step(child, names)).collect();
        if let (Form::Graph, [first, .., last]) = (node.form, steps.as_mut_slice()) {
            last["needs"] = json!([first["id"]]);
        }
        steps
    }

    fn step(&mut self, node: &Node, outer: &Names) -> Value {
        let mut names = outer.clone();
        let item =
            if node.has(Field::Matrix) { "matrix.letter".into() } else { format!("item{}", node.number) };
        if node.has(Field::Items) {
            names.at += &format!("${{{{ {item} }}}}");
        }
        if node.has(Field::Repeat) {
            names.at += "${{ repeat.index }}";
        }
        let mut step = self.form(node, &names);
        step["id"] = json!(format!("s{}", node.number));
        self.decorate(&mut step, &format!("other{}", 100 - node.number));
        self.limits(&mut step, node);
        let only = if self.style.is_decorated { "art_only" } else { "only" };
        for field in &node.fields {
            match field {
                Field::Items => step["foreach"] = json!({ "items": ["a", "b"], "as": item }),
                Field::Serial => step["foreach"]["maxParallel"] = json!(1),
                Field::Patient => step["foreach"]["failFast"] = json!(false),
                Field::FirstItem => step["join"] = json!("first"),
                Field::Matrix => as_matrix(&mut step, node),
                Field::OneItem => step["foreach"] = json!({ "items": [only], "as": item }),
                Field::Repeat => step["repeat"] = json!({ "max": 2, "every": node.number % 2 * 70 }),
                Field::Until => step["repeat"]["until"] = json!("repeat.index == 1"),
                Field::Never => step["if"] = json!("inputs.who == ''"),
                Field::Manual => step["manual"] = json!(true),
                Field::Retry => step["retry"] = json!({ "limit": 2, "delay": 90 }),
                Field::RateLimit => step["rateLimit"] = json!({ "limit": 1, "per": "1s" }),
                Field::Cache => step["cache"] = json!({ "key": "${{ inputs.at }}" }),
                Field::Artifact => {
                    step["artifacts"] = json!({ "report": { "paths": ["report"], "when": "always" } })
                }
                Field::Outputs => step["outputs"] = json!({ "all": "output" }),
                Field::ContinueOnError => step["continueOnError"] = json!(true),
                Field::Always => step["if"] = json!("always()"),
                Field::Compensate => step["compensate"] = self.script("Undo", node, outer),
                Field::Deadline | Field::Group | Field::OnFailure | Field::OnCancel | Field::Finally => {}
            }
        }
        if node.form != Form::Call {
            self.on_failure(&mut step, node, &names);
        }
        if !matches!(node.form, Form::Call | Form::Template) {
            self.finally(&mut step, node, &names);
        }
        step
    }

    fn form(&mut self, node: &Node, names: &Names) -> Value {
        let time = 300 + self.case.draw(&format!("wait {}", node.number), 700);
        let prompt = job("Ask", node, names);
        let mut script = self.script("Work", node, names);
        match node.form {
            Form::Passes | Form::Fails | Form::Picky | Form::Stubborn => script,
            Form::Flaky => {
                script["retry"] = json!({ "limit": 2, "delay": time });
                script
            }
            Form::Hangs => {
                script["timeout"] = json!(time);
                script
            }
            Form::Unplaced => {
                script["labels"] = json!({ "gpu": "true" });
                script["queueTimeout"] = json!(time);
                script
            }
            Form::Approved | Form::Rejected => json!({ "approval": { "prompt": prompt } }),
            Form::Expired => json!({ "approval": { "prompt": prompt, "timeout": time } }),
            Form::Unsignalled => json!({ "wait": { "signal": "go", "timeout": time } }),
            Form::Unnotified => json!({ "wait": { "event": "laws.never", "timeout": time } }),
            Form::Unanswered => {
                json!({ "message": { "component": "absent", "type": "ping", "timeout": time } })
            }
            Form::Delay => json!({ "wait": time }),
            Form::State => json!({ "state": { "set": { "laws.at": names.at } } }),
            Form::Emit => json!({ "emit": { "type": "laws.reached", "data": names.at } }),
            Form::Gate => json!({ "condition": "inputs.who == ''" }),
            Form::Stop => {
                let ending = ["completed", "failed", "cancelled"][time as usize % 3];
                match time % 2 {
                    0 => json!({ "stop": { "as": ending } }),
                    _ => json!({ "stop": { "as": ending, "scope": "run" } }),
                }
            }
            Form::Block | Form::Graph => json!({ "steps": self.steps(node, names) }),
            Form::Template => json!({ "uses": self.template(node, names), "with": names.as_inputs() }),
            Form::Call => json!({ "workflow": self.workflow(node), "inputs": names.as_inputs() }),
            Form::Parallel => json!({ "parallel": self.steps(node, names) }),
            Form::Race => json!({ "parallel": self.steps(node, names), "join": "first" }),
        }
    }

    /// Adds a template, and returns its name. Every second template declares its outputs.
    fn template(&mut self, node: &Node, outer: &Names) -> String {
        let names = Names { at: "${{ inputs.at }}".into(), target: outer.target };
        let inputs = json!({ "who": "string", "at": "string", "target": "string" });
        let mut template = json!({ "inputs": inputs, "steps": self.steps(node, &names) });
        if node.number % 2 == 1 {
            template["outputs"] = json!({ "all": "steps" });
        }
        self.finally(&mut template, node, &names);
        let name = format!("t{}", node.number);
        self.templates.insert(name.clone(), template);
        name
    }

    fn limits(&self, owner: &mut Value, node: &Node) {
        if node.has(Field::Deadline) {
            // The limit of a workflow also applies to its cleanup, which must have time to end.
            let least = if node.number == 0 { 1_000 } else { 100 };
            owner["timeout"] = json!(least + self.case.draw(&format!("deadline {}", node.number), 1_500));
        }
        if node.has(Field::Group) {
            let conflict = match self.case.conflict {
                Conflict::Queue => "queue",
                Conflict::CancelRunning => "cancelRunning",
                Conflict::SkipOutdated => "skipOutdated",
            };
            owner["concurrency"] = json!({ "group": group_name(self.case, node), "onConflict": conflict });
        }
    }

    fn on_failure(&self, owner: &mut Value, node: &Node, names: &Names) {
        if node.has(Field::OnFailure) {
            let (mut backup, mut wipe) =
                (self.script("Backup", node, names), self.script("Wipe", node, names));
            backup["id"] = json!(format!("backup{}", node.number));
            wipe["needs"] = json!([backup["id"]]);
            self.decorate(&mut wipe, &format!("wipe{}", node.number));
            owner["onFailure"] = json!([backup, wipe]);
        }
    }

    fn finally(&self, owner: &mut Value, node: &Node, names: &Names) {
        if node.has(Field::Finally) {
            let mut step = self.script("Finally", node, names);
            step["env"]["SEEN"] = json!("${{ steps }}");
            self.decorate(&mut step, &format!("finally{}", node.number));
            owner["finally"] = json!([step]);
        }
    }

    fn script(&self, role: &str, node: &Node, names: &Names) -> Value {
        json!({ "run": self.style.script, "env": { "JOB": job(role, node, names) } })
    }

    fn decorate(&self, step: &mut Value, id: &str) {
        if self.style.is_decorated {
            step["id"] = json!(id);
            step["name"] = json!("always() after failure()");
            step["description"] = json!("\"title\": \"art_\"");
        }
    }
}

/// Replaces the step's `foreach` with a matrix that has the same items and settings. Every second one is computed.
fn as_matrix(step: &mut Value, node: &Node) {
    step.as_object_mut().expect("an object").remove("foreach");
    step["matrix"] = match node.number % 4 {
        1 => json!({ "letter": "${{ ['a', 'b'] }}", "fixed": [1] }),
        3 => json!({ "include": "${{ [{'letter': 'a'}, {'letter': 'b'}] }}" }),
        _ => json!({ "letter": ["a", "c"], "exclude": [{ "letter": "c" }], "include": [{ "letter": "b" }] }),
    };
    if node.has(Field::Serial) {
        step["matrix"]["maxParallel"] = json!(1);
    }
    if !node.has(Field::Patient) && !node.has(Field::FirstItem) {
        step["matrix"]["failFast"] = json!(true);
    }
}

fn job(role: &str, node: &Node, names: &Names) -> String {
    format!("{role} {} {:?} ${{{{ inputs.who }}}} {} {}", node.number, node.form, names.at, names.target)
}

/// The steps of a file share one group, unless the order of simultaneous arrivals would spoil a comparison.
pub fn group_name(case: &Case, node: &Node) -> String {
    match node.number == 0 || case.scenario.compares() {
        true => format!("group{}", node.number),
        false => "shared".into(),
    }
}
