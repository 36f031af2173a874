use starlings_runtime::actor;

struct InReply<T>(Vec<T>);

#[actor(name = "test.in_reply", crate = starlings_runtime)]
impl<T> InReply<T> {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[call]
    fn rows(&self) -> Vec<T> {
        Vec::new()
    }
}

struct InInit<T>(T);

#[actor(name = "test.in_init", crate = starlings_runtime)]
impl<T> InInit<T> {
    fn init(value: T) -> Self {
        Self(value)
    }
}

fn main() {}
