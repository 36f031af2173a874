//! The Lua scripts. Redis runs each of them atomically. `lua/common.lua` describes the keys.

use redis::Script;

/// The source of the script for saved state. The benchmarks run it without the store.
pub const STATES_LUA: &str = concat!(
    include_str!("../lua/common.lua"),
    include_str!("../lua/rows.lua"),
    include_str!("../lua/states.lua")
);

/// The source of the script for locks. The benchmarks run it without the store.
pub const LOCKS_LUA: &str =
    concat!(include_str!("../lua/common.lua"), include_str!("../lua/locks.lua"));

const MEET_LUA: &str = concat!(include_str!("../lua/common.lua"), include_str!("../lua/meet.lua"));

pub(crate) struct Scripts {
    pub(crate) states: Script,
    pub(crate) locks: Script,
    pub(crate) meet: Script,
}

impl Scripts {
    pub(crate) fn new() -> Self {
        Self {
            states: Script::new(STATES_LUA),
            locks: Script::new(LOCKS_LUA),
            meet: Script::new(MEET_LUA),
        }
    }
}
