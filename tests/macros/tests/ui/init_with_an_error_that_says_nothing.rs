use starlings_runtime::actor;

struct Silent;

struct Counter;

#[actor(crate = starlings_runtime)]
impl Counter {
    fn init() -> Result<Self, Silent> {
        Err(Silent)
    }

    #[cast]
    fn add(&mut self) -> Result<(), Silent> {
        Err(Silent)
    }
}

fn main() {}
