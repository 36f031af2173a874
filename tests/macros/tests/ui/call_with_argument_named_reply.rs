use starlings_runtime::actor;

struct Forum;

#[actor(crate = starlings_runtime)]
impl Forum {
    fn init() -> Self {
        Self
    }

    #[call]
    fn post(&self, reply: String) -> usize {
        reply.len()
    }
}

fn main() {}
