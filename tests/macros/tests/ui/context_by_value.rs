use starlings_runtime::actor;

struct Ledger;

#[actor(name = "test.ledger", crate = starlings_runtime)]
impl Ledger {
    fn init() -> Self {
        Self
    }

    #[call]
    fn put(&mut self, _cx: starlings_runtime::Cx<Self>) {}
}

fn main() {}
