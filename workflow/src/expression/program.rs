//! Compiles and runs an expression. Compilation parses the expression, collects the names it uses, and
//! inserts checks of the evaluation budget.

use cel::{
    Context, ExecutionError, ParseErrors, Value as Cel,
    common::ast::{IdedExpr, SourceInfo},
};

use super::{
    EXPRESSION_BYTES_MAX,
    analysis::{AnalysisError, Names, Path},
    binding::Bindings,
    budget, convert,
    error::{ExpressionError, truncated},
    functions::{ENVIRONMENT, user_message},
    rewrite::rewrite,
    value::kind,
};

/// The maximum number of operator characters in an expression, including those in string literals. The limit
/// bounds the parser's stack usage.
const OPERATOR_CHARACTERS_MAX: usize = 512;
/// The maximum nesting depth of parentheses, lists, function calls and conditionals. The limit bounds stack
/// usage.
const NESTING_MAX: u16 = 48;

#[derive(Debug)]
pub(super) struct Program {
    source: Box<str>,
    expression: IdedExpr,
    names: Names,
}

impl Program {
    pub(super) fn compile(source: &str) -> Result<Program, ExpressionError> {
        let (expression, names) = Program::parse(source)?;
        Ok(Program { source: source.into(), expression: rewrite(expression), names })
    }

    pub(super) fn parse(source: &str) -> Result<(IdedExpr, Names), ExpressionError> {
        let (expression, info) = Program::parse_syntax(source)?;
        let names = Names::of(&expression).map_err(|fault| fault_error(fault, source, &info))?;
        Ok((expression, names))
    }

    pub(super) fn parse_syntax(source: &str) -> Result<(IdedExpr, SourceInfo), ExpressionError> {
        if source.len() > EXPRESSION_BYTES_MAX {
            return Err(ExpressionError::Long { bytes: source.len() });
        }
        if source.bytes().filter(|byte| b"+-*/%<>=!&|?.[({".contains(byte)).count() > OPERATOR_CHARACTERS_MAX
        {
            return Err(ExpressionError::Complex);
        }
        let parser = ENVIRONMENT.parser().max_recursion_depth(NESTING_MAX);
        parser.parse_with_source_info(source).map_err(syntax_error)
    }

    /// The paths that the expression uses.
    pub(super) fn paths(&self) -> Vec<&Path> {
        self.names.paths.iter().collect()
    }

    /// Returns a variable name for each status function that the expression calls.
    pub(super) fn status(&self) -> impl Iterator<Item = &'static str> {
        self.names.status.iter().copied()
    }

    /// The state keys that the expression reads.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.names.keys.iter().map(String::as_str)
    }

    pub(super) fn run(&self, bindings: Bindings) -> Result<Cel, ExpressionError> {
        let (variables, mut unknown) = bindings.into_parts();
        let mut context = Context::with_env(ENVIRONMENT.clone());
        for (name, value) in variables {
            context.add_variable_from_value(name, value);
        }
        let expression = || truncated(&self.source);
        match budget::limited(|| Cel::resolve(&self.expression, &context)) {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(ExecutionError::UndeclaredReference(name))) if unknown.contains_key(&*name) => {
                Err(unknown.remove(&*name).expect("the guard has found the name"))
            }
            Ok(Err(error)) => {
                Err(ExpressionError::Failed { expression: expression(), message: explain(&error) })
            }
            Err(limit) => Err(ExpressionError::Exhausted { expression: expression(), limit }),
        }
    }

    /// Converts the value to a boolean. Null becomes false.
    pub(super) fn boolean(&self, value: &Cel) -> Result<bool, ExpressionError> {
        let read = match value {
            Cel::Bool(value) => Some(*value),
            Cel::Null => Some(false),
            Cel::String(text) => convert::boolean(text),
            _ => None,
        };
        read.ok_or_else(|| self.wrong_type(value, "a boolean"))
    }

    /// The error for a value of the wrong type.
    pub(super) fn wrong_type(&self, value: &Cel, wanted: &'static str) -> ExpressionError {
        ExpressionError::WrongType { expression: truncated(&self.source), got: kind(value), wanted }
    }

    /// The error for a value that JSON cannot hold.
    pub(super) fn no_json(&self, what: &str) -> ExpressionError {
        ExpressionError::Failed {
            expression: truncated(&self.source),
            message: format!("the result is {what}, which JSON cannot hold"),
        }
    }
}

fn syntax_error(errors: ParseErrors) -> ExpressionError {
    if errors.errors.iter().any(|error| error.msg.contains("Recursion limit")) {
        return ExpressionError::Complex;
    }
    let Some(first) = errors.errors.into_iter().next() else {
        return ExpressionError::Syntax { message: "it is not an expression".to_owned(), line: 1, column: 1 };
    };
    let place = |at: isize| u32::try_from(at).unwrap_or(1).max(1);
    let message = first.msg.strip_prefix("Syntax error: ").unwrap_or(&first.msg);
    ExpressionError::Syntax {
        message: truncated(message),
        line: place(first.pos.0),
        column: place(first.pos.1),
    }
}

fn fault_error(fault: AnalysisError, source: &str, info: &SourceInfo) -> ExpressionError {
    let (message, id) = match &fault {
        AnalysisError::Deep => return ExpressionError::Complex,
        AnalysisError::UnknownFunction { name, id } => {
            (format!("unknown function `{}`", truncated(name)), *id)
        }
        AnalysisError::UnknownType { name, id } => (format!("unknown type `{}`", truncated(name)), *id),
        AnalysisError::StateKey { id } => {
            ("`state` takes one key in quotes, such as state('app.a')".to_owned(), *id)
        }
    };
    let offset = info.offset_for(id).map_or(0, |(start, _)| start as usize);
    let mut before = source.chars().take(offset).collect::<String>();
    // For an unknown function, the parser reports the position of the opening parenthesis. Move the position
    // back to the function name.
    if let AnalysisError::UnknownFunction { name, .. } = &fault
        && before.ends_with(name)
    {
        before.truncate(before.len() - name.len());
    }
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|letter| *letter != '\n').count() + 1;
    let place = |at: usize| u32::try_from(at).unwrap_or(u32::MAX);
    ExpressionError::Syntax { message, line: place(line), column: place(column) }
}

/// Describes the error but omits the values involved, because they may be large or secret.
fn explain(error: &ExecutionError) -> String {
    if let Some(user_message) = user_message(error) {
        return user_message.to_owned();
    }
    match error {
        ExecutionError::NoSuchKey(name) => format!("there is no `{}`", truncated(name)),
        ExecutionError::UndeclaredReference(name) => format!("unknown name `{}`", truncated(name)),
        ExecutionError::UnsupportedBinaryOperator(sign, lhs, rhs) => {
            format!("`{sign}` does not work on {} and {}", kind(lhs), kind(rhs))
        }
        ExecutionError::ValuesNotComparable(lhs, rhs) => {
            format!("{} and {} cannot be compared", kind(lhs), kind(rhs))
        }
        ExecutionError::UnsupportedIndex(index, value) => {
            format!("{} cannot be indexed by {}", kind(value), kind(index))
        }
        ExecutionError::UnsupportedKeyType(value) => format!("{} cannot be a key", kind(value)),
        ExecutionError::UnexpectedType { got, want } => {
            format!("{} where {} is needed", truncated(got), truncated(want))
        }
        ExecutionError::DivisionByZero(_) | ExecutionError::RemainderByZero(_) => {
            "division by zero".to_owned()
        }
        ExecutionError::Overflow(..) => "a number is out of range".to_owned(),
        ExecutionError::IndexOutOfBounds(_) => "an index is out of bounds".to_owned(),
        ExecutionError::DuplicateKey(_) => "a key is given twice".to_owned(),
        other => truncated(&other.to_string()),
    }
}
