//! A program's own items may have the names that the macros' code and the library use.

use starlings::prelude::*;

/// A remote function is a unit struct, which no binding in the generated code can shadow.
mod beside_functions {
    use starlings::prelude::*;

    macro_rules! functions {
        ($($name:ident)*) => {
            $(
                #[remote]
                fn $name() {}
            )*

            pub(super) fn call_each() {
                $($name::here();)*
            }
        };
    }

    functions!(argument0 cx error info invoker keys kind message method node out payload reply rest returned target value);

    const CHECKS: usize = 1;
    const KEY: usize = 1;
    const KEYS: usize = 1;
    const METHODS: usize = 1;
    const TRIP: usize = 1;
    const TRIPS: usize = 1;

    #[remote]
    pub(super) fn count(flags: [bool; CHECKS + KEY + TRIPS]) -> usize {
        flags.len()
    }

    pub(super) struct Health(usize);

    #[actor(name = "health")]
    impl Health {
        fn init(flags: [bool; CHECKS + KEY + TRIP]) -> Self {
            Self(flags.len())
        }

        #[cast]
        fn report(&mut self, flags: [bool; CHECKS + KEYS + METHODS + TRIP]) {
            self.0 += flags.len();
        }

        #[call]
        fn total(&self, flags: [bool; CHECKS + METHODS], answer: Reply<[usize; TRIP]>) {
            answer.send([self.0 + flags.len()]);
        }

        #[info]
        fn down(&mut self, _down: Down) {}
    }
}

#[tokio::test(start_paused = true)]
async fn functions_and_constants_may_be_named_like_generated_variables() {
    use beside_functions::{Health, HealthMethods as _, call_each, count};

    let node = crate::fixture::node("a@h");
    let health = node.spawn::<Health>([true; 3]).await.unwrap();
    health.report([true; 4]).unwrap();
    assert_eq!(health.total([true; 2]).await, Ok([9]));
    assert_eq!(count::here([true; 3]), 3);
    call_each();
}

struct Line(u32);

#[actor]
impl Line {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    fn join(&mut self) {
        self.0 += 1;
    }

    #[call]
    fn waiting(&self) -> u32 {
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_named_waiting_takes_precedence_over_the_casts_that_wait() {
    let node = crate::fixture::node("a@h");
    let line = node.spawn::<Line>(()).await.unwrap();
    (*line).waiting().join().await.unwrap();
    assert_eq!(line.waiting().await, Ok(1));
    assert_eq!(Ref::to(&line).waiting().await, Ok(1));
}
