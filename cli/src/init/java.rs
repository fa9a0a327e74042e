//! The commands of a project that Maven or Gradle builds.

use std::os::unix::fs::PermissionsExt;

use super::{
    project::{Project, Recipe},
    registries,
    tools::{Tool, numbers},
};
use crate::Failure;

const GRADLE_FILES: [&str; 4] =
    ["build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts"];
/// In a build file, the version of Java follows one of these texts.
const VERSION_LEADS: [&str; 8] = [
    "<maven.compiler.release>",
    "<maven.compiler.source>",
    "<java.version>",
    "<release>",
    "JavaLanguageVersion.of(",
    "jvmToolchain(",
    "JavaVersion.VERSION_",
    "sourceCompatibility = ",
];
/// The releases with long support, which conda-forge has.
const RELEASES: [u32; 3] = [17, 21, 25];
/// A build has at most this many modules whose own modules are read.
const MODULES_MAX: usize = 1_000;

pub(super) fn maven(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    if !project.has("pom.xml") {
        return Ok(None);
    }
    let wrapper = wrapper(project, "mvnw");
    let test = format!("{} --batch-mode verify", wrapper.as_deref().unwrap_or("mvn"));
    Ok(Some(Recipe {
        members: modules(project),
        junit: Some("**/target/*-reports/TEST-*.xml"),
        tool: Some(tool(&project.text("pom.xml"))),
        program: wrapper.is_none().then_some("mvn"),
        hosts: registries::of_maven(project),
        ..Recipe::new("Maven", &["pom.xml"], test)
    }))
}

pub(super) fn gradle(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    if !GRADLE_FILES.iter().any(|name| project.has(name)) {
        return Ok(None);
    }
    let (wrapper, text) = (
        wrapper(project, "gradlew").or_else(|| wrapper(project, "../gradlew").filter(|_| project.is_inner)),
        GRADLE_FILES.map(|name| project.text(name)).join("\n"),
    );
    // A daemon would end with its step anyway.
    let test = format!("{} --no-daemon test", wrapper.as_deref().unwrap_or("gradle"));
    Ok(Some(Recipe {
        // Settings are programs, so only Gradle knows the subprojects. A folder with its own settings is none.
        members: project.files.iter().filter_map(|path| subproject(project, path)).collect(),
        junit: Some("**/build/test-results/**/TEST-*.xml"),
        tool: Some(tool(&text)),
        program: wrapper.is_none().then_some("gradle"),
        hosts: registries::of_gradle(project, &text),
        ..Recipe::new("Gradle", &GRADLE_FILES, test)
    }))
}

/// A wrapper that was committed on Windows is not executable.
fn wrapper(project: &Project<'_>, name: &str) -> Option<String> {
    let mode = project.root.join(name).metadata().ok()?.permissions().mode();
    Some(if mode & 0o100 == 0 { format!("bash {name}") } else { format!("./{name}").replace("./../", "../") })
}

fn modules(project: &Project<'_>) -> Vec<String> {
    let mut found = vec![String::new()];
    for at in 0..MODULES_MAX {
        let Some(parent) = found.get(at).cloned() else { break };
        let text = project.text(&format!("{parent}pom.xml"));
        // A profile may be inactive.
        let text = text
            .split("<profiles>")
            .map(|part| part.split_once("</profiles>").map_or(part, |(_, rest)| rest))
            .collect::<String>();
        let outside_comments =
            text.split("<!--").map(|part| part.split_once("-->").map_or(part, |(_, rest)| rest));
        let names = outside_comments
            .flat_map(|part| part.split("<module>").skip(1))
            .filter_map(|rest| rest.split_once('<'));
        found.extend(names.map(|(name, _)| format!("{parent}{}/", name.trim().trim_end_matches('/'))));
    }
    found.split_off(1)
}

fn subproject(project: &Project<'_>, path: &str) -> Option<String> {
    let (folder, _) = path.rsplit_once('/').filter(|(_, name)| GRADLE_FILES[..2].contains(name))?;
    let has_settings =
        |prefix: &str| GRADLE_FILES[2..].iter().any(|name| project.has(&format!("{prefix}{name}")));
    let mut prefixes = path.match_indices('/').map(|(at, _)| &path[..=at]);
    (has_settings("") && !prefixes.any(has_settings)).then(|| folder.to_owned())
}

fn tool(build_file: &str) -> Tool {
    let values = VERSION_LEADS.iter().flat_map(|lead| build_file.split(lead).skip(1));
    let values = values
        .map(|rest| rest.trim_start_matches(['"', '\'']))
        .filter(|rest| rest.starts_with(char::is_numeric));
    // `1.8` is older than any JDK that is in use.
    let least = values.filter_map(|rest| numbers(rest).first().copied()).max().unwrap_or(1);
    let version = RELEASES.into_iter().find(|release| *release >= least).unwrap_or(least);
    Tool { name: "java", version: version.to_string(), least: vec![least] }
}
