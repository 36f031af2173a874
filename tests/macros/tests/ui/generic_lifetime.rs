use starlings_runtime::actor;

struct Holder<'a>(&'a str);

#[actor(crate = starlings_runtime)]
impl<'a> Holder<'a> {
    fn init() -> Self {
        Self("")
    }
}

fn main() {}
