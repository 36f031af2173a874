//! Pairs of actors ("ties"), one on each node. The maker links to and monitors the other, which sends it messages.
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
use starlings::prelude::*;
use starlings::{AnyPid, CallError, CastError};
use starlings_tests::faults::{TieEnd, TieId, Tied, Waited};

use crate::moves::Moves;
use crate::watcher::{WATCHER, Watcher, WatcherMethods as _};

/// One actor of a pair. It traps exits, and reports its observations to the watcher on its node.
#[derive(Debug)]
pub(crate) struct End {
    tie: TieId,
    log: TieEnd,
    /// The number of messages that the partner sends before it exits normally.
    words: u64,
    watcher: Pid<Watcher>,
    moves: Arc<Moves>,
}

#[actor(name = "faults.end")]
impl End {
    fn init(tie: TieId, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.trap_exits(true);
        let watcher = cx.node().whereis(WATCHER).ok_or_else(|| ExitReason::error("no watcher"))?;
        let watcher = cx.node().pid(&watcher);
        let moves = Moves::of(cx.node());
        Ok(Self { tie, log: TieEnd::default(), words: 0, watcher, moves })
    }

    /// Links to and monitors `other`, which makes this actor the maker of the pair.
    #[call]
    fn tie(&mut self, other: AnyPid, words: u64, cx: &mut Cx<Self>) {
        cx.link(&other);
        cx.monitor(&other);
        self.words = words;
        self.log.is_maker = true;
        self.tell();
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
            let said = match number % 2 {
                0 => listener.word(number, bytes),
                _ => place.cast_named::<Self>(&name(self.tie), EndMessage::Word { number, bytes }),
            };
            match said {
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
            self.breaks(format!("word {number} in place of {}", self.log.words));
        }
        if self.log.exits + self.log.downs > 0 {
            self.breaks(format!("word {number} after the end"));
        }
        self.log.words += 1;
        self.moves.note();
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

impl End {
    fn end(&mut self, what: &str, reason: &ExitReason) {
        if *reason == ExitReason::Normal && self.log.words != self.words {
            let (came, words) = (self.log.words, self.words);
            self.breaks(format!("{what} of one that ended well after {came} of {words} words"));
        }
        self.tell();
    }

    fn breaks(&mut self, what: String) {
        self.log.broken.push(what);
        self.tell();
    }

    fn tell(&self) {
        self.moves.note();
        self.watcher.saw(self.tie, self.log.clone()).unwrap();
    }
}

/// How a link is broken.
#[derive(Debug, Clone, Copy)]
enum Fate {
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
fn name(tie: TieId) -> String {
    format!("maker.{}.{}.{}", tie.life, tie.epoch, tie.number)
}

/// The timeout for the maker's `settle`. Its inner call finishes much sooner, and the test detects stalls separately, so
/// only a process that was paused for a long time uses much of it.
const SETTLED_WITHIN: Duration = Duration::from_secs(3600);

/// How long it may take until the exit is reported or the session is lost. It outlasts any fault.
const TOLD_WITHIN: Duration = Duration::from_secs(20);

/// The same limit after the session is lost. Its links and monitors have fired before the loss becomes visible.
const TOLD_AFTERWARDS: Duration = Duration::from_secs(5);

/// Spawns an actor on `there`, links a local actor to it, and breaks the link. Returns `None` if the spawn fails.
pub(crate) async fn make(node: &Node, there: &NodeId, tie: TieId) -> Option<Tied> {
    let fate = match tie.number % 4 {
        0 => Fate::Session,
        1 => Fate::Ends,
        2 => Fate::OtherIsKilled,
        _ => Fate::MakerIsKilled,
    };
    let _open = Moves::of(node).open(format!("{tie:?}, {fate:?}"));
    let other = node.on(there).spawn::<End>(tie).await.ok()?;
    let maker = node.spawn::<End>(tie).name(name(tie)).await.unwrap();
    let made = maker.tie(other.any().clone(), WORDS).await;
    assert!(made.is_ok(), "{made:?}");
    let is_settled = match maker.settle(other.any().clone()).timeout(SETTLED_WITHIN).await.unwrap()
    {
        Ok(there) => there,
        Err(CallError::NoProc) => panic!("the partner must still be alive"),
        Err(_) => false,
    };
    let _ = other.speak(maker.any().clone(), 0, WORDS, matches!(fate, Fate::Ends));
    match fate {
        Fate::Session | Fate::Ends => {}
        Fate::OtherIsKilled => node.kill(&other),
        Fate::MakerIsKilled => node.kill(&maker),
    }
    let maker_killed = matches!(fate, Fate::MakerIsKilled);
    let is_told = match fate {
        Fate::Session | Fate::MakerIsKilled => true,
        Fate::Ends | Fate::OtherIsKilled => is_told(node, there, &maker).await,
    };
    let other_ends = matches!(fate, Fate::Ends | Fate::OtherIsKilled);
    Some(Tied { tie, is_settled, is_told, maker_killed, other_ends })
}

/// Whether the maker is notified in time that its partner has exited or the session is lost.
async fn is_told(node: &Node, there: &NodeId, maker: &Pid<End>) -> bool {
    let (mut together, mut alone) = (Waited::start(), Waited::start());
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
