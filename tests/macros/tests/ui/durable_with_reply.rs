use starlings_runtime::actor;

struct Counter;

#[actor(name = "counter", durable = Strict, crate = starlings_runtime)]
impl Counter {
    #[call]
    fn get(&self, _: Reply<()>) {}
}

fn main() {}
