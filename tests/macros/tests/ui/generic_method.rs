use starlings_runtime::actor;

struct Printer;

#[actor(crate = starlings_runtime)]
impl Printer {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn print<T: ToString>(&self, value: T) {}
}

fn main() {}
