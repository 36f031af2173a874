//! Generates the requests of a trace.

use super::super::super::super::*;
use super::super::log::{Asked, Attempt, Message, Name};
use super::super::setup::{POOL, REQUESTS_TIGHT, rules};
use super::World;

impl World<'_> {
    /// Whether to send another request before any other event.
    pub(super) fn asks_more(&mut self) -> bool {
        !self.setup.one_by_one && self.random.one_in(4)
    }

    /// Sends two more requests than may wait, all about a child that is being stopped. Under a dynamic supervisor, no
    /// other kind of request has to wait.
    pub(super) fn ask_too_often(&mut self) {
        let stopping = self.stops.iter().find(|(_, (_, exited))| !exited);
        let Some((name, attempt)) = stopping.map(|(instance, _)| *instance) else { return };
        let is_tight = self.setup.requests_max <= REQUESTS_TIGHT;
        if self.setup.strategy != Strategy::Dynamic || !is_tight || self.random.one_in(4) {
            return;
        }
        for _ in 0..self.setup.requests_max + 2 {
            let selector = ChildSelector::Pid(self.setup.pid(name, attempt));
            self.say(Asked::TerminatePid(name, attempt), Request::Terminate(selector));
        }
    }

    pub(super) fn ask(&mut self) {
        let dynamic = self.setup.strategy == Strategy::Dynamic;
        let name = self.random.below(POOL) as Name;
        let id = name.to_string();
        let which = match self.random.below(8) {
            // A dynamic supervisor refuses all requests by id.
            6 if dynamic && self.random.one_in(2) => 5,
            which => which,
        };
        let (asked, what) = match which {
            0..=2 => {
                let name = if dynamic { self.dynamic_names } else { name };
                self.dynamic_names += 1;
                let key = self.state.next_key();
                let spec = self.setup.pool(name);
                self.names.insert(key, name);
                let rules = rules(&spec, self.setup.strategy);
                (Asked::Add(name), Request::Add(key, rules))
            }
            3 | 4 if !dynamic => {
                (Asked::Terminate(name), Request::Terminate(ChildSelector::Id(id)))
            }
            3..=5 => {
                let Some((name, attempt)) = self.some_instance() else { return };
                let pid = self.setup.pid(name, attempt);
                // The models see a pid that is outdated on arrival as instance 0, which no child has.
                let attempt = self.state.children().by_last_pid(&pid).map_or(0, |_| attempt);
                (Asked::TerminatePid(name, attempt), Request::Terminate(ChildSelector::Pid(pid)))
            }
            6 => (Asked::StartAgain(name), Request::StartAgain(id)),
            _ => (Asked::Delete(name), Request::Delete(id)),
        };
        self.say(asked, what);
    }

    fn say(&mut self, asked: Asked, what: Request) {
        // Request ids start at 1, because the models use 0 for the initial children.
        let request = 1 + self.report.answers.len() as u64 + self.log.steps();
        self.arrived(Message::Asked(request, asked));
        self.input(Input::Requested(RequestId(request), what));
    }

    /// Picks an instance whose start has been reported, so that a caller could know its pid. Most picks are alive.
    fn some_instance(&mut self) -> Option<(Name, Attempt)> {
        if !self.stops.is_empty() && self.random.one_in(2) {
            let which = self.random.below(self.stops.len());
            return self.stops.keys().nth(which).copied();
        }
        let dynamic = self.setup.strategy == Strategy::Dynamic;
        let most = if dynamic { self.alive.len() + 1 } else { self.alive.len().max(POOL) };
        let which = self.random.below(most);
        let alive = self.alive.keys().nth(which).copied();
        let name = self.random.below(POOL) as Name;
        let attempts = &self.attempts;
        let earlier = attempts.get(&name).map(|most| 1 + self.random.below(*most as usize));
        let instance = alive.or_else(|| earlier.map(|attempt| (name, attempt as Attempt)));
        instance.filter(|(name, attempt)| !self.is_starting(*name, *attempt))
    }
}
