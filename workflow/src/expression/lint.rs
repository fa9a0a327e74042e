//! Finds the parts of a valid expression that must fail, or that have the same result in every run.

use cel::common::ast::{CallExpr, EntryExpr, Expr, IdedExpr, LiteralValue, operators};

use super::{
    analysis::{AnalysisError, Names, Path, is_data, path_of},
    error::truncated,
    extensions::Extension,
    github,
    program::Program,
    vocabulary::{FUNCTIONS, Form, Shape, forms_of, shape_of},
};
use crate::definition::suggest::nearest;

/// Returns all values of a path, if the file lists them.
pub(crate) type Choices<'c> = &'c dyn Fn(&[String]) -> Option<Vec<String>>;

/// What the file adds to the vocabulary at the place of an expression.
pub(crate) struct Surroundings<'c> {
    pub(crate) has_git: bool,
    pub(crate) choices: Choices<'c>,
    /// Whether the input of this name has a value if its caller gives none.
    pub(crate) is_defaulted: &'c dyn Fn(&str) -> bool,
}

/// An expression without any of these has nothing to check, and parsing is slow.
const SIGNS: [&str; 8] = ["==", "!", "in ", "in[", "(", "||", "&&", "?"];

#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) warnings: Vec<String>,
    /// The warnings that leave a strict file valid.
    pub(crate) guesses: Vec<String>,
    /// Each path with unknown values that is compared with a text.
    pub(crate) comparisons: Vec<(Vec<String>, String)>,
}

pub(crate) fn findings(expression: &str, around: &Surroundings<'_>) -> Findings {
    let mut lint = Lint { around, bound: Vec::new(), found: Findings::default() };
    if SIGNS.iter().any(|sign| expression.contains(sign))
        && let Ok((parsed, _)) = Program::parse(expression)
    {
        lint.visit(&parsed);
    }
    lint.found
}

/// Warns about a whole condition such as `git.tag`.
pub(crate) fn condition_warning(expression: &str, has_git: bool) -> Option<String> {
    let is_path = expression.chars().all(|letter| letter.is_ascii_alphanumeric() || "._".contains(letter));
    let names: Vec<String> = expression.split('.').map(str::to_owned).collect();
    (is_path && is_no_boolean(shape(&names, has_git))).then(|| compare_it(expression))
}

/// Says what to write instead of the unknown function, the filter or the braces that make an expression invalid.
pub(crate) fn function_hint(expression: &str) -> Option<String> {
    let Ok((parsed, _)) = Program::parse_syntax(expression) else {
        if expression.contains("${{") {
            let words = expression.replace("${{", "").replace("}}", "");
            let bare = words.split_whitespace().collect::<Vec<_>>().join(" ");
            let example = Program::parse_syntax(&bare).is_ok().then(|| format!(", as in `{bare}`"));
            return Some(format!(
                "all of this is an expression: leave out `${{{{ }}}}`{}",
                example.unwrap_or_default()
            ));
        }
        let advice =
            "there is no `.*`: write `failure()` for the results of `needs`, or `list.map(x, x.name)`";
        return (expression.contains(".*.") || expression.contains(".*,")).then(|| advice.to_owned());
    };
    let Err(AnalysisError::UnknownFunction { name, .. }) = Names::of(&parsed) else { return None };
    if let Some(advice) = github::function_advice(&name) {
        return Some(advice.to_owned());
    }
    let standard = FUNCTIONS.iter().flat_map(|(names, _)| names.iter().copied());
    let special = ["success", "failure", "always", "state", "has", "all", "exists", "map", "filter"];
    Some(match nearest(&name, standard.chain(special).chain(Extension::names())) {
        Some(near) if near != name => format!("did you mean `{near}`?"),
        Some(_) => format!("`{name}` is called in another way: see docs/reference/expressions.md"),
        None => "docs/reference/expressions.md lists the functions".to_owned(),
    })
}

struct Lint<'l> {
    around: &'l Surroundings<'l>,
    /// Variables of the enclosing comprehensions.
    bound: Vec<String>,
    found: Findings,
}

impl Lint<'_> {
    fn visit(&mut self, expression: &IdedExpr) {
        if let Some(path) = self.data(expression) {
            return self.check_has(&path);
        }
        match &expression.expr {
            Expr::Unspecified | Expr::Literal(_) | Expr::Ident(_) | Expr::Struct(_) => {}
            Expr::Select(select) => self.visit(&select.operand),
            Expr::List(list) => list.elements.iter().for_each(|element| self.visit(element)),
            Expr::Map(map) => {
                for entry in &map.entries {
                    if let EntryExpr::MapEntry(entry) = &entry.expr {
                        self.visit(&entry.value);
                    }
                }
            }
            Expr::Call(call) => {
                self.check_call(call);
                call.target.as_deref().into_iter().chain(&call.args).for_each(|operand| self.visit(operand));
            }
            Expr::Comprehension(comprehension) => {
                self.visit(&comprehension.iter_range);
                self.visit(&comprehension.accu_init);
                let outer = self.bound.len();
                self.bound.extend([comprehension.iter_var.clone(), comprehension.accu_var.clone()]);
                self.bound.extend(comprehension.iter_var2.clone());
                self.visit(&comprehension.loop_step);
                self.visit(&comprehension.result);
                self.bound.truncate(outer);
            }
        }
    }

    /// The compiler checks all segments of a path, except for the last one in `has(…)`.
    fn check_has(&mut self, path: &Path) {
        if path.in_has
            && is_described(path.root(), self.around.has_git)
            && let Err(unknown) = shape_of(&path.names)
            && unknown.index + 1 == path.names.len()
        {
            self.found.warnings.push(unknown.message);
        }
    }

    fn check_call(&mut self, call: &CallExpr) {
        match (call.func_name.as_str(), call.target.as_deref(), call.args.as_slice()) {
            (operators::EQUALS | operators::NOT_EQUALS, _, [lhs, rhs]) => {
                self.check_comparison(lhs, rhs);
                self.check_comparison(rhs, lhs);
            }
            (operators::IN, _, [item, IdedExpr { expr: Expr::List(list), .. }]) => {
                list.elements.iter().for_each(|element| self.check_comparison(item, element));
            }
            (
                operators::LOGICAL_OR | operators::LOGICAL_AND,
                _,
                [first, IdedExpr { expr: Expr::Literal(last), .. }],
            ) if !matches!(last, LiteralValue::Boolean(_)) => {
                let warning = match &first.expr {
                    Expr::Call(test)
                        if test.func_name == operators::EQUALS && call.func_name == operators::LOGICAL_OR =>
                    {
                        "`||` takes only booleans: to allow several values, write `git.branch in ['main', 'staging']`"
                    }
                    _ => {
                        "`||` and `&&` take only booleans, and cannot choose a value: write \
                          `CONDITION ? a : b`, as in `git.tag != null ? git.tag : 'latest'`"
                    }
                };
                self.found.warnings.push(warning.to_owned());
            }
            (operators::LOGICAL_OR | operators::LOGICAL_AND | operators::LOGICAL_NOT, _, operands) => {
                operands.iter().for_each(|operand| self.check_boolean(operand));
            }
            (operators::CONDITIONAL, _, [condition, ..]) => self.check_boolean(condition),
            ("startsWith", Some(text), [start]) => {
                if let (Some(path), Some(start)) = (self.data(text), quoted(start))
                    && matches!(shape(&path.names, self.around.has_git), Shape::GitRef)
                {
                    self.found.warnings.extend(full_ref_warning(&path.names.join("."), start));
                }
            }
            _ => self.check_form(call),
        }
    }

    fn check_form(&mut self, call: &CallExpr) {
        let (name, count) = (&call.func_name, call.args.len());
        let used = if call.target.is_some() { Form::Method(count) } else { Form::Plain(count) };
        if let Some(forms) = forms_of(name).filter(|forms| !forms.contains(&used)) {
            let right = forms[0].written(name, ["a", "b"]);
            self.found.warnings.push(format!("this call of `{name}` fails: write `{right}`"));
        }
    }

    fn check_comparison(&mut self, data: &IdedExpr, literal: &IdedExpr) {
        let path = self.data(data).filter(|path| !path.in_has);
        if matches!(literal.expr, Expr::Literal(LiteralValue::Null))
            && let Some([root, name]) = path.as_ref().map(|path| path.names.as_slice())
            && root == "inputs"
            && (self.around.is_defaulted)(name)
        {
            self.found.guesses.push(format!(
                "a run without `inputs.{name}` gets its `default` and not null, also from a push or a schedule: \
                 remove the comparison or the `default`, or give the entry of `cron` its own `inputs`"
            ));
        }
        // Both of these texts equal null.
        let text = quoted(literal).filter(|text| !["", "null"].contains(text));
        let (Some(Path { names, .. }), Some(text)) = (path, text) else { return };
        let name = names.join(".");
        if self.around.has_git && name == "trigger.event" {
            self.found.guesses.extend(misspelled_event(text));
        }
        let values: Option<Vec<String>> = match shape(&names, self.around.has_git) {
            Shape::OneOf(values) => Some(values.iter().copied().map(str::to_owned).collect()),
            Shape::GitRef if text.contains('*') => {
                let warning = format!("`{name}` is not compared with a pattern: use `{name}.startsWith(…)`");
                return self.found.warnings.push(warning);
            }
            Shape::GitRef => return self.found.warnings.extend(full_ref_warning(&name, text)),
            _ => (self.around.choices)(&names),
        };
        let Some(values) = values else { return self.found.comparisons.push((names, text.to_owned())) };
        if !values.iter().any(|value| value == text) {
            let (text, values) = (truncated(text), truncated(&values.join(", ")));
            self.found.warnings.push(format!("`{name}` is never `{text}`: its values are {values}"));
        }
    }

    fn check_boolean(&mut self, operand: &IdedExpr) {
        if let Some(path) = self.data(operand).filter(|path| !path.in_has)
            && is_no_boolean(shape(&path.names, self.around.has_git))
        {
            self.found.warnings.push(compare_it(&path.names.join(".")));
        }
    }

    fn data(&self, expression: &IdedExpr) -> Option<Path> {
        path_of(expression).filter(|path| is_data(path, &self.bound))
    }
}

/// Whether no item, output or input can hide this name.
fn is_described(root: &str, has_git: bool) -> bool {
    matches!(root, "steps" | "run" | "trigger") || (root == "git" && has_git)
}

fn shape(path: &[String], has_git: bool) -> Shape {
    if is_described(&path[0], has_git) { shape_of(path).unwrap_or(Shape::Free) } else { Shape::Free }
}

/// The trigger is `pullRequest`, but its event is `pull_request`.
fn misspelled_event(text: &str) -> Option<String> {
    let Ok(Shape::OneOf(events)) = shape_of(&["git", "event"].map(str::to_owned)) else { return None };
    let plain = |name: &str| name.to_lowercase().replace(['_', '-'], "");
    let meant = events.iter().find(|event| **event != text && plain(event) == plain(text))?;
    Some(format!("`trigger.event` is never `{text}`: write `{meant}`"))
}

fn is_no_boolean(shape: Shape) -> bool {
    !matches!(shape, Shape::Free | Shape::Boolean)
}

fn compare_it(name: &str) -> String {
    format!(
        "`{name}` is not a boolean, so this fails unless it is null: write `{name} != null` for a condition, or \
         `{name} != null ? {name} : OTHER` for a fallback"
    )
}

fn full_ref_warning(name: &str, text: &str) -> Option<String> {
    let advice = if let Some(branch) = text.strip_prefix("refs/heads/") {
        format!("compare a branch with `{}`", truncated(branch))
    } else if text.starts_with("refs/tags/") {
        "`git.tag` has the tag without `refs/tags/`, or is null".to_owned()
    } else if text.starts_with("refs/pull/") {
        "write `git.pr != null`".to_owned()
    } else {
        return None;
    };
    Some(format!("`{name}` never begins with `refs/`: {advice}"))
}

fn quoted(expression: &IdedExpr) -> Option<&str> {
    if let Expr::Literal(LiteralValue::String(text)) = &expression.expr { Some(text.inner()) } else { None }
}
