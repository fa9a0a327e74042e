//! Turns off the features of Claude Code that would outlast the agent's answer.

use std::ffi::OsString;

use super::request::is_on;
use crate::process::Program;

/// The variables that are 1 unless the worker or the step sets them, each with the tool that ignores it.
const SWITCHES: [(&str, Option<&str>); 3] = [
    // With work in the background or on a schedule, the agent's answer is not the end of its work.
    ("CLAUDE_CODE_DISABLE_BACKGROUND_TASKS", Some("Monitor")),
    ("CLAUDE_CODE_DISABLE_CRON", Some("ScheduleWakeup")),
    // Notes from one conversation would outlast it, and reach the agents of other runs.
    ("CLAUDE_CODE_DISABLE_AUTO_MEMORY", None),
];

pub(super) fn apply(program: &mut Program) {
    let mut tools: Vec<&str> = Vec::new();
    for (switch, tool) in SWITCHES {
        program.env.insert(0, (switch.into(), "1".into()));
        let last = program.env.iter().rfind(|(name, _)| name == switch);
        if last.is_some_and(|(_, value)| is_on(value)) {
            tools.extend(tool);
        }
    }
    if !tools.is_empty() {
        program.argv.extend(["--disallowedTools", tools.join(",").as_str()].map(OsString::from));
    }
}
