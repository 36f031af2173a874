use starlings_runtime::actor;

struct OnArgument;

#[actor(crate = starlings_runtime)]
impl OnArgument {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn put(&mut self, #[local] _row: u8) {}
}

struct OnInit;

#[actor(crate = starlings_runtime)]
impl OnInit {
    #[local]
    fn init() -> Self {
        Self
    }
}

struct OnInfo;

#[actor(crate = starlings_runtime)]
impl OnInfo {
    fn init() -> Self {
        Self
    }

    #[info]
    #[local]
    fn tick(&mut self, _tick: u8) {}
}

fn main() {}
