//! The commands of a project that Bundler installs.

use super::{
    project::{Project, Recipe},
    registries,
    tools::{Tool, numbers},
};
use crate::Failure;

pub(super) fn recipe(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    if !project.has("Gemfile") {
        return Ok(None);
    }
    let has = |folder: &str, ending: &str| {
        project.files.iter().any(|path| path.starts_with(folder) && path.ends_with(ending))
    };
    let mut tests = Vec::from_iter(has("spec/", "_spec.rb").then_some("bundle exec rspec"));
    if has("test/", ".rb") {
        tests.push(if project.has("bin/rails") {
            "bundle exec rails test"
        } else if project.has("Rakefile") {
            "bundle exec rake test"
        } else {
            r#"bundle exec ruby -Ilib -Itest -e 'Dir["test/**/{*_test,test_*}.rb"].each { |file| require "./#{file}" }'"#
        });
    }
    // Bundler would otherwise write to the machine's folder of gems, which needs root.
    let install = ["bundle config set --local path .bundle/gems", "bundle install"].map(str::to_owned).into();
    let least: Vec<u32> = numbers(&project.text(".ruby-version")).into_iter().take(2).collect();
    let version = if let [major, minor] = least[..] { format!("{major}.{minor}") } else { "3.4".to_owned() };
    let test = if tests.is_empty() { "bundle exec rake".to_owned() } else { tests.join("\n") };
    Ok(Some(Recipe {
        install,
        tool: Some(Tool { name: "ruby", version, least }),
        hosts: registries::of_ruby(project),
        warning: tests
            .is_empty()
            .then_some("the Gemfile has no tests in spec/ or test/: edit the step `test`"),
        ..Recipe::new("Ruby", &["Gemfile"], test)
    }))
}
