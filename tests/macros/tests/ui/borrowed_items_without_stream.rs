use starlings_runtime::actor;

struct Ledger;

#[actor(name = "test.ledger", crate = starlings_runtime)]
impl Ledger {
    fn init() -> Self {
        Self
    }

    #[call]
    fn rows(&self, _out: &starlings_runtime::Items<u8>) {}
}

fn main() {}
