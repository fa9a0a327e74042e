//! The commands of a project that Composer installs.

use super::{
    project::{Project, Recipe},
    registries,
};
use crate::Failure;

pub(super) fn recipe(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    let Some(manifest) = project.manifest("composer.json", orc_workflow::json::parse)? else {
        return Ok(None);
    };
    let has_settings =
        ["phpunit.xml", "phpunit.xml.dist", "phpunit.dist.xml"].iter().any(|name| project.has(name));
    let needs = |package: &str| manifest["require-dev"].get(package).is_some();
    let test = if manifest["scripts"].get("test").is_some() {
        // Composer would otherwise stop the script after five minutes.
        Some("composer run-script --timeout=0 test")
    } else if needs("pestphp/pest") {
        Some("vendor/bin/pest")
    } else if has_settings {
        Some("vendor/bin/phpunit")
    } else {
        needs("phpunit/phpunit").then_some("vendor/bin/phpunit tests")
    };
    Ok(Some(Recipe {
        install: vec!["composer install --no-interaction --no-progress".to_owned()],
        program: Some("composer"),
        hosts: registries::of_php(&manifest),
        warning: test
            .is_none()
            .then_some("composer.json has no script `test`: add one, or edit the step `test`"),
        ..Recipe::new("PHP", &["composer.json"], test.unwrap_or("composer run-script test").to_owned())
    }))
}
