//! One instance of a child. Its `init` and `terminate` take time, and it reads the values that a handoff delivers.

use std::time::Duration;

use starlings_registry::internal::keyed::names::Value;
use starlings_runtime::AnyPid;
use starlings_runtime::internal::hosting::Encoded;
use starlings_runtime::internal::services::{decode_kept, encode_kept};

use super::{Cx, Event};

/// An actor that counts its casts.
#[derive(Debug)]
pub struct ChildInstance {
    /// The casts that this instance has handled, plus the counts in the values that it has read.
    pub count: u64,
    /// The pid of the instance.
    pub pid: AnyPid,
    child: u16,
    phase: Phase,
    /// The handoff values that this instance has not read yet.
    given: Vec<Value>,
    is_asked_to_stop: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starts(Duration),
    Runs,
    Stops(Duration),
}

impl ChildInstance {
    /// Whether the instance is handling messages.
    #[must_use]
    pub fn runs(&self) -> bool {
        self.phase == Phase::Runs
    }

    /// Begins `init`, which reads the first value.
    pub fn begin(cx: &mut Cx, child: u16, pid: AnyPid, given: Vec<Value>) -> Self {
        cx.emit(Event::Began(child));
        let phase = Phase::Starts(cx.within(cx.setup.work_max));
        let mut instance = Self { count: 0, pid, child, phase, given, is_asked_to_stop: false };
        if !instance.given.is_empty() {
            let first = instance.given.remove(0);
            instance.read(cx, &first, Event::Read);
        }
        instance
    }

    /// Delivers handoff values, which a running instance reads at once.
    pub fn give(&mut self, cx: &mut Cx, values: Vec<Value>) {
        self.given.extend(values);
        if self.runs() {
            std::mem::take(&mut self.given).iter().for_each(|it| self.read(cx, it, Event::Late));
        }
    }

    /// Counts a cast, if the instance is running.
    pub fn cast(&mut self, cx: &mut Cx) {
        if self.runs() {
            self.count += 1;
            cx.emit(Event::Counted(self.child));
        }
    }

    /// Asks the instance to stop. An instance that is still starting finishes `init` first.
    pub fn stop(&mut self, cx: &mut Cx) {
        self.is_asked_to_stop = true;
        if self.runs() {
            self.phase = Phase::Stops(cx.within(cx.setup.work_max));
        }
    }

    /// Does any work that is due. If the instance has exited, returns the values that it hands off.
    pub fn advance(&mut self, cx: &mut Cx) -> Option<Vec<Value>> {
        if matches!(self.phase, Phase::Starts(until) if until <= cx.now) {
            self.phase = Phase::Runs;
            self.give(cx, Vec::new());
            if self.is_asked_to_stop {
                self.stop(cx);
            }
        }
        matches!(self.phase, Phase::Stops(until) if until <= cx.now).then(|| self.end(cx))
    }

    /// Exits, and returns the instance's own value and those that it has not read.
    pub fn end(&mut self, cx: &mut Cx) -> Vec<Value> {
        let number = cx.random.number();
        let (bytes, form) = encode_kept(&(number, self.count)).expect("two numbers");
        let encoded = Encoded { form, bytes: bytes.into() };
        self.given.insert(0, Value { key: String::new(), encoded });
        cx.emit(Event::Left(self.child, number));
        self.kill(cx)
    }

    /// Exits without a handoff, and returns the values that the instance has not read.
    pub fn kill(&mut self, cx: &mut Cx) -> Vec<Value> {
        cx.emit(Event::Ended(self.child));
        std::mem::take(&mut self.given)
    }

    /// When `init` or `terminate` ends.
    pub const fn deadline(&self) -> Option<Duration> {
        match self.phase {
            Phase::Starts(until) | Phase::Stops(until) => Some(until),
            Phase::Runs => None,
        }
    }

    fn read(&mut self, cx: &mut Cx, value: &Value, event: fn(u16, u64) -> Event) {
        let Encoded { form, bytes } = &value.encoded;
        let (number, count): (u64, u64) = decode_kept(bytes, *form).expect("two numbers");
        self.count = self.count.saturating_add(count);
        cx.emit(event(self.child, number));
    }
}
