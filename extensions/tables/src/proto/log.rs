//! The log, the term and the vote of one member: the Raft core `noraft`, and the entries that it only counts.
//!
//! The core decides who leads, what a follower appends, and what is committed. When entries are sent is decided by
//! `progress`. The core counts the leader's own entries as saved, so it must never hear that a follower has an entry that the
//! leader has not saved.

#![expect(clippy::disallowed_types, reason = "`noraft` has std's sets")]

use std::collections::{BTreeSet, VecDeque};

use noraft::{
    ClusterConfig, LogEntries, LogEntry, LogIndex, LogPosition, Message, Node as Raft, NodeId, Term,
};

use super::wire::{Append, Body, Config, Entry, Head, MemberId, Position};

/// Messages for other members.
pub(super) type Outgoing = Vec<(MemberId, Body)>;

/// The log from its last snapshot on.
#[derive(Debug)]
pub(super) struct Log {
    raft: Raft,
    /// The latest that it has, committed or not.
    config: Config,
    /// Each with the weight of all entries up to it.
    entries: VecDeque<(Entry, u64)>,
    /// The same sum for the entries that the snapshot covers.
    compacted_weight: u64,
    /// The entries up to this one are in the file as they are here.
    stable_index: u64,
    /// What `stable_index` will be when the save in progress is done.
    saving_index: u64,
    /// Whether the term or the vote has changed since the last save began.
    has_unsaved_vote: bool,
    /// No later entry begins a term or changes the members.
    last_control_index: u64,
}

/// The leader's log contradicts an entry that is committed here: some file was not what it had been.
#[derive(Debug, Clone, Copy)]
pub(super) struct Diverged;

/// What Raft persists of a member besides its log.
#[derive(Debug, Clone, Copy)]
pub(super) struct HardState {
    pub(super) id: MemberId,
    pub(super) term: u64,
    pub(super) voted_for: Option<MemberId>,
}

impl Log {
    /// A log as a file has it, or an empty one.
    pub(super) fn restore(
        HardState { id, term, voted_for }: HardState,
        snapshot: &Head,
        entries: Vec<Entry>,
    ) -> Self {
        let core = LogEntries::from_iter(snapshot.last.into(), entries.iter().map(LogEntry::from));
        let core = noraft::Log::new((&snapshot.config).into(), core);
        let raft = Raft::restart(id.into(), Term::new(term), voted_for.map(NodeId::new), core);
        let config = raft.config().into();
        let stable_index = raft.log().last_position().index.get();
        let mut log = Self {
            raft,
            config,
            entries: VecDeque::new(),
            compacted_weight: 0,
            stable_index,
            saving_index: stable_index,
            has_unsaved_vote: false,
            last_control_index: 0,
        };
        for entry in entries {
            log.push(entry);
        }
        log
    }

    pub(super) fn me(&self) -> MemberId {
        self.raft.id().get()
    }

    pub(super) fn term(&self) -> u64 {
        self.raft.current_term().get()
    }

    pub(super) fn voted_for(&self) -> Option<MemberId> {
        self.raft.voted_for().map(NodeId::get)
    }

    pub(super) fn is_leader(&self) -> bool {
        self.raft.role().is_leader()
    }

    pub(super) const fn config(&self) -> &Config {
        &self.config
    }

    /// Whether the latest configuration is a joint one that removes this member.
    pub(super) fn is_being_removed(&self) -> bool {
        !self.config.new_voters.is_empty() && !self.config.new_voters.contains(&self.me())
    }

    /// The last entry that the core has found to be committed. It falls back when a leader resigns.
    pub(super) fn commit_index(&self) -> u64 {
        self.raft.commit_index().get()
    }

    /// The last entry that the snapshot covers.
    pub(super) fn snapshot_index(&self) -> u64 {
        self.raft.log().snapshot_position().index.get()
    }

    pub(super) fn last(&self) -> Position {
        self.raft.log().last_position().into()
    }

    /// Whether it has this entry, or its snapshot ends with it.
    pub(super) fn has(&self, position: Position) -> bool {
        self.raft.log().entries().contains(position.into())
    }

    pub(super) fn position(&self, index: u64) -> Option<Position> {
        let term = self.raft.log().entries().get_term(LogIndex::new(index))?;
        Some(Position { term: term.get(), index })
    }

    /// The position of an entry, and the members then.
    pub(super) fn at(&self, index: u64) -> Option<(Position, Config)> {
        let (position, config) = self.raft.log().get_position_and_config(LogIndex::new(index))?;
        Some((position.into(), config.into()))
    }

    /// The entries after this one.
    pub(super) fn after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.count_up_to(index)..).map(|(entry, _)| entry)
    }

    /// The weight of the entries after `index`, up to `last`.
    pub(super) fn weight(&self, index: u64, last: u64) -> u64 {
        let sum =
            |index| self.count_up_to(index).checked_sub(1).and_then(|at| self.entries.get(at));
        let [before, all] =
            [index, last].map(|index| sum(index).map_or(self.compacted_weight, |it| it.1));
        all.saturating_sub(before)
    }

    fn count_up_to(&self, index: u64) -> usize {
        usize::try_from(index.saturating_sub(self.snapshot_index()))
            .unwrap_or(usize::MAX)
            .min(self.entries.len())
    }

    /// The last entry up to which the file equals this log.
    pub(super) const fn stable_index(&self) -> u64 {
        self.stable_index
    }

    pub(super) fn stable_position(&self) -> Position {
        self.position(self.stable_index).unwrap_or_default()
    }

    /// For a leader, its last entry that begins a term or changes the members.
    pub(super) const fn last_control_index(&self) -> u64 {
        self.last_control_index
    }

    pub(super) const fn has_unsaved_vote(&self) -> bool {
        self.has_unsaved_vote
    }

    pub(super) fn is_saved(&self) -> bool {
        !self.has_unsaved_vote && self.stable_index == self.last().index
    }

    /// A save of the term, the vote and all entries begins.
    pub(super) fn begin_save(&mut self) {
        self.saving_index = self.last().index;
        self.has_unsaved_vote = false;
    }

    pub(super) const fn finish_save(&mut self) {
        self.stable_index = self.saving_index;
    }

    /// Begins the log of a new group, and campaigns in its first term.
    pub(super) fn bootstrap(&mut self, voters: &[MemberId], outgoing: &mut Outgoing) {
        self.raft.create_cluster(&voters.iter().copied().map(NodeId::new).collect::<Vec<_>>());
        self.sync_with_core(|_| None, outgoing);
    }

    /// Becomes a candidate in the next term.
    pub(super) fn campaign(&mut self, outgoing: &mut Outgoing) {
        self.raft.handle_election_timeout();
        self.sync_with_core(|_| None, outgoing);
    }

    /// Continues as a follower, in the same term.
    pub(super) fn step_down(&mut self) {
        let raft = &self.raft;
        self.raft =
            Raft::restart(raft.id(), raft.current_term(), raft.voted_for(), raft.log().clone());
    }

    /// As the leader, appends operations or a change of members.
    pub(super) fn propose(&mut self, entry: Entry) {
        let _position = match &entry {
            Entry::Config(config) => self.raft.propose_config(config.into()),
            Entry::Ops(_) | Entry::Term(_) => self.raft.propose_command(),
        };
        let mut entry = Some(entry);
        self.sync_with_core(|_| entry.take(), &mut Vec::new());
    }

    /// Takes a request for a vote; `true` if it is granted.
    pub(super) fn on_vote(
        &mut self,
        from: MemberId,
        term: u64,
        last: Position,
        outgoing: &mut Outgoing,
    ) -> bool {
        let sender = from.into();
        let last_position = last.into();
        self.step_core(
            &Message::RequestVoteCall { from: sender, term: Term::new(term), last_position },
            outgoing,
        );
        self.term() == term && self.voted_for() == Some(from)
    }

    pub(super) fn on_voted(&mut self, from: MemberId, term: u64, vote_granted: bool) {
        let voted =
            Message::RequestVoteReply { from: from.into(), term: Term::new(term), vote_granted };
        self.step_core(&voted, &mut Vec::new());
    }

    /// Learns of a later term from the answer of a follower.
    pub(super) fn on_later_term(&mut self, from: MemberId, term: u64) {
        self.reply_to_core(from, term, Position::default());
    }

    /// As the leader, counts the entries that both this member and a follower have saved.
    pub(super) fn on_matched(&mut self, from: MemberId, match_index: u64) {
        // A leader that was elected under such a configuration commits nothing, and hands over instead. Otherwise the
        // core would complete the change, by appending a configuration without the leader.
        if self.is_being_removed() {
            return;
        }
        let index = match_index.min(self.stable_index);
        let is_news =
            self.raft.follower_match_index(from.into()).is_some_and(|it| it.get() < index);
        if is_news && let Some(last) = self.position(index) {
            self.reply_to_core(from, self.term(), last);
        }
    }

    fn reply_to_core(&mut self, from: MemberId, term: u64, last: Position) {
        let from = from.into();
        let term = Term::new(term);
        let last_position = last.into();
        self.step_core(&Message::AppendEntriesReply { from, term, last_position }, &mut Vec::new());
    }

    /// Takes the entries of a leader.
    pub(super) fn on_append(&mut self, from: MemberId, append: &Append) -> Result<(), Diverged> {
        let Append { term, commit, before, ref entries, .. } = *append;
        let call = Message::AppendEntriesCall {
            from: from.into(),
            term: Term::new(term),
            commit_index: LogIndex::new(commit),
            entries: LogEntries::from_iter(before.into(), entries.iter().map(LogEntry::from)),
        };
        let handled = self.raft.handle_message(&call);
        let at = |index: u64| usize::try_from(index.checked_sub(before.index + 1)?).ok();
        self.sync_with_core(|index| entries.get(at(index)?).cloned(), &mut Vec::new());
        handled.map_err(|_| Diverged)
    }

    /// Drops the entries that a snapshot covers, and all others unless the log has its last one; `false` if the core
    /// refuses it.
    pub(super) fn install_snapshot(&mut self, last: Position, config: &Config) -> bool {
        let covered =
            if self.has(last) { self.count_up_to(last.index) } else { self.entries.len() };
        let is_kept = self.has(last);
        if !self.raft.handle_snapshot_installed(last.into(), config.into()) {
            return false;
        }
        self.compacted_weight =
            self.entries.drain(..covered).next_back().map_or(self.compacted_weight, |it| it.1);
        for index in [&mut self.stable_index, &mut self.saving_index] {
            *index = if is_kept { last.index.max(*index) } else { last.index };
        }
        self.config = self.raft.config().into();
        true
    }

    fn step_core(&mut self, message: &Message, outgoing: &mut Outgoing) {
        // Only entries can fail.
        let _ = self.raft.handle_message(message);
        self.sync_with_core(|_| None, outgoing);
    }

    /// Mirrors the Raft core's changes to its log in the entries, and passes on its messages about votes. `ops` returns
    /// the entry of operations at an index.
    fn sync_with_core(
        &mut self,
        mut ops: impl FnMut(u64) -> Option<Entry>,
        outgoing: &mut Outgoing,
    ) {
        let actions = std::mem::take(self.raft.actions_mut());
        self.has_unsaved_vote |= actions.save_current_term || actions.save_voted_for;
        let appended = actions.append_log_entries;
        let kept =
            appended.as_ref().map_or_else(|| self.last(), |it| it.prev_position().into()).index;
        let mut has_new_members = self.count_up_to(kept) < self.entries.len();
        self.entries.truncate(self.count_up_to(kept));
        self.stable_index = self.stable_index.min(kept);
        self.saving_index = self.saving_index.min(kept);
        for (position, entry) in appended.iter().flat_map(LogEntries::iter_with_positions) {
            has_new_members |= matches!(entry, LogEntry::ClusterConfig(_));
            if !matches!(entry, LogEntry::Command) {
                self.last_control_index = position.index.get();
            }
            self.push(match entry {
                LogEntry::Term(term) => Entry::Term(term.get()),
                LogEntry::ClusterConfig(config) => Entry::Config((&config).into()),
                LogEntry::Command => match ops(position.index.get()) {
                    Some(entry) => entry,
                    None => unreachable!("the core appends no command by itself"),
                },
            });
        }
        if has_new_members {
            self.config = self.raft.config().into();
        }
        if let Some(Message::RequestVoteCall { term, last_position, .. }) =
            actions.broadcast_message
        {
            let vote = Body::Vote { term: term.get(), last: last_position.into() };
            let others =
                self.config.members().filter(|id| *id != self.me() && self.config.is_voter(*id));
            outgoing.extend(others.map(|id| (id, vote.clone())));
        }
        for (to, message) in actions.send_messages {
            if let Message::RequestVoteReply { term, vote_granted, .. } = message {
                outgoing
                    .push((to.get(), Body::Voted { term: term.get(), is_granted: vote_granted }));
            }
        }
    }

    fn push(&mut self, entry: Entry) {
        let sum = self.entries.back().map_or(self.compacted_weight, |it| it.1) + entry.weight();
        self.entries.push_back((entry, sum));
    }
}

impl From<Position> for LogPosition {
    fn from(Position { term, index }: Position) -> Self {
        Self { term: Term::new(term), index: LogIndex::new(index) }
    }
}

impl From<LogPosition> for Position {
    fn from(LogPosition { term, index }: LogPosition) -> Self {
        Self { term: term.get(), index: index.get() }
    }
}

impl From<&Config> for ClusterConfig {
    fn from(Config { voters, new_voters, learners }: &Config) -> Self {
        let set = |ids: &Vec<MemberId>| ids.iter().copied().map(NodeId::new).collect();
        Self { voters: set(voters), new_voters: set(new_voters), non_voters: set(learners) }
    }
}

impl From<&ClusterConfig> for Config {
    fn from(config: &ClusterConfig) -> Self {
        let list = |ids: &BTreeSet<NodeId>| ids.iter().map(|id| id.get()).collect();
        let voters = list(&config.voters);
        let new_voters = list(&config.new_voters);
        Self { voters, new_voters, learners: list(&config.non_voters) }
    }
}

impl From<&Entry> for LogEntry {
    fn from(entry: &Entry) -> Self {
        match entry {
            Entry::Term(term) => Self::Term(Term::new(*term)),
            Entry::Config(config) => Self::ClusterConfig(config.into()),
            Entry::Ops(_) => Self::Command,
        }
    }
}
