//! The counterparts in actix of the workloads of `features_on_starlings`.

use std::time::Duration;

use actix::prelude::*;
use savina::*;
use tokio::sync::mpsc;

/// Starlings lets this many items wait for a reader.
const ITEMS_MAX: usize = 16;

/// Implements `Message` and `Handler`.
macro_rules! on {
    ($A:ty, $M:ty => $R:ty, |$it:pat_param, $message:pat_param, $cx:pat_param| $body:expr) => {
        impl Message for $M {
            type Result = $R;
        }
        impl Handler<$M> for $A {
            type Result = MessageResult<$M>;
            fn handle(&mut self, $message: $M, $cx: &mut Context<Self>) -> Self::Result {
                let $it = self;
                MessageResult($body)
            }
        }
    };
}

struct Partner;
struct One;
struct Ones(i64);

impl Actor for Partner {
    type Context = Context<Self>;
}
on!(Partner, One => i64, |_, _, _| 1);
on!(Partner, Ones => mpsc::Receiver<i64>, |it, Ones(count), cx| {
    let (out, ones) = mpsc::channel(ITEMS_MAX);
    let sending = async move {
        for _ in 0..count {
            out.send(1).await.unwrap();
        }
    };
    // `cx.wait` would hold the reply up.
    cx.spawn(sending.into_actor(it));
    ones
});

/// actix has no monitors, so a session reports its own exit.
struct Session(Addr<User>);
struct Request {
    is_last: bool,
}

impl Actor for Session {
    type Context = Context<Self>;
    fn started(&mut self, cx: &mut Context<Self>) {
        cx.run_later(Duration::from_secs(600), |_, _| {});
    }
    fn stopped(&mut self, _: &mut Context<Self>) {
        self.0.do_send(Closed);
    }
}
on!(Session, Request => (), |_, request, cx| if request.is_last {
    cx.stop();
});

struct User(Progress);
struct Begin(&'static str, Option<Addr<Partner>>);
struct TaskDone(i64);
struct Closed;

impl Actor for User {
    type Context = Context<Self>;
}

impl User {
    fn then(&self, partner: Addr<Partner>, cx: &mut Context<Self>) {
        cx.spawn(partner.send(One).into_actor(self).map(|one, it, cx| {
            if it.0.add(one.unwrap()) {
                it.then(partner, cx);
            }
        }));
    }

    fn task(cx: &Context<Self>) {
        let me = cx.address();
        actix::spawn(async move { me.do_send(TaskDone(1)) });
    }

    fn session(&self, cx: &mut Context<Self>) {
        let session = Session(cx.address()).start();
        let requests = async move {
            for number in 1..=SESSION_CALLS {
                session.send(Request { is_last: number == SESSION_CALLS }).await.unwrap();
            }
        };
        cx.wait(requests.into_actor(self));
    }
}

impl StreamHandler<i64> for User {
    fn handle(&mut self, one: i64, _: &mut Context<Self>) {
        self.0.add(one);
    }
}
on!(User, TaskDone => (), |it, TaskDone(one), cx| if it.0.add(one) {
    User::task(cx);
});
on!(User, Closed => (), |it, _, cx| if it.0.add(1) {
    it.session(cx);
});
on!(User, Begin => (), |it, Begin(workload, partner), cx| {
    let mut progress = it.0;
    match workload {
        "calls" => {
            let partner = partner.unwrap();
            let calls = async move { while progress.add(partner.send(One).await.unwrap()) {} };
            cx.wait(calls.into_actor(it));
        }
        "interface" => {
            let partner: Recipient<One> = partner.unwrap().recipient();
            let calls = async move { while progress.add(partner.send(One).await.unwrap()) {} };
            cx.wait(calls.into_actor(it));
        }
        "replies" => {
            let partner = partner.unwrap();
            let reading = async move {
                let mut ones = partner.send(Ones(progress.left())).await.unwrap();
                while progress.add(ones.recv().await.unwrap()) {}
            };
            cx.wait(reading.into_actor(it));
        }
        "then" => it.then(partner.unwrap(), cx),
        "task" => User::task(cx),
        "stream" => _ = cx.add_stream(ones(progress.left())),
        "sessions" => it.session(cx),
        other => panic!("no workload {other}"),
    }
});

async fn start(workload: String, a: i64, n: i64) {
    let has_partners = ["calls", "interface", "replies", "then"].contains(&&*workload);
    let mut pairs = Vec::new();
    for _ in 0..a {
        share().await;
        pairs.push((User(Progress::new(n / a)).start(), has_partners.then(|| Partner.start())));
    }

    // An actor would stop with its last address.
    let workload = &*workload.leak();
    for (user, partner) in pairs.leak() {
        user.do_send(Begin(workload, partner.clone()));
    }
}

fn main() {
    System::new().block_on(async { actix::spawn(measure(start)).await.unwrap() });
}
