//! Ties a cache of files to the images of the steps that can write it. See decision 062.

use std::collections::BTreeSet;

use orc_domain::{Definition, StepDef, StepKind};
use serde_json::{Map, Value, json};

use super::SETUP_FIELD;

/// A cache as the file has it, with its expressions.
struct WrittenCache {
    paths: BTreeSet<String>,
    image: Option<String>,
}

/// Adds `images` to the caches in the evaluated `setup` of `step`. Steps with equal `paths` may pass files to each
/// other, so they all get one list if their images differ.
pub fn add_cache_images(setup: &mut Map<String, Value>, definition: &Definition, step: &StepDef) {
    let image = setup.get("container").map(|container| container["image"].clone());
    let caches = match setup.get_mut("cache") {
        Some(Value::Array(caches)) => caches.as_mut_slice(),
        Some(cache) => std::slice::from_mut(cache),
        None => return,
    };
    let all = Vec::from_iter(definition.all_steps().flat_map(written_caches));
    for (cache, own) in caches.iter_mut().filter_map(Value::as_object_mut).zip(written_caches(step)) {
        let sharing = all.iter().filter(|other| other.paths == own.paths);
        let images = BTreeSet::from_iter(sharing.map(|other| other.image.as_deref()));
        if images.len() > 1 {
            cache.insert("images".to_owned(), json!(images));
            let index = images.iter().position(|image| *image == own.image.as_deref());
            cache.insert("imageIndex".to_owned(), json!(index));
        } else if let Some(image) = &image {
            cache.insert("images".to_owned(), json!([image]));
        }
    }
}

fn written_caches(step: &StepDef) -> Vec<WrittenCache> {
    let config: Value = match &step.kind {
        StepKind::Task { config, .. } if step.options.has_setup => {
            orc_internal::json_text::parse_stored(config.as_str()).unwrap_or(Value::Null)
        }
        _ => return Vec::new(),
    };
    let setup = &config[SETUP_FIELD];
    let Some(caches) = setup.get("cache") else { return Vec::new() };
    let read = |cache: &Value| WrittenCache {
        paths: cache["paths"].as_array().into_iter().flatten().map(Value::to_string).collect(),
        image: setup["container"]["image"].as_str().map(str::to_owned),
    };
    caches.as_array().map_or(std::slice::from_ref(caches), Vec::as_slice).iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::Compiler;

    #[test]
    fn a_cache_names_its_own_image_or_those_of_all_steps_with_its_paths() {
        for (second, expected) in [
            ("image: a, cache: { key: k, paths: [d, e] }", json!(["evaluated"])),
            ("image: b, cache: { key: k, paths: other }", json!(["evaluated"])),
            ("image: b, cache: { key: k, paths: [e, d] }", json!(["a", "b"])),
            ("cache: [{ key: k, paths: other }, { key: k, paths: [d, e] }]", json!([null, "a"])),
        ] {
            let first = "image: a, cache: { key: k, paths: [d, e] }";
            let text = format!("name: W\nsteps: [{{ run: x, {first} }}, {{ run: x, {second} }}]");
            let compiled = Compiler::new(&Default::default()).text(&text).expect(&text);
            let mut setup = json!({ "container": { "image": "evaluated" }, "cache": {} });
            let fields = setup.as_object_mut().expect("the setup is an object");
            add_cache_images(fields, &compiled.definition, &compiled.definition.steps[0]);
            assert_eq!(setup["cache"]["images"], expected, "{second}");
        }
    }
}
