//! Generates the file of a repository. Each script has its kind as its text, and its position in the variable `AT`.
//! `SEEN` has the output of an earlier script, whose position is in `FROM`.
//!
//! A position such as `/s1/p0` has one part for each level: `s` counts within a sequence, and `p` among parallel work.

use fastrand::Rng;
use serde_json::{Value, json};

/// Marks the position of work that a retry repeats as a whole: a loop, an item, or a block with cleanup.
pub const WHOLE: &str = "/whole";

pub fn generate(seed: u64) -> Value {
    let mut generator = Generator { random: Rng::with_seed(seed), count: 0 };
    let mut file = json!({ "name": "ci", "checkout": true, "steps": generator.steps("/s0/s", 0) });
    if generator.random.bool() {
        file["finally"] = json!([generator.script("build", "/s1")]);
    }
    file
}

/// Whether the work at `earlier` always ends before that at `later` begins.
pub fn precedes(earlier: &str, later: &str) -> bool {
    let mut parts = earlier.split('/').zip(later.split('/'));
    parts
        .find(|(left, right)| left != right)
        .is_some_and(|(left, right)| left.starts_with('s') && left < right)
}

struct Generator {
    random: Rng,
    count: u32,
}

impl Generator {
    fn steps(&mut self, at: &str, depth: u32) -> Value {
        let length = if depth == 0 { self.random.u32(2..6) } else { self.random.u32(1..4) };
        let mut steps =
            Vec::from_iter((0..length).map(|index| self.step(&format!("{at}{index}"), depth + 1)));
        for index in (1..steps.len()).filter(|_| at.ends_with('s')) {
            let earlier =
                steps[..index].iter().rfind(|step| step["run"] == "build" || step["run"] == "deploy");
            let read = earlier
                .map(|step| (step["env"]["AT"].clone(), step["id"].as_str().expect("an id").to_owned()));
            if let Some((from, id)) = read.filter(|_| steps[index]["run"].is_string()) {
                steps[index]["env"]["FROM"] = from;
                steps[index]["env"]["SEEN"] = format!("${{{{ steps.{id}.outputs.value }}}}").into();
            }
        }
        steps.into()
    }

    fn step(&mut self, at: &str, depth: u32) -> Value {
        let each = |part: &str, name: &str| format!("{at}{WHOLE}/{part}${{{{ {name} }}}}/s");
        let mut step = match self.random.u32(..if depth < 3 { 22 } else { 14 }) {
            0 => self.script("repair", at),
            1 => with(self.script("repair", at), "retry", json!({ "limit": 2, "delay": 1 })),
            2 => with(self.script("repair", at), "continueOnError", json!(true)),
            3 | 4 => with(self.script("deploy", at), "effects", json!(true)),
            5 => with(self.script("build", at), "cache", json!({ "key": "k", "paths": ["tools"] })),
            6 => json!({ "delay": self.random.u32(1..3_000) }),
            7 => json!({ "approval": { "prompt": "Continue?" } }),
            14 => json!({ "steps": self.steps(&format!("{at}/s"), depth) }),
            15 => json!({ "steps": self.steps(&format!("{at}/s"), depth), "workspace": true }),
            16 | 17 => json!({ "parallel": self.steps(&format!("{at}/p"), depth) }),
            18 if !at.contains("matrix") => {
                json!({ "matrix": { "n": [0, 1] }, "steps": self.steps(&each("p", "matrix.n"), depth) })
            }
            19 if !at.contains("item") => {
                json!({ "foreach": { "items": [0, 1] }, "steps": self.steps(&each("p", "item"), depth) })
            }
            20 if !at.contains("repeat") => {
                json!({ "repeat": { "max": 2 }, "steps": self.steps(&each("s", "repeat.index"), depth) })
            }
            21 => {
                let steps = self.steps(&format!("{at}{WHOLE}/s0/s"), depth);
                json!({ "steps": steps, "finally": [self.script("build", &format!("{at}{WHOLE}/s1"))] })
            }
            _ => self.script("build", at),
        };
        step["id"] = self.id();
        step
    }

    fn script(&mut self, kind: &str, at: &str) -> Value {
        json!({ "id": self.id(), "run": kind, "env": { "AT": at } })
    }

    fn id(&mut self) -> Value {
        self.count += 1;
        format!("s{}", self.count).into()
    }
}

fn with(mut step: Value, field: &str, value: Value) -> Value {
    step[field] = value;
    step
}
