//! `orc init --agent`: writes the file that resolves issues, and tests that also run for an agent's commit.

use std::path::{Path, PathBuf};

use orc_workflow::definition::repository::FOLDER;
use serde_json::json;

use super::{
    create, existing, exists,
    project::Recipe,
    render,
    survey::{self, Survey},
    tools::{self, Choice, Machine},
    warn, warn_of_tests,
};
use crate::{Failure, Out, output::note};

/// The example of the README. Its `sandbox` is that of a Node project.
const FLOW: &str = include_str!("issue.yaml");
const PLAN: &str = include_str!("plan.yaml");

struct Written {
    /// The file for issues comes first.
    paths: Vec<PathBuf>,
    /// The file with tests that the project has already.
    kept: Option<PathBuf>,
    survey: Survey,
    tools: Choice,
}

/// `of_host` is the file of the host's own CI, which makes a second one needless.
pub(super) fn run(
    out: &Out,
    root: &Path,
    machine: Machine<'_>,
    of_host: Option<&str>,
    plans: bool,
) -> Result<(), Failure> {
    let plan = root.join(FOLDER).join("plan.yaml");
    if let Some(found) = existing(&plan).filter(|_| plans) {
        return Err(exists(&found));
    }
    if plans && existing(&root.join(FOLDER).join("issue.yaml")).is_some() {
        return add_plan(out, &plan);
    }
    let Written { mut paths, kept, survey, tools } = write(root, machine, of_host.is_none())?;
    if plans {
        create(&plan, PLAN)?;
        paths.push(plan);
    }
    let files: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    let line = format!("Wrote {} for {}", files.join(" and "), survey.description());
    let result = json!({ "file": files[0], "files": files, "languages": survey.languages(), "untested": survey.untested });
    out.item(&result, &files.join("\n"), || line)?;
    if let Some(path) = of_host {
        note(&format!(
            "{path} already tests pull requests, so a landing waits for its results. `--ci` adds tests of orc"
        ));
    } else if let Some(path) = kept {
        note(&format!(
            "warning: {} was kept. To test an agent's commit, it needs the trigger `pullRequest` and: {}",
            path.display(),
            sandbox(&survey.recipes)
        ));
    } else {
        warn_of_tests(&survey);
    }
    warn(root, &tools);
    out.hint("next: git add .orc && git commit -m 'Let an agent resolve issues' && git push");
    let flag = if plans { "--plan" } else { "--agent" };
    out.hint(&format!("then, while `orc dev` runs in another terminal: orc repo add URL {flag} --poll 5s"));
    Ok(())
}

/// For a project whose agents resolve issues already.
fn add_plan(out: &Out, path: &Path) -> Result<(), Failure> {
    create(path, PLAN)?;
    let file = path.display().to_string();
    out.item(&json!({ "file": file, "files": [file], "languages": [] }), &file, || format!("Wrote {file}"))?;
    out.hint("next, push the file. Then `orc repo check NAME --create-labels` names the grant that it needs");
    Ok(())
}

fn write(root: &Path, machine: Machine<'_>, needs_tests: bool) -> Result<Written, Failure> {
    let [flow, tests] = ["issue.yaml", "ci.yaml"].map(|name| root.join(FOLDER).join(name));
    if let Some(found) = existing(&flow) {
        return Err(exists(&found));
    }
    let (survey, kept) = (survey::of(root)?, existing(&tests));
    let (sandbox, tools) = (sandbox(&survey.recipes), tools::choose(&survey.recipes, machine));
    // The agent runs the tests too.
    let tools_line = render::tools_line(&tools).filter(|_| !tools.needed.is_empty());
    let settings = [sandbox.clone()].into_iter().chain(tools_line).collect::<Vec<_>>().join("\n");
    let lines: Vec<&str> = FLOW
        .lines()
        .map(|line| if line.starts_with("sandbox:") { settings.as_str() } else { line })
        .collect();
    create(&flow, &(lines.join("\n") + "\n"))?;
    let mut paths = vec![flow];
    if kept.is_none() && needs_tests {
        create(&tests, &render::file(&survey, &tools, Some(&sandbox)))?;
        paths.push(tests);
    }
    Ok(Written { paths, kept, survey, tools })
}

/// The line that lets the steps of a file download the project's packages.
fn sandbox(recipes: &[Recipe]) -> String {
    let mut entries: Vec<String> = Vec::new();
    for host in recipes.iter().flat_map(|recipe| &recipe.hosts) {
        let entry = if host.contains(':') { format!("\"{host}\"") } else { host.clone() };
        if !entries.contains(&entry) {
            entries.push(entry);
        }
    }
    format!("sandbox: {{ hosts: [{}] }}", entries.join(", "))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use orc_domain::ClusterConfig;
    use orc_workflow::definition::Compiler;

    use super::{
        super::tests::{folder_with, with_all},
        *,
    };

    const PACKAGE: (&str, &str) = ("package.json", r#"{"scripts": {"test": "jest"}}"#);
    const PYPI: &str = "pypi.org, files.pythonhosted.org";

    /// Both files must list exactly `hosts`, and must compile without a warning.
    fn check(files: &[(&str, &str)], hosts: &str) {
        let folder = folder_with(files);
        let paths = write(folder.path(), &with_all, true).unwrap().paths;
        assert_eq!(paths.len(), 2);
        for path in paths {
            let text = fs::read_to_string(&path).unwrap();
            assert!(text.contains(&format!("\nsandbox: {{ hosts: [{hosts}] }}\n")), "{text}");
            let compiled = Compiler::new(&ClusterConfig::default()).file_of_clone(&path, text.as_bytes());
            assert_eq!(compiled.unwrap().warnings, [""; 0], "{text}");
        }
    }

    #[test]
    fn the_file_for_plans_has_no_warning() {
        let folder = folder_with(&[]);
        let compiled = Compiler::new(&ClusterConfig::default())
            .file_of_clone(&folder.path().join(".orc/plan.yaml"), PLAN.as_bytes());
        assert_eq!(compiled.unwrap().warnings, [""; 0]);
    }

    #[test]
    fn the_sandbox_reaches_the_usual_registry_of_each_language() {
        check(&[PACKAGE], "registry.npmjs.org");
        check(&[PACKAGE, ("yarn.lock", "")], "registry.npmjs.org, registry.yarnpkg.com");
        check(&[("requirements.txt", "flask")], PYPI);
        check(&[("go.mod", "")], "proxy.golang.org, sum.golang.org, storage.googleapis.com");
        let pom = "<url>https://home.test</url><repositories><url>https://m.test/a</url></repositories><url>https://b.test</url>";
        check(&[("pom.xml", pom)], "repo.maven.apache.org, m.test");
        let wrapper =
            ("gradle/wrapper/gradle-wrapper.properties", "distributionUrl=https\\://g.test/gradle.zip");
        let build =
            ("build.gradle", "mavenCentral()\n// https://note.test\nmaven { url 'https://m.test/a' }");
        check(
            &[build, wrapper],
            "repo.maven.apache.org, plugins.gradle.org, plugins-artifacts.gradle.org, m.test, g.test",
        );
        check(&[("composer.json", "{}")], "repo.packagist.org, api.github.com, codeload.github.com");
        check(&[("Gemfile", "source 'https://gems.test'")], "gems.test");
        check(&[PACKAGE, ("Cargo.toml", "")], "registry.npmjs.org, index.crates.io, static.crates.io");
    }

    #[test]
    fn the_registry_that_a_project_names_is_listed_without_its_credentials() {
        for (settings, hosts) in [
            ("\u{feff}registry = https://ann:secret@NPM.example.test/all\r\n", "npm.example.test"),
            ("registry=http://[2001:db8::7]:4873\r\n", r#""[2001:db8::7]:4873""#),
            ("@a:registry=https://a.test\n@b:registry=https://a.test/b", "a.test, registry.npmjs.org"),
            ("#registry=https://a.test\n; registry=https://b.test", "registry.npmjs.org"),
            ("registry=https://${HOST}/\n@a:registry=https://*.test", "registry.npmjs.org"),
        ] {
            check(&[PACKAGE, (".npmrc", settings)], hosts);
        }
        let own = format!("{PYPI}, a.test");
        check(&[("requirements.txt", "--extra-index-url https://a.test/simple\nflask")], &own);
        check(&[("pyproject.toml", "[project]\n[[tool.uv.index]]\nurl = 'https://a.test/simple'")], &own);
    }

    #[test]
    fn existing_tests_are_kept_and_an_existing_flow_prevents_all_writes() {
        for (own, other, is_written) in [("ci.yml", "issue.yaml", true), ("issue.yml", "ci.yaml", false)] {
            let folder = folder_with(&[PACKAGE]);
            let files = folder.path().join(FOLDER);
            fs::create_dir(&files).unwrap();
            fs::write(files.join(own), "mine").unwrap();
            match write(folder.path(), &with_all, true) {
                Ok(written) => assert_eq!(written.kept, Some(files.join(own))),
                Err(error) => assert!(matches!(error, Failure::FileExists(_)), "{error}"),
            }
            assert_eq!(files.join(other).exists(), is_written, "{own}");
            assert_eq!(fs::read_dir(&files).unwrap().count(), 1 + usize::from(is_written));
            assert_eq!(fs::read_to_string(files.join(own)).unwrap(), "mine");
        }
    }
}
