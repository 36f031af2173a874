//! A trace continues through a hosted actor, and its exit reason has the sources of its error.

use starlings::actors::TraceContext;
use starlings::interop::{self, ractor};
use starlings::prelude::*;
use starlings_fixtures::{alone, log_to};
use tracing::Level;

use super::actors::Done;

struct Ledger;

#[actor(name = "causes.ledger")]
impl Ledger {
    fn init() -> Self {
        Self
    }

    #[call]
    fn trace(&self) -> Option<u128> {
        TraceContext::current().map(|context| context.trace_id())
    }
}

struct Teller;

#[interop::hosted(Teller, name = "causes.teller")]
enum TellerMsg {
    /// Answers with the trace in which the ledger is called.
    Book(ractor::RpcReplyPort<Option<u128>>),
    /// The same for the call in `pre_start`.
    Opened(ractor::RpcReplyPort<Option<u128>>),
    Fail,
}

struct Desk {
    ledger: Pid<Ledger>,
    opened_in: Option<u128>,
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl ractor::Actor for Teller {
    type Msg = TellerMsg;
    type State = Desk;
    type Arguments = Pid<Ledger>;

    async fn pre_start(&self, _: ractor::ActorRef<TellerMsg>, ledger: Pid<Ledger>) -> Done<Desk> {
        Ok(Desk { opened_in: ledger.trace().await?, ledger })
    }

    async fn handle(
        &self,
        _: ractor::ActorRef<TellerMsg>,
        message: TellerMsg,
        desk: &mut Desk,
    ) -> Done {
        match message {
            TellerMsg::Book(port) => drop(port.send(desk.ledger.trace().await?)),
            TellerMsg::Opened(port) => drop(port.send(desk.opened_in)),
            TellerMsg::Fail => {
                return Err(anyhow::anyhow!("the disk is full").context("cannot book").into());
            }
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn each_trace_continues_through_a_hosted_actor_and_ends_with_its_message() {
    let logger = tracing_subscriber::fmt().with_max_level(Level::TRACE).with_writer(std::io::sink);
    let _logging = log_to(logger.finish());
    let request =
        |id: u128| format!("00-{id:032x}-00000000000000aa-01").parse::<TraceContext>().unwrap();
    let node = alone().await;
    let ledger = node.spawn::<Ledger>(()).await.unwrap();

    let teller = request(1).run(async { node.spawn::<HostedTeller>(ledger).await }).await.unwrap();
    assert_eq!(teller.opened().await, Ok(Some(1)));
    for id in [2, 3] {
        assert_eq!(request(id).run(async { teller.book().await }).await, Ok(Some(id)));
    }
    assert_ne!(teller.book().await, Ok(Some(3)));
}

#[tokio::test(start_paused = true)]
async fn the_exit_reason_of_a_hosted_actor_has_the_source_of_its_error() {
    let node = alone().await;
    let ledger = node.spawn::<Ledger>(()).await.unwrap();
    let teller = node.spawn::<HostedTeller>(ledger).await.unwrap();
    let down = node.monitor(&teller);
    teller.fail().unwrap();
    assert_eq!(down.await.reason, ExitReason::error("cannot book: the disk is full"));
}
