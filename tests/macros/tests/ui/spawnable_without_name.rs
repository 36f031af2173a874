use starlings_runtime::actor;
use starlings_runtime::internal::builder::NodeParts;

struct Counter;

#[actor(crate = starlings_runtime)]
impl Counter {
    fn init() -> Self {
        Self
    }
}

fn parts(mut parts: NodeParts) {
    parts.add_spawnable::<Counter>().unwrap();
}

fn main() {}
