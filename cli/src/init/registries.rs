//! Finds the hosts from which a project downloads its packages. Only the project's own files count, because a
//! worker does not have the settings of this machine.

use orc_internal::hosts::HostPattern;
use serde_json::Value;

use super::project::Project;

const MAVEN_CENTRAL: &str = "repo.maven.apache.org";
const INDEX_OPTIONS: [&str; 5] = ["-i", "--index-url", "--extra-index-url", "-f", "--find-links"];

pub(super) fn of_node(project: &Project<'_>) -> Vec<String> {
    let settings = [".npmrc", ".yarnrc", ".yarnrc.yml"].map(|name| project.text(name));
    let is_registry = |name: &str| name.ends_with("registry") || name == "npmRegistryServer";
    let mut hosts: Vec<String> = settings.iter().flat_map(|text| of_settings(text, is_registry)).collect();
    if of_settings(&settings[0], |name| name == "registry").is_empty() {
        hosts.push("registry.npmjs.org".to_owned());
    }
    if project.has("yarn.lock") {
        hosts.push("registry.yarnpkg.com".to_owned());
    }
    hosts
}

/// `lists` are the files that may list further packages.
pub(super) fn of_python(project: &Project<'_>, manifest: &Value, lists: &[&str]) -> Vec<String> {
    let mut hosts = vec!["pypi.org".to_owned(), "files.pythonhosted.org".to_owned()];
    for name in ["requirements.txt"].iter().chain(lists) {
        hosts.extend(of_settings(&project.text(name), |option| INDEX_OPTIONS.contains(&option)));
    }
    let indexes = [&manifest["tool"]["uv"]["index"], &manifest["tool"]["poetry"]["source"]];
    let entries = indexes.into_iter().filter_map(Value::as_array).flatten();
    hosts.extend(entries.filter_map(|entry| host_of(entry["url"].as_str()?)));
    hosts
}

pub(super) fn of_rust(project: &Project<'_>) -> Vec<String> {
    let mut hosts = vec!["index.crates.io".to_owned(), "static.crates.io".to_owned()];
    let settings = project.text(".cargo/config.toml");
    hosts.extend(of_settings(&settings, |name| ["index", "registry"].contains(&name)));
    hosts
}

/// The proxy redirects to the last host for large modules.
pub(super) fn of_go() -> Vec<String> {
    ["proxy.golang.org", "sum.golang.org", "storage.googleapis.com"].map(str::to_owned).into()
}

/// The wrapper downloads Maven itself.
pub(super) fn of_maven(project: &Project<'_>) -> Vec<String> {
    let pom = project.text("pom.xml");
    let lists = ["<repositories>", "<pluginRepositories>"].iter().flat_map(|tag| pom.split(tag).skip(1));
    let entries = lists
        .filter_map(|rest| rest.split("epositories>").next())
        .flat_map(|list| list.split("<url>").skip(1));
    let own = entries.filter_map(|rest| host_of(rest.split('<').next()?));
    let wrapper = of_wrapper(&project.text(".mvn/wrapper/maven-wrapper.properties"));
    [MAVEN_CENTRAL.to_owned()].into_iter().chain(own).chain(wrapper).collect()
}

/// `build` is the text of the build files. The plugins and the wrapper's downloads redirect to further hosts.
pub(super) fn of_gradle(project: &Project<'_>, build: &str) -> Vec<String> {
    let mut hosts =
        [MAVEN_CENTRAL, "plugins.gradle.org", "plugins-artifacts.gradle.org"].map(str::to_owned).to_vec();
    hosts.extend(build.contains("google()").then(|| "dl.google.com".to_owned()));
    hosts.extend(build.split("maven").skip(1).filter_map(|rest| host_of(rest.split(['}', ')']).next()?)));
    let wrapper = of_wrapper(&project.text("gradle/wrapper/gradle-wrapper.properties"));
    if wrapper.iter().any(|host| host == "services.gradle.org") {
        hosts.extend(["github.com", "release-assets.githubusercontent.com"].map(str::to_owned));
    }
    hosts.extend(wrapper);
    hosts
}

fn of_wrapper(properties: &str) -> Vec<String> {
    of_settings(&properties.replace("\\:", ":"), |name| name.ends_with("Url"))
}

/// Packagist has only the lists. The archives are on GitHub.
pub(super) fn of_php(manifest: &Value) -> Vec<String> {
    let own = manifest["repositories"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|entry| host_of(entry["url"].as_str()?));
    ["repo.packagist.org", "api.github.com", "codeload.github.com"]
        .map(str::to_owned)
        .into_iter()
        .chain(own)
        .collect()
}

pub(super) fn of_ruby(project: &Project<'_>) -> Vec<String> {
    let mut hosts = of_settings(&project.text("Gemfile"), |name| name == "source");
    if hosts.iter().any(|host| host == "rubygems.org") {
        hosts.push("index.rubygems.org".to_owned());
    }
    hosts
}

/// Reads the lines of the forms `NAME=URL`, `NAME URL` and `NAME: URL`. Both parts may have quotes.
fn of_settings(text: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let of_line = |line: &str| {
        let (name, value) = line.trim().split_once(['=', ' ', '\t'])?;
        let is_comment = name.starts_with(['#', ';']);
        if !is_comment && is_wanted(name.trim_matches(['"', ':'])) { host_of(value) } else { None }
    };
    text.lines().filter_map(of_line).collect()
}

/// Leaves out the address's credentials. A variable or a wildcard gives no host.
fn host_of(url: &str) -> Option<String> {
    let authority = url.split_once("://")?.1.split(['/', '"', '\'', ' ']).next()?;
    let host = authority.rsplit('@').next()?;
    (!host.contains('*') && host.parse::<HostPattern>().is_ok()).then(|| host.to_ascii_lowercase())
}
