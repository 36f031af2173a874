use starlings_runtime::RemoteFunction;

async fn count(n: u32) -> u32 {
    n
}

fn register(_: impl RemoteFunction) {}

fn main() {
    register(count);
}
