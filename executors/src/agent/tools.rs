//! Converts `allowedTools` to permission rules of Claude Code.

/// Limits each file tool without a path to the working directory. To Claude Code, a bare name allows the tool
/// on the whole machine.
pub(super) fn confined(list: &str) -> String {
    let confine = |rule| match rule {
        "Read" | "Grep" | "Glob" | "LSP" => format!("{rule}(./**)"),
        // The paths of all tools that write are checked against the rules for `Edit`.
        "Edit" | "MultiEdit" | "NotebookEdit" | "Write" => "Edit(./**)".to_owned(),
        _ => String::from(rule),
    };
    rules(list).map(confine).collect::<Vec<_>>().join(",")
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
            assert_eq!(confined(list), expected);
        }
    }
}
