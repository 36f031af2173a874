//! A program's own items may have any name that generated code or a later release could want.

use starlings::prelude::*;

// A remote function is a unit struct, which no binding can shadow.
macro_rules! functions {
    ($($name:ident)*) => {$(
        #[remote]
        fn $name(number: u32) -> u32 {
            number
        }
    )*};
}

functions!(argument0 cx error info invoker keys kind message method node out payload reply rest returned target value);

const CHECKS: usize = 1;
const KEY: usize = 1;
const KEYS: usize = 1;
const METHODS: usize = 1;
const TRIP: usize = 1;
const TRIPS: usize = 1;

#[remote]
fn count(flags: [bool; CHECKS + KEY + TRIPS]) -> usize {
    flags.len()
}

struct Health;

#[actor(name = "health")]
impl Health {
    fn init(flags: [bool; CHECKS + KEY + TRIP]) -> Self {
        Self
    }

    #[cast]
    fn report(&mut self, flags: [bool; CHECKS + KEYS + METHODS + TRIP]) {}

    #[call]
    fn check(&self, flags: [bool; CHECKS + METHODS]) -> [bool; TRIP] {
        [true]
    }

    #[call]
    fn later(&self, answer: Reply<u32>) {
        answer.send(1);
    }

    #[info]
    fn down(&mut self, down: Down) {}
}

mod mail {
    pub struct Addressable;
    pub struct DeadLetter;
    pub struct DeadLetterReason;
    pub struct Evacuate;
    pub struct RefCall;
    pub const REF_TIMEOUT_DEFAULT: u32 = 1;
}

mod beside_the_root {
    use starlings::*;

    use crate::mail::*;

    fn names(_: Addressable, _: DeadLetter, _: DeadLetterReason, _: Evacuate, _: RefCall) -> u32 {
        REF_TIMEOUT_DEFAULT
    }
}

mod root_and_runtime {
    use starlings::runtime::*;
    use starlings::*;

    fn one_item(_: Plain<&str>) {}

    fn hidden(on: &Node, pid: &AnyPid, key: MethodKey) -> bool {
        on.deliver_encoded(pid, key, &[])
    }

    fn hosted<A: Actor>(spawn: Spawn<A>, handoff: std::sync::Arc<Handoff>) -> Spawn<A> {
        spawn.hosted(handoff, Default::default())
    }
}

fn main() {}
