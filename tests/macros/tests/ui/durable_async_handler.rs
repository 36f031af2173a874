use starlings_runtime::actor;

struct Counter;

#[actor(name = "counter", durable = Strict, crate = starlings_runtime)]
impl Counter {
    #[call]
    async fn get(&self) {}
}

fn main() {}
