//! Rewrites a parsed expression before evaluation. The rewrite adds type conversions and budget checks, and
//! replaces each path with a single variable. Macros such as `map` and `all` keep their structure, so that
//! the crate `cel` can still evaluate them in place.

use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, ListExpr, LiteralValue, operators,
};

use super::{
    analysis::{Path, is_data, is_of_optional, is_time_getter, path_of, state_of, status_of},
    extensions::{Extension, bind},
    functions::{
        ARGUMENT_CONVERSIONS, ARITHMETIC, AS_BOOLEAN, AS_INDEX, AS_NUMBER, AS_TIME, BELOW_SECOND, EQUALITY,
        IN_ZONE, ITERATE, JOIN, MATCHES, ORDER, PREPARE, TICK, WEIGH,
    },
};

/// Operators that are not charged to the budget.
const FREE: [&str; 9] = [
    operators::CONDITIONAL,
    operators::LOGICAL_AND,
    operators::LOGICAL_OR,
    operators::LOGICAL_NOT,
    operators::NOT_STRICTLY_FALSE,
    operators::INDEX,
    operators::OPT_INDEX,
    operators::OPT_SELECT,
    operators::NEGATE,
];

pub(super) fn rewrite(expression: IdedExpr) -> IdedExpr {
    Rewriter::default().rewrite(expression)
}

/// The type of an operand, as far as it is known at compile time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operand {
    /// A string literal, or an expression that is known to yield a string.
    Quoted,
    /// A literal number, boolean or null, or a calculation.
    Typed,
    /// A reference to data. Its type is known only at evaluation time.
    Data,
}

#[derive(Default)]
struct Rewriter {
    /// Variables of the enclosing comprehensions.
    bound: Vec<String>,
}

impl Rewriter {
    fn rewrite(&mut self, expression: IdedExpr) -> IdedExpr {
        if let Some(path) = self.data(&expression) {
            return IdedExpr { id: expression.id, expr: Expr::Ident(path.variable()) };
        }
        let IdedExpr { id, expr } = expression;
        let expr = match expr {
            Expr::Unspecified | Expr::Literal(_) | Expr::Ident(_) | Expr::Struct(_) => expr,
            Expr::Select(mut select) => {
                *select.operand = self.rewrite(*select.operand);
                Expr::Select(select)
            }
            Expr::List(mut list) => {
                list.elements = list.elements.into_iter().map(|element| self.weighed(element)).collect();
                Expr::List(list)
            }
            Expr::Map(mut map) => {
                for entry in &mut map.entries {
                    if let EntryExpr::MapEntry(entry) = &mut entry.expr {
                        entry.key = self.rewrite(std::mem::take(&mut entry.key));
                        entry.value = self.weighed(std::mem::take(&mut entry.value));
                    }
                }
                Expr::Map(map)
            }
            Expr::Comprehension(comprehension) => {
                Expr::Comprehension(Box::new(self.comprehension(*comprehension)))
            }
            Expr::Call(of) => return self.call(id, of),
        };
        IdedExpr { id, expr }
    }

    fn comprehension(&mut self, mut comprehension: ComprehensionExpr) -> ComprehensionExpr {
        let range = self.rewrite(std::mem::take(&mut comprehension.iter_range));
        comprehension.iter_range = call(ITERATE, range);
        comprehension.accu_init = self.rewrite(std::mem::take(&mut comprehension.accu_init));
        let outer = self.bound.len();
        self.bound.extend([comprehension.iter_var.clone(), comprehension.accu_var.clone()]);
        self.bound.extend(comprehension.iter_var2.clone());
        comprehension.loop_step = self.rewrite(std::mem::take(&mut comprehension.loop_step));
        comprehension.result = self.rewrite(std::mem::take(&mut comprehension.result));
        self.bound.truncate(outer);
        comprehension
    }

    fn call(&mut self, id: u64, mut of: CallExpr) -> IdedExpr {
        if let Some(variable) = status_of(&of).map(str::to_owned).or_else(|| state_of(&of)) {
            return IdedExpr { id, expr: Expr::Ident(variable) };
        }
        if let Some(function) = Extension::of(&of) {
            return IdedExpr { id, expr: self.extension(function, of) };
        }
        if is_time_getter(&of) {
            return call(TICK, IdedExpr { id, expr: self.time_getter(of) });
        }
        let is_of_accumulator = accumulates(&of);
        if let [lhs, rhs] = of.args.as_slice()
            && of.target.is_none()
            && !is_of_accumulator
            && let Some(mut replaced) = self.operator(&of.func_name, lhs, rhs)
        {
            let operands = of.args.into_iter().map(|operand| self.rewrite(operand));
            replaced.args.splice(0..0, operands);
            return IdedExpr { id, expr: Expr::Call(replaced) };
        }
        let function = of.func_name.clone();
        if !is_of_optional(&of) {
            of.target = of.target.map(|target| Box::new(self.argument(&function, 0, *target)));
        }
        let args = of.args.into_iter().enumerate();
        of.args = args.map(|(place, argument)| self.argument(&function, place, argument)).collect();
        if of.func_name == "matches" && of.args.len() + usize::from(of.target.is_some()) == 2 {
            of.args.splice(0..0, of.target.take().map(|target| *target));
            of.func_name = MATCHES.to_owned();
            return IdedExpr { id, expr: Expr::Call(of) };
        }
        let is_free = FREE.contains(&of.func_name.as_str()) || is_of_accumulator;
        let expression = IdedExpr { id, expr: Expr::Call(of) };
        if is_free { expression } else { call(TICK, expression) }
    }

    /// Turns `a.f(b)` into `cel.bind(x, @prepare('f', [a, b]), x[0].f(x[1]))`.
    fn extension(&mut self, function: Extension, of: CallExpr) -> Expr {
        const OPERANDS: &str = "@operands";
        let target = of.target.filter(|_| function.is_method()).map(|target| *target);
        let given: Vec<_> = target.into_iter().chain(of.args).map(|operand| self.weighed(operand)).collect();
        let mut operands = (0..given.len() as i64).map(|place| {
            let place = node(Expr::Literal(LiteralValue::Int(place.into())));
            binary(operators::INDEX, node(Expr::Ident(OPERANDS.to_owned())), place)
        });
        let target = if function.is_method() { operands.next().map(Box::new) } else { None };
        let result = CallExpr { func_name: function.name.to_owned(), target, args: operands.collect() };
        let prepared = binary(PREPARE, text(function.name), node(Expr::List(ListExpr::new(given))));
        bind(OPERANDS, prepared, node(Expr::Call(result)))
    }

    /// Turns `time.getHours(zone)` into `@zone(time, zone).getHours()`. An empty zone means UTC.
    fn time_getter(&mut self, mut of: CallExpr) -> Expr {
        let zone = of.args.pop().map_or_else(|| text(""), |zone| self.rewrite(zone));
        let mut time = binary(IN_ZONE, self.rewrite(*of.target.take().expect("a getter has a target")), zone);
        if of.func_name == "getMilliseconds" {
            time = call(BELOW_SECOND, time);
        }
        Expr::Call(CallExpr { target: Some(Box::new(time)), ..of })
    }

    /// Returns the call that replaces an operator. The caller adds the operands. Returns `None` if the
    /// operator is left to the crate `cel`.
    fn operator(&self, sign: &str, lhs: &IdedExpr, rhs: &IdedExpr) -> Option<CallExpr> {
        let replacement = |table: &[(&str, &'static str)]| {
            table.iter().find(|(operator, _)| *operator == sign).map(|(_, function)| *function)
        };
        let made = |function: &str, args| CallExpr { func_name: function.to_owned(), target: None, args };
        if sign == operators::ADD && joins(lhs, rhs) {
            return Some(made(JOIN, Vec::new()));
        }
        if let Some(function) = replacement(&ARITHMETIC) {
            return Some(made(function, Vec::new()));
        }
        if let Some(function) = replacement(&EQUALITY) {
            return Some(made(function, vec![self.is_typed(lhs, rhs)]));
        }
        let quoted = operand(lhs) == Operand::Quoted || operand(rhs) == Operand::Quoted;
        replacement(&ORDER).map(|function| made(function, vec![literal(quoted)]))
    }

    /// Builds an expression that is true if either operand has an explicit type. A constant is not always
    /// enough, because the declared types of inputs are known only at evaluation time.
    fn is_typed(&self, lhs: &IdedExpr, rhs: &IdedExpr) -> IdedExpr {
        let of_list = |of: &IdedExpr| match &of.expr {
            Expr::List(list) => list.elements.iter().any(|element| operand(element) == Operand::Typed),
            _ => operand(of) == Operand::Typed,
        };
        if of_list(lhs) || of_list(rhs) {
            return literal(true);
        }
        let declared = |of: &IdedExpr| {
            let path = self.data(of).filter(Path::may_be_typed)?;
            Some(IdedExpr { id: of.id, expr: Expr::Ident(path.typed_variable()) })
        };
        match (declared(lhs), declared(rhs)) {
            (None, None) => literal(false),
            (Some(one), None) | (None, Some(one)) => one,
            (Some(lhs), Some(rhs)) => {
                let func_name = operators::LOGICAL_OR.to_owned();
                let id = lhs.id;
                IdedExpr { id, expr: Expr::Call(CallExpr { func_name, target: None, args: vec![lhs, rhs] }) }
            }
        }
    }

    /// Rewrites an argument or target of a call, and converts it to the type that the call needs.
    fn argument(&mut self, function: &str, place: usize, argument: IdedExpr) -> IdedExpr {
        let conversion = match (function, operand(&argument)) {
            ("timestamp", Operand::Typed | Operand::Data) => Some(AS_TIME),
            _ if matches!(argument.expr, Expr::Literal(_)) || is_accumulator(&argument) => None,
            (operators::INDEX, Operand::Typed) if place == 1 => Some(AS_INDEX),
            (_, Operand::Typed | Operand::Quoted) => None,
            (operators::LOGICAL_AND | operators::LOGICAL_OR | operators::LOGICAL_NOT, _) => Some(AS_BOOLEAN),
            (operators::CONDITIONAL, _) if place == 0 => Some(AS_BOOLEAN),
            (operators::NEGATE, _) => Some(AS_NUMBER),
            _ => ARGUMENT_CONVERSIONS
                .iter()
                .find(|(known, _)| *known == function)
                .map(|(_, conversion)| *conversion),
        };
        let argument = self.rewrite(argument);
        match conversion {
            Some(function) => call(function, argument),
            None => argument,
        }
    }

    /// Returns the path if the whole expression is a reference to the run's data.
    fn data(&self, expression: &IdedExpr) -> Option<Path> {
        path_of(expression).filter(|path| is_data(path, &self.bound))
    }

    fn weighed(&mut self, element: IdedExpr) -> IdedExpr {
        match element.expr {
            Expr::Literal(_) => element,
            _ => call(WEIGH, self.rewrite(element)),
        }
    }
}

fn operand(expression: &IdedExpr) -> Operand {
    match &expression.expr {
        Expr::Literal(LiteralValue::String(_)) => Operand::Quoted,
        Expr::Literal(_) => Operand::Typed,
        Expr::Call(of) => match (of.func_name.as_str(), of.args.as_slice()) {
            ("string", _) => Operand::Quoted,
            (operators::ADD, [lhs, rhs]) if joins(lhs, rhs) => Operand::Quoted,
            (operators::NEGATE | operators::LOGICAL_NOT | "size" | "int" | "uint" | "double" | "bool", _) => {
                Operand::Typed
            }
            (sign, [_, _]) if ARITHMETIC.iter().any(|(operator, _)| *operator == sign) => Operand::Typed,
            (operators::LOGICAL_AND | operators::LOGICAL_OR, _) => Operand::Typed,
            (sign, _) if EQUALITY.iter().chain(&ORDER).any(|(operator, _)| *operator == sign) => {
                Operand::Typed
            }
            _ => Operand::Data,
        },
        _ => Operand::Data,
    }
}

/// Whether `+` is a concatenation because one operand is a string literal. Adding a number literal to a
/// string literal is treated as an error.
fn joins(lhs: &IdedExpr, rhs: &IdedExpr) -> bool {
    let is_number = |of: &IdedExpr| matches!(of.expr, Expr::Literal(_)) && operand(of) == Operand::Typed;
    let (left, right) = (operand(lhs) == Operand::Quoted, operand(rhs) == Operand::Quoted);
    (left && !is_number(rhs)) || (right && !is_number(lhs))
}

/// Whether this call updates the hidden accumulator of a comprehension.
fn accumulates(of: &CallExpr) -> bool {
    of.args.first().is_some_and(is_accumulator)
}

fn is_accumulator(expression: &IdedExpr) -> bool {
    matches!(&expression.expr, Expr::Ident(name) if name.starts_with('@'))
}

fn literal(value: bool) -> IdedExpr {
    node(Expr::Literal(LiteralValue::Boolean(value.into())))
}

fn text(value: &str) -> IdedExpr {
    node(Expr::Literal(LiteralValue::String(value.to_owned().into())))
}

fn node(expr: Expr) -> IdedExpr {
    IdedExpr { id: 0, expr }
}

fn binary(function: &str, lhs: IdedExpr, rhs: IdedExpr) -> IdedExpr {
    node(Expr::Call(CallExpr { func_name: function.to_owned(), target: None, args: vec![lhs, rhs] }))
}

fn call(function: &str, argument: IdedExpr) -> IdedExpr {
    let id = argument.id;
    let of = CallExpr { func_name: function.to_owned(), target: None, args: vec![argument] };
    IdedExpr { id, expr: Expr::Call(of) }
}
