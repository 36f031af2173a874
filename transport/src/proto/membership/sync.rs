//! Anti-entropy and recovery: joining a cluster, finding members that were cut off, and repairing updates that gossip
//! missed.

use std::time::Duration;

use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdSet;

use super::State;
use super::events::Output;
use super::joining::Joining;
use super::wire::{self, Address, BODY_BYTES_MAX, Fact, Message};

/// The maximum number of seeds that a node keeps. Excess seeds are dropped at random, starting with those at which no
/// member is known.
pub const SEEDS_MAX: usize = 64;

/// The maximum number of concurrent table transfers. Further requests are dropped, and their senders repeat them.
pub const TRANSFERS_MAX: usize = 32;

/// The number of transfer datagrams in one burst, and the pause after each burst. This limits transfers to about 1
/// MB/s, and a burst to what a socket's buffer holds.
const TRANSFER_BURST: usize = 8;
const TRANSFER_PAUSE: Duration = Duration::from_millis(10);

/// The number of seeds that a node contacts at once while it knows no other member.
const SEEDS_AT_ONCE: usize = 3;

/// The maximum number of down members that are pinged at once to find out whether they are back.
const DOWN_PINGS_AT_ONCE: usize = 8;

/// A table that is being sent to another member.
#[derive(Debug)]
pub(super) struct Transfer {
    to: Address,
    /// The last member of the table that was sent.
    after: Option<NodeId>,
}

impl State {
    pub(super) fn on_join(&mut self, now: Duration, seeds: Vec<Address>) {
        let known = self.seeds.len();
        self.seeds.extend(seeds.into_iter().filter(|seed| *seed != self.me.address));
        if self.seeds.len() > known && self.members.up_len() == 0 {
            let asked = self.seeds.len().min(SEEDS_AT_ONCE);
            self.joining = Some(Joining::new(now, self.config.probe_interval, asked));
        }
        let excess = self.seeds.len().saturating_sub(SEEDS_MAX);
        if excess > 0 {
            // Choose at random, so that the nodes of a starting cluster do not all keep the same seeds, which may be
            // down.
            let (mut dropped, present): (Vec<_>, Vec<_>) = {
                let members: OrdSet<_> = self.members.up().map(|(_, up)| &up.address).collect();
                self.seeds.iter().cloned().partition(|seed| !members.contains(seed))
            };
            self.random.shuffle(&mut dropped);
            dropped.extend(present);
            for seed in dropped.iter().take(excess) {
                self.seeds.remove(seed);
            }
            self.metrics.dropped += u64::try_from(excess).unwrap_or(u64::MAX);
        }
        self.rejoin_at = now;
    }

    /// Contacts seeds at which no member is known, and members that are down.
    pub(super) fn rejoin(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        if now < self.rejoin_at {
            return;
        }
        self.members.forget(now.saturating_sub(self.config.down_memory));
        let is_alone = self.members.up_len() == 0;
        let absent = self.seeds.iter().filter(|seed| !self.members.has_address(seed));
        let mut absent: Vec<_> = absent.cloned().collect();
        self.random.shuffle(&mut absent);
        absent.truncate(if is_alone { SEEDS_AT_ONCE } else { 1 });
        let sync = Message::Sync { digest: self.digest(), is_answer: false };
        for seed in absent {
            let datagram = wire::begin(&self.me, &sync);
            self.seal_and_send(seed, datagram, outbox);
        }
        self.ping_down_members(outbox);
        let pause = if is_alone { self.config.probe_interval } else { self.config.rejoin_interval };
        self.rejoin_at = now + self.random.around(pause);
    }

    /// Pings members that are down. The datagram tells them so, and they refute it if they are alive. The cluster as a
    /// whole pings each of them once per rejoin interval.
    fn ping_down_members(&mut self, outbox: &mut Vec<Output>) {
        let mut lost = self.members.lost();
        let members = self.members_len();
        let chance = self.random.index(members);
        let share = (lost.len() + chance) / members;
        self.random.shuffle(&mut lost);
        for to in lost.into_iter().take(share.min(DOWN_PINGS_AT_ONCE)) {
            let number = self.new_ping_number();
            let node = to.member.node.clone();
            self.send(&to, &Message::Ping { number, to: node }, outbox);
        }
    }

    /// Compares tables with a random member.
    pub(super) fn sync(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        if now < self.sync_at {
            return;
        }
        let is_settled = now >= self.settles_at;
        let every = match is_settled {
            true => self.config.sync_every(self.members_len()),
            false => self.config.rejoin_interval,
        };
        self.sync_at = now + self.random.around(every);
        for to in self.members.pick(1, None, &mut self.random) {
            let sync = Message::Sync { digest: self.digest(), is_answer: false };
            self.send(&to, &sync, outbox);
        }
    }

    pub(super) fn on_sync(
        &mut self,
        from: &Fact,
        digest: u64,
        is_answer: bool,
        outbox: &mut Vec<Output>,
    ) {
        let own = self.digest();
        if !is_answer {
            self.send(from, &Message::Sync { digest: own, is_answer: true }, outbox);
        } else if let Some(joining) = &mut self.joining {
            joining.on_answer(&from.member.node, digest);
        }
        let has_transfer = self.transfers.iter().any(|transfer| transfer.to == from.address);
        if digest == own || has_transfer {
            return;
        }
        if self.transfers.len() >= TRANSFERS_MAX {
            self.metrics.dropped += 1;
            return;
        }
        self.transfers.push_back(Transfer { to: from.address.clone(), after: None });
    }

    /// Sends parts of this node's table to members whose table differs.
    pub(super) fn transfer(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        if now < self.transfer_at || self.transfers.is_empty() {
            return;
        }
        for _ in 0..TRANSFER_BURST {
            let Some(mut transfer) = self.transfers.pop_front() else { break };
            let mut datagram = wire::begin(&self.me, &Message::Transfer);
            let mut is_done = true;
            let after = transfer.after.clone();
            let to_send =
                self.members.after(after.as_ref()).filter(|(_, member)| !member.is_inherited_down);
            for (node, member) in to_send {
                let update = wire::encode(&member.update(node));
                if datagram.len() + update.len() > BODY_BYTES_MAX {
                    is_done = false;
                    break;
                }
                datagram.extend_from_slice(&update);
                transfer.after = Some(node.clone());
            }
            self.seal_and_send(transfer.to.clone(), datagram, outbox);
            if !is_done {
                // Round-robin, so that a long transfer does not hold up the others.
                self.transfers.push_back(transfer);
            }
        }
        self.transfer_at = now + TRANSFER_PAUSE;
    }

    /// A digest of all members that are up, including this node. Two nodes with the same digest have the same table,
    /// except with a probability of 2^-64.
    pub(super) fn digest(&self) -> u64 {
        let others = self.members.up().map(|(node, member)| member.fact(node));
        others.fold(hash(&self.me), |digest, fact| digest.wrapping_add(hash(&fact)))
    }
}

/// FNV-1a over the fields that distinguish two facts, with a final mixing step so that sums of hashes rarely collide.
fn hash(fact: &Fact) -> u64 {
    let numbers = [fact.member.incarnation.0, u64::from(fact.refutation)];
    let numbers = numbers.into_iter().flat_map(u64::to_le_bytes);
    let bytes = fact.member.node.as_str().bytes().chain(numbers);
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    (hash ^ (hash >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}
