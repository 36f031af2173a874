//! Handlers return errors that borrow from the actor or are not `Send`, as they could in 0.1.7.

use std::error::Error;
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError};

use starlings::prelude::*;

#[derive(Debug)]
struct Refused<'a>(&'a str);

impl std::fmt::Display for Refused<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}

impl Error for Refused<'_> {}

struct Stats {
    sum: Mutex<u64>,
    refusal: String,
}

#[actor(name = "compat.borrowed_errors.stats")]
impl Stats {
    fn init() -> Self {
        Self { sum: Mutex::new(0), refusal: "refused".to_owned() }
    }

    #[cast]
    fn add(&mut self, amount: u64) -> Result<(), Box<dyn Error + '_>> {
        *self.sum.lock()? += amount;
        Ok(())
    }

    #[cast]
    fn double(&mut self) -> Result<(), PoisonError<MutexGuard<'_, u64>>> {
        *self.sum.lock()? *= 2;
        Ok(())
    }

    #[call]
    fn sum(&self) -> Option<u64> {
        self.sum.lock().ok().map(|sum| *sum)
    }

    #[cast]
    fn fail_boxed(&self) -> Result<(), Box<dyn Error + '_>> {
        Err(Box::new(Refused(&self.refusal)))
    }

    #[cast]
    fn fail_sendable(&self) -> Result<(), Box<dyn Error + Send + '_>> {
        Err(Box::new(Refused(&self.refusal)))
    }

    #[cast]
    fn fail_unboxed(&self) -> Result<(), Refused<'_>> {
        Err(Refused(&self.refusal))
    }

    #[cast]
    fn fail_with_text(&self) -> Result<(), &str> {
        Err(&self.refusal)
    }

    #[cast]
    fn fail_locally(&self) -> Result<(), Rc<str>> {
        Err(self.refusal.as_str().into())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = Node::builder("stats@localhost").start().await?;
    let stats = node.spawn::<Stats>(()).await?;
    stats.add(2)?;
    stats.double()?;
    assert_eq!(stats.sum().await?, Some(4));

    for case in 0..5 {
        let stats = node.spawn::<Stats>(()).await?;
        let down = node.monitor(&stats);
        match case {
            0 => stats.fail_boxed()?,
            1 => stats.fail_sendable()?,
            2 => stats.fail_unboxed()?,
            3 => stats.fail_with_text()?,
            _ => stats.fail_locally()?,
        }
        assert_eq!(down.await.reason, ExitReason::error("refused"));
    }
    node.shutdown().await;
    Ok(())
}
