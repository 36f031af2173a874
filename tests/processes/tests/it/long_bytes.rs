//! Large `Bytes` as arguments and replies arrive intact, and are not copied out of their message.

use bytes::Bytes;
use starlings::nodes::Compress;
use starlings::prelude::*;
use starlings_fixtures::tcp;

/// Stores the bytes that it receives, and whether each payload was at an odd address.
#[derive(Default)]
struct Keeper {
    kept: Vec<Bytes>,
    is_odd: Vec<bool>,
}

/// The arguments have names that the macro might use for its own variables.
#[actor(name = "it.keeper")]
impl Keeper {
    fn init() -> Self {
        Self::default()
    }

    #[cast]
    fn put(&mut self, out: String, payload: Bytes, rest: String) {
        self.is_odd.push(payload.as_ptr().addr() % 2 == 1);
        self.kept.extend([out.into(), payload, rest.into()]);
    }

    #[cast]
    fn put_more(&mut self, keys: Bytes, rest: Bytes, method: Option<String>) {
        self.kept.extend([keys, rest, method.unwrap_or_default().into()]);
    }

    #[call]
    fn last(&self, payload: usize) -> Bytes {
        self.kept[self.kept.len() - payload].clone()
    }

    #[call]
    fn is_odd(&self) -> Vec<bool> {
        self.is_odd.clone()
    }
}

async fn node(name: &str, compress: Compress) -> Node {
    tcp::builder(name).spawnable::<Keeper>().compress(compress).start().await.unwrap()
}

/// Returns pseudo-random bytes, so that no two parts are alike.
fn long(bytes: usize) -> Bytes {
    let mut word = bytes as u64;
    let next = std::iter::repeat_with(|| {
        word = word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        word.to_be_bytes()[0]
    });
    next.take(bytes).collect()
}

/// Goal: large `Bytes` arrive intact, whatever other arguments precede or follow them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_bytes_arrive_whole_among_other_arguments() {
    for compress in [Compress::default(), Compress::above(1000)] {
        let (a, b) = (node("a@localhost", compress).await, node("b@localhost", compress).await);
        a.connect(b.name(), b.address().as_deref()).await.unwrap();
        let keeper = a.on(b.name()).spawn::<Keeper>(()).await.unwrap();
        for bytes in [0, 10, 65_535, 65_536, 100_000, 1 << 20] {
            keeper.put("before".to_owned(), long(bytes), "behind".to_owned()).unwrap();
            assert_eq!(keeper.last(3).await, Ok(Bytes::from("before")));
            assert_eq!(keeper.last(2).await, Ok(long(bytes)));
            assert_eq!(keeper.last(1).await, Ok(Bytes::from("behind")));
            keeper.put_more(long(70_000), long(bytes), Some("more".to_owned())).unwrap();
            assert_eq!(keeper.last(3).await, Ok(long(70_000)));
            assert_eq!(keeper.last(2).await, Ok(long(bytes)));
            assert_eq!(keeper.last(1).await, Ok(Bytes::from("more")));
        }
    }
}

/// Goal: large `Bytes` point into the receive buffer.
/// Method: send two messages whose payload offsets differ by one. One payload must then be at an odd address, where no
/// separate allocation would start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_bytes_are_not_copied_out_of_their_message() {
    let of = Compress::default();
    let (a, b) = (node("a@localhost", of).await, node("b@localhost", of).await);
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    let keeper = a.on(b.name()).spawn::<Keeper>(()).await.unwrap();
    for before in ["", "1"] {
        keeper.put(before.to_owned(), long(100_000), String::new()).unwrap();
    }
    let mut is_odd = keeper.is_odd().await.unwrap();
    is_odd.sort_unstable();
    assert_eq!(is_odd, [false, true]);
}
