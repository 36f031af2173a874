//! A simulation in which strategies fail, flap, and return wrong or incomplete results, while nodes join, leave and crash.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn id(number: u64) -> NodeId {
    format!("n{number}@h").parse().unwrap()
}

/// A deterministic pseudo-random number generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

struct World {
    now: Duration,
    random: Random,
    state: State,
    /// The node at each address, if one is up.
    there: Vec<Option<u64>>,
    connected: OrdSet<u64>,
    left: OrdMap<u64, Duration>,
    /// How many times each address was probed.
    asked: OrdMap<String, usize>,
    is_calm: bool,
}

impl World {
    fn handle(&mut self, input: Input) {
        let mut outbox = Vec::new();
        self.state.handle(self.now, input, &mut outbox);
        for output in outbox {
            match output {
                Output::Look(strategy) => {
                    let answer = self.look(strategy);
                    self.handle(answer);
                }
                Output::Ask(address) => {
                    *self.asked.entry(address.clone()).or_default() += 1;
                    let place: usize = address.parse().unwrap();
                    let is_lost = !self.is_calm && self.random.below(4) == 0;
                    let node = self.there[place].filter(|_| !is_lost).map(id);
                    self.handle(Input::Answered { address, node });
                }
                Output::Follow(node, address) => {
                    let place: usize = address.parse().unwrap();
                    let Some(number) = self.there[place].filter(|there| id(*there) == node) else {
                        panic!("{node} is not at {address}")
                    };
                    let is_left =
                        self.left.get(&number).is_some_and(|at| self.now < *at + LEFT_WAIT);
                    assert!(!is_left, "{node} has left");
                    assert!(self.connected.insert(number), "{node} is connected already");
                    self.handle(Input::Up(node));
                }
            }
        }
    }

    /// Returns the result of polling a strategy. Each strategy knows half of the addresses, and sometimes reports a wrong
    /// node name.
    fn look(&mut self, strategy: usize) -> Input {
        if !self.is_calm && self.random.below(3) == 0 {
            return Input::Failed { strategy, why: "no".to_owned() };
        }
        let mut places = Vec::new();
        for address in (strategy..self.there.len()).step_by(2) {
            if self.is_calm || self.random.below(3) > 0 {
                let lie = self.random.below(5) == 0;
                let node = lie.then(|| id(99));
                places.push(DiscoveredNode { address: address.to_string(), node });
            }
        }
        Input::Found { strategy, places, refused: None, again_after: 5 * SECOND }
    }

    fn disturb(&mut self) {
        let place = usize::try_from(self.random.below(self.there.len() as u64)).unwrap();
        match self.there[place].take() {
            // The local node never leaves.
            Some(0) => self.there[place] = Some(0),
            Some(node) => {
                let is_in_order = self.random.below(2) == 0;
                if is_in_order {
                    self.left.insert(node, self.now);
                }
                if self.connected.remove(&node) {
                    self.handle(Input::Down { node: id(node), is_in_order });
                } else {
                    self.left.remove(&node);
                }
            }
            None => {
                let node = 1 + self.random.below(30);
                let is_free = !self.there.contains(&Some(node));
                self.there[place] = is_free.then_some(node);
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(next) = self.state.deadline().filter(|next| *next <= end) {
            self.now = self.now.max(next);
            self.handle(Input::Elapsed);
        }
        self.now = end;
    }
}

/// Goal: whatever the strategies reported earlier, all running nodes are eventually connected, and no node that has left
/// is dialled again.
#[test]
fn all_who_are_there_are_found() {
    simulate(9);
}

#[test]
#[ignore = "slow"]
fn all_who_are_there_are_found_with_many_seeds() {
    simulate(99);
}

fn simulate(seeds: u64) {
    for seed in 1..=seeds {
        let mut there = vec![None; 12];
        there[3] = Some(0);
        let mut world = World {
            now: Duration::ZERO,
            random: Random(seed),
            state: State::new(id(0), 2),
            there,
            connected: OrdSet::new(),
            left: OrdMap::new(),
            asked: OrdMap::new(),
            is_calm: false,
        };
        for _ in 0..200 {
            world.disturb();
            let time = Duration::from_millis(world.random.below(20_000));
            world.run(time);
        }
        world.is_calm = true;
        world.run(100 * SECOND);
        let up: OrdSet<u64> = world.there.iter().flatten().copied().filter(|it| *it > 0).collect();
        assert_eq!(world.connected, up, "seed {seed}");
        assert!(world.state.is_settled());
    }
}

/// Goal: an address without a node causes few probes.
#[test]
fn a_place_without_a_node_is_asked_ever_more_seldom() {
    let mut state = State::new(id(0), 1);
    let mut asked = 0;
    let mut now = Duration::ZERO;
    while now < 600 * SECOND {
        let mut outbox = Vec::new();
        state.handle(now, Input::Elapsed, &mut outbox);
        while let Some(output) = outbox.pop() {
            let answer = match output {
                Output::Look(strategy) => {
                    let places = vec![DiscoveredNode { address: "1".to_owned(), node: None }];
                    Input::Found { strategy, places, refused: None, again_after: 5 * SECOND }
                }
                Output::Ask(address) => {
                    asked += 1;
                    Input::Answered { address, node: None }
                }
                Output::Follow(..) => panic!("nobody is there"),
            };
            state.handle(now, answer, &mut outbox);
        }
        now = state.deadline().unwrap();
    }
    assert!((15..30).contains(&asked), "{asked}");
}

/// Goal: addresses beyond the limit are dropped and reported in the strategy's error, and only a limited number are probed
/// at once.
#[test]
fn ten_thousand_places_are_too_many() {
    let mut state = State::new(id(0), 1);
    let mut outbox = Vec::new();
    let place = |number: usize| DiscoveredNode { address: number.to_string(), node: None };
    let places = (0..10_000).map(place).collect();
    state.handle(
        Duration::ZERO,
        Input::Found { strategy: 0, places, refused: None, again_after: SECOND },
        &mut outbox,
    );
    assert_eq!((outbox.len(), state.sources()[0].places.len()), (PROBES_MAX, PLACES_MAX));
    assert!(state.sources()[0].error.as_ref().unwrap().contains("10000"));
}
