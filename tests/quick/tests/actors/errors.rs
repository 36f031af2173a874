//! `init` and handlers may return any error that has a `Display`.

use std::error::Error;
use std::fmt;

use starlings_runtime::{ExitReason, Node, Pid, RegisterError, Reply, SpawnError, actor};

use crate::fixture::node;

#[derive(Debug)]
struct Outer(fmt::Error);

impl fmt::Display for Outer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("outer")
    }
}

impl Error for Outer {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

type Boxed = Box<dyn Error + Send + Sync>;

fn boxed() -> Boxed {
    Box::new(Outer(fmt::Error))
}

fn anyhow() -> anyhow::Error {
    anyhow::Error::new(fmt::Error).context("context")
}

/// Each of its methods fails with a different type of error.
#[derive(Debug)]
struct Failing;

#[actor(crate = starlings_runtime)]
impl Failing {
    fn init() -> anyhow::Result<Self> {
        Ok(Self)
    }

    #[cast]
    fn text(&mut self) -> Result<(), String> {
        Err("text".to_owned())
    }

    #[cast]
    fn anyhow(&mut self) -> anyhow::Result<()> {
        Err(anyhow())
    }

    #[cast]
    fn boxed(&mut self) -> Result<(), Boxed> {
        Err(boxed())
    }

    #[cast]
    fn reason(&mut self) -> Result<(), ExitReason> {
        Err(ExitReason::custom("kind", "message"))
    }

    #[cast]
    fn error(&mut self) -> Result<(), RegisterError> {
        Err(RegisterError::NoProc)
    }

    #[call]
    fn later(&mut self, reply: Reply<()>) -> Result<(), &'static str> {
        drop(reply);
        Err("later")
    }

    #[info]
    fn event(&mut self, event: &'static str) -> Result<(), String> {
        Err(event.to_owned())
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_fails_stops_the_actor_with_its_error() {
    type Fail = fn(&Node, &Pid<Failing>);
    let table: [(Fail, ExitReason); 7] = [
        (|_, pid| pid.text().unwrap(), ExitReason::error("text")),
        (|_, pid| pid.anyhow().unwrap(), ExitReason::error(format!("context: {}", fmt::Error))),
        (|_, pid| pid.boxed().unwrap(), ExitReason::error(format!("outer: {}", fmt::Error))),
        (|_, pid| pid.reason().unwrap(), ExitReason::custom("kind", "message")),
        (|_, pid| pid.error().unwrap(), ExitReason::error(RegisterError::NoProc)),
        (|_, pid| drop(pid.later().send()), ExitReason::error("later")),
        (|node, pid| assert!(node.notify(pid.any(), "event")), ExitReason::error("event")),
    ];
    let node = node("a@h");
    for (fail, expected) in table {
        let failing = node.spawn::<Failing>(()).await.unwrap();
        let end = node.monitor(&failing);
        fail(&node, &failing);
        assert_eq!(end.await.reason, expected);
    }
}

/// Declares actors whose `init` fails, each with the given type of error.
macro_rules! unborn {
    ($($name:ident($error:ty) $make:expr;)*) => {$(
        struct $name;

        #[actor(crate = starlings_runtime)]
        impl $name {
            async fn init() -> Result<Self, $error> {
                Err($make)
            }
        }
    )*};
}

unborn! {
    Text(String) "text".to_owned();
    Anyhow(anyhow::Error) anyhow();
    Boxes(Boxed) boxed();
    Reason(ExitReason) ExitReason::Normal;
    Typed(RegisterError) RegisterError::NoProc;
}

#[tokio::test(start_paused = true)]
async fn so_does_an_init() {
    let node = node("a@h");
    let failed = [
        node.spawn::<Text>(()).await.map(drop),
        node.spawn::<Anyhow>(()).await.map(drop),
        node.spawn::<Boxes>(()).await.map(drop),
        node.spawn::<Reason>(()).await.map(drop),
        node.spawn::<Typed>(()).await.map(drop),
    ];
    let reasons = [
        ExitReason::error("text"),
        ExitReason::error(format!("context: {}", fmt::Error)),
        ExitReason::error(format!("outer: {}", fmt::Error)),
        ExitReason::Normal,
        ExitReason::error(RegisterError::NoProc),
    ];
    assert_eq!(failed, reasons.map(|reason| Err(SpawnError::InitFailed(reason))));
}
