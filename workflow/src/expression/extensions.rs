//! CEL's extensions for strings, lists and mathematics, and `cel.bind`. The crate `cel` implements the
//! functions without limits, so [`prepare`] converts the operands and charges the budget before each call.

use cel::{
    DeclarationError, Env, ExecutionError,
    common::{
        ast::{CallExpr, ComprehensionExpr, Expr, IdedExpr, ListExpr, LiteralValue},
        types::{CelDouble, CelInt, CelList, CelString},
        value::{CowVal, Val},
    },
    parser::Macro,
};

use super::{
    budget,
    functions::{Outcome, VALUE_BYTES, weight},
    operators::{as_index, as_number, as_text, read_number},
};
use Parameter::{Any, Double, Index, Number, Text};

/// The type to which an operand is converted.
#[derive(Clone, Copy)]
enum Parameter {
    Any,
    Text,
    Number,
    Double,
    Index,
    /// Converts each element of a list. An operand that is not a list is converted as a single element.
    Each(&'static Parameter),
}

/// The extension functions, grouped by parameter types. A method's receiver counts as its first parameter.
const FUNCTIONS: [(&[&str], &[Parameter]); 10] = [
    (&["lowerAscii", "upperAscii", "trim", "reverse", "format", "strings.quote"], &[Text]),
    (&["charAt", "substring"], &[Text, Index, Index]),
    (&["indexOf", "lastIndexOf", "split"], &[Text, Text, Index]),
    (&["replace"], &[Text, Text, Text, Index]),
    (&["join"], &[Parameter::Each(&Text), Text]),
    (&["sort", "distinct", "flatten", "slice"], &[Any, Index, Index]),
    (&["lists.range"], &[Index]),
    (
        &["math.ceil", "math.floor", "math.round", "math.trunc", "math.isInf", "math.isNaN", "math.isFinite"],
        &[Double],
    ),
    (
        &[
            "math.abs",
            "math.sign",
            "math.sqrt",
            "math.bitAnd",
            "math.bitOr",
            "math.bitXor",
            "math.bitNot",
            "math.bitShiftLeft",
            "math.bitShiftRight",
        ],
        &[Number, Number],
    ),
    // The macros `math.greatest` and `math.least` expand to these functions.
    (&["math.@max", "math.@min"], &[Parameter::Each(&Number), Number]),
];

/// Searches can take quadratic time, so they are charged to the budget. Comparing this many bytes counts as
/// one iteration.
const COMPARED_BYTES_PER_ITERATION: u64 = 10_000;
/// The maximum number of bytes that `format` produces for one number.
const FORMATTED_BYTES_MAX: u64 = 512;

pub(super) fn register(env: &mut Env) -> Result<(), DeclarationError> {
    cel::extensions::strings(env)?;
    cel::extensions::lists(env)?;
    cel::extensions::math(env)?;
    env.add_macro(Macro::receiver("bind", 3, |helper, target, args| {
        if target.as_ref().and_then(identifier) != Some("cel") {
            return Ok(None);
        }
        let Some(name) = identifier(&args[0]).map(str::to_owned) else {
            return Err(helper.new_error(args[0].id, "`cel.bind` takes a name first".to_owned()));
        };
        let (result, value) = (args.remove(2), args.remove(1));
        Ok(Some(helper.next_expr(bind(&name, value, result))))
    }))
}

fn identifier(expression: &IdedExpr) -> Option<&str> {
    if let Expr::Ident(name) = &expression.expr { Some(name) } else { None }
}

/// Builds an expression that evaluates `result` with one more variable. CEL expresses this as a loop over an
/// empty list.
pub(super) fn bind(name: &str, value: IdedExpr, result: IdedExpr) -> Expr {
    let node = |expr| IdedExpr { id: 0, expr };
    Expr::Comprehension(Box::new(ComprehensionExpr {
        iter_range: node(Expr::List(ListExpr::new(Vec::new()))),
        iter_var: "#unused".to_owned(),
        iter_var2: None,
        accu_var: name.to_owned(),
        accu_init: value,
        loop_cond: node(Expr::Literal(LiteralValue::Boolean(false.into()))),
        loop_step: node(Expr::Ident(name.to_owned())),
        result,
    }))
}

#[derive(Clone, Copy)]
pub(super) struct Extension {
    /// The function's name, including any namespace.
    pub(super) name: &'static str,
    parameters: &'static [Parameter],
}

impl Extension {
    pub(super) fn of(call: &CallExpr) -> Option<Extension> {
        let namespace = call.target.as_deref().and_then(identifier);
        let qualified =
            namespace.and_then(|namespace| Self::named(&format!("{namespace}.{}", call.func_name)));
        qualified.or_else(|| {
            Self::named(&call.func_name).filter(|found| found.is_method() == call.target.is_some())
        })
    }

    pub(super) fn names() -> impl Iterator<Item = &'static str> {
        FUNCTIONS.iter().flat_map(|(names, _)| names.iter().copied()).filter(|name| !name.contains('@'))
    }

    fn named(wanted: &str) -> Option<Extension> {
        FUNCTIONS.iter().find_map(|(names, parameters)| {
            Some(Extension { name: names.iter().find(|name| **name == wanted)?, parameters })
        })
    }

    /// Whether the call's target is a value rather than a namespace.
    pub(super) fn is_method(self) -> bool {
        !self.name.contains('.')
    }
}

/// Takes the name of a function and the list of its operands. Returns the converted operands.
pub(super) fn prepare<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let name = args[0].downcast_ref::<CelString>();
    let function =
        name.and_then(|name| Extension::named(name.inner())).expect("the rewriter passes a known name");
    let given = args[1].downcast_ref::<CelList>().expect("the rewriter passes a list");
    let parameters = function.parameters.iter().chain(std::iter::repeat(&Any));
    let operands = given.inner().iter().zip(parameters).map(|(value, to)| convert(value.as_ref(), *to));
    let operands = operands.collect::<Result<Vec<_>, _>>()?;
    charge(function.name, &operands)?;
    Ok(CowVal::owned(CelList::from(operands)))
}

fn convert<'v>(value: &(dyn Val + 'v), to: Parameter) -> Result<Box<dyn Val + 'v>, ExecutionError> {
    let same = CowVal::Borrowed(value);
    let converted = match to {
        Any => same,
        Text => as_text(vec![same])?,
        Number => as_number(vec![same])?,
        Index => as_index(vec![as_number(vec![same])?])?,
        Double => {
            read_number(value).map_or(same, |number| CowVal::owned(CelDouble::from(number.as_double())))
        }
        Parameter::Each(to) => {
            let Some(list) = value.downcast_ref::<CelList>() else { return convert(value, *to) };
            let elements = list.inner().iter().map(|element| convert(element.as_ref(), *to));
            CowVal::owned(CelList::from(elements.collect::<Result<Vec<_>, _>>()?))
        }
    };
    Ok(converted.into_owned())
}

/// Charges the budget for functions that can use far more memory or time than their operand sizes suggest.
fn charge(function: &str, operands: &[Box<dyn Val + '_>]) -> Result<(), ExecutionError> {
    let Some(first) = operands.first().map(|first| first.as_ref()) else { return Ok(()) };
    let text = |place: usize| {
        operands.get(place).and_then(|text| text.downcast_ref::<CelString>()).map_or("", |text| text.inner())
    };
    let bytes = |place| text(place).len() as u64;
    let found = |part: &str| text(0).matches(part).count() as u64;
    let elements = first.downcast_ref::<CelList>().map_or(0, |list| list.inner().len() as u64);
    let compare = |bytes: u64| budget::iterate(bytes / COMPARED_BYTES_PER_ITERATION, 0);
    match function {
        "replace" => budget::weigh(found(text(1)) * bytes(2)),
        "split" => budget::weigh(found(text(1)) * VALUE_BYTES),
        "format" => budget::weigh(found("%") * FORMATTED_BYTES_MAX),
        "join" => budget::weigh(elements * bytes(1)),
        "indexOf" | "lastIndexOf" => compare(bytes(0) * bytes(1)),
        "distinct" => compare(elements * weight(first) / 2),
        "lists.range" => {
            let count = first.downcast_ref::<CelInt>().and_then(|count| u64::try_from(*count.inner()).ok());
            budget::weigh(count.unwrap_or(0).saturating_mul(VALUE_BYTES))
        }
        _ => budget::tick(),
    }
}
