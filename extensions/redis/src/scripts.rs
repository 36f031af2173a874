//! The Lua scripts. Redis runs each of them atomically. `lua/common.lua` describes the keys.

use redis::Script;

pub(crate) struct Scripts {
    pub(crate) states: Script,
    pub(crate) locks: Script,
    pub(crate) meet: Script,
}

impl Scripts {
    pub(crate) fn new() -> Self {
        let script = |body: &str| Script::new(&[include_str!("../lua/common.lua"), body].concat());
        Self {
            states: script(concat!(
                include_str!("../lua/rows.lua"),
                include_str!("../lua/states.lua")
            )),
            locks: script(include_str!("../lua/locks.lua")),
            meet: script(include_str!("../lua/meet.lua")),
        }
    }
}
