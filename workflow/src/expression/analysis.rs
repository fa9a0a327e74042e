//! Finds the variables and functions that an expression uses, without evaluating it. The analysis therefore
//! also finds unknown names that short-circuiting would hide, such as the typo in `accurcy > 1 || true`.

use std::collections::BTreeSet;

use cel::common::ast::{CallExpr, EntryExpr, Expr, IdedEntryExpr, IdedExpr, LiteralValue};

use super::{extensions::Extension, vocabulary::forms_of};

/// The functions that test the status of earlier steps. Each is paired with the variable that holds its
/// result.
pub(super) const STATUS: [(&str, &str); 3] =
    [("success", "success()"), ("failure", "failure()"), ("always", "always()")];

/// The maximum nesting depth of an expression.
const DEPTH_MAX: usize = 128;
/// The rewriter wraps the operands of some calls in further calls. This is the nesting depth that the
/// wrapping adds.
const WRAPPED_DEPTH: usize = 3;

/// Names of types, which an expression may compare with `type(x)`.
const TYPES: [&str; 11] =
    ["bool", "bytes", "double", "dyn", "int", "list", "map", "null_type", "string", "type", "uint"];

/// A reference to data, such as `steps.train.outputs` or `accuracy`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path {
    /// The root name and the fields selected on it.
    pub(super) names: Vec<String>,
    /// Whether the path is the argument of `has(…)`. If so, its last segment is allowed to be missing.
    pub(super) in_has: bool,
}

impl Path {
    pub(super) fn root(&self) -> &str {
        &self.names[0]
    }

    /// The name of the variable that replaces this path in a rewritten expression. For `has(…)`, the variable
    /// says whether the path exists. The path's segments are joined with NUL, so the name cannot collide with
    /// a user's identifier.
    pub(super) fn variable(&self) -> String {
        let in_has = if self.in_has { "has\u{0}" } else { "" };
        format!("{in_has}{}", self.names.join("\u{0}"))
    }

    /// Whether the path may refer to an input. Inputs can have a type declared in the workflow file.
    pub(super) fn may_be_typed(&self) -> bool {
        !self.in_has && (self.names.len() == 1 || (self.names.len() == 2 && self.root() == "inputs"))
    }

    /// The name of a boolean variable that is true if this path has a declared type. When such a path is
    /// compared with a string, the string is first converted to the declared type.
    pub(super) fn typed_variable(&self) -> String {
        format!("typed\u{0}{}", self.names.join("\u{0}"))
    }

    /// Whether the path could be a type name such as `int`. An input or output with the same name takes
    /// precedence over the type.
    pub(super) fn may_be_type(&self) -> bool {
        self.names.len() == 1 && TYPES.contains(&self.root())
    }
}

/// An error in a syntactically valid expression.
#[derive(Debug)]
pub(super) enum AnalysisError {
    Deep,
    UnknownFunction {
        name: String,
        id: u64,
    },
    UnknownType {
        name: String,
        id: u64,
    },
    /// The argument of `state(…)` is not a single key in quotes.
    StateKey {
        id: u64,
    },
}

#[derive(Debug, Default)]
pub(super) struct Names {
    pub(super) paths: BTreeSet<Path>,
    pub(super) status: BTreeSet<&'static str>,
    /// The keys read with `state('key')`.
    pub(super) keys: BTreeSet<String>,
    bound: Vec<String>,
}

impl Names {
    pub(super) fn of(expression: &IdedExpr) -> Result<Names, AnalysisError> {
        let mut names = Names::default();
        names.visit(expression, 0)?;
        Ok(names)
    }

    fn visit(&mut self, expression: &IdedExpr, depth: usize) -> Result<(), AnalysisError> {
        if depth > DEPTH_MAX {
            return Err(AnalysisError::Deep);
        }
        let depth = depth + 1;
        if let Some(path) = path_of(expression) {
            if is_data(&path, &self.bound) {
                self.paths.insert(path);
            }
            return self.visit_indexes(expression, depth);
        }
        match &expression.expr {
            Expr::Unspecified | Expr::Literal(_) | Expr::Ident(_) => Ok(()),
            Expr::Select(select) => self.visit(&select.operand, depth),
            Expr::List(list) => list.elements.iter().try_for_each(|element| self.visit(element, depth)),
            Expr::Map(map) => self.visit_entries(&map.entries, depth),
            Expr::Struct(of) => {
                Err(AnalysisError::UnknownType { name: of.type_name.clone(), id: expression.id })
            }
            Expr::Call(call) => self.visit_call(call, expression.id, depth),
            Expr::Comprehension(comprehension) => {
                self.visit(&comprehension.iter_range, depth)?;
                self.visit(&comprehension.accu_init, depth)?;
                let outer = self.bound.len();
                self.bound.extend([comprehension.iter_var.clone(), comprehension.accu_var.clone()]);
                self.bound.extend(comprehension.iter_var2.clone());
                for part in [&comprehension.loop_cond, &comprehension.loop_step, &comprehension.result] {
                    self.visit(part, depth)?;
                }
                self.bound.truncate(outer);
                Ok(())
            }
        }
    }

    /// Checks the nesting depth of a path such as `a['b'].c`. No names are collected, because a path cannot
    /// contain other variables.
    fn visit_indexes(&self, expression: &IdedExpr, depth: usize) -> Result<(), AnalysisError> {
        let (mut at, mut depth) = (expression, depth);
        loop {
            at = match &at.expr {
                Expr::Select(select) => &select.operand,
                Expr::Call(call) => &call.args[0],
                _ => return Ok(()),
            };
            depth += 1;
            if depth > DEPTH_MAX {
                return Err(AnalysisError::Deep);
            }
        }
    }

    fn visit_entries(&mut self, entries: &[IdedEntryExpr], depth: usize) -> Result<(), AnalysisError> {
        for entry in entries {
            match &entry.expr {
                EntryExpr::MapEntry(entry) => {
                    self.visit(&entry.key, depth)?;
                    self.visit(&entry.value, depth)?;
                }
                EntryExpr::StructField(field) => self.visit(&field.value, depth)?,
            }
        }
        Ok(())
    }

    fn visit_call(&mut self, call: &CallExpr, id: u64, depth: usize) -> Result<(), AnalysisError> {
        if let Some(status) = status_of(call) {
            self.status.insert(status);
            return Ok(());
        }
        if call.func_name == STATE && call.target.is_none() {
            let key = key_of(call).ok_or(AnalysisError::StateKey { id })?;
            self.keys.insert(key.to_owned());
            return Ok(());
        }
        let is_word = call.func_name.starts_with(|first: char| first.is_ascii_alphabetic());
        let extension = Extension::of(call);
        if is_word && extension.is_none() && forms_of(&call.func_name).is_none() {
            return Err(AnalysisError::UnknownFunction { name: call.func_name.clone(), id });
        }
        let depth = if extension.is_some() || is_time_getter(call) { depth + WRAPPED_DEPTH } else { depth };
        let has_namespace = is_of_optional(call) || extension.is_some_and(|found| !found.is_method());
        if let Some(target) = call.target.as_deref().filter(|_| !has_namespace) {
            self.visit(target, depth)?;
        }
        call.args.iter().try_for_each(|argument| self.visit(argument, depth))
    }
}

/// Returns the data that can become part of the result. A condition or a key only chooses among values.
pub(super) fn result_names(expression: &IdedExpr) -> Vec<Vec<String>> {
    match &expression.expr {
        Expr::Call(call) if call.func_name == "_?_:_" => {
            call.args[1..].iter().flat_map(result_names).collect()
        }
        Expr::Call(call) if call.func_name == "_[_]" && path_of(expression).is_none() => {
            result_names(&call.args[0])
        }
        _ => {
            let Names { paths, keys, .. } = Names::of(expression).unwrap_or_default();
            let keys = keys.into_iter().map(|key| vec![state_variable(&key)]);
            paths.into_iter().map(|path| path.names).chain(keys).collect()
        }
    }
}

/// The function that reads a state key.
const STATE: &str = "state";

/// The variable that holds the result of `state('key')`. `None` for other calls.
pub(super) fn state_of(call: &CallExpr) -> Option<String> {
    let plain = call.func_name == STATE && call.target.is_none();
    key_of(call).filter(|_| plain).map(state_variable)
}

/// The name of the variable that holds a state key's value. The name cannot collide with a user's identifier.
pub(super) fn state_variable(key: &str) -> String {
    format!("state({key})")
}

fn key_of(call: &CallExpr) -> Option<&str> {
    match call.args.as_slice() {
        [IdedExpr { expr: Expr::Literal(LiteralValue::String(key)), .. }] => Some(key.inner()),
        _ => None,
    }
}

/// The variable that holds the result of `success()`, `failure()` or `always()`. `None` for other calls.
pub(super) fn status_of(call: &CallExpr) -> Option<&'static str> {
    let plain = call.target.is_none() && call.args.is_empty();
    let known = STATUS.iter().find(|(name, _)| *name == call.func_name);
    known.filter(|_| plain).map(|(_, variable)| *variable)
}

/// Whether this is a function of the namespace `optional`, such as `optional.of(…)`.
pub(super) fn is_of_optional(call: &CallExpr) -> bool {
    let target = call.target.as_deref().map(|target| &target.expr);
    matches!(target, Some(Expr::Ident(name)) if name == "optional")
        && ["of", "none", "ofNonZeroValue"].contains(&call.func_name.as_str())
}

/// Whether this is a call such as `time.getHours()` or `time.getHours(zone)`.
pub(super) fn is_time_getter(call: &CallExpr) -> bool {
    call.func_name.starts_with("get") && call.target.is_some() && call.args.len() <= 1
}

/// Whether a path refers to the run's data rather than to a variable bound by a macro such as `map` or
/// `exists`.
pub(super) fn is_data(path: &Path, bound: &[String]) -> bool {
    !bound.iter().any(|name| name == path.root()) && !path.root().starts_with('@')
}

/// Returns the path if the whole expression is a path, such as `a`, `a.b`, `a['b'].c` or `has(a.b)`.
pub(super) fn path_of(expression: &IdedExpr) -> Option<Path> {
    let mut names = Vec::new();
    let in_has = matches!(&expression.expr, Expr::Select(select) if select.test);
    let mut at = expression;
    loop {
        match &at.expr {
            Expr::Ident(name) => {
                names.push(name.clone());
                names.reverse();
                return Some(Path { names, in_has });
            }
            Expr::Select(select) if !select.test || std::ptr::eq(at, expression) => {
                names.push(select.field.clone());
                at = &select.operand;
            }
            Expr::Call(call) if call.func_name == "_[_]" && call.args.len() == 2 => {
                let Expr::Literal(LiteralValue::String(field)) = &call.args[1].expr else { return None };
                names.push(field.inner().to_owned());
                at = &call.args[0];
            }
            _ => return None,
        }
    }
}
