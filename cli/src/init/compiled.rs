//! The commands of a Rust or a Go project. Their build tools download the dependencies themselves.

use serde_json::Value;

use super::{
    project::{Project, Recipe, members_of},
    registries,
};
use crate::Failure;

pub(super) fn rust(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    let Some(manifest) = project.manifest("Cargo.toml", |text| toml::from_str::<Value>(text))? else {
        return Ok(None);
    };
    let locked = if project.has("Cargo.lock") { " --locked" } else { "" };
    let mut members = members_of(&manifest["workspace"]);
    // A dependency with a path is a member without being listed.
    if manifest["workspace"].is_object() {
        let tables = [
            &manifest["dependencies"],
            &manifest["dev-dependencies"],
            &manifest["workspace"]["dependencies"],
        ];
        let dependencies = tables.into_iter().filter_map(Value::as_object).flatten();
        members.extend(
            dependencies.filter_map(|(_, dependency)| dependency["path"].as_str().map(str::to_owned)),
        );
    }
    Ok(Some(Recipe {
        members,
        program: Some("cargo"),
        hosts: registries::of_rust(project),
        ..Recipe::new("Rust", &["Cargo.toml"], format!("cargo test --workspace{locked}"))
    }))
}

/// `./...` ends at the next `go.mod`, so a module has no members.
pub(super) fn go(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    Ok(project.has("go.mod").then(|| Recipe {
        program: Some("go"),
        lacks_tests: !project.has_any(|name| name.ends_with("_test.go")),
        hosts: registries::of_go(),
        ..Recipe::new("Go", &["go.mod"], "go test ./...".to_owned())
    }))
}
