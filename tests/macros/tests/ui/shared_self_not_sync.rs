use starlings_runtime::actor;

struct Reader(std::cell::Cell<u8>);

#[actor(crate = starlings_runtime)]
impl Reader {
    fn init() -> Self {
        Self(0.into())
    }

    #[call]
    async fn read(&self) -> u8 {
        self.0.get()
    }
}

fn main() {}
