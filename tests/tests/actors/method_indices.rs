//! Envelopes identify a method by its index in the receiving node's method list. An index outside that list is rejected.

use std::future::IntoFuture as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::transport::{
    Outlet, OutletError, SessionInfo, SessionIngress, Urgency,
};
use starlings_runtime::{
    BoxFuture, DownReason, Envelope, LaneKey, Node, TraceContext, WireError, actor,
};
use tracing::Level;

use crate::bridge::is_announcement;
use crate::captured_log::Log;
use crate::fixture::{Counter, CounterMethods as _, empty_parts, eventually, node};

/// Records the envelopes that are sent, and apart from them the announcements of versions.
#[derive(Debug, Default)]
struct Kept(Mutex<Vec<Vec<u8>>>, Mutex<Vec<Vec<u8>>>);

impl Outlet for Kept {
    fn send(
        &self,
        _: LaneKey,
        _: Urgency,
        encode: &mut dyn FnMut(&mut Envelope) -> Result<(), WireError>,
    ) -> Result<(), OutletError> {
        let mut envelope = Envelope::default();
        encode(&mut envelope).map_err(|error| OutletError::Encode(error.to_string()))?;
        let envelope = Vec::from(envelope);
        let list = if is_announcement(&envelope) { &self.1 } else { &self.0 };
        list.lock().push(envelope);
        Ok(())
    }

    fn ready(self: Arc<Self>, _: LaneKey) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn close(&self, _: DownReason) {}
}

/// Opens a session from `here` to `there` whose envelopes are recorded instead of delivered. `here` knows the versions of
/// `there`, so it sends by position.
fn session(here: &Node, there: &Node) -> (SessionIngress, Arc<Kept>) {
    let (session, kept) = session_with(here, there, there.ingress().greeting());
    for announcement in announcements_of(there) {
        session.deliver(&announcement).unwrap();
    }
    (session, kept)
}

/// Returns what a node announces when a session opens.
fn announcements_of(there: &Node) -> Vec<Vec<u8>> {
    let (kept, greeting) = (Arc::<Kept>::default(), there.ingress().greeting());
    let info = SessionInfo { peer: node("scout@h").instance().clone(), hidden: true, greeting };
    drop(there.ingress().session_up(info, Arc::clone(&kept) as Arc<dyn Outlet>).unwrap());
    kept.1.lock().clone()
}

fn session_with(here: &Node, there: &Node, greeting: Vec<u8>) -> (SessionIngress, Arc<Kept>) {
    let kept = Arc::<Kept>::default();
    let info = SessionInfo { peer: there.instance().clone(), hidden: false, greeting };
    let outlet = Arc::clone(&kept) as Arc<dyn Outlet>;
    (here.ingress().session_up(info, outlet).unwrap(), kept)
}

/// Encodes a number as envelopes do.
fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
    bytes
}

/// Bytes of a cast's header: its kind, its receiver and its method, if the method is in the list.
const CAST_BYTES_MAX: usize = 5;

#[tokio::test(start_paused = true)]
async fn a_cast_of_a_listed_method_has_a_header_of_few_bytes() {
    let (a, b) = (node("a@h"), node("b@h"));
    let counter = b.spawn::<Counter>(0).await.unwrap();
    let (_session, kept) = session(&a, &b);
    let (back, _) = session(&b, &a);
    let there = a.pid::<Counter>(counter.any());
    there.add(1).unwrap();
    there.add(-64).unwrap();
    let sent = kept.0.lock().clone();
    let head = [&[0], &varint(counter.any().serial())[..]].concat();
    for (envelope, argument) in sent.iter().zip([[2], [127]]) {
        let beyond = envelope.strip_suffix(&argument).unwrap();
        assert!(beyond.len() <= CAST_BYTES_MAX, "{envelope:?}");
        let [place] = beyond.strip_prefix(&head[..]).unwrap() else { panic!("{envelope:?}") };
        assert_ne!(*place, 0, "index 0 would mean that a key follows");
        back.deliver(envelope).unwrap();
    }
    assert_eq!(sent.len(), 2);
    assert_eq!(counter.get().await, Ok(-63));
}

/// Goal: an index that the node never listed invokes no method of any actor. It is a protocol violation, and the node
/// keeps running.
#[tokio::test(start_paused = true)]
async fn an_unknown_method_index_is_a_violation_and_nothing_else() {
    let (a, b) = (node("a@h"), node("b@h"));
    let counter = b.spawn::<Counter>(7).name("counter").await.unwrap();
    let (good, kept) = session(&a, &b);
    let (back, _) = session(&b, &a);
    a.pid::<Counter>(counter.any()).add(1).unwrap();
    let cast = kept.0.lock()[0].clone();
    let serial = varint(counter.any().serial());
    // Find the lowest index that is not listed. No actor has this serial, so no method runs.
    let nobody = varint(1 << 40);
    let listed = (1..1000).find(|place| {
        let call = [&[2], &nobody[..], &varint(*place), &[1], &[0]].concat();
        back.deliver(&call).is_err()
    });
    let listed = listed.unwrap();
    assert!(listed > 10, "the methods of two types are listed: {listed}");
    for place in [listed, listed + 1, 1 << 20, u64::from(u32::MAX)] {
        let place = varint(place);
        let envelopes = [
            [&[0], &serial[..], &place, &[2]].concat(),
            [&[1, 7], &b"counter"[..], &place, &[2]].concat(),
            [&[2], &serial[..], &place, &[1, 136, 39]].concat(),
        ];
        for envelope in envelopes {
            let violation = back.deliver(&envelope).unwrap_err();
            assert!(violation.0.contains("is not a method on this node"), "{violation}");
            // The earlier envelopes of the batch are still delivered.
            let outcome = back.batch().deliver_all([&cast[..], &envelope]);
            assert!(outcome.is_err());
        }
    }
    assert_eq!(counter.get().await, Ok(7 + 4 * 3), "only the valid casts were delivered");
    for session in [good, back] {
        session.down(DownReason::ProtocolError("as a transport does".to_owned()));
    }
    eventually("it is down", async || b.nodes().is_empty()).await;
    let (_session, _) = session(&b, &a);
    assert_eq!(b.nodes(), [a.name().clone()], "the node can connect again");
}

#[tokio::test(start_paused = true)]
async fn a_call_says_how_long_its_caller_waits() {
    let (a, b) = (node("a@h"), node("b@h"));
    let counter = b.spawn::<Counter>(0).await.unwrap();
    let (_session, kept) = session(&a, &b);
    let there = a.pid::<Counter>(counter.any());
    let timeouts = [None, Some(Duration::from_millis(1234)), Some(Duration::MAX)];
    let calls = timeouts.map(|timeout| match timeout {
        Some(timeout) => there.get().timeout(timeout).send(),
        None => there.get().send(),
    });
    let sent = kept.0.lock().clone();
    for (call, milliseconds) in sent.iter().zip([5000, 1234, u64::from(u32::MAX)]) {
        assert!(call.ends_with(&varint(milliseconds)), "{call:?}: {milliseconds} ms");
    }
    assert_eq!(sent.len(), calls.len());
}

/// Goal: replies to calls that never existed are ignored, but an actor that was spawned without a request is killed.
#[tokio::test(start_paused = true)]
async fn answers_to_nobody_are_dropped_and_the_session_continues() {
    let (a, b) = (node("a@h"), node("b@h"));
    let (good, kept) = session(&a, &b);
    let nobody = varint(1 << 40);
    // Reply, ReplyError with NoProc, SpawnFailed and RunFailed with Overloaded.
    for answer in [&[3][..], &[4, 1], &[7, 6], &[20, 2]] {
        let (kind, rest) = answer.split_first().unwrap();
        good.deliver(&[&[*kind], &nobody[..], rest].concat()).unwrap();
    }
    let cancel = [&[33], &nobody[..]].concat();
    assert_eq!(std::mem::take(&mut *kept.0.lock()), [cancel], "a reply may have opened a stream");
    good.deliver(&[&[6], &nobody[..], &[9]].concat()).unwrap();
    assert_eq!(*kept.0.lock(), [[12, 9]], "a Kill is sent to serial 9");
    assert_eq!(a.nodes(), [b.name().clone()]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_call_is_followed_by_its_cancellation() {
    let (a, b) = (node("a@h"), node("b@h"));
    let counter = b.spawn::<Counter>(0).await.unwrap();
    let (_session, kept) = session(&a, &b);
    drop(a.pid::<Counter>(counter.any()).get().into_future());
    assert_eq!(kept.0.lock().iter().map(|it| it[0]).collect::<Vec<_>>(), [2, 33]);
}

#[tokio::test(start_paused = true)]
async fn a_long_trace_id_is_sent_whole() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _listening = Log::default().listen_at(Level::TRACE);
    let header = "00-0000000000000007000000000000012c-0000000000000009-01";
    let context: TraceContext = header.parse().unwrap();
    let (_session, kept) = session(&a, &b);
    let there = a.pid::<Counter>(b.spawn::<Counter>(0).await.unwrap().any());
    context.run(async { there.add(1) }).await.unwrap();
    assert!(kept.0.lock()[0].starts_with(&[24, 7, 172, 2]), "{:?}", kept.0.lock());
}

#[tokio::test(start_paused = true)]
async fn the_flags_of_a_trace_are_sent() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _listening = Log::default().listen_at(Level::TRACE);
    let header = "00-0000000000000007000000000000012c-0000000000000009-00";
    let context: TraceContext = header.parse().unwrap();
    let counter = b.spawn::<Counter>(0).await.unwrap();
    let (_session, kept) = session(&a, &b);
    context.run(async { a.pid::<Counter>(counter.any()).add(1) }).await.unwrap();
    assert!(kept.0.lock()[0].starts_with(&[39, 0, 7, 172, 2]), "{kept:?}");
}

/// An actor whose method keys are pinned.
#[derive(Debug)]
struct Golden(i64);

#[actor(name = "fuzz.counter", crate = starlings_runtime)]
impl Golden {
    fn init(start: i64) -> Self {
        Self(start)
    }

    #[cast]
    fn add(&mut self, k: i64) {
        self.0 += k;
    }

    #[cast]
    fn note(&mut self, text: String, more: Option<Vec<u8>>) {
        drop((text, more));
    }

    #[call]
    fn get(&self) -> i64 {
        self.0
    }
}

/// Goal: method keys are the same in every version. Otherwise nodes would refuse each other's messages.
#[tokio::test(start_paused = true)]
async fn the_greeting_of_a_node_has_golden_bytes() {
    let mut parts = empty_parts("a@h", 1);
    parts.add_spawnable::<Golden>().unwrap();
    let ingress = parts.start().ingress();
    let greeting = ingress.greeting();
    let keys: [u64; 4] = [
        0x0bb1_1653_4147_0967,
        0x4cc6_1fef_4b6a_73b6,
        0x5201_9be7_eb76_1edd,
        0xb77d_06c4_8734_c67a,
    ];
    let keys = keys.map(u64::to_be_bytes).concat();
    let marks = [
        &[12, 6],
        &b".ahead"[..],
        &[13],
        b".named-values",
        &[8],
        b".notices",
        &[7],
        b".places",
        &[14],
        b".release-0.1.4",
        &[14],
        b".release-0.1.6",
        &[8],
        b".returns",
        &[7],
        b".starts",
        &[16],
        b".traced-requests",
        &[9],
        b".versions",
        &[12],
        b".wide-traces",
    ]
    .concat();
    let types = [&marks[..], &[12], b"fuzz.counter"].concat();
    let checks = [4, 0, 0, 0, 0];
    assert_eq!(greeting, [&types, &[4][..], &keys, &checks].concat());
}

#[tokio::test(start_paused = true)]
async fn a_check_in_the_wrong_place_is_a_violation() {
    let (a, b) = (node("a@h"), node("b@h"));
    // The first greeting has one key and no check, and the second has no key and one check.
    for greeting in [[&[0, 1][..], &[7; 8], &[0]].concat(), vec![0, 0, 1, 0]] {
        let info = SessionInfo { peer: b.instance().clone(), hidden: false, greeting };
        let violation = a.ingress().session_up(info, Arc::<Kept>::default()).unwrap_err();
        assert!(violation.0.starts_with("bad greeting"), "{violation}");
    }
    let (session, _) = session_with(&a, &b, b.ingress().greeting());
    // A check on its own, a check before a kill, and two checks before a cast.
    for envelope in [&[27][..], &[27, 1, 7, 12, 9], &[27, 1, 7, 27, 1, 7, 0, 9, 1]] {
        assert!(session.deliver(envelope).is_err(), "{envelope:?}");
    }
}
