//! Timers: one-off, periodic, cancelled, and a hundred thousand at once.

use std::time::Duration;

use starlings::prelude::*;
use starlings::{TimerRef, until};
use tokio::time::Instant;

/// The time limit for each wait in this example.
const SOON: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Ring(&'static str);

#[derive(Debug)]
struct Welcome;

/// Sets timers on request, and counts how often they fire.
struct Clock {
    began: Instant,
    rings: u64,
    quiet: bool,
}

#[actor]
impl Clock {
    fn init(quiet: bool, cx: &mut Cx<Self>) -> Self {
        // `Welcome` is handled before any message in the mailbox.
        cx.continue_with(Welcome);
        Self { began: Instant::now(), rings: 0, quiet }
    }

    #[info]
    fn welcome(&mut self, _: Welcome, cx: &mut Cx<Self>) {
        println!("{} is ready", cx.pid());
    }

    #[call]
    fn once(&mut self, name: &'static str, after: Duration, cx: &mut Cx<Self>) -> TimerRef {
        cx.send_after(after, Ring(name))
    }

    #[call]
    fn every(&mut self, name: &'static str, period: Duration, cx: &mut Cx<Self>) -> TimerRef {
        cx.send_every(period, move || Ring(name))
    }

    #[cast]
    fn many(&mut self, count: u64, cx: &mut Cx<Self>) {
        for i in 0..count {
            cx.send_after(Duration::from_millis(i % 100), Ring("one of many"));
        }
    }

    /// Cancels a timer, and returns the time that it had left.
    #[call]
    fn cancel(&mut self, timer: TimerRef, cx: &mut Cx<Self>) -> Option<Duration> {
        cx.cancel(timer)
    }

    #[call]
    fn rings(&self) -> u64 {
        self.rings
    }

    #[info]
    fn ring(&mut self, ring: Ring) {
        self.rings += 1;
        if !self.quiet {
            println!("{:4} ms: {}", self.began.elapsed().as_millis(), ring.0);
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@localhost").start().await?;
    let clock = node.spawn::<Clock>(false).await?;
    clock.once("once", Duration::from_millis(60)).await?;
    let often = clock.every("again", Duration::from_millis(25)).await?;
    let never = clock.once("never", Duration::from_secs(60)).await?;
    until(SOON, async || clock.rings().await.is_ok_and(|rings| rings >= 4)).await?;
    assert!(clock.cancel(often).await?.is_some());
    let left = clock.cancel(never).await?.ok_or("the timer has already fired")?;
    println!("cancelled with {} s to go", left.as_secs());

    // Code outside an actor can schedule a cast too. The node owns that timer, so dropping the handle does not cancel it.
    let cast = node.cast_after(&clock, Duration::from_millis(10), ClockMessage::Many { count: 2 });
    let taken = node.cast_after(&clock, Duration::from_secs(60), ClockMessage::Many { count: 9 });
    assert!(taken.cancel());
    drop(cast);
    let before = clock.rings().await?;
    until(SOON, async || clock.rings().await.is_ok_and(|now| now >= before + 2)).await?;

    let clock = node.spawn::<Clock>(true).await?;
    let began = Instant::now();
    clock.many(100_000)?;
    until(SOON, async || clock.rings().await.is_ok_and(|rings| rings == 100_000)).await?;
    println!("100000 timers of up to 100 ms had fired after {} ms", began.elapsed().as_millis());
    assert!(node.timers_count() < 10, "timers that have fired must be freed");
    node.shutdown().await;
    Ok(())
}
