//! Implements operators for operands of mixed types, using the conversions in [`convert`]. This covers
//! numbers, strings, booleans and null. Lists, objects and times are left to the crate `cel`.

use std::cmp::Ordering;

use cel::{
    ExecutionError, Value,
    common::{
        traits::Container,
        types::{CelBool, CelDouble, CelInt, CelList, CelMap, CelNull, CelString, CelUInt},
        value::{CowVal, Val},
    },
};

use super::{
    budget,
    convert::{self, Number},
    functions::{Outcome, only, user_error, weight},
    value::{kind, to_json},
};

/// The operators `+ - * / %`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

pub(super) fn add<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    arithmetic(args, Arithmetic::Add)
}

pub(super) fn subtract<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    arithmetic(args, Arithmetic::Subtract)
}

pub(super) fn multiply<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    arithmetic(args, Arithmetic::Multiply)
}

pub(super) fn divide<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    arithmetic(args, Arithmetic::Divide)
}

pub(super) fn remainder<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    arithmetic(args, Arithmetic::Remainder)
}

fn arithmetic<'b, 'v>(args: Vec<CowVal<'b, 'v>>, operation: Arithmetic) -> Outcome<'b, 'v> {
    let (lhs, rhs) = (args[0].as_ref(), args[1].as_ref());
    match operation {
        Arithmetic::Add => budget::weigh(weight(lhs) + weight(rhs))?,
        _ => budget::tick()?,
    }
    // Integers beyond 64 bits are stored as strings, but arithmetic must still treat them as numbers.
    let long = [lhs, rhs].map(|value| {
        value.downcast_ref::<CelString>().is_some_and(|text| crate::json::is_long_integer(text.inner()))
    });
    // `+` concatenates two strings unless both are long integers. In all other cases, strings are converted
    // to numbers if possible.
    let about_numbers =
        operation != Arithmetic::Add || number(lhs).or(number(rhs)).is_some() || long == [true; 2];
    if let Some((lhs, rhs)) = read_number(lhs).zip(read_number(rhs)).filter(|_| about_numbers) {
        let exact = operation.of_numbers(lhs, rhs).and_then(Number::into_value);
        if exact.is_err() && long.contains(&true) {
            return operation.of_numbers(Number::Double(lhs.as_double()), rhs)?.into_value();
        }
        return exact;
    }
    let result = match operation {
        Arithmetic::Add => lhs.as_adder().map(|lhs| lhs.add(rhs)),
        Arithmetic::Subtract => lhs.as_subtractor().map(|lhs| lhs.sub(rhs)),
        Arithmetic::Multiply | Arithmetic::Divide | Arithmetic::Remainder => None,
    };
    match result {
        Some(Ok(value)) => Ok(CowVal::Owned(value.into_owned())),
        Some(Err(ExecutionError::UnsupportedBinaryOperator(..))) | None => {
            Err(ExecutionError::UnsupportedBinaryOperator(operation.sign(), plain(lhs), plain(rhs)))
        }
        Some(Err(error)) => Err(error),
    }
}

impl Arithmetic {
    fn sign(self) -> &'static str {
        match self {
            Arithmetic::Add => "+",
            Arithmetic::Subtract => "-",
            Arithmetic::Multiply => "*",
            Arithmetic::Divide => "/",
            Arithmetic::Remainder => "%",
        }
    }

    /// Applies the operator. Two integers yield an integer, unless a division has a remainder.
    fn of_numbers(self, lhs: Number, rhs: Number) -> Result<Number, ExecutionError> {
        if matches!(self, Arithmetic::Divide | Arithmetic::Remainder) && rhs.as_double() == 0.0 {
            // Reject every division by zero. Standard CEL yields infinity for doubles, which could silently
            // make a condition true.
            return Err(ExecutionError::DivisionByZero(Value::Int(0)));
        }
        if let (Number::Integer(lhs), Number::Integer(rhs)) = (lhs, rhs) {
            let exact = match self {
                Arithmetic::Add => lhs.checked_add(rhs),
                Arithmetic::Subtract => lhs.checked_sub(rhs),
                Arithmetic::Multiply => lhs.checked_mul(rhs),
                Arithmetic::Remainder => lhs.checked_rem(rhs),
                Arithmetic::Divide if lhs.checked_rem(rhs) != Some(0) => {
                    return Ok(Number::Double(lhs as f64 / rhs as f64));
                }
                Arithmetic::Divide => lhs.checked_div(rhs),
            };
            return exact.map(Number::Integer).ok_or_else(out_of_range);
        }
        let (lhs, rhs) = (lhs.as_double(), rhs.as_double());
        Ok(Number::Double(match self {
            Arithmetic::Add => lhs + rhs,
            Arithmetic::Subtract => lhs - rhs,
            Arithmetic::Multiply => lhs * rhs,
            Arithmetic::Divide => lhs / rhs,
            Arithmetic::Remainder => lhs % rhs,
        }))
    }
}

fn out_of_range() -> ExecutionError {
    ExecutionError::Overflow("arithmetic", Value::Null, Value::Null)
}

impl Number {
    fn into_value<'b, 'v>(self) -> Outcome<'b, 'v> {
        let whole = match self {
            Number::Double(double) => return Ok(CowVal::owned(CelDouble::from(double))),
            Number::Integer(whole) => whole,
        };
        match (i64::try_from(whole), u64::try_from(whole)) {
            (Ok(int), _) => Ok(CowVal::owned(CelInt::from(int))),
            (Err(_), Ok(uint)) => Ok(CowVal::owned(CelUInt::from(uint))),
            (Err(_), Err(_)) => Err(out_of_range()),
        }
    }

    /// Compares two numbers exactly, even if one is an integer that a double cannot represent.
    fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(lhs), Number::Integer(rhs)) => Some(lhs.cmp(&rhs)),
            (Number::Double(lhs), Number::Double(rhs)) => lhs.partial_cmp(&rhs),
            (Number::Double(_), Number::Integer(_)) => other.compare(self).map(Ordering::reverse),
            (Number::Integer(lhs), Number::Double(rhs)) => {
                let below = rhs.floor();
                let rest = if rhs > below { Ordering::Less } else { Ordering::Equal };
                // The cast saturates if the double is outside the range of `i128`. A comparison with NaN
                // yields `None`.
                (!rhs.is_nan()).then(|| lhs.cmp(&(below as i128)).then(rest))
            }
        }
    }
}

fn number(value: &dyn Val) -> Option<Number> {
    let int = || value.downcast_ref::<CelInt>().map(|int| Number::Integer(i128::from(*int.inner())));
    let uint = || value.downcast_ref::<CelUInt>().map(|uint| Number::Integer(i128::from(*uint.inner())));
    let double = || value.downcast_ref::<CelDouble>().map(|double| Number::Double(*double.inner()));
    int().or_else(uint).or_else(double)
}

/// Returns the value of a number or of a numeric string.
pub(super) fn read_number(value: &dyn Val) -> Option<Number> {
    number(value).or_else(|| convert::number(value.downcast_ref::<CelString>()?.inner()))
}

/// Converts to `cel::Value`, which is needed only for error messages and JSON.
fn plain(value: &dyn Val) -> Value {
    Value::try_from(value).unwrap_or(Value::Null)
}

fn is_null(value: &dyn Val) -> bool {
    value.downcast_ref::<CelNull>().is_some()
}

fn truth<'b, 'v>(value: bool) -> Outcome<'b, 'v> {
    Ok(CowVal::owned(CelBool::from(value)))
}

/// Implements `a == b`. The third argument is true if one operand has an explicit type. This applies to
/// non-string literals and to inputs declared as numbers or booleans. A string on the other side is then
/// converted to that type. Without an explicit type, a string is compared with the other operand as text, so
/// `3.1` does not equal `3.10`.
pub(super) fn equal<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    budget::tick()?;
    truth(are_equal(args[0].as_ref(), args[1].as_ref(), is_true(&args[2])))
}

pub(super) fn unequal<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    budget::tick()?;
    truth(!are_equal(args[0].as_ref(), args[1].as_ref(), is_true(&args[2])))
}

/// Implements `a in b`, with the same conversions as `==`.
pub(super) fn within<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let (item, all, typed) = (args[0].as_ref(), args[1].as_ref(), is_true(&args[2]));
    budget::tick()?;
    if let Some(list) = all.downcast_ref::<CelList>() {
        return truth(list.inner().iter().any(|one| are_equal(item, one.as_ref(), typed)));
    }
    if let Some(map) = all.downcast_ref::<CelMap>() {
        // Object keys are always strings, so an item such as `1` or `true` is also looked up as a string.
        let text = || written(item).is_some_and(|text| map.contains(&CelString::from(text)).unwrap_or(false));
        return truth(map.contains(item).unwrap_or(false) || text());
    }
    if is_null(all) {
        return truth(false);
    }
    let message = format!("`in` looks into a list or an object, this is {}", kind(&plain(all)));
    Err(user_error(message))
}

fn is_true(value: &CowVal<'_, '_>) -> bool {
    value.downcast_ref::<CelBool>().is_some_and(|value| *value.inner())
}

fn are_equal(lhs: &dyn Val, rhs: &dyn Val, typed: bool) -> bool {
    if let Some((lhs, rhs)) = number(lhs).zip(number(rhs)) {
        return lhs.compare(rhs) == Some(Ordering::Equal);
    }
    let (text, other) = match (lhs.downcast_ref::<CelString>(), rhs.downcast_ref::<CelString>()) {
        (Some(text), None) => (text.inner(), rhs),
        (None, Some(text)) => (text.inner(), lhs),
        (Some(_), Some(_)) | (None, None) => return lhs.equals(rhs),
    };
    let boolean = other.downcast_ref::<CelBool>().map(|value| *value.inner());
    match (number(other), boolean) {
        (Some(other), _) if typed => {
            convert::number(text).and_then(|text| text.compare(other)) == Some(Ordering::Equal)
        }
        (_, Some(other)) if typed => convert::boolean(text) == Some(other),
        (None, None) if is_null(other) => !typed && (text.is_empty() || text == "null"),
        (None, None) => false,
        (Some(_), _) | (_, Some(_)) => written(other).is_some_and(|other| other == text),
    }
}

/// Implements `a < b`. The third argument is true if one operand is a string literal.
pub(super) fn less<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    truth(order(&args, "<")? == Ordering::Less)
}

pub(super) fn at_most<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    truth(order(&args, "<=")? != Ordering::Greater)
}

pub(super) fn greater<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    truth(order(&args, ">")? == Ordering::Greater)
}

pub(super) fn at_least<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    truth(order(&args, ">=")? != Ordering::Less)
}

fn order(args: &[CowVal<'_, '_>], sign: &str) -> Result<Ordering, ExecutionError> {
    budget::tick()?;
    let (lhs, rhs, quoted) = (args[0].as_ref(), args[1].as_ref(), is_true(&args[2]));
    let texts = lhs.downcast_ref::<CelString>().zip(rhs.downcast_ref::<CelString>());
    // Script outputs such as 9.50 and 10.00 are stored as strings, but must still be compared as numbers.
    let about_numbers = match texts {
        Some((lhs, rhs)) => {
            !quoted
                && (convert::is_number_kept_as_text(lhs.inner())
                    || convert::is_number_kept_as_text(rhs.inner()))
        }
        None => true,
    };
    if let Some((lhs, rhs)) = read_number(lhs).zip(read_number(rhs)).filter(|_| about_numbers) {
        return lhs.compare(rhs).ok_or_else(|| user_error("a number that is none (NaN) cannot be compared"));
    }
    let compared = lhs.as_comparer().map(|lhs| lhs.compare(rhs));
    compared.and_then(Result::ok).ok_or_else(|| {
        let is_text = |value: &dyn Val| value.downcast_ref::<CelString>().is_some();
        let what = |value: &dyn Val, other: &dyn Val| match is_text(value) && number(other).is_some() {
            true => "a text that is not a number",
            false => kind(&plain(value)),
        };
        user_error(format!("`{sign}` cannot compare {} with {}", what(lhs, rhs), what(rhs, lhs)))
    })
}

/// Implements `a + b` where one operand is a string literal. The other operand is converted to a string.
pub(super) fn join<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let (lhs, rhs) = (args[0].as_ref(), args[1].as_ref());
    budget::weigh(weight(lhs) + weight(rhs))?;
    match written(lhs).zip(written(rhs)) {
        Some((lhs, rhs)) => Ok(CowVal::owned(CelString::from(lhs + &rhs))),
        None => Err(ExecutionError::UnsupportedBinaryOperator("+", plain(lhs), plain(rhs))),
    }
}

/// Formats a value as a string. Returns `None` for values that JSON cannot represent.
fn written(value: &dyn Val) -> Option<String> {
    match value.downcast_ref::<CelString>() {
        Some(text) => Some(text.inner().to_owned()),
        None => to_json(&plain(value)).ok().map(|json| convert::text_of(&json)),
    }
}

/// Converts an argument to a string. Lists and objects are left unchanged, because some functions accept them
/// as well as strings.
pub(super) fn as_text<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = only(args);
    let is_scalar =
        is_null(&*value) || number(&*value).is_some() || value.downcast_ref::<CelBool>().is_some();
    Ok(match written(&*value).filter(|_| is_scalar) {
        Some(text) => CowVal::owned(CelString::from(text)),
        None => value,
    })
}

/// Converts a numeric string to a number. Other values are unchanged.
pub(super) fn as_number<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = only(args);
    let text = value.downcast_ref::<CelString>();
    match text.and_then(|text| convert::number(text.inner())) {
        Some(number) => number.into_value(),
        None => Ok(value),
    }
}

/// Converts an operand to a boolean. Null becomes false.
pub(super) fn as_boolean<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = only(args);
    if is_null(&*value) {
        return truth(false);
    }
    let text = value.downcast_ref::<CelString>();
    match text.and_then(|text| convert::boolean(text.inner())) {
        Some(value) => truth(value),
        None => Ok(value),
    }
}

/// Truncates a computed list index to an integer, so that `items[size(items) / 2]` works for any length.
pub(super) fn as_index<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = only(args);
    match value.downcast_ref::<CelDouble>().map(|double| double.inner().trunc()) {
        Some(place) if place.abs() < i64::MAX as f64 => Ok(CowVal::owned(CelInt::from(place as i64))),
        Some(_) | None => Ok(value),
    }
}
