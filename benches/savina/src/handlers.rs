//! The workloads for actix and kameo, which both have a type and a handler for each message.
//!
//! Each of the two programs includes this module, and defines the macros and functions that it uses.

use std::sync::Arc;

use savina::*;

use crate::*;

/// Defines the handler of a message. Without `=> REPLY`, the handler returns nothing.
macro_rules! on {
    ($A:ty, $M:ty, $($handler:tt)*) => { handler!($A, $M => (), $($handler)*); };
    ($($all:tt)*) => { handler!($($all)*); };
}

struct Ponger;
struct Pinger {
    ponger: To<Ponger>,
    pongs: i64,
    n: i64,
}
struct Serve(To<Pinger>);
struct Return;
on!(Ponger, Serve, |_, Serve(from), _| tell(&from, Return));
on!(Pinger, Return, |it, _, cx| {
    it.pongs += 1;
    if it.pongs == it.n { finish(it.pongs) } else { tell(&it.ponger, Serve(address(cx))) }
});

struct Hop {
    id: i64,
    next: Option<To<Hop>>,
}
struct Wire<T>(T);
struct Token(i64, i64);
on!(Hop, Wire<To<Hop>>, |it, Wire(next), _| it.next = Some(next));
on!(Hop, Token, |it, Token(left, sum), _| {
    if left == 0 {
        finish(sum)
    } else {
        tell(it.next.as_ref().unwrap(), Token(left - 1, sum + it.id))
    }
});

struct Counter(i64);
struct Increment;
struct Report;
struct Total;
on!(Counter, Increment, |it, _, _| it.0 += 1);
on!(Counter, Report, |it, _, _| finish(it.0));
on!(Counter, Total => i64, |it, _, _| it.0);

struct Worker(Tally);
struct Job(i64);
on!(Worker, Job, |it, Job(k), cx| if it.0.handle(k) {
    cx.stop();
});

struct Tree {
    parent: Option<To<Tree>>,
    open: i64,
    sum: i64,
}
struct Solve(Problem);
struct Solved(i64);
impl Tree {
    fn new(parent: Option<To<Tree>>) -> Self {
        Self { parent, open: 0, sum: 0 }
    }
    fn answer(&self, value: i64) {
        match &self.parent {
            Some(parent) => tell(parent, Solved(value)),
            None => finish(value),
        }
    }
}
on!(Tree, Solve, |it, Solve(problem), cx| {
    if let Some(value) = problem.leaf() {
        it.answer(value);
        return cx.stop();
    }
    for part in problem.parts() {
        it.open += 1;
        // Only the root spreads its children, so that each subtree stays on one of actix's threads.
        let place = if it.parent.is_none() { it.open } else { 0 };
        tell(&spawn(place, Tree::new(Some(address(cx)))), Solve(part));
    }
});
on!(Tree, Solved, |it, Solved(value), cx| {
    it.sum += value;
    it.open -= 1;
    if it.open == 0 {
        it.answer(it.sum);
        cx.stop();
    }
});

struct Mall {
    left: i64,
    waiting: Option<To<Chameneo>>,
}
struct Chameneo {
    mall: To<Mall>,
    colour: u8,
    met: i64,
}
struct Enter(u8, To<Chameneo>);
struct Meet(u8, To<Chameneo>);
struct Change(u8);
struct Fade;
impl Chameneo {
    fn change(&mut self, colour: u8, me: To<Self>) {
        self.colour = colour;
        self.met += 1;
        tell(&self.mall, Enter(colour, me));
    }
}
on!(Mall, Enter, |it, Enter(colour, who), _| if it.left == 0 {
    tell(&who, Fade);
} else if let Some(first) = it.waiting.take() {
    it.left -= 1;
    tell(&first, Meet(colour, who));
} else {
    it.waiting = Some(who);
});
on!(Chameneo, Meet, |it, Meet(theirs, other), cx| {
    let colour = complement(it.colour, theirs);
    tell(&other, Change(colour));
    it.change(colour, address(cx));
});
on!(Chameneo, Change, |it, Change(colour), cx| it.change(colour, address(cx)));
on!(Chameneo, Fade, |it, _, _| finish(it.met));

struct Big {
    pings: Pings,
    all: Arc<[To<Big>]>,
}
struct Ping(usize);
struct Pong(usize);
on!(Big, Wire<Arc<[To<Big>]>>, |it, Wire(all), _| it.all = all);
on!(Big, Ping, |it, Ping(from), _| tell(&it.all[from], Pong(it.pings.id)));
on!(Big, Pong, |it, Pong(from), _| if let Some(to) = it.pings.on_pong(from, it.all.len()) {
    tell(&it.all[to], Ping(it.pings.id));
});

struct Teller {
    accounts: Arc<[To<Account>]>,
    open: i64,
}
struct Account {
    id: i64,
    teller: To<Teller>,
    balance: i64,
}
struct Begin(Arc<[To<Account>]>);
struct Transfer(i64, To<Account>);
struct Deposit(i64);
struct Done;
struct Close;
on!(Teller, Begin, |it, Begin(all), _| {
    for (from, to, amount) in transfers(all.len(), it.open) {
        tell(&all[from], Transfer(amount, all[to].clone()));
    }
    it.accounts = all;
});
on!(Teller, Done, |it, _, _| {
    it.open -= 1;
    if it.open == 0 {
        it.accounts.iter().for_each(|account| tell(account, Close));
    }
});
on!(Account, Transfer, |it, Transfer(amount, to), _cx| {
    it.balance -= amount;
    call_then!(it, _cx, to, Deposit(amount), tell(&it.teller, Done));
});
on!(Account, Deposit, |it, Deposit(amount), _| it.balance += amount);
on!(Account, Close, |it, _, _| finish(it.id * it.balance));

struct Waiter(Forks);
struct Philosopher {
    waiter: To<Waiter>,
    seat: i64,
    meals: i64,
    n: i64,
}
struct Hungry(i64, To<Philosopher>);
struct Fed(i64);
struct Verdict(bool);
on!(Waiter, Hungry, |it, Hungry(seat, who), _| tell(&who, Verdict(it.0.take(seat))));
on!(Waiter, Fed, |it, Fed(seat), _| it.0.put_down(seat));
on!(Philosopher, Verdict, |it, Verdict(eats), cx| {
    if eats {
        it.meals += 1;
        tell(&it.waiter, Fed(it.seat));
    }
    if it.meals == it.n { finish(it.meals) } else { tell(&it.waiter, Hungry(it.seat, address(cx))) }
});

struct Stage {
    items: Items,
    next: Option<To<Stage>>,
}
struct Item(i64);
on!(Stage, Wire<To<Stage>>, |it, Wire(next), _| it.next = Some(next));
on!(Stage, Item, |it, Item(item), _| if let Some(item) = it.items.handle(item) {
    tell(it.next.as_ref().unwrap(), Item(item));
});

actors!(
    Ponger,
    Pinger,
    Hop,
    Counter,
    Worker,
    Tree,
    Mall,
    Chameneo,
    Big,
    Teller,
    Account,
    Waiter,
    Philosopher,
    Stage
);

pub async fn start(workload: String, a: i64, n: i64) {
    match &*workload {
        "pingpong" => {
            let ponger = spawn(0, Ponger);
            tell(&ponger, Serve(spawn(1, Pinger { ponger: ponger.clone(), pongs: 0, n })));
        }
        "ring" => {
            let all: Vec<_> = (0..a).map(|id| spawn(2 * id / a, Hop { id, next: None })).collect();
            (0..all.len()).for_each(|i| tell(&all[i], Wire(all[(i + 1) % all.len()].clone())));
            tell(&all[0], Token(n, 0));
        }
        "counting" => {
            let counter = spawn(1, Counter(0));
            for _ in 0..n {
                share().await;
                tell(&counter, Increment);
            }
            tell(&counter, Report);
        }
        "throughput" | "fairness" => {
            let mut work = Work::Sine;
            if workload == "fairness" {
                work = Work::Flood;
                for (due, idle) in probe_times().zip(std::iter::repeat(spawn(0, Counter(1)))) {
                    spawn_task(probe(due, async move { call!(idle, Total).await.unwrap() }));
                }
            }
            let all: Vec<_> = (0..a).map(|i| spawn(i, Worker(Tally::new(work, n)))).collect();
            for k in 0..n {
                if matches!(work, Work::Sine) {
                    share().await;
                }
                all.iter().for_each(|worker| tell(worker, Job(k)));
            }
        }
        "create" | "trapezoid" => {
            let (count, tally) = Tally::single(&workload, a, n);
            for k in 0..count {
                share().await;
                tell(&spawn(k, Worker(tally)), Job(k));
            }
        }
        "fibonacci" | "skynet" => {
            tell(&spawn(0, Tree::new(None)), Solve(Problem::root(&workload, n)))
        }
        "chameneos" => {
            let mall = spawn(0, Mall { left: n, waiting: None });
            let all: Vec<_> = (0..a)
                .map(|i| spawn(i, Chameneo { mall: mall.clone(), colour: (i % 3) as u8, met: 0 }))
                .collect();
            (0..all.len()).for_each(|i| tell(&mall, Enter((i % 3) as u8, all[i].clone())));
        }
        "big" => {
            let all: Arc<[_]> = (0..a)
                .map(|id| spawn(id, Big { pings: Pings::new(id, n), all: Arc::default() }))
                .collect();
            all.iter().for_each(|one| tell(one, Wire(all.clone())));
            all.iter().for_each(|one| tell(one, Pong(0)));
        }
        "banking" => {
            let teller = spawn(0, Teller { accounts: Arc::default(), open: n });
            tell(
                &teller,
                Begin(
                    (0..a)
                        .map(|id| spawn(id, Account { id, teller: teller.clone(), balance: 0 }))
                        .collect(),
                ),
            );
        }
        "philosophers" => {
            let waiter = spawn(0, Waiter(Forks::new(a)));
            let all: Vec<_> = (0..a)
                .map(|seat| spawn(seat, Philosopher { waiter: waiter.clone(), seat, meals: 0, n }))
                .collect();
            all.iter().for_each(|one| tell(one, Verdict(false)));
        }
        "pipeline" | "pipeline_window" => {
            let all: Vec<_> = (0..3)
                .map(|stage| spawn(stage, Stage { items: Items::new(stage, a, n), next: None }))
                .collect();
            (0..3).for_each(|i| tell(&all[i], Wire(all[(i + 1) % 3].clone())));
            settle().await;
            (0..a.min(n)).for_each(|item| tell(&all[0], Item(item)));
        }
        other => panic!("no workload {other}"),
    }
}
