use starlings_runtime::{actor, spec};

struct Reader;

#[actor(crate = starlings_runtime)]
impl Reader {
    fn init(_file: std::fs::File) -> Self {
        Self
    }
}

fn child(file: std::fs::File) {
    let _ = spec::<Reader>(file);
}

fn main() {}
