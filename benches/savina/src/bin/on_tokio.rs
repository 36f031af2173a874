//! The baseline: one task and one unbounded channel for each actor.

use std::sync::Arc;

use savina::*;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender as To, unbounded_channel};
use tokio::sync::oneshot;

fn spawn<M, F: Future<Output = ()> + Send + 'static>(
    body: impl FnOnce(&To<M>, UnboundedReceiver<M>) -> F,
) -> To<M> {
    let (me, mailbox) = unbounded_channel();
    tokio::spawn(body(&me, mailbox));
    me
}

/// Spawns a task that passes each message to `handle`, with its own address.
fn serve<M: Send + 'static>(mut handle: impl FnMut(&To<M>, M) + Send + 'static) -> To<M> {
    spawn(|me, mut mailbox| {
        let me = me.clone();
        async move {
            while let Some(message) = mailbox.recv().await {
                handle(&me, message);
            }
        }
    })
}

/// Spawns tasks that all have each other's addresses.
fn serve_all<M: Send + 'static, H: FnMut(&[To<M>], M) + Send + 'static>(
    count: i64,
    make: impl Fn(i64) -> H,
) -> Arc<[To<M>]> {
    let (all, mailboxes): (Vec<_>, Vec<_>) = (0..count).map(|_| unbounded_channel()).unzip();
    let all: Arc<[_]> = all.into();
    for (id, mut mailbox) in (0..).zip(mailboxes) {
        let (all, mut handle) = (all.clone(), make(id));
        tokio::spawn(async move {
            while let Some(message) = mailbox.recv().await {
                handle(&all, message);
            }
        });
    }
    all
}

enum Counter {
    Increment,
    Report,
    Total(oneshot::Sender<i64>),
}

fn counter(mut count: i64) -> To<Counter> {
    serve(move |_, message| match message {
        Counter::Increment => count += 1,
        Counter::Report => finish(count),
        Counter::Total(reply) => reply.send(count).unwrap(),
    })
}

fn worker(mut tally: Tally) -> To<i64> {
    spawn(|_, mut mailbox| async move { while !tally.handle(mailbox.recv().await.unwrap()) {} })
}

enum Tree {
    Solve(Problem),
    Solved(i64),
}

fn tree(parent: Option<To<Tree>>) -> To<Tree> {
    spawn(|me, mut mailbox| {
        let me = me.clone();
        async move {
            let Some(Tree::Solve(problem)) = mailbox.recv().await else { panic!() };
            let mut sum = problem.leaf().unwrap_or(0);
            if problem.leaf().is_none() {
                problem
                    .parts()
                    .for_each(|part| tree(Some(me.clone())).send(Tree::Solve(part)).unwrap());
                for _ in problem.parts() {
                    let Some(Tree::Solved(value)) = mailbox.recv().await else { panic!() };
                    sum += value;
                }
            }
            match parent {
                Some(parent) => parent.send(Tree::Solved(sum)).unwrap(),
                None => finish(sum),
            }
        }
    })
}

enum Chameneo {
    Meet(u8, To<Chameneo>),
    Change(u8),
    Fade,
}

fn chameneo(mall: To<(u8, To<Chameneo>)>, mut colour: u8) -> To<Chameneo> {
    let mut met = 0;
    serve(move |me, message| {
        match message {
            Chameneo::Meet(theirs, other) => {
                colour = complement(colour, theirs);
                other.send(Chameneo::Change(colour)).unwrap();
            }
            Chameneo::Change(new) => colour = new,
            Chameneo::Fade => return finish(met),
        }
        met += 1;
        mall.send((colour, me.clone())).unwrap();
    })
}

enum Big {
    Ping(usize),
    Pong(usize),
}

enum Account {
    Transfer(i64, To<Account>),
    Deposit(i64, oneshot::Sender<()>),
    Report,
}

fn account(id: i64, teller: To<()>) -> To<Account> {
    spawn(|_, mut mailbox| async move {
        let mut balance = 0;
        while let Some(message) = mailbox.recv().await {
            match message {
                Account::Transfer(amount, to) => {
                    balance -= amount;
                    let (reply, answer) = oneshot::channel();
                    to.send(Account::Deposit(amount, reply)).unwrap();
                    answer.await.unwrap();
                    teller.send(()).unwrap();
                }
                Account::Deposit(amount, reply) => {
                    balance += amount;
                    reply.send(()).unwrap();
                }
                Account::Report => finish(id * balance),
            }
        }
    })
}

enum Waiter {
    Hungry(i64, To<bool>),
    Done(i64),
}

fn philosopher(waiter: To<Waiter>, seat: i64, n: i64) -> To<bool> {
    let mut meals = 0;
    serve(move |me, eats| {
        if eats {
            meals += 1;
            waiter.send(Waiter::Done(seat)).unwrap();
        }
        if meals == n {
            finish(meals)
        } else {
            waiter.send(Waiter::Hungry(seat, me.clone())).unwrap()
        }
    })
}

async fn start(workload: String, a: i64, n: i64) {
    match &*workload {
        "pingpong" => {
            let ponger = serve(|_, from: To<()>| from.send(()).unwrap());
            let (first, mut pongs) = (ponger.clone(), 0);
            let pinger = serve(move |me, ()| {
                pongs += 1;
                if pongs == n { finish(pongs) } else { ponger.send(me.clone()).unwrap() }
            });
            first.send(pinger).unwrap();
        }
        "ring" => {
            let all = serve_all(a, |id| {
                let next = ((id + 1) % a) as usize;
                move |all: &[To<_>], (left, sum): (i64, i64)| {
                    if left == 0 {
                        finish(sum)
                    } else {
                        all[next].send((left - 1, sum + id)).unwrap()
                    }
                }
            });
            all[0].send((n, 0)).unwrap();
        }
        "counting" => {
            let counter = counter(0);
            for _ in 0..n {
                share().await;
                counter.send(Counter::Increment).unwrap();
            }
            counter.send(Counter::Report).unwrap();
        }
        "throughput" | "fairness" => {
            let mut work = Work::Sine;
            if workload == "fairness" {
                work = Work::Flood;
                for (due, idle) in probe_times().zip(std::iter::repeat(counter(1))) {
                    tokio::spawn(probe(due, async move {
                        let (reply, answer) = oneshot::channel();
                        idle.send(Counter::Total(reply)).unwrap();
                        answer.await.unwrap()
                    }));
                }
            }
            let all: Vec<_> = (0..a).map(|_| worker(Tally::new(work, n))).collect();
            for k in 0..n {
                if matches!(work, Work::Sine) {
                    share().await;
                }
                all.iter().for_each(|worker| worker.send(k).unwrap());
            }
        }
        "create" | "trapezoid" => {
            let (count, tally) = Tally::single(&workload, a, n);
            for k in 0..count {
                share().await;
                worker(tally).send(k).unwrap();
            }
        }
        "fibonacci" | "skynet" => {
            tree(None).send(Tree::Solve(Problem::root(&workload, n))).unwrap()
        }
        "chameneos" => {
            let (mut left, mut waiting) = (n, None::<To<Chameneo>>);
            let mall = serve(move |_, (colour, who): (u8, To<Chameneo>)| {
                if left == 0 {
                    who.send(Chameneo::Fade).unwrap();
                } else if let Some(first) = waiting.take() {
                    left -= 1;
                    first.send(Chameneo::Meet(colour, who)).unwrap();
                } else {
                    waiting = Some(who);
                }
            });
            let all: Vec<_> = (0..a).map(|i| chameneo(mall.clone(), (i % 3) as u8)).collect();
            (0..all.len()).for_each(|i| mall.send(((i % 3) as u8, all[i].clone())).unwrap());
        }
        "big" => {
            let all = serve_all(a, |id| {
                let mut pings = Pings::new(id, n);
                move |all: &[To<Big>], message| match message {
                    Big::Ping(from) => all[from].send(Big::Pong(pings.id)).unwrap(),
                    Big::Pong(from) => {
                        if let Some(to) = pings.on_pong(from, all.len()) {
                            all[to].send(Big::Ping(pings.id)).unwrap();
                        }
                    }
                }
            });
            all.iter().for_each(|one| one.send(Big::Pong(0)).unwrap());
        }
        "banking" => {
            let (teller, mut mailbox) = unbounded_channel();
            let all: Vec<_> = (0..a).map(|id| account(id, teller.clone())).collect();
            for (from, to, amount) in transfers(all.len(), n) {
                all[from].send(Account::Transfer(amount, all[to].clone())).unwrap();
            }
            for _ in 0..n {
                mailbox.recv().await.unwrap();
            }
            all.iter().for_each(|account| account.send(Account::Report).unwrap());
        }
        "philosophers" => {
            let mut forks = Forks::new(a);
            let waiter = serve(move |_, message| match message {
                Waiter::Hungry(seat, who) => who.send(forks.take(seat)).unwrap(),
                Waiter::Done(seat) => forks.put_down(seat),
            });
            let all: Vec<_> = (0..a).map(|seat| philosopher(waiter.clone(), seat, n)).collect();
            all.iter().for_each(|one| one.send(false).unwrap());
        }
        "pipeline" | "pipeline_window" => {
            let all = serve_all(3, |stage| {
                let mut items = Items::new(stage, a, n);
                move |all: &[To<i64>], item| {
                    if let Some(item) = items.handle(item) {
                        all[(stage as usize + 1) % 3].send(item).unwrap();
                    }
                }
            });
            settle().await;
            (0..a.min(n)).for_each(|item| all[0].send(item).unwrap());
        }
        other => panic!("no workload {other}"),
    }
}

fn main() {
    on_workers(measure(start));
}
