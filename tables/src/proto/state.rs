//! The machine of one node: which group it is in, and the order in which its parts take their steps.

use std::time::Duration;

use bytes::Bytes;
use starlings_replication::Holding;
use starlings_replication::proto::batch::{Batch, Message, Need};
use starlings_replication::proto::{Input, Machine, Output};
use starlings_runtime::{NodeId, NodeInstance};

use super::client::Client;
use super::log::Mail;
use super::members::{Members, is_behind, is_of, new_id};
use super::news::News;
use super::replica::Replica;
use super::saving::{Identity, Save, Saved, Saving};
use super::store::Snapshot;
use super::voter::Voter;
use super::wire::{
    Body, Config, Group, HELLO, Hello, MEMBER, Mark, MemberId, OP_MAX, Position, Route, Standing,
};
use super::{Cause, Event, HEARTBEAT, Halt, Random, ReformError, SILENCE_MAX, Sizes, View};

type Outbox = Vec<Output<Event>>;

/// How long a blank member has had no leader before it may forget its group. 15 s: no election takes that long.
const VOID_AFTER: Duration = Duration::from_secs(15);

/// What a node begins with.
#[derive(Debug)]
pub struct Setup {
    /// This life of the node.
    pub me: NodeInstance,
    /// The voters that its program lists; none for tables of its own.
    pub list: Vec<NodeId>,
    /// Whether it has a file, and what that holds.
    pub file: Option<Option<Saved>>,
    /// Random.
    pub seed: u64,
    /// The sizes of messages and of the log.
    pub sizes: Sizes,
}

/// The tables of one node.
#[derive(Debug)]
pub struct State {
    me: NodeInstance,
    /// Its id in its group, or in the one that will invite it.
    id: MemberId,
    voter: Option<Voter>,
    members: Members,
    client: Client,
    file: Option<Saving>,
    opened: Mark,
    halt: Option<Halt>,
    is_halt_told: bool,
    /// What it last told all others, how many hellos it has sent, and when the next is due.
    said: (Standing, u64, Duration),
    /// The group and the entry of the last [`View`].
    shown: Option<(Group, u64)>,
    news: News,
    random: Random,
    sizes: Sizes,
}

/// What a node knows of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// Its own id.
    pub id: MemberId,
    /// Its group.
    pub group: Option<Group>,
    /// The members, by its latest entry.
    pub config: Config,
    /// The leader, if it knows one.
    pub leader: Option<MemberId>,
    /// Its term.
    pub term: u64,
    /// The last entry that it has applied.
    pub applied: u64,
}

impl State {
    /// A node that has met nobody.
    #[must_use]
    pub fn new(now: Duration, Setup { me, mut list, file, seed, sizes }: Setup) -> Self {
        let mut random = Random(seed);
        list.sort();
        let saves = file.iter().flatten().map(|saved| saved.identity.saves).sum();
        let mut state = Self {
            id: new_id(&me.node, &mut random),
            voter: None,
            client: Client::new(list.is_empty(), random.fork()),
            members: Members::new(me.node.clone(), list),
            file: file.is_some().then(|| Saving::new(saves)),
            opened: Mark { start: random.next(), saves },
            halt: None,
            is_halt_told: false,
            said: (Standing::default(), 0, now),
            shown: None,
            news: News::new(now),
            me,
            random,
            sizes,
        };
        if let Some(Saved { identity: Identity { id, group, term, vote, .. }, snapshot, entries }) =
            file.flatten()
        {
            let replica = Replica::restore((id, term, vote), snapshot, entries);
            // A node that ran on its own and never wrote would lead itself beside the group of its list. One with a copy
            // stays: that may have an operation which this node had not saved.
            let is_void =
                replica.is_blank() && replica.log.config().is_only(id) && !state.list().is_empty();
            if !is_void {
                state.enter(now, group, replica);
            }
        }
        state
    }

    /// Takes an encoded [`Change`](super::wire::Change). Gives the
    /// number that its [`Event::Answer`] will have; `None` if too many wait.
    pub fn write(&mut self, now: Duration, change: Bytes, is_owned: bool) -> Option<u64> {
        self.client.write(now, change, is_owned)
    }

    /// Asks for an [`Event::Read`], and gives its ticket.
    pub fn read(&mut self, now: Duration) -> u64 {
        self.client.read(now)
    }

    /// Gives up the rows of a write that owns them.
    pub fn release(&mut self, number: u64) {
        self.client.release(number);
    }

    /// The [`Event::Save`] is on disc.
    pub fn saved(&mut self, now: Duration, outbox: &mut Outbox) {
        let Some((mut mail, waiting)) =
            self.file.as_mut().filter(|it| it.is_busy()).map(Saving::finish)
        else {
            return;
        };
        self.voter.iter_mut().for_each(|voter| voter.replica.log.note_saved());
        self.greet(now, outbox);
        mail.retain(|_| self.halt.is_none());
        self.send(&mut mail, outbox);
        for (from, route, body) in waiting {
            self.on_member(now, &from, route, body, &mut mail);
        }
        self.step_with(now, mail, outbox);
    }

    /// Makes a new group of this node's rows, with it as the only voter.
    ///
    /// # Errors
    /// Any [`ReformError`]; nothing has changed.
    pub fn reform(&mut self, now: Duration, outbox: &mut Outbox) -> Result<(), ReformError> {
        let is_busy = self.is_saving();
        let voter =
            self.voter.as_mut().filter(|_| self.halt.is_none()).ok_or(ReformError::NoRows)?;
        let last = voter.replica.log.last();
        let has_quorum = self.members.have_quorum(self.id, voter.replica.log.config());
        let is_lost = !has_quorum
            && self.members.unrelated_member().is_none()
            && voter.stalled_since().is_some_and(|since| since + SILENCE_MAX <= now);
        // The only member leaves nobody behind: it gets a new epoch, as after it was restored from a backup.
        let is_only = voter.replica.log.config().is_only(self.id);
        if is_busy || !(is_lost || is_only) {
            return Err(ReformError::NotLost);
        }
        if voter.replica.is_blank() && !is_only {
            return Err(ReformError::NoRows);
        }
        if let Some(node) = self.members.ahead_of(last) {
            return Err(ReformError::Behind(node.clone()));
        }
        // All entries: some that are not known to be committed may have been acknowledged.
        if let Err(halt) = voter.replica.apply_up_to(last.index) {
            self.halt = Some(halt);
            return Err(ReformError::NoRows);
        }
        let (mut snapshot, old) =
            (voter.replica.snapshot().ok_or(ReformError::NoRows)?, voter.group);
        let id = self.id;
        self.leave_group(now, outbox);
        // By its id it knows that the sessions of the old group have no node any more.
        self.id = if is_only { id } else { self.id };
        snapshot.head.config = Config { voters: vec![self.id], ..Config::default() };
        // Beyond the first entry, so that those who join get the snapshot.
        snapshot.head.last = Position { term: last.term, index: last.index + 1 };
        let group = Group {
            family: old.family,
            began: self.clock(now).max(old.began.saturating_add(1)),
            salt: self.random.next(),
        };
        self.enter(now, group, Replica::new(self.id, snapshot));
        self.step(now, outbox);
        Ok(())
    }

    /// What the node knows of its group.
    #[must_use]
    pub fn status(&self) -> Status {
        let replica = self.voter.as_ref().map(|voter| &voter.replica);
        Status {
            id: self.id,
            group: self.group(),
            config: self.config().cloned().unwrap_or_default(),
            leader: self.leader(),
            term: replica.map_or(0, |replica| replica.log.term()),
            applied: replica.map_or(0, Replica::applied),
        }
    }

    /// Its group.
    #[must_use]
    pub fn group(&self) -> Option<Group> {
        self.voter.as_ref().map(|voter| voter.group)
    }

    /// The voters that its program lists.
    #[must_use]
    pub fn list(&self) -> &[NodeId] {
        self.members.list()
    }

    /// The connected node that has this id.
    #[must_use]
    pub fn node_of(&self, id: MemberId) -> Option<&NodeId> {
        if id == self.id {
            Some(&self.me.node)
        } else {
            self.members.node_of(id).map(|it| &it.node)
        }
    }

    /// Its copy as it is.
    #[must_use]
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.voter.as_ref()?.replica.snapshot()
    }

    /// Why it takes no part any more, if so.
    #[must_use]
    pub const fn halt(&self) -> Option<Halt> {
        self.halt
    }

    /// Why it has no leader.
    #[must_use]
    pub fn cause(&self) -> Cause {
        if self.said.0.is_stuck {
            return Cause::Stuck(self.me.node.clone());
        }
        let config = self.config().filter(|config| !config.is_quorum(|id| self.is_up(id)));
        let voters = config.into_iter().flat_map(|it| it.members().filter(|id| it.is_voter(*id)));
        match voters.filter(|id| !self.is_up(*id)).find_map(|id| self.node_of(id)) {
            Some(stuck) => Cause::Stuck(stuck.clone()),
            None => self.members.cause(self.id, self.config(), self.leader().is_some()),
        }
    }

    /// Whether a member is connected, and takes part.
    #[must_use]
    pub fn is_up(&self, id: MemberId) -> bool {
        let other = || Some(self.members.hello(self.members.node_of(id)?)?.standing);
        let standing = if id == self.id { Some(self.said.0) } else { other() };
        standing.is_some_and(|it| !it.is_stuck && !it.has_halted)
    }

    fn leader(&self) -> Option<MemberId> {
        self.voter.as_ref()?.leader().filter(|_| self.halt.is_none() && !self.said.0.is_stuck)
    }

    fn config(&self) -> Option<&Config> {
        self.voter.as_ref().map(|voter| voter.replica.log.config())
    }

    /// Whether it waits for its file.
    #[must_use]
    pub fn is_saving(&self) -> bool {
        self.file.as_ref().is_some_and(Saving::is_busy)
    }

    /// Microseconds of the wall clock, if the machine began with its node, and else a little less.
    fn clock(&self, now: Duration) -> u64 {
        self.me.incarnation.0.saturating_add(u64::try_from(now.as_micros()).unwrap_or(u64::MAX))
    }

    fn enter(&mut self, now: Duration, group: Group, replica: Replica) {
        self.id = replica.log.me();
        self.voter = Some(Voter::new(now, group, replica, self.random.fork()));
        self.members.set_group(Some(group));
    }

    /// Forgets the group, and so the id: it has promised that group things.
    fn leave_group(&mut self, now: Duration, outbox: &mut Outbox) {
        (self.voter, self.id) = (None, new_id(&self.me.node, &mut self.random));
        self.members.set_group(None);
        self.with_client(outbox, |client, events| client.start_over(now, events));
    }

    fn with_client(&mut self, outbox: &mut Outbox, act: impl FnOnce(&mut Client, &mut Vec<Event>)) {
        let mut events = Vec::new();
        act(&mut self.client, &mut events);
        outbox.extend(events.into_iter().map(Output::Event));
    }

    fn on_received(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        mail: &mut Mail,
        outbox: &mut Outbox,
    ) {
        let is_read = match message.number {
            HELLO => message.read().map(|(hello, _)| self.on_hello(now, from, &hello, outbox)),
            MEMBER => message.read().map(|((route, body), _)| {
                match self.file.as_mut().filter(|it| it.is_busy()) {
                    Some(file) => file.hold(from.clone(), route, body),
                    None => self.on_member(now, from, route, body, mail),
                }
            }),
            _ => return outbox.extend(Output::unknown(from, message)),
        };
        outbox.extend(is_read.is_none().then(|| Output::refusal(from, message, "it is malformed")));
    }

    fn on_hello(&mut self, now: Duration, from: &NodeInstance, hello: &Hello, outbox: &mut Outbox) {
        let config = self.voter.as_ref().map(|voter| voter.replica.log.config());
        let Some(before) = self.members.on_hello(from, hello, config) else { return };
        if hello.asks {
            self.say_hello(vec![from.clone()], false, outbox);
        }
        if hello.marks.iter().any(|(id, mark)| *id == self.id && is_behind(self.opened, *mark)) {
            self.halt.get_or_insert(Halt::Backup);
        }
        let standing = hello.standing;
        if before == Some(standing) {
            return;
        }
        let is_stranger =
            |it: &Standing| !it.is_blank && self.group().is_some_and(|own| it.group != Some(own));
        let is_other = is_stranger(&standing) && !before.as_ref().is_some_and(is_stranger);
        if let Some(voter) = &mut self.voter {
            before
                .filter(|it| it.id != standing.id)
                .inspect(|it| voter.on_member(now, it.id, None));
            voter.on_member(now, standing.id, Some(&standing));
            before.inspect(|before| voter.on_change_of_group(before, standing.group));
        }
        if !self.members.is_related_to(from) {
            outbox.extend(before.is_none().then(|| Output::Event(Event::Apart(from.node.clone()))));
        } else if standing.id == self.id && !is_of(self.id, &self.me.node) {
            self.halt.get_or_insert(Halt::Twin);
        } else if is_other && !self.voter.as_ref().is_some_and(|voter| voter.is_reformed) {
            outbox.push(Output::Event(Event::OtherGroup(from.node.clone())));
        }
    }

    fn on_member(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        route: Route,
        body: Body,
        mail: &mut Mail,
    ) {
        if self.halt.is_some()
            || route.to != self.id
            || route.from == self.id
            || !self.members.admits(from, route.from, route.saves)
        {
            return;
        }
        if self.voter.is_none() {
            self.enter(now, route.group, Replica::new(self.id, Snapshot::default()));
        }
        if self.group() == Some(route.group) {
            self.deliver(now, route.from, body, mail);
        }
    }

    fn deliver(&mut self, now: Duration, from: MemberId, body: Body, mail: &mut Mail) {
        if let Body::ReadAt { number, index } = body {
            return self.client.on_read_at(number, index);
        }
        if let Some(Err(halt)) =
            self.voter.as_mut().map(|voter| voter.on_message(now, from, body, mail))
        {
            self.halt = Some(halt);
        }
    }

    /// Does what follows from the commands since the last step.
    pub fn step(&mut self, now: Duration, outbox: &mut Outbox) {
        self.step_with(now, Mail::new(), outbox);
    }

    fn step_with(&mut self, now: Duration, mut mail: Mail, outbox: &mut Outbox) {
        if self.is_saving() && self.halt.is_none() {
            return self.greet(now, outbox);
        }
        if self.halt.is_none() {
            self.choose_group(now, &mut mail, outbox);
            self.voter.iter_mut().for_each(|voter| voter.on_elapsed(now, &mut mail));
            while self.halt.is_none() && self.advance(now, &mut mail, outbox) {}
        }
        if let Some(halt) = self.halt {
            if !std::mem::replace(&mut self.is_halt_told, true) {
                self.with_client(outbox, |client, events| client.start_over(now, events));
                outbox.push(Output::Event(Event::Halted(halt)));
            }
            return self.greet(now, outbox);
        }
        if let Some(voter) = &mut self.voter {
            voter.flush(now, &self.members, &self.sizes, &mut mail);
            if let Some(file) = self.file.as_mut().filter(|_| !voter.replica.is_saved()) {
                let snapshot = voter.replica.take_due_snapshot(&self.sizes);
                let log = &voter.replica.log;
                let identity = Identity {
                    id: self.id,
                    group: voter.group,
                    term: log.term(),
                    vote: log.vote(),
                    saves: file.saves + 1,
                };
                let (kept, entries) =
                    (log.unchanged(), log.after(log.unchanged()).cloned().collect());
                file.begin(now, log.has_new_vote(), &mut mail);
                self.send(&mut mail, outbox);
                return outbox.push(Output::Event(Event::Save(Box::new(Save {
                    identity,
                    kept,
                    entries,
                    snapshot,
                }))));
            }
        }
        self.greet(now, outbox);
        self.send(&mut mail, outbox);
    }

    /// Leaves a group that is void or was reformed, and founds one if that is this node's part.
    fn choose_group(&mut self, now: Duration, mail: &mut Mail, outbox: &mut Outbox) {
        if self.voter.as_ref().is_some_and(|voter| self.is_over(now, voter)) {
            self.leave_group(now, outbox);
            mail.clear();
        }
        if self.voter.is_none()
            && let Some(voters) = self.members.founders(self.id)
        {
            let group = Group { family: self.random.next(), began: self.clock(now), salt: 0 };
            self.enter(now, group, Replica::new(self.id, Snapshot::default()));
            self.voter.iter_mut().for_each(|voter| voter.found(now, &voters, mail));
        }
    }

    fn is_over(&self, now: Duration, voter: &Voter) -> bool {
        let (is_blank, members) = (voter.replica.is_blank(), &self.members);
        let is_stalled = |time| voter.stalled_since().is_some_and(|since| since + time <= now);
        // A blank leader knows that its group has nothing, and yields to rows that it had not seen when it was founded.
        let yields =
            members.stranger().is_some() && (voter.leading().is_some() || is_stalled(VOID_AFTER));
        // A connected majority will elect, and a hello of a node that stands still may be older than its first operation.
        let is_void = is_stalled(VOID_AFTER)
            && members.are_blank()
            && !members.have_quorum(self.id, voter.replica.log.config());
        (is_blank && (yields || is_void)) || voter.is_reformed
    }

    /// Applies what is committed, answers callers, and hands their requests to the leader. `true`: that has led to more.
    fn advance(&mut self, now: Duration, mail: &mut Mail, outbox: &mut Outbox) -> bool {
        let Some(voter) = &mut self.voter else { return false };
        if self.file.is_none() {
            voter.replica.note_unfiled();
        }
        if let Err(halt) = voter.replica.apply() {
            self.halt = Some(halt);
            return false;
        }
        let (replica, mut events) = (&voter.replica, Vec::new());
        self.client.observe(now, replica, &mut events);
        let shown = self.client.is_current().then_some((voter.group, replica.applied()));
        if shown.is_some() && std::mem::replace(&mut self.shown, shown) != shown {
            let view = View {
                rows: replica.store().rows().clone(),
                index: replica.applied(),
                group: voter.group,
            };
            outbox.push(Output::Event(Event::View(view)));
        }
        outbox.extend(events.into_iter().map(Output::Event));
        // A leader that is cut off from its majority takes no writes: their callers would not learn the outcomes.
        let is_able = |leader: &MemberId| match *leader == self.id {
            true => self.members.have_quorum(self.id, replica.log.config()),
            false => self.members.is_present(*leader),
        };
        let leader = voter.leader().filter(is_able).map(|leader| (leader, replica.log.term()));
        mail.extend(std::iter::from_fn(|| self.client.flush(now, self.id, leader, &self.sizes)));
        let me = self.id;
        let own: Vec<_> = mail.extract_if(.., |(to, _)| *to == me).collect();
        let has_own = !own.is_empty();
        own.into_iter().for_each(|(_, body)| self.deliver(now, me, body, mail));
        let token = self.client.token();
        let has_entry = self
            .voter
            .as_mut()
            .is_some_and(|it| it.advance(now, &self.members, token, &self.sizes, mail));
        has_own || has_entry || mail.iter().any(|(to, _)| *to == me)
    }

    fn send(&self, mail: &mut Mail, outbox: &mut Outbox) {
        let (from, saves) = (self.id, self.file.as_ref().map_or(0, |file| file.saves));
        for (to, body) in mail.drain(..) {
            if let Some((node, group)) = self.members.node_of(to).zip(self.group()) {
                let bytes =
                    Batch::of(MEMBER, Need::Required, &(Route { group, from, to, saves }, body));
                outbox.push(Output::Send { to: vec![node.clone()], bytes });
            }
        }
    }

    /// Tells the others where this node stands, if that has changed or is due. Only what is saved is told.
    fn greet(&mut self, now: Duration, outbox: &mut Outbox) {
        let standing = match (&self.file, &self.voter) {
            (Some(file), _) if file.is_busy() => {
                Standing { is_stuck: file.is_stuck(now), ..self.said.0 }
            }
            (_, Some(voter)) => voter.standing(),
            (_, None) => Standing { id: self.id, is_blank: true, ..Standing::default() },
        };
        let standing = Standing { has_halted: self.halt.is_some(), ..standing };
        if standing == self.said.0 && now < self.said.2 {
            return;
        }
        let count = u32::try_from(self.members.peers().count()).unwrap_or(u32::MAX);
        (self.said.0, self.said.2) = (standing, now + HEARTBEAT * (1 + count / 16));
        if !self.list().is_empty() && self.halt.is_none() {
            let leader =
                self.leader().and_then(|id| self.node_of(id)).cloned().ok_or_else(|| self.cause());
            outbox.extend(self.news.note(now, leader).map(Output::Event));
        }
        for asks in [true, false] {
            let is_told = |(peer, is_silent): &(&NodeInstance, bool)| {
                *is_silent == asks && (asks || self.members.is_related_to(peer))
            };
            let to = self.members.peers().filter(is_told).map(|(peer, _)| peer.clone()).collect();
            self.say_hello(to, asks, outbox);
        }
    }

    fn say_hello(&mut self, to: Vec<NodeInstance>, asks: bool, outbox: &mut Outbox) {
        if !to.is_empty() && self.said.0.id != 0 {
            self.said.1 += 1;
            let (standing, serial, list, marks) =
                (self.said.0, self.said.1, self.list().to_vec(), self.members.marks());
            let hello =
                Hello { serial, asks, list, standing, op_max: OP_MAX, opened: self.opened, marks };
            outbox.push(Output::Send { to, bytes: Batch::of(HELLO, Need::Required, &hello) });
        }
    }
}

impl Machine for State {
    type Event = Event;

    fn on_open(&mut self) {
        self.client.set_leaving(false, &mut Vec::new());
    }

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Outbox) {
        let mut mail = Mail::new();
        match input {
            Input::Up { home, .. } => {
                self.members.on_up(home.instance().clone());
                self.said.2 = now;
            }
            Input::Down(peer) => {
                if let Some((voter, hello)) = self.voter.as_mut().zip(self.members.on_down(peer)) {
                    voter.on_member(now, hello.standing.id, None);
                }
            }
            Input::Received { from, message } => {
                self.on_received(now, from, &message, &mut mail, outbox);
            }
            Input::Leaving => {
                self.with_client(outbox, |client, events| client.set_leaving(true, events));
                outbox.push(Output::Event(Event::Leaving));
            }
            Input::Elapsed => {
                self.with_client(outbox, |client, events| client.on_elapsed(now, events));
            }
            // What is refused is lost, and sent again as that is.
            Input::Refused(_) | Input::Ended(_) => return,
        }
        self.step_with(now, mail, outbox);
    }

    fn deadline(&self) -> Option<Duration> {
        let takes_part = !self.is_saving() && self.halt.is_none();
        let is_watched =
            !self.list().is_empty() || self.members.peers().any(|(_, is_silent)| is_silent);
        let hello = Some(self.said.2).filter(|_| is_watched || self.said.0.id == 0);
        let voter =
            self.voter.as_ref().filter(|it| takes_part && (is_watched || it.leading().is_none()));
        [hello, voter.map(Voter::deadline), self.client.deadline(takes_part)]
            .into_iter()
            .flatten()
            .min()
    }

    /// Its session has ended, and the others have all that it has. A voter without a file also waits until the nodes that
    /// were restarted before it have their places: else a rolling restart would lose a majority of the memories.
    fn has_left(&self) -> bool {
        let Some(voter) = self.voter.as_ref().filter(|_| self.halt.is_none()) else { return true };
        let (log, config) = (&voter.replica.log, voter.replica.log.config());
        if !self.members.have_quorum(self.id, config) {
            return true;
        }
        let is_needed = self.file.is_none() && config.is_voter(self.id);
        let is_settled =
            self.members.have_places(config) && voter.replica.applied() == log.last().index;
        let lags = |id| {
            self.members.is_present(id)
                && voter.leading().is_some_and(|it| it.matched(id) < log.base().max(1))
        };
        self.client.has_left()
            && !self.is_saving()
            && (!is_needed || (is_settled && !config.members().any(lags)))
    }

    /// While a node waits for its place, this one waits for as long as the kit allows.
    fn taken(&self) -> u64 {
        if self.config().is_some_and(|config| !self.members.have_places(config)) {
            self.said.1
        } else {
            0
        }
    }

    fn holding(&self) -> Holding {
        let Some(voter) = &self.voter else { return Holding::default() };
        let rows = voter.replica.store().rows().tables().map(|table| table.rows.len()).sum();
        let lacks = |id| {
            Some((
                self.members.node_of(id)?,
                voter.replica.applied().saturating_sub(voter.leading()?.matched(id)),
            ))
        };
        Holding::new(0, rows, voter.replica.log.config().members().filter_map(lacks))
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        if *peer == self.me { !self.list().is_empty() } else { self.members.is_related_to(peer) }
    }
}

#[cfg(test)]
mod tests;
