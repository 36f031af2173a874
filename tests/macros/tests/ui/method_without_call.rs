use starlings_runtime::{Ref, actor};

struct Ledger;

#[actor(name = "test.ledger", crate = starlings_runtime)]
impl Ledger {
    fn init() -> Self {
        Self
    }

    #[call]
    fn get(&self) {}

    pub fn put(&mut self, _row: u8) {}
}

async fn through_a_ref(ledger: Ref<Ledger>) {
    let _ = ledger.put(1).await;
}

fn main() {}
