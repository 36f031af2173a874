//! Builds a message from arguments that were typed in the shell, and converts its reply to JSON.

use std::any::type_name;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;
use starlings_runtime::internal::inspection::{Invoker, NodeForInspection};
use starlings_runtime::{Actor, AnyPid, BoxFuture, Call, Node, Origin, Pid, Remote, Reply};

use super::{Answer, Refusal, Typed};

/// Builds and sends one message.
struct JsonInvoker<'a, A: Actor> {
    node: &'a Node,
    from: &'a Origin,
    pid: Pid<A>,
    typed: &'a Typed,
    args: std::slice::Iter<'a, String>,
    timeout: Duration,
    outcome: Result<BoxFuture<'static, Answer>, Refusal>,
}

pub(super) fn send<A: Remote>(
    node: &Node,
    from: &Origin,
    typed: &Typed,
    timeout: Duration,
) -> BoxFuture<'static, Answer> {
    let outcome = Err(Refusal::new(
        "UnknownMethod",
        "the shell cannot send to this actor, because its type was not defined with #[actor]",
    ));
    let pid = node.pid::<A>(&typed.pid);
    let args = typed.args.iter();
    let mut invoker = JsonInvoker { node, from, pid, typed, args, timeout, outcome };
    let method = A::methods().iter().position(|method| method.name == typed.method);
    if let Some(method) = method {
        A::invoke(method, &mut invoker);
    }
    let outcome = invoker.outcome;
    Box::pin(async move { outcome?.await })
}

impl<A: Actor> JsonInvoker<'_, A> {
    /// Checks that the method is of the requested kind, call or cast, and that no arguments are left over.
    fn check(&self, is_call: bool) -> Result<(), Refusal> {
        let method = &self.typed.method;
        if is_call != self.typed.is_call {
            let kind = if is_call { "call" } else { "cast" };
            return Err(Refusal::new(
                "UnknownMethod",
                format!("{method} is a {kind} method: use the `{kind}` command"),
            ));
        }
        if self.args.len() > 0 {
            let wanted = self.typed.args.len() - self.args.len();
            return Err(Refusal::new(
                "BadArguments",
                format!("too many arguments: {method} takes {wanted}"),
            ));
        }
        Ok(())
    }
}

impl<A: Actor> Invoker<A> for JsonInvoker<'_, A> {
    fn argument<T: DeserializeOwned>(&mut self, name: &'static str) -> Option<T> {
        let text = self.args.next().ok_or_else(|| "is missing".to_owned());
        let value = text.and_then(|text| {
            read(self.node, self.from, text).map_err(|why| format!("is invalid: {why}"))
        });
        let refusal = |why| {
            Refusal::new(
                "BadArguments",
                format!("the argument {name}, of type {}, {why}", type_name::<T>()),
            )
        };
        value.map_err(|why| self.outcome = Err(refusal(why))).ok()
    }

    fn cast(&mut self, message: A::Message) {
        self.outcome = self.check(false).and_then(|()| {
            self.pid.cast(message).map_err(|error| Refusal::new(error.kind(), error))?;
            Ok(Box::pin(async { write(&true) }) as _)
        });
    }

    fn call<R: Serialize + Send + 'static>(&mut self, make: impl FnOnce(Reply<R>) -> A::Message) {
        self.outcome = self.check(true).map(|()| {
            let call = Call::new(&self.pid, None, make).timeout(self.timeout).into_future();
            Box::pin(async {
                write(&call.await.map_err(|error| Refusal::new(error.kind(), error))?)
            }) as _
        });
    }
}

/// Parses an argument as JSON. As fallbacks, it accepts unquoted text as a string, and a string that spells a pid as
/// that pid.
fn read<T: DeserializeOwned>(
    node: &Node,
    from: &Origin,
    text: &str,
) -> Result<T, serde_json::Error> {
    node.binding(from, || {
        serde_json::from_str(text).or_else(|error| {
            let bare = || Value::from(text);
            let Ok(value) = serde_json::from_str(text) else {
                return T::deserialize(bare())
                    .or_else(|error| T::deserialize(with_pids(node, bare())).or(Err(error)));
            };
            T::deserialize(with_pids(node, value))
                .or_else(|_| T::deserialize(bare()))
                .or(Err(error))
        })
    })
}

fn with_pids(node: &Node, mut value: Value) -> Value {
    replace(&mut value, &|part| serde_json::to_value(node.parse_pid(part.as_str()?).ok()?).ok());
    value
}

/// Converts a value to JSON, with pids as strings.
pub(super) fn write(value: &impl Serialize) -> Answer {
    let unfit = |error| {
        Refusal::new(
            "BadValue",
            format!("the command ran, but its result cannot be converted to JSON: {error}"),
        )
    };
    let mut value = serde_json::to_value(value).map_err(unfit)?;
    replace(&mut value, &|part| {
        part.get(0)?.get("incarnation")?;
        let pid = AnyPid::deserialize(part).ok()?;
        Some(format!("<{}.{}>", pid.node(), pid.serial()).into())
    });
    Ok(value.to_string())
}

/// Recursively replaces each part of a value for which `by` returns a replacement.
fn replace(value: &mut Value, by: &dyn Fn(&Value) -> Option<Value>) {
    if let Some(other) = by(value) {
        *value = other;
        return;
    }
    match value {
        Value::Array(parts) => {
            for part in parts {
                replace(part, by);
            }
        }
        Value::Object(parts) => {
            for part in parts.values_mut() {
                replace(part, by);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
