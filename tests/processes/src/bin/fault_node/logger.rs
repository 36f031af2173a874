//! The actor that receives numbered messages, and runs the checks that need no send log.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use starlings::prelude::*;
use starlings_processes::faults::{LoggerLog, Received, SessionLog, body};

use crate::progress::Progress;

/// The most violations that a logger records.
const VIOLATIONS_MAX: usize = 20;

/// Receives numbered messages.
#[derive(Debug)]
pub(crate) struct Logger {
    incarnation: u64,
    sessions: Vec<Session>,
    /// For each stream, the number of the next call and the count of calls received.
    asked: BTreeMap<(u32, u32), (u64, u64)>,
    violations: Vec<String>,
    progress: Arc<Progress>,
}

#[derive(Debug)]
struct Session {
    peer_incarnation: u64,
    /// For each stream, the count of messages received, which is also the number of the next one.
    streams: BTreeMap<(u32, u32), u64>,
    ended: Option<String>,
}

#[actor(name = "faults.logger")]
impl Logger {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.monitor_nodes();
        let (incarnation, progress) = (cx.node().instance().incarnation.0, Progress::of(cx.node()));
        let (sessions, violations) = (Vec::new(), Vec::new());
        Self { incarnation, sessions, asked: BTreeMap::new(), violations, progress }
    }

    /// Receives the next message of a stream, addressed to the node incarnation `life`.
    #[cast]
    fn take(&mut self, life: u64, stream: (u32, u32), number: u64, bytes: Bytes) {
        self.progress.note();
        if life != self.incarnation {
            self.record_violation(|| format!("a message for incarnation {life} in {stream:?}"));
        }
        if !body::is_body(body::stream(stream.0, stream.1, life), number, &bytes) {
            self.record_violation(|| format!("message {number} of {stream:?} has another body"));
        }
        match self.next(stream) {
            Some(next) if *next == number => *next += 1,
            next => {
                let next = next.copied();
                self.record_violation(|| {
                    format!("message {number} of {stream:?} in place of {next:?}")
                });
            }
        }
    }

    /// Returns how many messages of a stream have arrived in this session.
    #[call]
    fn count(&mut self, stream: (u32, u32)) -> u64 {
        self.next(stream).copied().unwrap_or_default()
    }

    /// Receives the next call of a stream. Gaps are allowed, because earlier calls may have failed.
    #[call]
    fn ask(&mut self, life: u64, stream: (u32, u32), number: u64) -> u64 {
        // The caller counts the reply as progress. Counting here would hide lost replies, since new calls keep coming.
        let (next, count) = self.asked.entry(stream).or_default();
        let was = *next;
        (*next, *count) = (number + 1, *count + 1);
        if number < was || life != self.incarnation {
            self.record_violation(|| {
                format!("call {number} of {stream:?} for incarnation {life}, after {was}")
            });
        }
        answer(life, stream, number)
    }

    #[call]
    fn log(&self) -> String {
        let sessions = self.sessions.iter().map(Session::log).collect();
        let asked = self.asked.iter().map(|((sender, epoch), (_, count))| Received {
            sender: *sender,
            epoch: *epoch,
            count: *count,
        });
        let (asked, violations) = (asked.collect(), self.violations.clone());
        let log = LoggerLog { sessions, asked, violations };
        serde_json::to_string(&log).unwrap()
    }

    #[info]
    fn node(&mut self, event: NodeEvent) {
        let is_open = self.sessions.last().is_some_and(|last| last.ended.is_none());
        match event {
            NodeEvent::Up { peer, .. } => {
                if is_open {
                    self.record_violation(|| format!("{peer:?} is up twice"));
                }
                let peer_incarnation = peer.incarnation.0;
                self.sessions.push(Session {
                    peer_incarnation,
                    streams: BTreeMap::new(),
                    ended: None,
                });
            }
            NodeEvent::Down { peer, reason, .. } => match self.sessions.last_mut() {
                Some(last) if is_open && last.peer_incarnation == peer.incarnation.0 => {
                    last.ended = Some(format!("{reason:?}"));
                }
                Some(_) | None => {
                    self.record_violation(|| format!("{peer:?} is down, and was not up"));
                }
            },
        }
    }
}

/// The reply to a call, which differs from the reply to any other call.
pub(crate) fn answer(incarnation: u64, stream: (u32, u32), number: u64) -> u64 {
    body::stream(stream.0, stream.1, incarnation).rotate_left(17) ^ number
}

impl Logger {
    /// The next number of a stream; `None` while no session is up.
    fn next(&mut self, stream: (u32, u32)) -> Option<&mut u64> {
        let session = self.sessions.last_mut().filter(|session| session.ended.is_none())?;
        Some(session.streams.entry(stream).or_default())
    }

    fn record_violation(&mut self, what: impl FnOnce() -> String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(what());
        }
    }
}

impl Session {
    fn log(&self) -> SessionLog {
        let streams = self.streams.iter().filter(|(_, count)| **count > 0);
        let received = |((sender, epoch), count): (&(u32, u32), &u64)| Received {
            sender: *sender,
            epoch: *epoch,
            count: *count,
        };
        SessionLog {
            peer_incarnation: self.peer_incarnation,
            streams: streams.map(received).collect(),
            ended: self.ended.clone(),
        }
    }
}
