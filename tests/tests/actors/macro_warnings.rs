//! Tests of the macro's warnings. This file compiles only if the macro emits every expected warning, and no other.

#![deny(deprecated, unfulfilled_lint_expectations)]

use starlings_runtime::{Actor, Down, Exit, Pid, Ref, TaskDone, actor};

type Gone = Down;

macro_rules! watcher {
    ($first:ty, $second:ty) => {
        use super::*;

        pub(super) struct Watcher;

        #[actor(crate = starlings_runtime)]
        impl Watcher {
            fn init() -> Self {
                Self
            }
            #[info]
            fn first(&mut self, _: $first) {}
            #[info]
            fn between(&mut self, _: Exit) {}
            #[info]
            fn second(&mut self, _: $second) {}
        }
    };
}

#[expect(deprecated, reason = "the second never runs")]
mod same {
    watcher!(Down, Down);
}

#[expect(deprecated, reason = "the second never runs")]
mod alias {
    watcher!(Down, Gone);
}

mod different {
    watcher!(TaskDone<u8>, TaskDone<u16>);
}

#[test]
fn a_second_info_for_one_type_is_a_warning_and_no_error() {
    fn is_actor<A: Actor>() {}
    is_actor::<same::Watcher>();
    is_actor::<alias::Watcher>();
    is_actor::<different::Watcher>();
}

macro_rules! with_handler {
    ($(#[$lint:meta])? $name:ident) => {
        pub(super) struct Gauge;

        #[starlings_runtime::actor(crate = starlings_runtime)]
        impl Gauge {
            fn init() -> Self {
                Self
            }
            #[call]
            $(#[$lint])?
            fn $name(&self) {}
        }
    };
}

#[expect(deprecated, reason = "`Pid::call` hides the handler")]
mod call {
    with_handler!(call);
}

#[expect(deprecated, reason = "`Ref::bind` hides the handler")]
mod bind {
    with_handler!(bind);
}

mod allowed {
    with_handler!(
        #[allow(deprecated, reason = "the handler keeps its name")]
        max
    );
}

#[test]
fn a_hidden_handler_is_a_warning_and_can_still_be_called() {
    let _ = |pid: Pid<call::Gauge>| call::GaugeMethods::call(&pid);
    let _ = |gauge: Ref<bind::Gauge>| (*gauge).bind();
    let _ = |gauge: Ref<allowed::Gauge>| (*gauge).max();
}
