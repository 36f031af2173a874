//! Makes calls in concurrent batches, and checks that each call finishes in time.

use std::time::{Duration, Instant};

use starlings::prelude::*;
use starlings_processes::faults::CallLog;

use crate::in_order::in_order;
use crate::logger::{Logger, LoggerMethods as _, answer};
use crate::progress::Progress;

/// How long a call may take.
const TIMEOUT: Duration = Duration::from_millis(500);

/// How far a call may overrun its timeout, on a busy machine or after the process was paused.
const SLACK: Duration = Duration::from_secs(20);

/// The number of concurrent calls.
const AT_ONCE: u64 = 4;

/// One sender's calls to one logger.
pub(crate) struct Asker {
    pub(crate) sender: u32,
    pub(crate) epoch: u32,
    pub(crate) incarnation: u64,
    pub(crate) logger: u32,
}

impl Asker {
    /// Makes `calls` calls, or fewer if the session is lost or a check fails.
    #[expect(clippy::disallowed_methods, reason = "what it measures is real time")]
    pub(crate) async fn ask(self, node: Node, to: Pid<Logger>, calls: u64) -> CallLog {
        let (Self { sender, epoch, incarnation, logger }, progress) = (self, Progress::of(&node));
        let mut log = CallLog { sender, logger, ..CallLog::default() };
        while log.asked < calls
            && log.violations.is_empty()
            && !log.errors.contains_key("NoConnection")
        {
            let (first, begun) = (log.asked, Instant::now());
            let numbers = first..calls.min(first + AT_ONCE);
            let call = |number| {
                to.ask(incarnation, (sender, epoch), number).timeout(TIMEOUT).into_future()
            };
            let _open = progress.open(format!("calls {numbers:?} from {sender} to {logger}"));
            let outcomes = in_order(numbers.clone().map(call).collect(), TIMEOUT);
            let Ok(outcomes) = tokio::time::timeout(TIMEOUT + SLACK, outcomes).await else {
                log.violations.push(format!("calls {numbers:?} do not end"));
                return log;
            };
            log.asked += outcomes.ended.len() as u64;
            for (number, outcome) in numbers.zip(outcomes.ended) {
                match outcome {
                    Some(Ok(word)) if word == answer(incarnation, (sender, epoch), number) => {
                        log.answered += 1;
                        progress.note();
                    }
                    Some(Ok(word)) => {
                        log.violations.push(format!("call {number} is answered with {word}"));
                    }
                    Some(Err(error)) => {
                        *log.errors.entry(error.kind().to_owned()).or_default() += 1;
                    }
                    // This call's reply, or an earlier one, is missing. That is reported below.
                    None => {}
                }
            }
            if let Some(at) = outcomes.missing {
                let number = first + at as u64;
                log.violations.push(format!("call {number} is not answered, and a later one is"));
            }
            if begun.elapsed() > TIMEOUT + SLACK {
                log.violations.push(format!("call {first} took {:?}", begun.elapsed()));
            }
        }
        log
    }
}
