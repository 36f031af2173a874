//! Where the closures of `cx.then` and `cx.then_ahead` run among an actor's messages and events.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings::prelude::*;
use starlings_fixtures::world::{cluster, simulate_races};
use starlings_fixtures::{DEADLINE, alone, ms, secs, supervise};
use tokio::time::{Instant, sleep};

/// The labels of the handlers and closures that have run, in order.
type Log = Arc<Mutex<Vec<String>>>;

fn lines(log: &Log) -> String {
    log.lock().join(" ")
}

#[derive(Debug)]
struct Tick;

/// Each message takes 1 ms, unless its handler says otherwise.
struct Report {
    log: Log,
    is_open: bool,
}

impl Report {
    fn note(&self, label: &str) {
        self.log.lock().push(label.to_owned());
    }

    async fn work(&self, label: &str) {
        sleep(ms(1)).await;
        self.note(label);
    }
}

#[actor(name = "order.report", spawnable = false)]
impl Report {
    fn init(log: Log) -> Self {
        Self { log, is_open: false }
    }

    #[cast]
    async fn row(&self, label: String) {
        self.work(&label).await;
    }

    #[call]
    async fn query(&self, label: String) {
        self.work(&label).await;
    }

    #[info]
    fn tick(&self, _tick: Tick) {
        self.note("tick");
    }

    #[call]
    fn tick_after(&self, millis: u64, cx: &mut Cx<Self>) {
        cx.send_after(ms(millis), Tick);
    }

    #[cast]
    async fn pause(&self, millis: u64) {
        sleep(ms(millis)).await;
    }

    fn is_open(&self) -> bool {
        self.is_open
    }

    #[cast(when = is_open)]
    fn guarded_row(&self) {
        self.note("guarded");
    }

    #[cast]
    fn open(&mut self) {
        self.is_open = true;
    }

    /// A closure whose label is `open` satisfies the guard.
    #[call]
    fn then_after(&self, millis: u64, label: String, cx: &mut Cx<Self>) {
        cx.then(sleep(ms(millis)), move |report, (), _| {
            report.is_open |= label == "open";
            report.note(&label);
            Ok(())
        });
    }

    #[call]
    fn ahead_after(&self, millis: u64, cx: &mut Cx<Self>) {
        cx.then_ahead(sleep(ms(millis)), |report, (), _| {
            report.note("ahead");
            Ok(())
        });
    }

    #[call]
    fn build(&self, scanner: Pid<Scanner>, reply: Reply<usize>, cx: &mut Cx<Self>) {
        let me = cx.pid();
        cx.then(async move { scanner.scan(me).await }, |report, scanned, _| {
            scanned?;
            reply.send(report.log.lock().len());
            Ok(())
        });
    }

    #[call]
    fn build_alone(&self, reply: Reply<usize>, cx: &mut Cx<Self>) {
        let me = cx.pid();
        cx.then(async move { send_rows(&me) }, |report, (), _| {
            reply.send(report.log.lock().len());
            Ok(())
        });
    }

    #[call]
    async fn fetch(&self, reply: Reply<()>, cx: &mut Cx<Self>) {
        sleep(ms(1)).await;
        cx.then(sleep(ms(10)), |_, (), _| {
            reply.send(());
            Ok(())
        });
    }

    #[call]
    fn refresh(&self, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.then_ahead(sleep(ms(100)), |report, (), _| {
            report.note("refreshed");
            reply.send(());
            Ok(())
        });
    }

    #[cast]
    fn begin_chain(&self, is_ahead: bool, cx: &mut Cx<Self>) {
        continue_for_ever(is_ahead, cx);
    }

    #[call]
    fn ping(&self) {}

    #[cast]
    fn fail(&self) -> Result<(), String> {
        Err("a bad document".to_owned())
    }

    #[cast]
    fn rest(&self, cx: &mut Cx<Self>) {
        cx.passivate();
    }
}

fn continue_for_ever(is_ahead: bool, cx: &mut Cx<Report>) {
    let resume = move |_: &mut Report, (), cx: &mut Cx<Report>| {
        continue_for_ever(is_ahead, cx);
        Ok(())
    };
    if is_ahead {
        cx.then_ahead(async {}, resume);
    } else {
        cx.then(async {}, resume);
    }
}

const ROWS: usize = 100;

fn send_rows(to: &Pid<Report>) {
    for row in 0..ROWS {
        to.row(row.to_string()).unwrap();
    }
}

struct Scanner;

#[actor(name = "order.scanner")]
impl Scanner {
    fn init() -> Self {
        Self
    }

    #[call]
    fn scan(&self, to: Pid<Report>) {
        send_rows(&to);
    }
}

async fn report() -> (Node, Pid<Report>, Log) {
    let (node, log) = (alone().await, Log::default());
    let report = node.spawn::<Report>(Arc::clone(&log)).await.unwrap();
    (node, report, log)
}

// promise: then.order
#[test]
fn a_closure_sees_the_casts_that_were_sent_before_its_reply() {
    simulate_races(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        for home in [&a, &b] {
            let scanner = a.pid::<Scanner>(home.spawn::<Scanner>(()).await.unwrap().any());
            let report = a.spawn::<Report>(Log::default()).await.unwrap();
            assert_eq!(b.pid::<Report>(report.any()).build(scanner).await, Ok(ROWS));
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_closure_sees_the_casts_of_its_own_future() {
    let (_node, report, _) = report().await;
    assert_eq!(report.build_alone().await, Ok(ROWS));
}

/// The letters of a script are sent to a busy actor, 2 ms apart: `c` is a call, `r` a cast, `t` a timer's event, and `T` the end of
/// a future. The actor takes the items before `|` as one batch, and is busy again while the others arrive.
async fn run_script(script: &str) -> String {
    let (_node, report, log) = report().await;
    for (step, letter) in (0..).zip(script.chars()) {
        match letter {
            't' => report.tick_after(12 + 2 * step).await.unwrap(),
            'T' => report.then_after(12 + 2 * step, "T".to_owned()).await.unwrap(),
            _ => {}
        }
    }

    let first_batch_len = script.find('|').unwrap_or(0) as u64;
    report.pause(11 + 2 * first_batch_len).unwrap();
    sleep(ms(5)).await;
    report.pause(100).unwrap();
    sleep(ms(6)).await;

    let mut calls = Vec::new();
    for letter in script.chars() {
        match letter {
            'c' => calls.push(report.query("c".to_owned()).send()),
            'r' => report.row("r".to_owned()).unwrap(),
            _ => {}
        }
        sleep(ms(2)).await;
    }
    sleep(secs(1)).await;
    log.lock().concat().replace("tick", "t")
}

/// Moves each closure ahead of the calls that directly precede it.
fn expected_order(script: &str) -> String {
    let mut order = String::new();
    for letter in script.chars().filter(|letter| *letter != '|') {
        let at = if letter == 'T' { order.trim_end_matches('c').len() } else { order.len() };
        order.insert(at, letter);
    }
    order
}

// promise: then.order: A closure of `cx.then` runs after the last cast or event that was queued when its future finished, and
// after everything ahead of that. It overtakes only the calls behind that point.
#[tokio::test(start_paused = true)]
async fn a_closure_overtakes_exactly_the_calls_behind_the_last_cast_or_event() {
    assert_eq!(expected_order("crc|cTcrcT"), "crTcccrTc");

    let mut scripts = vec![String::new()];
    for _ in 0..4 {
        let longer = scripts
            .iter()
            .flat_map(|script| "crtT".chars().map(move |last| format!("{script}{last}")));
        scripts = longer.collect();
    }

    for script in scripts {
        for split in [0, 2] {
            let script = format!("{}|{}T", &script[..split], &script[split..]);
            assert_eq!(run_script(&script).await, expected_order(&script), "{script}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn closures_keep_their_order_and_those_of_then_ahead_overtake_everything() {
    let (_node, report, log) = report().await;
    report.then_after(20, "second".to_owned()).await.unwrap();
    report.then_after(10, "first".to_owned()).await.unwrap();
    report.ahead_after(30).await.unwrap();
    report.tick_after(5).await.unwrap();
    report.pause(100).unwrap();
    report.row("row".to_owned()).unwrap();

    sleep(secs(1)).await;
    assert_eq!(lines(&log), "ahead row tick first second");
}

#[tokio::test(start_paused = true)]
async fn a_postponed_cast_precedes_a_closure_as_soon_as_its_guard_holds() {
    for is_opened_by_cast in [true, false] {
        let (_node, report, log) = report().await;
        report.then_after(10, "open".to_owned()).await.unwrap();
        report.then_after(20, "last".to_owned()).await.unwrap();
        report.guarded_row().unwrap();
        report.pause(100).unwrap();
        if is_opened_by_cast {
            report.open().unwrap();
        }

        sleep(secs(1)).await;
        let expected = if is_opened_by_cast { "guarded open last" } else { "open guarded last" };
        assert_eq!(lines(&log), expected);
    }
}

#[test]
fn an_actor_that_is_overloaded_with_calls_finishes_those_that_it_has_begun() {
    simulate_races(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        for caller in [&a, &b] {
            let report = a.spawn::<Report>(Log::default()).await.unwrap();
            let report = caller.pid::<Report>(report.any());

            // Beginning all these calls would take 2 s.
            let began = Instant::now();
            let calls: Vec<_> = (0..2000).map(|_| report.fetch().send()).collect();
            for (number, call) in (0..500).zip(calls) {
                call.await.unwrap();
                assert!(began.elapsed() < ms(number + 100), "call {number}: {:?}", began.elapsed());
            }
        }
    });
}

struct Gauge(Log);

#[actor(capacity = 4, overflow = DropOldest)]
impl Gauge {
    fn init(log: Log) -> Self {
        Self(log)
    }

    #[cast]
    fn set(&self) {
        self.0.lock().push("set".to_owned());
    }

    #[call]
    async fn wait(&self, millis: u64) {
        sleep(ms(millis)).await;
    }

    #[call]
    fn then_after(&self, millis: u64, cx: &mut Cx<Self>) {
        cx.then(sleep(ms(millis)), |gauge, (), _| {
            gauge.0.lock().push("closure".to_owned());
            Ok(())
        });
    }
}

/// For the first closure, the actor reads ahead over queued calls. These are then dropped, so a cast moves to their position.
#[tokio::test(start_paused = true)]
async fn dropping_the_oldest_messages_lets_no_closure_overtake_a_cast() {
    let (node, log) = (alone().await, Log::default());
    let gauge = node.spawn::<Gauge>(Arc::clone(&log)).await.unwrap();
    gauge.then_after(10).await.unwrap();
    gauge.then_after(150).await.unwrap();
    let mut calls = vec![gauge.wait(100).send(), gauge.wait(100).send()];
    sleep(ms(5)).await;
    calls.extend((0..3).map(|_| gauge.wait(1).send()));

    sleep(ms(115)).await;
    for _ in 0..4 {
        gauge.set().unwrap();
    }
    sleep(secs(1)).await;
    assert_eq!(lines(&log), "closure set set set set closure");
}

#[tokio::test(start_paused = true)]
async fn a_stop_a_move_and_a_passivation_run_the_closures_that_wait_behind_casts() {
    for cause in ["stop", "drain", "handoff", "passivate"] {
        let (node, log) = (alone().await, Log::default());
        let shared = Arc::clone(&log);
        let kind = Keyed::<Report>::by(move |_| Arc::clone(&shared)).into_child("reports");
        let top = Supervisor::one_for_one().child(kind).start(&node).await.unwrap();
        let report = node.keyed::<Report>("reports").get("a").pid().await.unwrap();
        let down = node.monitor(&report);

        report.then_after(10, "kept".to_owned()).await.unwrap();
        report.ahead_after(500).await.unwrap();
        report.pause(50).unwrap();
        if cause == "passivate" {
            report.rest().unwrap();
        }
        send_rows(&report);
        sleep(ms(20)).await;

        match cause {
            "stop" => node.stop(&report, ExitReason::Shutdown),
            "drain" => _ = node.drain(&report, secs(5)).await,
            "handoff" => node.stop(&top, ExitReason::Shutdown),
            _ => {}
        }
        down.await;

        let log = log.lock();
        let kept_at = log.iter().position(|label| label == "kept").unwrap();
        assert!(log.iter().any(|label| label == "ahead"), "{cause}");
        assert!(cause != "drain" || kept_at == ROWS, "{log:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn then_ahead_answers_its_call_while_a_producer_keeps_the_mailbox_full() {
    // The last backlog exceeds the capacity of the mailbox.
    for backlog in [200, 5000, 70_000] {
        let (node, report, _) = report().await;
        let (began, answer) = (Instant::now(), report.refresh().send());
        sleep(ms(10)).await;

        let index = report.clone();
        node.task(async move {
            for _ in 0..backlog {
                let _ = index.waiting().pause(2).await;
            }
        });
        answer.await.unwrap();
        assert!(began.elapsed() < ms(110), "{backlog}: {:?}", began.elapsed());
        node.kill(&report);
    }
}

#[tokio::test(start_paused = true)]
async fn a_closure_of_then_ahead_does_not_run_on_a_later_instance() {
    let (node, log) = (alone().await, Log::default());
    supervise(&node, spec::<Report>(Arc::clone(&log)).name("report")).await;
    let report = node.get::<Report>("report");

    let answer = report.refresh().send();
    report.fail().unwrap();
    assert_eq!(answer.await.unwrap_err().kind(), "Down");

    sleep(secs(5)).await;
    report.ping().await.unwrap();
    assert_eq!(lines(&log), "");
}

/// The clock is not paused, because the chains would keep it from advancing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endless_chains_of_both_forms_do_not_hold_up_calls() {
    let (node, report, _) = report().await;
    for chain in 0..20 {
        report.begin_chain(chain % 2 == 0).unwrap();
    }

    let calls: Vec<_> = (0..1000).map(|_| report.ping().timeout(DEADLINE).send()).collect();
    for call in calls {
        call.await.unwrap();
    }
    node.kill(&report);
}
