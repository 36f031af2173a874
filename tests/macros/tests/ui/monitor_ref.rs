use starlings_runtime::{Cx, Ref, actor};

struct Reader;

#[actor(crate = starlings_runtime)]
impl Reader {
    fn init(other: Ref<Self>, cx: &mut Cx<Self>) -> Self {
        cx.monitor(&other);
        Self
    }
}

fn main() {}
