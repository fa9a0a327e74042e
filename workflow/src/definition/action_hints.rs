//! Names the replacement of an action of GitHub Actions and of its arguments. The rows follow
//! `docs/guides/github-actions.md`.

use super::{field_hints::JUNIT, tree::Node};

/// The longest argument that a hint repeats, in bytes.
const SHOWN_BYTES_MAX: usize = 100;

/// A part of an action's name, its tool, the argument with the version, and a version for the example.
const TOOLS: [(&str, &str, &str, &str); 7] = [
    ("/setup-node@", "node", "node-version", "22"),
    ("/setup-python@", "python", "python-version", "3.12"),
    ("/setup-go@", "go", "go-version", "1.24"),
    ("/setup-java@", "java", "java-version", "21"),
    ("/setup-ruby@", "ruby", "ruby-version", "3.3"),
    ("rust-toolchain@", "rust", "toolchain", "1.85"),
    ("actions-rs/toolchain@", "rust", "toolchain", "1.85"),
];

/// A value of the argument `cache`, its key file and its folder.
const CACHES: [(&str, &str, &str); 5] = [
    ("npm", "package-lock.json", "~/.npm"),
    ("pnpm", "pnpm-lock.yaml", "~/.local/share/pnpm/store"),
    ("pip", "requirements.txt", "~/.cache/pip"),
    ("poetry", "poetry.lock", "~/.cache/pypoetry"),
    ("maven", "pom.xml", "~/.m2/repository"),
];

const CACHE: &str = "write `cache: { keyFiles: [ … ], paths: [ … ] }` on the step that fills the folders";

/// A part of an action's name, and its replacement.
const ACTIONS: [(&str, &str); 11] = [
    (
        "/checkout@",
        "remove the step: a file in `.orc/` gets its checkout automatically. To test a pull request merged with its \
         target, as GitHub does, write `checkout: { merge: true }` at the top",
    ),
    ("/setup-", "install the program in a `run` script, or choose an `image` that has it"),
    ("/cache", CACHE),
    ("-cache@", CACHE),
    (
        "/upload-artifact@",
        "write `artifacts: { NAME: PATH }` on the step that makes the files, or \
         `NAME: { paths: PATH, when: always }` to keep them after a failure",
    ),
    (
        "/download-artifact@",
        "write `files: [STEP.NAME]` on the step that needs the files. They keep the paths under which they were \
         stored, including the folder, so let the script read them there",
    ),
    ("junit", JUNIT),
    ("/test-reporter@", JUNIT),
    ("-test-result", JUNIT),
    ("/workflows/", "copy the steps into a file of this repository, and name its path in `uses`"),
    ("docker:", "write `image` and `run`"),
];

/// Whether a value of `uses` has the form of an action, such as `actions/checkout@v4`.
pub(super) fn is_github_action(target: &str) -> bool {
    let last = target.rsplit_once('/').map_or("", |(_, last)| last);
    let is_file =
        [".yaml", ".yml", ".json"].iter().any(|ending| last.ends_with(ending)) || last.contains('#');
    target.contains("docker:") || (target.contains('/') && target.contains('@') && !is_file)
}

/// `with` has the arguments of the action.
pub(super) fn replacement_of_action(target: &str, with: Option<&Node>) -> String {
    let mut hint = match TOOLS.into_iter().find(|(part, ..)| target.contains(*part)) {
        Some((_, tool, argument, example)) => {
            let version = with.and_then(|with| shown(with.get(argument)?)).unwrap_or(example);
            let is_plain = version.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '.');
            let quote = if is_plain { "" } else { "\"" };
            format!(
                "remove the step, and write `tools: {{ {tool}: {quote}{version}{quote} }}` on its job or at the top"
            )
        }
        None => {
            let found = ACTIONS.into_iter().find(|(part, _)| target.contains(*part));
            let other = "call the tool in a `run` script, see docs/guides/github-actions.md";
            found.map_or(other, |(_, hint)| hint).to_owned()
        }
    };
    for entry in with.and_then(Node::entries).unwrap_or_default() {
        if let Some(advice) = replacement_of_argument(target, &entry.key, shown(&entry.value).unwrap_or("…"))
        {
            hint.push_str(&format!(". For `{}`, {advice}", entry.key));
        }
    }
    hint
}

fn replacement_of_argument(target: &str, argument: &str, value: &str) -> Option<String> {
    let (is_checkout, is_setup) = (target.contains("/checkout@"), target.contains("/setup-"));
    Some(match argument {
        "fetch-depth" if is_checkout => format!("write `checkout: {{ depth: {value} }}` at the top"),
        "submodules" | "lfs" if is_checkout && value != "false" => {
            format!("write `checkout: {{ {argument}: true }}` at the top")
        }
        "ref" if is_checkout => "start the run with `orc repo run --ref REF`".to_owned(),
        "repository" if is_checkout => "call `git clone` in a script".to_owned(),
        "cache" | "bundler-cache" if is_setup && value != "false" => {
            match CACHES.into_iter().find(|(name, ..)| *name == value) {
                Some((_, file, folder)) => {
                    format!(
                        "write `cache: {{ keyFiles: [{file}], paths: [{folder}], relocatable: true }}` on the step that installs"
                    )
                }
                None => CACHE.to_owned(),
            }
        }
        "key" if target.contains("/cache") => {
            "write `key` with its fixed part, and `keyFiles` for `hashFiles`".to_owned()
        }
        "restore-keys" => "write `restoreKeys: [PREFIX]`".to_owned(),
        "path" if target.contains("/cache") => {
            "write `paths`, and add `relocatable: true` if they hold only downloads".to_owned()
        }
        "path" if target.contains("/download-artifact@") => {
            format!("replace `{value}` in the scripts with the `path` of the upload")
        }
        "retention-days" => format!("write `retention: {value}d` at the top"),
        "registry-url" if is_setup => {
            let host = value.trim_start_matches("https://").trim_end_matches('/');
            format!(
                "begin the script that needs it with \
                 `printf '%s\\n' 'registry={value}' '//{host}/:_authToken=${{NODE_AUTH_TOKEN}}' >> .npmrc`"
            )
        }
        _ if is_setup && argument.ends_with("-version-file") => "copy the version from that file".to_owned(),
        _ => return None,
    })
}

/// A single value as the file spells it, if it fits into a hint.
fn shown(node: &Node) -> Option<&str> {
    let text = node.text().or(node.written.as_deref())?;
    Some(text).filter(|text| (1..=SHOWN_BYTES_MAX).contains(&text.len()) && !text.contains(['"', '\n']))
}
