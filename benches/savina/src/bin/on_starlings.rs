//! Starlings with its default mailboxes. A sender uses `cast_wait` only where a plain cast can fail with `Overloaded`.

use std::sync::Arc;
use std::time::Duration;

use savina::*;
use starlings::prelude::*;

/// A call in `banking` can wait behind a long chain of other calls. No peer has a default timeout.
const PATIENCE: Duration = Duration::from_secs(600);

struct Pinger {
    ponger: Pid<Ponger>,
    pongs: i64,
    n: i64,
}

#[actor]
impl Pinger {
    fn init(ponger: Pid<Ponger>, n: i64, cx: &mut Cx<Self>) -> Self {
        ponger.ping(cx.pid()).unwrap();
        Self { ponger, pongs: 0, n }
    }
    #[cast]
    fn pong(&mut self, cx: &mut Cx<Self>) {
        self.pongs += 1;
        if self.pongs == self.n { finish(self.pongs) } else { self.ponger.ping(cx.pid()).unwrap() }
    }
}

struct Ponger;

#[actor]
impl Ponger {
    fn init() -> Self {
        Self
    }
    #[cast]
    fn ping(&self, from: Pid<Pinger>) {
        from.pong().unwrap();
    }
}

struct Hop {
    id: i64,
    next: Option<Pid<Hop>>,
}

#[actor]
impl Hop {
    fn init(id: i64) -> Self {
        Self { id, next: None }
    }
    #[cast]
    fn wire(&mut self, next: Pid<Hop>) {
        self.next = Some(next);
    }
    #[cast]
    fn token(&self, left: i64, sum: i64) {
        if left == 0 {
            finish(sum)
        } else {
            self.next.as_ref().unwrap().token(left - 1, sum + self.id).unwrap()
        }
    }
}

struct Counter(i64);

#[actor]
impl Counter {
    fn init(start: i64) -> Self {
        Self(start)
    }
    #[cast]
    fn increment(&mut self) {
        self.0 += 1;
    }
    #[cast]
    fn report(&self) {
        finish(self.0);
    }
    #[call]
    fn total(&self) -> i64 {
        self.0
    }
}

struct Worker(Tally);

#[actor]
impl Worker {
    fn init(tally: Tally) -> Self {
        Self(tally)
    }
    #[cast]
    fn work(&mut self, k: i64, cx: &mut Cx<Self>) {
        if self.0.handle(k) {
            cx.stop(ExitReason::Normal);
        }
    }
}

struct Tree {
    parent: Option<Pid<Tree>>,
    open: i64,
    sum: i64,
}

#[actor]
impl Tree {
    fn init(parent: Option<Pid<Tree>>) -> Self {
        Self { parent, open: 0, sum: 0 }
    }
    #[cast]
    async fn solve(&mut self, problem: Problem, cx: &mut Cx<Self>) {
        if let Some(value) = problem.leaf() {
            return self.answer(value, cx);
        }
        for part in problem.parts() {
            self.open += 1;
            cx.spawn::<Tree>(Some(cx.pid())).await.unwrap().solve(part).unwrap();
        }
    }
    #[cast]
    fn solved(&mut self, value: i64, cx: &mut Cx<Self>) {
        self.sum += value;
        self.open -= 1;
        if self.open == 0 {
            self.answer(self.sum, cx);
        }
    }
    fn answer(&self, value: i64, cx: &Cx<Self>) {
        match &self.parent {
            Some(parent) => parent.solved(value).unwrap(),
            None => finish(value),
        }
        cx.stop(ExitReason::Normal);
    }
}

struct Mall {
    left: i64,
    waiting: Option<Pid<Chameneo>>,
}

#[actor]
impl Mall {
    fn init(left: i64) -> Self {
        Self { left, waiting: None }
    }
    #[cast]
    fn enter(&mut self, colour: u8, who: Pid<Chameneo>) {
        if self.left == 0 {
            who.fade().unwrap();
        } else if let Some(first) = self.waiting.take() {
            self.left -= 1;
            first.meet(colour, who).unwrap();
        } else {
            self.waiting = Some(who);
        }
    }
}

struct Chameneo {
    mall: Pid<Mall>,
    colour: u8,
    met: i64,
}

#[actor]
impl Chameneo {
    fn init(mall: Pid<Mall>, colour: u8) -> Self {
        Self { mall, colour, met: 0 }
    }
    #[cast]
    fn meet(&mut self, colour: u8, other: Pid<Chameneo>, cx: &mut Cx<Self>) {
        let colour = complement(self.colour, colour);
        other.change(colour).unwrap();
        self.change(colour, cx);
    }
    #[cast]
    fn change(&mut self, colour: u8, cx: &mut Cx<Self>) {
        self.colour = colour;
        self.met += 1;
        self.mall.enter(colour, cx.pid()).unwrap();
    }
    #[cast]
    fn fade(&self) {
        finish(self.met);
    }
}

struct Big {
    pings: Pings,
    all: Arc<[Pid<Big>]>,
}

#[actor]
impl Big {
    fn init(pings: Pings) -> Self {
        Self { pings, all: Arc::default() }
    }
    #[cast]
    fn wire(&mut self, all: Arc<[Pid<Big>]>) {
        self.all = all;
    }
    #[cast]
    fn ping(&self, from: usize) {
        self.all[from].pong(self.pings.id).unwrap();
    }
    #[cast]
    fn pong(&mut self, from: usize) {
        if let Some(to) = self.pings.on_pong(from, self.all.len()) {
            self.all[to].ping(self.pings.id).unwrap();
        }
    }
}

struct Teller {
    accounts: Arc<[Pid<Account>]>,
    open: i64,
}

#[actor]
impl Teller {
    fn init(open: i64) -> Self {
        Self { accounts: Arc::default(), open }
    }
    #[cast]
    fn begin(&mut self, accounts: Arc<[Pid<Account>]>) {
        for (from, to, amount) in transfers(accounts.len(), self.open) {
            accounts[from].transfer(amount, accounts[to].clone()).unwrap();
        }
        self.accounts = accounts;
    }
    #[cast]
    fn done(&mut self) {
        self.open -= 1;
        if self.open == 0 {
            self.accounts.iter().for_each(|account| account.report().unwrap());
        }
    }
}

struct Account {
    id: i64,
    teller: Pid<Teller>,
    balance: i64,
}

#[actor]
impl Account {
    fn init(id: i64, teller: Pid<Teller>) -> Self {
        Self { id, teller, balance: 0 }
    }
    #[cast]
    async fn transfer(&mut self, amount: i64, to: Pid<Account>) {
        self.balance -= amount;
        to.deposit(amount).timeout(PATIENCE).await.unwrap();
        self.teller.cast_wait(TellerMessage::Done {}).await.unwrap();
    }
    #[call]
    fn deposit(&mut self, amount: i64) {
        self.balance += amount;
    }
    #[cast]
    fn report(&self) {
        finish(self.id * self.balance);
    }
}

struct Waiter(Forks);

#[actor]
impl Waiter {
    fn init(forks: Forks) -> Self {
        Self(forks)
    }
    #[cast]
    fn hungry(&mut self, seat: i64, who: Pid<Philosopher>) {
        who.verdict(self.0.take(seat)).unwrap();
    }
    #[cast]
    fn done(&mut self, seat: i64) {
        self.0.put_down(seat);
    }
}

struct Philosopher {
    waiter: Pid<Waiter>,
    seat: i64,
    meals: i64,
    n: i64,
}

#[actor]
impl Philosopher {
    fn init(waiter: Pid<Waiter>, seat: i64, n: i64) -> Self {
        Self { waiter, seat, meals: 0, n }
    }
    #[cast]
    fn verdict(&mut self, eats: bool, cx: &mut Cx<Self>) {
        if eats {
            self.meals += 1;
            self.waiter.done(self.seat).unwrap();
        }
        if self.meals == self.n {
            finish(self.meals)
        } else {
            self.waiter.hungry(self.seat, cx.pid()).unwrap()
        }
    }
}

struct Stage {
    items: Items,
    next: Option<Pid<Stage>>,
}

#[actor]
impl Stage {
    fn init(items: Items) -> Self {
        Self { items, next: None }
    }
    #[cast]
    fn wire(&mut self, next: Pid<Stage>) {
        self.next = Some(next);
    }
    #[cast]
    fn item(&mut self, item: i64) {
        if let Some(item) = self.items.handle(item) {
            self.next.as_ref().unwrap().item(item).unwrap();
        }
    }
}

async fn many<A: starlings::actors::Actor>(
    node: &Node,
    count: i64,
    args: impl Fn(i64) -> A::Args,
) -> Arc<[Pid<A>]> {
    let mut all = Vec::new();
    for i in 0..count {
        all.push(node.spawn::<A>(args(i)).await.unwrap());
    }
    all.into()
}

async fn start(node: &Node, workload: String, a: i64, n: i64) {
    match &*workload {
        "pingpong" => {
            let ponger = node.spawn::<Ponger>(()).await.unwrap();
            node.spawn::<Pinger>((ponger, n)).await.unwrap();
        }
        "ring" => {
            let all = many::<Hop>(node, a, |id| id).await;
            (0..all.len()).for_each(|i| all[i].wire(all[(i + 1) % all.len()].clone()).unwrap());
            all[0].token(n, 0).unwrap();
        }
        "counting" => {
            let counter = node.spawn::<Counter>(0).await.unwrap();
            for _ in 0..n {
                counter.cast_wait(CounterMessage::Increment {}).await.unwrap();
            }
            counter.cast_wait(CounterMessage::Report {}).await.unwrap();
        }
        "throughput" | "fairness" => {
            let mut work = Work::Sine;
            if workload == "fairness" {
                work = Work::Flood;
                let idle = node.spawn::<Counter>(1).await.unwrap();
                for (due, idle) in probe_times().zip(std::iter::repeat(idle)) {
                    tokio::spawn(probe(due, async move {
                        idle.total().timeout(PATIENCE).await.unwrap()
                    }));
                }
            }
            let all = many::<Worker>(node, a, |_| Tally::new(work, n)).await;
            for k in 0..n {
                if matches!(work, Work::Sine) {
                    share().await;
                }
                all.iter().for_each(|worker| worker.work(k).unwrap());
            }
        }
        "create" | "trapezoid" => {
            let (count, tally) = Tally::single(&workload, a, n);
            for k in 0..count {
                node.spawn::<Worker>(tally).await.unwrap().work(k).unwrap();
            }
        }
        "fibonacci" | "skynet" => {
            node.spawn::<Tree>(None).await.unwrap().solve(Problem::root(&workload, n)).unwrap()
        }
        "chameneos" => {
            let mall = node.spawn::<Mall>(n).await.unwrap();
            let all = many::<Chameneo>(node, a, |i| (mall.clone(), (i % 3) as u8)).await;
            (0..all.len()).for_each(|i| mall.enter((i % 3) as u8, all[i].clone()).unwrap());
        }
        "big" => {
            let all = many::<Big>(node, a, |id| Pings::new(id, n)).await;
            all.iter().for_each(|one| one.wire(all.clone()).unwrap());
            all.iter().for_each(|one| one.pong(0).unwrap());
        }
        "banking" => {
            let teller = node.spawn::<Teller>(n).await.unwrap();
            teller.begin(many::<Account>(node, a, |id| (id, teller.clone())).await).unwrap();
        }
        "philosophers" => {
            let waiter = node.spawn::<Waiter>(Forks::new(a)).await.unwrap();
            let all = many::<Philosopher>(node, a, |seat| (waiter.clone(), seat, n)).await;
            all.iter().for_each(|one| one.verdict(false).unwrap());
        }
        "pipeline" | "pipeline_window" => {
            let all = many::<Stage>(node, 3, |stage| Items::new(stage, a, n)).await;
            (0..3).for_each(|i| all[i].wire(all[(i + 1) % 3].clone()).unwrap());
            settle().await;
            (0..a.min(n)).for_each(|item| all[0].item(item).unwrap());
        }
        other => panic!("no workload {other}"),
    }
}

fn main() {
    on_workers(async {
        let node = Node::builder("savina@localhost").start().await.unwrap();
        measure(|workload, a, n| start(&node, workload, a, n)).await;
    });
}
