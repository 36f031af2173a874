//! Messages that wait for their guard.

use starlings_runtime::{AnyPid, CallError, CastError, ExitReason, Reply, actor};

use crate::fixture::{eventually, node};
use crate::puppet::{both, two_nodes};

/// Postpones puts while it is full, and takes while it is empty.
#[derive(Debug)]
struct Store {
    items: Vec<u32>,
    log: Vec<String>,
}

#[actor(name = "test.store", capacity = 8, crate = starlings_runtime)]
impl Store {
    fn init() -> Self {
        Self { items: Vec::new(), log: Vec::new() }
    }

    fn is_full(&self) -> bool {
        self.items.len() >= 2
    }

    fn has_room(&self) -> bool {
        !self.is_full()
    }

    fn has_items(&self) -> bool {
        !self.items.is_empty()
    }

    #[cast(when = has_room)]
    fn put(&mut self, item: u32) {
        self.log.push(format!("put {item}"));
        self.items.push(item);
    }

    #[call(when = has_items)]
    fn take(&mut self) -> u32 {
        let item = self.items.remove(0);
        self.log.push(format!("take {item}"));
        item
    }

    #[call(when = is_full)]
    fn take_all(&mut self, reply: Reply<Vec<u32>>) {
        self.log.push("take all".to_owned());
        reply.send(std::mem::take(&mut self.items));
    }

    #[call]
    fn log(&self) -> Vec<String> {
        self.log.clone()
    }
}

/// `gen_statem_SUITE`: `postpone` and the order of what was postponed.
// promise: message.guard: Messages for a method with a guard (`when = ..`) wait, in order, until the guard is true.
#[tokio::test(start_paused = true)]
async fn a_message_waits_until_its_guard_holds_and_keeps_its_order() {
    let node = node("a@h");
    let store = node.spawn::<Store>(()).await.unwrap();
    let (first, second) = (store.take().send(), store.take().send());
    assert_eq!(store.log().await, Ok(vec![]), "other methods are not blocked");
    store.put(1).unwrap();
    assert_eq!(first.await, Ok(1));
    store.put(2).unwrap();
    assert_eq!(second.await, Ok(2));
    for item in 3..=6 {
        store.put(item).unwrap();
    }
    assert_eq!(store.take().await, Ok(3));
    assert_eq!(store.take_all().await, Ok(vec![4, 5]));
    assert_eq!(store.take().await, Ok(6));
    let log = store.log().await.unwrap();
    let expected = [
        "put 1", "take 1", "put 2", "take 2", "put 3", "put 4", "take 3", "put 5", "take all",
        "put 6", "take 6",
    ];
    assert_eq!(log, expected);
}

#[tokio::test(start_paused = true)]
async fn what_waits_for_a_state_is_bounded_and_does_not_keep_out_what_opens_it() {
    let node = node("a@h");
    let store = node.spawn::<Store>(()).await.unwrap();
    let mut waiting = Vec::new();
    for postponed in 1..=8 {
        waiting.push(store.take().send());
        let info = || node.actor_info(store.any()).unwrap();
        eventually("it is put off", async || info().postponed == postponed).await;
        assert_eq!(info().mailbox_len, 0);
    }
    assert_eq!(
        store.take().await,
        Err(CallError::Overloaded),
        "the limit on postponed messages is the mailbox's capacity"
    );
    assert_eq!(node.counters().read().overflows, 1);
    for (item, taken) in waiting.into_iter().enumerate() {
        store.put(u32::try_from(item).unwrap()).unwrap();
        assert_eq!(taken.await, Ok(u32::try_from(item).unwrap()));
    }
    assert_eq!(node.actor_info(store.any()).unwrap().postponed, 0);
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_for_a_state_learn_of_the_exit() {
    let node = node("a@h");
    let store = node.spawn::<Store>(()).await.unwrap();
    let waiting = store.take().send();
    assert_eq!(store.log().await, Ok(vec![]));
    node.stop(&store, ExitReason::Shutdown);
    assert_eq!(waiting.await, Err(CallError::Down(ExitReason::Shutdown)));
}

/// Goal: a method whose guard stays closed accepts a limited number of messages and loses none of them. The message that
/// opens the guard is still accepted, even from the same node.
#[tokio::test(start_paused = true)]
async fn a_method_of_which_too_much_waits_is_full_and_the_others_are_not() {
    for nodes in both() {
        let here = nodes.b.spawn::<Store>(()).await.unwrap();
        let store = nodes.a.pid::<Store>(here.any());
        let mut sent = 0;
        eventually("it is full", async || {
            let is_refused = store.put(sent) == Err(CastError::Overloaded);
            sent += u32::from(!is_refused);
            let info = nodes.b.actor_info(here.any()).unwrap();
            is_refused && info.mailbox_len == 0 && info.postponed >= 8
        })
        .await;
        assert!(
            sent < 2 + 8 + 8,
            "{sent}: two are stored, eight are postponed, and eight were in flight"
        );
        let waits = store.cast_wait(StoreMessage::Put { item: sent });
        let taken = async {
            for item in 0..=sent {
                assert_eq!(store.take().await, Ok(item));
            }
        };
        assert_eq!(tokio::join!(waits, taken).0, Ok(()));
        assert_eq!(store.put(0), Ok(()));
    }
}

/// Handles none of its guarded messages in its first state. In the other states, the two kinds of message wait for each
/// other.
#[derive(Debug)]
struct Counter {
    is_open: bool,
    item: Option<u32>,
}

#[actor(name = "test.states.counter", capacity = 8, crate = starlings_runtime)]
impl Counter {
    fn init() -> Self {
        Self { is_open: false, item: None }
    }

    fn wants(&self) -> bool {
        self.is_open && self.item.is_none()
    }

    fn has(&self) -> bool {
        self.is_open && self.item.is_some()
    }

    #[cast]
    fn open(&mut self) {
        self.is_open = true;
    }

    #[cast(when = wants)]
    fn bring(&mut self, item: u32) {
        self.item = Some(item);
    }

    #[call(when = has)]
    fn fetch(&mut self) -> Option<u32> {
        self.item.take()
    }
}

/// Goal: a method that was full accepts messages again once none of its own is postponed, however many messages of other
/// methods are. Those messages are waiting for one of this method.
#[tokio::test(start_paused = true)]
async fn a_method_that_others_wait_for_does_not_stay_full() {
    for nodes in both() {
        let here = nodes.b.spawn::<Counter>(()).await.unwrap();
        let counter = nodes.a.pid::<Counter>(here.any());
        let waiting = async |count| {
            eventually("they wait", async || {
                nodes.b.actor_info(here.any()).unwrap().postponed == count
            })
            .await;
        };
        let fetched: Vec<_> = (0..7).map(|_| counter.fetch().send()).collect();
        waiting(7).await;
        counter.bring(0).unwrap();
        waiting(8).await;
        counter.open().unwrap();
        for (item, fetched) in (0..).zip(fetched) {
            assert_eq!(fetched.await, Ok(Some(item)));
            let next = CounterMessage::Bring { item: item + 1 };
            assert_eq!(counter.cast_wait(next).await, Ok(()));
        }
    }
}

/// Declares an actor that records its messages while it is open, and drops some if too many are waiting.
macro_rules! gate {
    ($name:ident, $methods:ident, $wire:literal, $capacity:literal, $overflow:ident) => {
        #[derive(Debug)]
        struct $name(bool, Vec<String>);

        #[actor(name = $wire, capacity = $capacity, overflow = $overflow, crate = starlings_runtime)]
        impl $name {
            fn init() -> Self {
                Self(false, Vec::new())
            }

            fn is_open(&self) -> bool {
                self.0
            }

            #[cast(when = is_open)]
            fn enter(&mut self, who: String) {
                self.1.push(who);
            }

            #[cast]
            fn open(&mut self) {
                self.0 = true;
            }

            #[call]
            fn entered(&self) -> Vec<String> {
                self.1.clone()
            }
        }
    };
}

gate!(Strict, StrictMethods, "test.strict", 65_536, Refuse);
gate!(First, FirstMethods, "test.first", 2, DropNewest);
gate!(Last, LastMethods, "test.last", 2, DropOldest);

#[tokio::test(start_paused = true)]
async fn what_waits_for_a_state_is_bounded_by_its_bytes_too() {
    const BYTES: usize = 17 << 20;
    let nodes = two_nodes();
    let here = nodes.b.spawn::<Strict>(()).await.unwrap();
    let gate = nodes.a.pid::<Strict>(here.any());
    let mut sent = 0;
    eventually("it is full", async || {
        let is_refused = gate.enter("x".repeat(BYTES)).is_err();
        sent += usize::from(!is_refused);
        assert!(sent < 10, "far more than 64 MiB was accepted");
        is_refused && nodes.b.actor_info(here.any()).unwrap().mailbox_len == 0
    })
    .await;
    assert!(sent >= 4, "{sent}");
    gate.open().unwrap();
    let lengths =
        async || here.entered().await.unwrap().iter().map(String::len).collect::<Vec<_>>();
    eventually("all go in", async || lengths().await == vec![BYTES; sent]).await;
    eventually("it takes more", async || gate.enter(String::new()).is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_drops_messages_drops_those_that_wait_for_a_state() {
    let node = node("a@h");
    let (first, last) =
        (node.spawn::<First>(()).await.unwrap(), node.spawn::<Last>(()).await.unwrap());
    for who in ["a", "b", "c", "d"] {
        first.enter(who.to_owned()).unwrap();
        last.enter(who.to_owned()).unwrap();
        assert_eq!((first.entered().await, last.entered().await), (Ok(vec![]), Ok(vec![])));
    }
    first.open().unwrap();
    last.open().unwrap();
    eventually("the first", async || first.entered().await.unwrap() == ["a", "b"]).await;
    eventually("the last", async || last.entered().await.unwrap() == ["c", "d"]).await;
    assert_eq!(node.counters().read().overflows, 4);
    let dropped = |pid: &AnyPid| node.actor_info(pid).unwrap().dropped;
    assert_eq!((dropped(first.any()), dropped(last.any())), (2, 2));
}
