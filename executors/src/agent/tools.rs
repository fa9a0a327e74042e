//! Converts `allowedTools` to permission rules of Claude Code.

/// The paths of all these tools are checked against the rules for `Edit`.
const WRITERS: [&str; 4] = ["Edit", "MultiEdit", "NotebookEdit", "Write"];

/// Limits each file tool without a path to the working directory, or to the sandbox. To Claude Code, a bare name
/// allows the tool on the whole machine.
pub(super) fn confined(list: &str, is_sandboxed: bool) -> String {
    let scope = if is_sandboxed { "//**" } else { "./**" };
    let confine = |rule: &str| match rule {
        "Read" | "Grep" | "Glob" | "LSP" => format!("{rule}({scope})"),
        _ if WRITERS.contains(&rule) => format!("Edit({scope})"),
        _ => String::from(rule),
    };
    rules(list).map(confine).collect::<Vec<_>>().join(",")
}

/// Whether the list has the tool without a restriction.
pub(super) fn lists(list: &str, tool: &str) -> bool {
    rules(list).any(|rule| rule == tool || (WRITERS.contains(&rule) && WRITERS.contains(&tool)))
}

/// Splits a list as Claude Code does: at commas and spaces outside parentheses.
pub(super) fn rules(list: &str) -> impl Iterator<Item = &str> {
    let mut is_inside = false;
    let is_separator = move |letter| {
        is_inside = letter == '(' || (is_inside && letter != ')');
        !is_inside && matches!(letter, ',' | ' ')
    };
    list.split(is_separator).map(str::trim).filter(|rule| !rule.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_file_tools_without_a_path_are_confined() {
        for (list, expected) in [
            ("Read,Write,Bash", "Read(./**),Edit(./**),Bash"),
            ("Grep Glob, Edit\n", "Grep(./**),Glob(./**),Edit(./**)"),
            (
                "Read(//srv/**),Bash(echo Read a,b),mcp__a__Read",
                "Read(//srv/**),Bash(echo Read a,b),mcp__a__Read",
            ),
            ("", ""),
        ] {
            assert_eq!(confined(list, false), expected);
        }
    }

    #[test]
    fn a_rule_with_a_restriction_does_not_list_its_tool() {
        let listed = ["Write", "Read", "Bash", "WebFetch"].map(|tool| lists("Edit, Read,Bash(git *)", tool));
        assert_eq!(listed, [true, true, false, false]);
    }
}
