use starlings_runtime::actor;

struct Counter;

#[actor(name = "counter", durable = true, crate = starlings_runtime)]
impl Counter {}

fn main() {}
