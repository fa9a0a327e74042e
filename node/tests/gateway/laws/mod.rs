//! Runs a sample of the generated workflow files with real scripts on a real node, and checks the laws.
//! `LAWS_REAL_FILES` is the number of files, and `LAWS_FROM` is the first seed.

#[allow(dead_code, reason = "only the tests of orc-workflow compare twins")]
#[path = "../../../../workflow/tests/laws/generator/mod.rs"]
mod generator;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Write,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use serde_json::json;
use tempfile::TempDir;

use self::generator::{
    case::{Case, Field, Interruption, Scenario},
    oracles::{Claim, Findings, Oracles},
    render::{Style, files},
    setting,
    trace::{Execution, Role, Trace},
};
use crate::{
    driver::start_with,
    examples::Fixture,
    node::{Answer, NodeClient},
};

const CASES_AT_ONCE: usize = 4;
const CASE_TIME_MAX: Duration = Duration::from_secs(180);
const SHRINK_TIME_MAX: Duration = Duration::from_secs(30);

#[tokio::test]
async fn generated_files_break_no_law_with_real_scripts() {
    let mut fixture = Fixture::new().await;
    fixture.worker("laws", &["--allow", "run", "--slots", "32"]).await;
    let (client, from) = (&fixture.client, setting("LAWS_FROM", 0));
    let checks = (from..from + setting("LAWS_REAL_FILES", 18)).map(|seed| async move {
        let mut case = Case::generate(seed, &[Scenario::Alone, Scenario::Repeated, Scenario::Rivals]);
        // On a busy machine, the short limit of the workflow would also end its cleanup.
        case.root.fields.remove(&Field::Deadline);
        (check(client, &case).await, case)
    });
    let results: Vec<_> = stream::iter(checks).buffer_unordered(CASES_AT_ONCE).collect().await;
    let (mut failed, mut counts) = (BTreeMap::new(), BTreeMap::<String, u32>::new());
    for (findings, case) in results {
        findings.exercised.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
        for (failure, evidence) in findings.failures {
            println!("seed {} breaks {failure}: {evidence}\n{case}", case.seed);
            failed.insert(failure, case.clone());
        }
    }
    println!("This many files exercised each claim: {counts:#?}");
    for (failure, case) in &failed {
        let case = shrink(client, case.clone(), failure).await;
        println!("# {failure}\n# {case}\n{}", files(&case, Style::PLAIN).join("---\n"));
    }
    assert!(failed.is_empty(), "broken: {:?}", failed.keys());
    assert!(counts.contains_key(&Claim::CleanupReadsAllOutputs.name()), "no script has run");
}

async fn shrink(client: &NodeClient, mut case: Case, failure: &str) -> Case {
    let (began, mut candidates) = (Instant::now(), case.simpler().into_iter());
    while let Some(simpler) = candidates.next().filter(|_| began.elapsed() < SHRINK_TIME_MAX) {
        if check(client, &simpler).await.failures.contains_key(failure) {
            candidates = simpler.simpler().into_iter();
            case = simpler;
        }
    }
    case
}

async fn check(client: &NodeClient, case: &Case) -> Findings {
    let folder = tempfile::tempdir().expect("a folder");
    let mut sample = Sample { client, case, folder, workflows: Vec::new(), runs: Vec::new() };
    sample.store().await;
    let conclusions = sample.execute().await;
    let mut findings = Findings::default();
    findings.check(Claim::EveryRunEnds, conclusions.is_some(), || "a run is still active".into());
    if let Some(conclusions) = conclusions {
        let (tasks, executions): (Vec<_>, Vec<_>) = sample.executions().into_iter().unzip();
        let trace = Trace { executions, conclusions };
        Oracles { case, trace: &trace }.check(&mut findings);
        sample.check_logs_and_artifacts(&tasks, &trace, &mut findings).await;
    }
    findings
}

/// One case on the node.
struct Sample<'a> {
    client: &'a NodeClient,
    case: &'a Case,
    folder: TempDir,
    /// The main workflow is the last.
    workflows: Vec<String>,
    runs: Vec<String>,
}

impl Sample<'_> {
    async fn store(&mut self) {
        fs::write(self.folder.path().join("step.sh"), include_str!("step.sh")).expect("a writable folder");
        fs::write(self.folder.path().join("trace"), "").expect("a writable folder");
        let script = format!("folder='{}'; . \"$folder/step.sh\"", self.folder.path().display());
        let name = format!("laws{}", fastrand::u64(..));
        for file in files(self.case, Style { name: &name, script: &script, is_decorated: false }) {
            let request = self.client.request(reqwest::Method::POST, "/api/v1/workflows");
            let sent = request.header("content-type", "application/yaml").body(file).send().await;
            let stored = Answer::of(sent.expect("an answer")).await.ok(201);
            self.workflows.push(stored["name"].as_str().expect("a name").into());
        }
    }

    /// Returns the conclusions of the runs, or `None` if one does not end.
    async fn execute(&mut self) -> Option<Vec<String>> {
        let (scenario, began) = (self.case.scenario, Instant::now());
        let mut conclusions = Vec::new();
        let mut cancel_after = match self.case.interruption {
            Interruption::Cancel => Some(1 + self.case.draw("interrupt", 2) as usize),
            Interruption::SuddenCancel => Some(0),
            Interruption::Nothing | Interruption::Pause => None,
        };
        while conclusions.len() < scenario.inputs().len() && began.elapsed() < CASE_TIME_MAX {
            let may_start = scenario.overlaps() || conclusions.len() == self.runs.len();
            if let Some(at) = scenario.inputs().get(self.runs.len()).filter(|_| may_start) {
                let inputs = json!({ "who": format!("r{}", self.runs.len()), "at": at });
                let body = json!({ "workflow": self.workflows.last(), "inputs": inputs });
                self.runs.push(start_with(self.client, &body).await);
                continue;
            }
            if cancel_after.take_if(|count| self.executions().len() >= *count).is_some() {
                self.client.post(&format!("/runs/{}/cancel", self.runs[0]), "{}").await;
            }
            self.decide_approvals().await;
            let path = format!("/runs/{}/wait?timeout=150", self.runs[conclusions.len()]);
            let view = self.client.read(&path).await.json();
            if view["endedAt"].is_string() {
                conclusions.push(view["conclusion"].as_str().expect("a conclusion").to_owned());
            }
        }
        (conclusions.len() == scenario.inputs().len()).then_some(conclusions)
    }

    async fn decide_approvals(&self) {
        let listed = self.client.read("/approvals").await.ok(200);
        for approval in listed["items"].as_array().expect("a list") {
            let id = approval["id"].as_str().expect("an id");
            let job = approval["request"]["prompt"].as_str().expect("a prompt");
            if job.contains("Expired") || self.workflows.iter().all(|name| approval["workflow"] != *name) {
                continue;
            }
            let decision = if job.contains("Approved") { "approve" } else { "reject" };
            let answer = self.client.post(&format!("/approvals/{id}/{decision}"), "{}").await;
            if answer.status == 200 && decision == "approve" {
                let trace = fs::File::options().append(true).open(self.folder.path().join("trace"));
                let lines = format!("begin approval {job}\nend approval 0\n");
                trace.and_then(|mut file| file.write_all(lines.as_bytes())).expect("a writable file");
            }
        }
    }

    /// Reads the lines that `step.sh` has recorded. Each execution comes with the id of its task.
    fn executions(&self) -> Vec<(String, Execution)> {
        let read = |name: &str| fs::read_to_string(self.folder.path().join(name)).unwrap_or_default();
        let (text, mut open, mut executions) = (read("trace"), BTreeMap::new(), Vec::new());
        for (tick, line) in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).enumerate()
        {
            let words: Vec<&str> = line.splitn(3, ' ').collect();
            let (task, rest) = (words[1].to_owned(), words[2]);
            if words[0] == "begin" {
                open.insert(task.clone(), executions.len());
                executions.push((task, Execution::begin(rest, &read(words[1]), tick)));
            } else if let Some(index) = open.remove(&task) {
                let (_, execution) = &mut executions[index];
                (execution.ended, execution.has_passed) = (tick, rest == "0");
            }
        }
        executions
    }

    async fn check_logs_and_artifacts(&self, tasks: &[String], trace: &Trace, findings: &mut Findings) {
        let mut uploaders: BTreeMap<usize, BTreeSet<String>> = BTreeMap::new();
        for (task, work) in tasks.iter().zip(&trace.executions).filter(|(_, each)| each.role == Role::Work) {
            let log = self.client.read(&format!("/tasks/{task}/logs")).await.text;
            findings.check(Claim::LateResultsAreKept, log.contains(&work.mark()), || {
                format!("the log of {work} is {log}")
            });
            if self.case.path(work.step).iter().any(|node| node.has(Field::Artifact)) {
                uploaders.entry(work.run).or_default().insert(work.mark());
            }
        }
        for (run, marks) in uploaders {
            let listed = self.client.read(&format!("/runs/{}/artifacts", self.runs[run])).await.ok(200);
            let count = listed["items"].as_array().map_or(0, Vec::len);
            findings.check(Claim::LateResultsAreKept, count >= marks.len(), || {
                format!("{marks:?} left {count} artifacts")
            });
        }
    }
}
