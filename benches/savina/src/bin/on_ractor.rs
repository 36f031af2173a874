//! ractor, whose mailboxes are unbounded.

use std::sync::Arc;

use ractor::{Actor, ActorProcessingErr, ActorRef as To, RpcReplyPort};
use savina::*;

/// Implements `Actor` for an actor whose arguments are its state.
macro_rules! actor {
    ($name:ident, |$me:pat_param, $state:tt: $State:ty, $message:tt: $Message:ty| $body:expr) => {
        struct $name;
        impl Actor for $name {
            type Msg = $Message;
            type State = $State;
            type Arguments = $State;
            async fn pre_start(
                &self,
                _: To<$Message>,
                state: $State,
            ) -> Result<$State, ActorProcessingErr> {
                Ok(state)
            }
            async fn handle(
                &self,
                $me: To<$Message>,
                $message: $Message,
                $state: &mut $State,
            ) -> Result<(), ActorProcessingErr> {
                $body;
                Ok(())
            }
        }
    };
}

async fn spawn<A: Actor>(actor: A, state: A::Arguments) -> To<A::Msg> {
    Actor::spawn(None, actor, state).await.unwrap().0
}

async fn many<A: Actor>(count: i64, make: impl Fn(i64) -> (A, A::Arguments)) -> Arc<[To<A::Msg>]> {
    let mut all = Vec::new();
    for i in 0..count {
        let (actor, state) = make(i);
        all.push(spawn(actor, state).await);
    }
    all.into()
}

actor!(Ponger, |_, _: (), from: To<()>| from.cast(()).unwrap());
actor!(Pinger, |me, (ponger, pongs, n): (To<To<()>>, i64, i64), _: ()| {
    *pongs += 1;
    if pongs == n { finish(*pongs) } else { ponger.cast(me).unwrap() }
});

enum ToHop {
    Wire(To<ToHop>),
    Token(i64, i64),
}
actor!(Hop, |_, (id, next): (i64, Option<To<ToHop>>), message: ToHop| match message {
    ToHop::Wire(to) => *next = Some(to),
    ToHop::Token(0, sum) => finish(sum),
    ToHop::Token(left, sum) =>
        next.as_ref().unwrap().cast(ToHop::Token(left - 1, sum + *id)).unwrap(),
});

enum ToCounter {
    Increment,
    Report,
    Total(RpcReplyPort<i64>),
}
actor!(Counter, |_, count: i64, message: ToCounter| match message {
    ToCounter::Increment => *count += 1,
    ToCounter::Report => finish(*count),
    ToCounter::Total(reply) => reply.send(*count).unwrap(),
});

actor!(Worker, |me, tally: Tally, k: i64| if tally.handle(k) {
    me.stop(None);
});

enum ToTree {
    Solve(Problem),
    Solved(i64),
}
actor!(Tree, |me, (parent, open, sum): (Option<To<ToTree>>, i64, i64), message: ToTree| {
    match message {
        ToTree::Solve(problem) => match problem.leaf() {
            Some(value) => *sum = value,
            None => {
                for part in problem.parts() {
                    *open += 1;
                    child(me.clone()).await.cast(ToTree::Solve(part)).unwrap();
                }
            }
        },
        ToTree::Solved(value) => (*open, *sum) = (*open - 1, *sum + value),
    }
    if *open == 0 {
        match parent {
            Some(parent) => parent.cast(ToTree::Solved(*sum)).unwrap(),
            None => finish(*sum),
        }
        me.stop(None);
    }
});

/// Boxed, so that the future of a spawn is not part of every actor's task.
fn child(parent: To<ToTree>) -> std::pin::Pin<Box<dyn Future<Output = To<ToTree>> + Send>> {
    Box::pin(spawn(Tree, (Some(parent), 0, 0)))
}

enum ToChameneo {
    Meet(u8, To<ToChameneo>),
    Change(u8),
    Fade,
}
type Enter = (u8, To<ToChameneo>);
actor!(
    Mall,
    |_, (left, waiting): (i64, Option<To<ToChameneo>>), (colour, who): Enter| if *left == 0 {
        who.cast(ToChameneo::Fade).unwrap();
    } else if let Some(first) = waiting.take() {
        *left -= 1;
        first.cast(ToChameneo::Meet(colour, who)).unwrap();
    } else {
        *waiting = Some(who);
    }
);
actor!(Chameneo, |me, (mall, colour, met): (To<Enter>, u8, i64), message: ToChameneo| {
    match message {
        ToChameneo::Meet(theirs, other) => {
            *colour = complement(*colour, theirs);
            other.cast(ToChameneo::Change(*colour)).unwrap();
        }
        ToChameneo::Change(new) => *colour = new,
        ToChameneo::Fade => {
            finish(*met);
            return Ok(());
        }
    }
    *met += 1;
    mall.cast((*colour, me)).unwrap();
});

enum ToBig {
    Wire(Arc<[To<ToBig>]>),
    Ping(usize),
    Pong(usize),
}
actor!(Big, |_, (pings, all): (Pings, Arc<[To<ToBig>]>), message: ToBig| match message {
    ToBig::Wire(to) => *all = to,
    ToBig::Ping(from) => all[from].cast(ToBig::Pong(pings.id)).unwrap(),
    ToBig::Pong(from) => {
        if let Some(to) = pings.on_pong(from, all.len()) {
            all[to].cast(ToBig::Ping(pings.id)).unwrap();
        }
    }
});

enum ToTeller {
    Begin(Arc<[To<ToAccount>]>),
    Done,
}
enum ToAccount {
    Transfer(i64, To<ToAccount>),
    Deposit(i64, RpcReplyPort<()>),
    Report,
}
actor!(
    Teller,
    |_, (accounts, open): (Arc<[To<ToAccount>]>, i64), message: ToTeller| match message {
        ToTeller::Begin(all) => {
            for (from, to, amount) in transfers(all.len(), *open) {
                all[from].cast(ToAccount::Transfer(amount, all[to].clone())).unwrap();
            }
            *accounts = all;
        }
        ToTeller::Done => {
            *open -= 1;
            if *open == 0 {
                accounts.iter().for_each(|account| account.cast(ToAccount::Report).unwrap());
            }
        }
    }
);
actor!(Account, |_, (id, teller, balance): (i64, To<ToTeller>, i64), message: ToAccount| {
    match message {
        ToAccount::Transfer(amount, to) => {
            *balance -= amount;
            to.call(|reply| ToAccount::Deposit(amount, reply), None).await.unwrap().unwrap();
            teller.cast(ToTeller::Done).unwrap();
        }
        ToAccount::Deposit(amount, reply) => {
            *balance += amount;
            reply.send(()).unwrap();
        }
        ToAccount::Report => finish(*id * *balance),
    }
});

enum ToWaiter {
    Hungry(i64, To<bool>),
    Done(i64),
}
actor!(Waiter, |_, forks: Forks, message: ToWaiter| match message {
    ToWaiter::Hungry(seat, who) => who.cast(forks.take(seat)).unwrap(),
    ToWaiter::Done(seat) => forks.put_down(seat),
});
actor!(Philosopher, |me, (waiter, seat, meals, n): (To<ToWaiter>, i64, i64, i64), eats: bool| {
    if eats {
        *meals += 1;
        waiter.cast(ToWaiter::Done(*seat)).unwrap();
    }
    if meals == n { finish(*meals) } else { waiter.cast(ToWaiter::Hungry(*seat, me)).unwrap() }
});

enum ToStage {
    Wire(To<ToStage>),
    Item(i64),
}
actor!(Stage, |_, (items, next): (Items, Option<To<ToStage>>), message: ToStage| match message {
    ToStage::Wire(to) => *next = Some(to),
    ToStage::Item(item) => {
        if let Some(item) = items.handle(item) {
            next.as_ref().unwrap().cast(ToStage::Item(item)).unwrap();
        }
    }
});

async fn start(workload: String, a: i64, n: i64) {
    match &*workload {
        "pingpong" => {
            let ponger = spawn(Ponger, ()).await;
            ponger.cast(spawn(Pinger, (ponger.clone(), 0, n)).await).unwrap();
        }
        "ring" => {
            let all = many(a, |id| (Hop, (id, None))).await;
            (0..all.len())
                .for_each(|i| all[i].cast(ToHop::Wire(all[(i + 1) % all.len()].clone())).unwrap());
            all[0].cast(ToHop::Token(n, 0)).unwrap();
        }
        "counting" => {
            let counter = spawn(Counter, 0).await;
            for _ in 0..n {
                share().await;
                counter.cast(ToCounter::Increment).unwrap();
            }
            counter.cast(ToCounter::Report).unwrap();
        }
        "throughput" | "fairness" => {
            let mut work = Work::Sine;
            if workload == "fairness" {
                work = Work::Flood;
                let idle = spawn(Counter, 1).await;
                for (due, idle) in probe_times().zip(std::iter::repeat(idle)) {
                    tokio::spawn(probe(due, async move {
                        idle.call(ToCounter::Total, None).await.unwrap().unwrap()
                    }));
                }
            }
            let all = many(a, |_| (Worker, Tally::new(work, n))).await;
            for k in 0..n {
                if matches!(work, Work::Sine) {
                    share().await;
                }
                all.iter().for_each(|worker| worker.cast(k).unwrap());
            }
        }
        "create" | "trapezoid" => {
            let (count, tally) = Tally::single(&workload, a, n);
            for k in 0..count {
                share().await;
                spawn(Worker, tally).await.cast(k).unwrap();
            }
        }
        "fibonacci" | "skynet" => spawn(Tree, (None, 0, 0))
            .await
            .cast(ToTree::Solve(Problem::root(&workload, n)))
            .unwrap(),
        "chameneos" => {
            let mall = spawn(Mall, (n, None)).await;
            let all = many(a, |i| (Chameneo, (mall.clone(), (i % 3) as u8, 0))).await;
            (0..all.len()).for_each(|i| mall.cast(((i % 3) as u8, all[i].clone())).unwrap());
        }
        "big" => {
            let all = many(a, |id| (Big, (Pings::new(id, n), Arc::default()))).await;
            all.iter().for_each(|one| one.cast(ToBig::Wire(all.clone())).unwrap());
            all.iter().for_each(|one| one.cast(ToBig::Pong(0)).unwrap());
        }
        "banking" => {
            let teller = spawn(Teller, (Arc::default(), n)).await;
            teller
                .cast(ToTeller::Begin(many(a, |id| (Account, (id, teller.clone(), 0))).await))
                .unwrap();
        }
        "philosophers" => {
            let waiter = spawn(Waiter, Forks::new(a)).await;
            let all = many(a, |seat| (Philosopher, (waiter.clone(), seat, 0, n))).await;
            all.iter().for_each(|one| one.cast(false).unwrap());
        }
        "pipeline" | "pipeline_window" => {
            let all = many(3, |stage| (Stage, (Items::new(stage, a, n), None))).await;
            (0..3).for_each(|i| all[i].cast(ToStage::Wire(all[(i + 1) % 3].clone())).unwrap());
            settle().await;
            (0..a.min(n)).for_each(|item| all[0].cast(ToStage::Item(item)).unwrap());
        }
        other => panic!("no workload {other}"),
    }
}

fn main() {
    on_workers(measure(start));
}
