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
    fn boxed_locally(&mut self) -> Result<(), Box<dyn Error>> {
        Err(boxed())
    }

    #[cast]
    fn converted(&mut self) -> Result<(), ExitReason> {
        Err(Outer(fmt::Error).into())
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
    let outer = || ExitReason::error(format!("outer: {}", fmt::Error));
    let table: [(Fail, ExitReason); 9] = [
        (|_, pid| pid.text().unwrap(), ExitReason::error("text")),
        (|_, pid| pid.anyhow().unwrap(), ExitReason::error(format!("context: {}", fmt::Error))),
        (|_, pid| pid.boxed().unwrap(), outer()),
        (|_, pid| pid.boxed_locally().unwrap(), outer()),
        (|_, pid| pid.converted().unwrap(), outer()),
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
    Own(Outer) Outer(fmt::Error);
    SendOnly(Box<dyn Error + Send>) Box::new(Outer(fmt::Error));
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
        node.spawn::<Own>(()).await.map(drop),
        node.spawn::<SendOnly>(()).await.map(drop),
    ];
    let reasons = [
        ExitReason::error("text"),
        ExitReason::error(format!("context: {}", fmt::Error)),
        ExitReason::error(format!("outer: {}", fmt::Error)),
        ExitReason::Normal,
        ExitReason::error(RegisterError::NoProc),
        ExitReason::error(format!("outer: {}", fmt::Error)),
        ExitReason::error(format!("outer: {}", fmt::Error)),
    ];
    assert_eq!(failed, reasons.map(|reason| Err(SpawnError::InitFailed(reason))));
}

/// One error of a chain. It is its own source if `is_cycle` is set.
#[derive(Debug)]
struct Link {
    text: String,
    source: Option<Box<Self>>,
    is_cycle: bool,
}

impl Link {
    fn chain(texts: impl DoubleEndedIterator<Item = impl ToString>) -> Self {
        let wrap = |source: Option<Self>, text: String| {
            Some(Self { text, source: source.map(Box::new), is_cycle: false })
        };
        texts.map(|text| text.to_string()).rfold(None, wrap).unwrap()
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Error for Link {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        if self.is_cycle { Some(self) } else { Some(self.source.as_deref()?) }
    }
}

#[test]
fn a_source_that_the_text_already_contains_is_not_repeated() {
    let error = Link::chain(["cannot load: cannot read", "cannot read", "disk full"].into_iter());
    assert_eq!(ExitReason::from(error), ExitReason::error("cannot load: cannot read: disk full"));
}

#[test]
fn a_long_chain_of_sources_keeps_its_root_cause_and_a_cycle_ends() {
    let reason = ExitReason::from(Link::chain(1000..2000));
    let text = reason.message().unwrap();
    assert!(text.starts_with("1000: 1001: ") && text.ends_with(": 1032: …: 1999"), "{text}");

    let wordy = Link::chain((1000..2000).map(|number| number.to_string().repeat(100)));
    assert_eq!(ExitReason::from(wordy).message().unwrap().len(), 4096);

    let cycle = Link { text: "again".to_owned(), source: None, is_cycle: true };
    let error = Link { text: "outer".to_owned(), source: Some(Box::new(cycle)), is_cycle: false };
    assert_eq!(ExitReason::from(error), ExitReason::error("outer: again"));
}

#[derive(Debug)]
struct Refused<'a>(&'a str);

impl fmt::Display for Refused<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl Error for Refused<'_> {}

/// Its errors borrow from its state, or are not `Send`.
struct Lender(String);

#[actor(crate = starlings_runtime)]
impl Lender {
    fn init() -> Self {
        Self("refused".to_owned())
    }

    #[cast]
    fn boxed(&self) -> Result<(), Box<dyn Error + '_>> {
        Err(Box::new(Refused(&self.0)))
    }

    #[cast]
    fn sendable(&self) -> Result<(), Box<dyn Error + Send + '_>> {
        Err(Box::new(Refused(&self.0)))
    }

    #[cast]
    fn unboxed(&mut self) -> Result<(), Refused<'_>> {
        Err(Refused(&self.0))
    }

    #[cast]
    fn text(&self) -> Result<(), &str> {
        Err(&self.0)
    }

    #[cast]
    fn counted(&self) -> Result<(), std::rc::Rc<str>> {
        Err(self.0.as_str().into())
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_may_borrow_from_the_actor_and_need_not_be_send() {
    let node = node("a@h");
    for message in [
        LenderMessage::Boxed {},
        LenderMessage::Sendable {},
        LenderMessage::Unboxed {},
        LenderMessage::Text {},
        LenderMessage::Counted {},
    ] {
        let lender = node.spawn::<Lender>(()).await.unwrap();
        let end = node.monitor(&lender);
        lender.cast(message).unwrap();
        assert_eq!(end.await.reason, ExitReason::error("refused"));
    }
}

#[test]
fn a_reason_is_printed_as_its_kind_and_its_message() {
    for (reason, kind, message) in [
        (ExitReason::Normal, "Normal", None),
        (ExitReason::Shutdown, "Shutdown", None),
        (ExitReason::Killed, "Killed", None),
        (ExitReason::NoProc, "NoProc", None),
        (ExitReason::NoConnection, "NoConnection", None),
        (ExitReason::Panic("boom".to_owned()), "Panic", Some("boom")),
        (ExitReason::error("lost"), "Error", Some("lost")),
        (ExitReason::custom("Late", "too late"), "Late", Some("too late")),
    ] {
        let text = message.map_or_else(|| kind.to_owned(), |message| format!("{kind}: {message}"));
        assert_eq!((reason.kind(), reason.message(), reason.to_string()), (kind, message, text));
        assert_eq!(reason.is_normal(), kind == "Normal");
    }
}
