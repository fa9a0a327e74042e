//! Compiles a workflow definition that is embedded in a request body.

use std::sync::Arc;

use orc_domain::Rules;
use serde_json::value::RawValue;

use crate::{
    Gateway,
    http::{json::line_and_column, problem::Refusal},
};
use orc_workflow::{
    definition::{Compiled, DefinitionErrors},
    text,
};

impl Gateway {
    /// Compiles the definition. The lines and columns of errors refer to the whole request body.
    pub async fn definition(&self, body: &[u8], definition: &RawValue) -> Result<Arc<Compiled>, Refusal> {
        let rules = self.confirm_rules(Rules::LATEST).await?;
        let text = definition.get();
        let compiled = self.catalog.compile(text, rules).await;
        compiled.map_err(|errors| Refusal::definition(in_body(errors, body, text).under("/definition")))
    }
}

/// Converts positions within a part of a body to positions in the body.
fn in_body(mut errors: DefinitionErrors, body: &[u8], part: &str) -> DefinitionErrors {
    let Ok(body) = text::decode(body) else { return errors };
    let Some(start) = body.find(part) else { return errors };
    let (line, column) = line_and_column(body.as_bytes(), start);
    let shift = |position: usize| u32::try_from(position - 1).unwrap_or(u32::MAX);
    for error in &mut errors.0 {
        if error.line == Some(1) {
            error.column = error.column.map(|own| own.saturating_add(shift(column)));
        }
        error.line = error.line.map(|own| own.saturating_add(shift(line)));
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::{ClusterConfig, Definition, DefinitionId};
    use orc_raft::codec;
    use orc_workflow::definition::{Compiler, stored_bytes};

    #[test]
    fn error_positions_refer_to_the_whole_body() {
        let part = "{\"name\":\"a\",\n \"steps\":[{\"name\":\"b\",\"typ\":\"task\"}]}";
        let body = format!("{{\"inputs\":{{}},\n  \"definition\":{part}}}");
        let errors = Compiler::new(&ClusterConfig::default()).text(part).expect_err("a misspelt field");
        let inside = (errors.0[0].line, errors.0[0].column);
        assert_eq!(inside.0, Some(2));
        let moved = in_body(errors, body.as_bytes(), part);
        assert_eq!((moved.0[0].line, moved.0[0].column), (Some(3), inside.1));
    }

    #[test]
    fn the_compiler_measures_a_definition_as_the_log_stores_it() {
        let envelope = |definition: &Definition| codec::encode(definition).len() - stored_bytes(definition);
        let expected = envelope(&Definition::new(DefinitionId([0; 16]), "", Vec::new()));
        let examples = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples")).unwrap();
        let mut paths: Vec<_> = examples.map(|entry| entry.unwrap().path()).collect();
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "yaml"));
        assert!(!paths.is_empty());
        for path in paths {
            let compiled =
                Compiler::new(&ClusterConfig::default()).file(&path, &std::fs::read(&path).unwrap());
            assert_eq!(envelope(&compiled.unwrap().definition), expected, "{}", path.display());
        }
    }
}
