//! Pairs of actors, one on each node. The maker links to and monitors the other, which sends it messages.
//!
//! ```text
//!   maker                                other
//!     ── link, monitor ────────────────▶
//!     ── is_there ─────────────────────▶   once it replies, both know of the link
//!     ◀──────────────── word 0, 1, 2 ...   short and long, alternately by pid and by name
//!     ◀──────────────────── exit, down     it exits, is killed, or the session is lost
//! ```

use std::sync::Arc;
use std::time::Duration;

use serde_bytes::ByteBuf;
use starlings::actors::{AnyPid, CallError, CastError};
use starlings::prelude::*;
use starlings_processes::faults::{LinkedPair, PairId, PairLog, WaitTimer};

use crate::progress::Progress;
use crate::watcher::{WATCHER, Watcher, WatcherMethods as _};

/// One actor of a pair. It traps exits, and reports its observations to the watcher on its node.
#[derive(Debug)]
pub(crate) struct PairedActor {
    pair_id: PairId,
    log: PairLog,
    /// The number of messages that the partner sends before it exits normally.
    words: u64,
    watcher: Pid<Watcher>,
    progress: Arc<Progress>,
}

#[actor(name = "faults.end")]
impl PairedActor {
    fn init(tie: PairId, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.trap_exits(true);
        let watcher = cx.node().whereis(WATCHER).ok_or_else(|| ExitReason::error("no watcher"))?;
        let watcher = cx.node().pid(&watcher);
        let progress = Progress::of(cx.node());
        Ok(Self { pair_id: tie, log: PairLog::default(), words: 0, watcher, progress })
    }

    /// Links to and monitors `other`, which makes this actor the maker of the pair.
    #[call]
    fn tie(&mut self, other: AnyPid, words: u64, cx: &mut Cx<Self>) {
        cx.link(&other);
        cx.monitor(&other);
        self.words = words;
        self.log.is_maker = true;
        self.report();
    }

    /// Checks that the partner is alive. This actor makes the call itself, so a reply proves that its link and monitor
    /// have arrived.
    #[call]
    async fn settle(&mut self, other: AnyPid, cx: &mut Cx<Self>) -> Result<bool, CallError> {
        cx.node().pid::<Self>(&other).is_there().await
    }

    /// A reply proves that everything the caller sent earlier has arrived.
    #[call]
    fn is_there(&self) -> bool {
        true
    }

    /// Whether both the link and the monitor have reported the partner's exit.
    #[call]
    fn knows(&self) -> bool {
        self.log.exits > 0 && self.log.downs > 0
    }

    /// Sends the messages numbered `from..words`, and then exits if `ends` is set.
    #[cast]
    fn speak(&mut self, to: AnyPid, from: u64, words: u64, ends: bool, cx: &mut Cx<Self>) {
        let (listener, place) = (cx.node().pid::<Self>(&to), cx.node().on(to.node()));
        for number in from..words {
            let bytes = ByteBuf::from(vec![0; if number % 63 == 40 { LONG_BYTES } else { 8 }]);
            let sent = match number % 2 {
                0 => listener.word(number, bytes),
                _ => place.cast_named::<Self>(
                    &name(self.pair_id),
                    PairedActorMessage::Word { number, bytes },
                ),
            };
            match sent {
                Ok(()) => {}
                Err(CastError::Overloaded) => {
                    // Retry later. A cast to this actor itself is always accepted.
                    let _ = cx.pid().speak(to, number, words, ends);
                    return;
                }
                Err(_) => return,
            }
        }
        if ends {
            cx.stop(ExitReason::Normal);
        }
    }

    /// Receives the next message from the partner.
    #[cast]
    fn word(&mut self, number: u64, _bytes: ByteBuf) {
        if number != self.log.words {
            self.record_violation(format!("word {number} in place of {}", self.log.words));
        }
        if self.log.exits + self.log.downs > 0 {
            self.record_violation(format!("word {number} after the end"));
        }
        self.log.words += 1;
        self.progress.note();
    }

    #[info]
    fn exit(&mut self, exit: Exit) {
        self.log.exits += 1;
        self.end("exit", &exit.reason);
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.log.downs += 1;
        self.end("down", &down.reason);
    }
}

impl PairedActor {
    fn end(&mut self, what: &str, reason: &ExitReason) {
        if *reason == ExitReason::Normal && self.log.words != self.words {
            let (received, words) = (self.log.words, self.words);
            self.record_violation(format!(
                "{what} of one that ended well after {received} of {words} words"
            ));
        }
        self.report();
    }

    fn record_violation(&mut self, what: String) {
        self.log.violations.push(what);
        self.report();
    }

    fn report(&self) {
        self.progress.note();
        self.watcher.saw(self.pair_id, self.log.clone()).unwrap();
    }
}

/// How a link is broken.
#[derive(Debug, Clone, Copy)]
enum LinkBreak {
    /// The session is lost.
    Session,
    /// The partner exits after sending all its messages.
    Ends,
    /// The partner is killed.
    OtherIsKilled,
    /// The maker is killed.
    MakerIsKilled,
}

/// The number of messages that each maker is sent.
const WORDS: u64 = 300;

/// The size of a message that does not fit into one frame.
const LONG_BYTES: usize = 100 << 10;

/// The name under which the maker of a pair is registered on its node.
fn name(pair_id: PairId) -> String {
    format!("maker.{}.{}.{}", pair_id.incarnation, pair_id.epoch, pair_id.number)
}

/// The timeout for the maker's `settle`. Its inner call finishes much sooner, and the test detects stalls separately, so
/// only a process that was paused for a long time uses much of it.
const SETTLED_WITHIN: Duration = Duration::from_secs(3600);

/// How long it may take until the exit is reported or the session is lost. It outlasts any fault.
const TOLD_WITHIN: Duration = Duration::from_secs(20);

/// The same limit after the session is lost. Its links and monitors have fired before the loss becomes visible.
const TOLD_AFTERWARDS: Duration = Duration::from_secs(5);

/// Spawns an actor on `there`, links a local actor to it, and breaks the link. Returns `None` if the spawn fails.
pub(crate) async fn make(node: &Node, there: &NodeId, pair_id: PairId) -> Option<LinkedPair> {
    let link_break = match pair_id.number % 4 {
        0 => LinkBreak::Session,
        1 => LinkBreak::Ends,
        2 => LinkBreak::OtherIsKilled,
        _ => LinkBreak::MakerIsKilled,
    };
    let _open = Progress::of(node).open(format!("{pair_id:?}, {link_break:?}"));
    let other = node.on(there).spawn::<PairedActor>(pair_id).await.ok()?;
    let maker = node.spawn::<PairedActor>(pair_id).name(name(pair_id)).await.unwrap();
    let made = maker.tie(other.any().clone(), WORDS).await;
    assert!(made.is_ok(), "{made:?}");
    let is_settled = match maker.settle(other.any().clone()).timeout(SETTLED_WITHIN).await.unwrap()
    {
        Ok(there) => there,
        Err(CallError::NoProc) => panic!("the partner must still be alive"),
        Err(_) => false,
    };
    let _ = other.speak(maker.any().clone(), 0, WORDS, matches!(link_break, LinkBreak::Ends));
    match link_break {
        LinkBreak::Session | LinkBreak::Ends => {}
        LinkBreak::OtherIsKilled => node.kill(&other),
        LinkBreak::MakerIsKilled => node.kill(&maker),
    }
    let maker_killed = matches!(link_break, LinkBreak::MakerIsKilled);
    let is_told = match link_break {
        LinkBreak::Session | LinkBreak::MakerIsKilled => true,
        LinkBreak::Ends | LinkBreak::OtherIsKilled => is_told(node, there, &maker).await,
    };
    let other_ends = matches!(link_break, LinkBreak::Ends | LinkBreak::OtherIsKilled);
    Some(LinkedPair { pair_id, is_settled, is_told, maker_killed, other_ends })
}

/// Whether the maker is notified in time that its partner has exited or the session is lost.
async fn is_told(node: &Node, there: &NodeId, maker: &Pid<PairedActor>) -> bool {
    let (mut together, mut alone) = (WaitTimer::start(), WaitTimer::start());
    while !maker.knows().await.unwrap() {
        let is_over = match node.nodes().contains(there) {
            true => together.is_over(TOLD_WITHIN),
            false => alone.is_over(TOLD_AFTERWARDS),
        };
        if is_over {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    true
}
