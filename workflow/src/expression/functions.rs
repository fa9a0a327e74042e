//! The internal functions used by rewritten expressions. They implement operators, convert arguments and
//! charge the budget. Their names begin with `@`, so users cannot call them directly.

use std::sync::{Arc, LazyLock};

use cel::{
    Env, ExecutionError,
    common::{
        functions::Function,
        types::{CelBytes, CelList, CelMap, CelNull, CelOptional, CelString, DYN_TYPE},
        value::{CowVal, Val},
    },
};

use super::{artifacts, budget, extensions, operators, pattern, time};

pub(super) type Outcome<'b, 'v> = Result<CowVal<'b, 'v>, ExecutionError>;

/// The names of the functions that charge work to the evaluation budget.
pub(super) const TICK: &str = "@tick";
pub(super) const WEIGH: &str = "@weigh";
pub(super) const ITERATE: &str = "@iterate";
pub(super) const MATCHES: &str = "@matches";
/// The function that replaces `+` if one operand is a string literal.
pub(super) const JOIN: &str = "@join";
/// These functions convert an argument or operand to the type that is needed.
pub(super) const AS_TEXT: &str = "@text";
pub(super) const AS_NUMBER: &str = "@number";
pub(super) const AS_BOOLEAN: &str = "@boolean";
pub(super) const AS_INDEX: &str = "@place";
pub(super) const AS_TIME: &str = "@time";
pub(super) const IN_ZONE: &str = "@zone";
pub(super) const BELOW_SECOND: &str = "@below_second";
pub(super) const PREPARE: &str = "@prepare";

/// A computed matrix calls this function, and so can users.
pub(super) const REQUIRE_LIST: &str = "requireList";

/// The approximate size of a value without its content.
pub(super) const VALUE_BYTES: u64 = 16;

/// The operators `+ - * / %` and the functions that replace them.
pub(super) const ARITHMETIC: [(&str, &str); 5] =
    [("_+_", "@add"), ("_-_", "@subtract"), ("_*_", "@multiply"), ("_/_", "@divide"), ("_%_", "@remainder")];
/// The equality operators and the functions that replace them.
pub(super) const EQUALITY: [(&str, &str); 3] = [("_==_", "@equal"), ("_!=_", "@unequal"), ("@in", "@within")];
/// The ordering operators and the functions that replace them.
pub(super) const ORDER: [(&str, &str); 4] =
    [("_<_", "@less"), ("_<=_", "@at_most"), ("_>_", "@greater"), ("_>=_", "@at_least")];

/// The CEL functions that need a specific argument type. Each is paired with the function that converts its
/// argument.
pub(super) const ARGUMENT_CONVERSIONS: [(&str, &str); 10] = [
    ("size", AS_TEXT),
    ("contains", AS_TEXT),
    ("startsWith", AS_TEXT),
    ("endsWith", AS_TEXT),
    ("matches", AS_TEXT),
    ("string", AS_TEXT),
    ("int", AS_NUMBER),
    ("uint", AS_NUMBER),
    ("double", AS_NUMBER),
    ("bool", AS_BOOLEAN),
];

/// All functions defined here, with the number of their arguments.
const FUNCTIONS: [(&str, usize, Function); 27] = [
    (REQUIRE_LIST, 1, require_list),
    (artifacts::FIND, 2, artifacts::find),
    (TICK, 1, tick),
    (WEIGH, 1, weigh),
    (ITERATE, 1, iterate),
    (MATCHES, 2, matches),
    (JOIN, 2, operators::join),
    (AS_TEXT, 1, operators::as_text),
    (AS_NUMBER, 1, operators::as_number),
    (AS_BOOLEAN, 1, operators::as_boolean),
    (AS_INDEX, 1, operators::as_index),
    (AS_TIME, 1, time::as_time),
    (IN_ZONE, 2, time::in_zone),
    (BELOW_SECOND, 1, time::below_second),
    (PREPARE, 2, extensions::prepare),
    ("@add", 2, operators::add),
    ("@subtract", 2, operators::subtract),
    ("@multiply", 2, operators::multiply),
    ("@divide", 2, operators::divide),
    ("@remainder", 2, operators::remainder),
    ("@equal", 3, operators::equal),
    ("@unequal", 3, operators::unequal),
    ("@within", 3, operators::within),
    ("@less", 3, operators::less),
    ("@at_most", 3, operators::at_most),
    ("@greater", 3, operators::greater),
    ("@at_least", 3, operators::at_least),
];

pub(super) static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib();
    extensions::register(&mut env).expect("each function is defined once");
    for (name, arguments, function) in FUNCTIONS {
        let any: Vec<_> = (0..arguments).map(|_| DYN_TYPE).collect();
        env.add_overload(name, name, any, function).expect("each function is defined once");
    }
    Arc::new(env)
});

/// A placeholder function name. If an error carries this name, its message is shown to the user unchanged.
const USER_ERROR: &str = "@";

/// Creates an error whose message is shown to the user unchanged.
pub(super) fn user_error(message: impl ToString) -> ExecutionError {
    ExecutionError::function_error(USER_ERROR, message)
}

/// Returns the message of an error made by [`user_error`].
pub(super) fn user_message(error: &ExecutionError) -> Option<&str> {
    match error {
        ExecutionError::FunctionError { function, message } if function == USER_ERROR => Some(message),
        _ => None,
    }
}

pub(super) fn only<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> CowVal<'b, 'v> {
    args.into_iter().next().expect("declared with one argument")
}

fn require_list<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = only(args);
    if value.downcast_ref::<CelList>().is_some() {
        return Ok(value);
    }
    Err(user_error(if value.downcast_ref::<CelNull>().is_some() {
        "the list is null: check that its output is written. To allow that, write `LIST == null ? [] : LIST`"
    } else {
        "the value is not a list: an output must be a JSON array"
    }))
}

fn tick<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    budget::tick()?;
    Ok(only(args))
}

fn weigh<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = only(args);
    budget::weigh(weight(value.as_ref()))?;
    Ok(value)
}

/// The standard functions of CEL.
static LANGUAGE: LazyLock<Env> = LazyLock::new(Env::stdlib);

/// Implements `text.matches(pattern)`. Fails if matching could take too long.
fn matches<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    budget::tick()?;
    if let Some(text) = args[0].downcast_ref::<CelString>()
        && let Some(regex) = args[1].downcast_ref::<CelString>()
    {
        pattern::check(regex.inner(), text.inner())
            .map_err(|error| ExecutionError::function_error("matches", error))?;
    }
    match LANGUAGE.find_overload("matches", &args) {
        Some(matches) => matches(args),
        None => {
            let types = args.iter().map(|argument| argument.get_type().name().to_owned()).collect();
            Err(ExecutionError::no_such_overload("matches", types))
        }
    }
}

fn iterate<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let mut range = only(args);
    if range.downcast_ref::<CelNull>().is_some() {
        range = CowVal::owned(CelList::default());
    }
    let elements = range.as_sizer().map_or(0, |sizer| u64::try_from(*sizer.size().inner()).unwrap_or(0));
    budget::iterate(elements, weight(range.as_ref()))?;
    // Sort the keys, because a hash map's order varies between evaluations. A retried `foreach` must get its
    // items in the same order.
    if let Some(map) = range.downcast_ref::<CelMap>() {
        let mut keys: Vec<_> = map.inner().keys().collect();
        keys.sort();
        let keys: Vec<_> = keys.into_iter().map(|key| key.inner().clone_as_boxed()).collect();
        return Ok(CowVal::owned(CelList::from(keys)));
    }
    Ok(range)
}

/// The approximate size of a value in bytes.
pub(super) fn weight(value: &dyn Val) -> u64 {
    let inside = if let Some(text) = value.downcast_ref::<CelString>() {
        text.inner().len() as u64
    } else if let Some(bytes) = value.downcast_ref::<CelBytes>() {
        bytes.inner().len() as u64
    } else if let Some(optional) = value.downcast_ref::<CelOptional>() {
        optional.inner().map_or(0, weight)
    } else if let Some(list) = value.downcast_ref::<CelList>() {
        list.inner().iter().map(|item| weight(item.as_ref())).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap>() {
        map.inner().iter().map(|(key, item)| weight(key.inner()) + weight(item.as_ref())).sum()
    } else {
        0
    };
    inside + VALUE_BYTES
}
