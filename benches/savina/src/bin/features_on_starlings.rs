//! Single features of Starlings. Each of `A` actors uses one feature `N / A` times, one use after another.

use std::time::Duration;

use savina::*;
use starlings::actors::{Items, SendItemError};
use starlings::prelude::*;
use starlings::timers::TaskDone;

/// With 100,000 actors, a call waits for all the others. No peer has a default timeout.
const PATIENCE: Duration = Duration::from_secs(600);

#[actor]
trait Source {
    #[call]
    fn unit(&self) -> i64;
}

struct Partner;

#[actor(implements(Source))]
impl Partner {
    fn init() -> Self {
        Self
    }
    #[call]
    fn one(&self) -> i64 {
        1
    }
    #[call(stream)]
    async fn ones(&self, count: i64, out: &Items<i64>) -> Result<(), SendItemError> {
        for _ in 0..count {
            out.send(1).await?;
        }
        Ok(())
    }
    #[cast]
    fn quit(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }
}

#[actor]
impl Source for Partner {
    fn unit(&self) -> i64 {
        1
    }
}

#[derive(Debug)]
struct Expired;

struct Session;

#[actor]
impl Session {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.send_after(PATIENCE, Expired);
        Self
    }
    #[call]
    fn request(&self, is_last: bool, cx: &mut Cx<Self>) {
        if is_last {
            cx.stop(ExitReason::Normal);
        }
    }
}

/// What a [`User`] does before it is told of an exit.
#[derive(Clone, Copy)]
enum Visit {
    Monitor,
    Link,
    Session,
}

struct User {
    progress: Progress,
    is_open: bool,
    visit: Visit,
}

#[actor]
impl User {
    fn init(progress: Progress) -> Self {
        Self { progress, is_open: false, visit: Visit::Monitor }
    }
    #[cast]
    async fn calls(&mut self, partner: Pid<Partner>) {
        while self.progress.add(partner.one().timeout(PATIENCE).await.unwrap()) {}
    }
    #[cast]
    async fn interface(&mut self, partner: Ref<dyn Source>) {
        while self.progress.add(partner.unit().timeout(PATIENCE).await.unwrap()) {}
    }
    #[cast]
    async fn replies(&mut self, partner: Pid<Partner>) {
        let mut ones = partner.ones(self.progress.left()).timeout(PATIENCE).await.unwrap();
        while self.progress.add(ones.next().await.unwrap().unwrap()) {}
    }
    #[cast]
    fn then(&mut self, partner: Pid<Partner>, cx: &mut Cx<Self>) {
        cx.then(partner.one().timeout(PATIENCE), |this, one, cx| {
            if this.progress.add(one.unwrap()) {
                this.then(partner, cx);
            }
            Ok(())
        });
    }
    #[cast]
    fn task(&self, cx: &mut Cx<Self>) {
        cx.task(async { 1_i64 });
    }
    #[info]
    fn task_done(&mut self, done: TaskDone<i64>, cx: &mut Cx<Self>) {
        if self.progress.add(done.result.unwrap()) {
            self.task(cx);
        }
    }
    #[cast]
    fn stream(&self, cx: &mut Cx<Self>) {
        cx.stream(ones(self.progress.left()));
    }
    #[info]
    fn item(&mut self, one: i64) {
        self.progress.add(one);
    }
    #[info]
    fn stream_ended(&self, _: TaskDone<()>) {}
    #[cast]
    fn guards(&self, cx: &mut Cx<Self>) {
        let me = cx.pid();
        me.enter().unwrap();
        me.open().unwrap();
    }
    fn is_open(&self) -> bool {
        self.is_open
    }
    #[cast]
    fn open(&mut self) {
        self.is_open = true;
    }
    #[cast(when = is_open)]
    fn enter(&mut self, cx: &mut Cx<Self>) {
        self.is_open = false;
        if self.progress.add(1) {
            self.guards(cx);
        }
    }
    #[cast]
    async fn visits(&mut self, visit: Visit, cx: &mut Cx<Self>) {
        self.visit = visit;
        cx.trap_exits(true);
        self.visit_once(cx).await;
    }
    #[info]
    async fn down(&mut self, _: Down, cx: &mut Cx<Self>) {
        if self.progress.add(1) {
            self.visit_once(cx).await;
        }
    }
    #[info]
    async fn exit(&mut self, _: Exit, cx: &mut Cx<Self>) {
        if self.progress.add(1) {
            self.visit_once(cx).await;
        }
    }
    async fn visit_once(&self, cx: &mut Cx<Self>) {
        match self.visit {
            Visit::Monitor => {
                let partner = cx.spawn::<Partner>(()).await.unwrap();
                cx.monitor(&partner);
                partner.quit().unwrap();
            }
            Visit::Link => cx.spawn::<Partner>(()).linked().await.unwrap().quit().unwrap(),
            Visit::Session => {
                let session = cx.spawn::<Session>(()).await.unwrap();
                cx.monitor(&session);
                for number in 1..=SESSION_CALLS {
                    session.request(number == SESSION_CALLS).timeout(PATIENCE).await.unwrap();
                }
            }
        }
    }
}

async fn start(node: &Node, workload: String, a: i64, n: i64) {
    let has_partners = ["calls", "interface", "replies", "then"].contains(&&*workload);
    let (mut users, mut partners) = (Vec::new(), Vec::new());
    for _ in 0..a {
        users.push(node.spawn::<User>(Progress::new(n / a)).await.unwrap());
        if has_partners {
            partners.push(node.spawn::<Partner>(()).await.unwrap());
        }
    }

    let mut partner = || partners.pop().unwrap();
    for user in users {
        let sent = match &*workload {
            "calls" => user.calls(partner()),
            "interface" => user.interface(Ref::to(partner())),
            "replies" => user.replies(partner()),
            "then" => user.then(partner()),
            "task" => user.task(),
            "stream" => user.stream(),
            "guards" => user.guards(),
            "monitors" => user.visits(Visit::Monitor),
            "links" => user.visits(Visit::Link),
            "sessions" => user.visits(Visit::Session),
            other => panic!("no workload {other}"),
        };
        sent.unwrap();
    }
}

fn main() {
    on_workers(async {
        let node = Node::builder("savina@localhost").start().await.unwrap();
        let node = &node;
        measure(|workload, a, n| start(node, workload, a, n)).await;
    });
}
