//! What an actor is doing: the method that it is in, since when, and the calls that it awaits.
//!
//! Only the actor's own task writes these facts, and reports read them. A message costs one store and one comparison,
//! unless it is [sampled](crate::node::timings).

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use crate::life::awaiting::Wait;
use crate::node::timings::{MethodTimings, Sample, TypeTimings};

/// The values of [`Activity::handler`] that are not the index of a method.
const IDLE: u32 = u32::MAX;
const INIT: u32 = u32::MAX - 1;
const GATE: u32 = u32::MAX - 2;

/// The number of waits for which an actor keeps room between its handlers.
const IDLE_WAITS_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Activity {
    methods: TypeTimings,
    /// The index of the method that is running, or that ran last in the current batch.
    handler: AtomicU32,
    is_terminating: AtomicBool,
    /// Whether `details` holds anything, so that the actor can usually skip the lock.
    has_details: AtomicBool,
    /// Allocated on first use, because most actors of a large node never need it.
    details: Mutex<Option<Box<Details>>>,
}

/// The facts about the running handler.
#[derive(Debug, Default)]
struct Details {
    sample: Option<Sample>,
    /// The oldest first. Some may have ended.
    waits: Vec<Weak<Wait>>,
}

/// Methods that the actor's task calls.
impl Activity {
    pub(crate) fn new(methods: TypeTimings) -> Self {
        Self {
            methods,
            handler: INIT.into(),
            is_terminating: false.into(),
            has_details: false.into(),
            details: Mutex::default(),
        }
    }

    /// Records that the handler of the method with this index begins.
    #[inline]
    pub(crate) fn begin(&self, method: usize) {
        self.handler.store(method as u32, Relaxed);
        if let Some(method) = self.methods.get(method)
            && method.handlers.is_due()
        {
            self.begin_sample(method);
        }
    }

    /// Records that the handler has returned.
    #[inline]
    pub(crate) fn finish(&self) {
        if self.has_details.load(Relaxed) {
            self.finish_details();
        }
    }

    #[inline]
    pub(crate) fn note_idle(&self) {
        self.handler.store(IDLE, Relaxed);
    }

    /// Records that the actor waits for the gate of its saved state before its next message.
    pub(crate) fn note_at_gate(&self) {
        self.handler.store(GATE, Relaxed);
    }

    pub(crate) fn note_terminating(&self) {
        self.finish();
        self.is_terminating.store(true, Relaxed);
    }

    /// Records calls that the running handler has begun to await.
    pub(crate) fn add_waits(&self, begun: impl Iterator<Item = Weak<Wait>>) {
        let mut details = self.details.lock();
        let waits = &mut details.get_or_insert_default().waits;
        for wait in begun {
            if waits.len() == waits.capacity() {
                waits.retain(|wait| wait.strong_count() > 0);
                waits.reserve(waits.len());
            }
            waits.push(wait);
        }
        self.has_details.store(true, Relaxed);
    }

    /// Records that the actor has failed. Returns the method in which it failed, if it was in one.
    pub(crate) fn note_failure(&self) -> Option<&'static str> {
        self.finish();
        if let Some(method) = self.methods.get(self.handler.load(Relaxed) as usize) {
            method.handlers.note_failure();
        }
        self.handler_name().or_else(|| self.method())
    }

    #[cold]
    fn begin_sample(&self, method: &MethodTimings) {
        self.details.lock().get_or_insert_default().sample = Some(method.handlers.begin());
        self.has_details.store(true, Relaxed);
    }

    #[inline(never)]
    fn finish_details(&self) {
        self.has_details.store(false, Relaxed);
        let mut details = self.details.lock();
        let Some(Details { sample, waits }) = details.as_deref_mut() else { return };
        waits.clear();
        waits.shrink_to(IDLE_WAITS_MAX);
        if let Some(sample) = sample.take() {
            sample.finish();
        }
    }
}

/// Methods that callers and reports use.
impl Activity {
    pub(crate) fn methods(&self) -> &[MethodTimings] {
        &self.methods
    }

    pub(crate) fn is_built_in(&self) -> bool {
        self.methods.first().is_some_and(|method| method.is_built_in)
    }

    /// The method that the actor is in, which may be `init` or `terminate`.
    pub(crate) fn method(&self) -> Option<&'static str> {
        if self.is_terminating.load(Relaxed) { Some("terminate") } else { self.handler_name() }
    }

    /// How long the running handler has taken so far, if it is sampled.
    pub(crate) fn sampled_time(&self) -> Option<Duration> {
        self.has_details.load(Relaxed).then_some(())?;
        self.details.lock().as_ref()?.sample.as_ref().map(Sample::elapsed)
    }

    /// The calls that the actor has awaited for longest, at most `count_max` of them.
    pub(crate) fn waits(&self, count_max: usize) -> Vec<Arc<Wait>> {
        if !self.has_details.load(Relaxed) {
            return Vec::new();
        }
        let details = self.details.lock();
        let waits = details.iter().flat_map(|details| &details.waits);
        waits.filter_map(Weak::upgrade).take(count_max).collect()
    }

    fn handler_name(&self) -> Option<&'static str> {
        match self.handler.load(Relaxed) {
            INIT => Some("init"),
            GATE => Some("(waiting for its store)"),
            index => self.methods.get(index as usize).map(|method| method.name),
        }
    }
}
