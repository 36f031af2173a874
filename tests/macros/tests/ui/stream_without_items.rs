use starlings_runtime::actor;

struct Ledger;

#[actor(crate = starlings_runtime)]
impl Ledger {
    fn init() -> Self {
        Self
    }

    #[call(stream)]
    fn rows(&self) -> Vec<u8> {
        Vec::new()
    }
}

fn main() {}
