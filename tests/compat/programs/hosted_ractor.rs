//! ractor actors with a generated host and with a host of their own, reached through an `ActorRef`.

use starlings::interop::ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, call, cast};
use starlings::interop::{self, Guest, Protocol, Relay};
use starlings::prelude::*;

struct Till;

#[interop::hosted(Till, name = "compat.till", capacity = 100)]
enum TillMsg {
    Add(u64),
    Report { to: ActorRef<MeterMsg>, done: RpcReplyPort<()> },
    #[local]
    Inspect(fn(u64)),
}

impl Actor for Till {
    type Msg = TillMsg;
    type State = u64;
    type Arguments = u64;

    async fn pre_start(&self, _: ActorRef<TillMsg>, start: u64) -> Result<u64, ActorProcessingErr> {
        Ok(start)
    }

    async fn handle(
        &self,
        _: ActorRef<TillMsg>,
        message: TillMsg,
        total: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            TillMsg::Add(amount) => *total += amount,
            TillMsg::Report { to, done } => {
                cast!(to, MeterMsg::Set(*total))?;
                done.send(())?;
            }
            TillMsg::Inspect(inspect) => inspect(*total),
        }
        Ok(())
    }
}

struct Meter {
    factor: u64,
}

enum MeterMsg {
    Set(u64),
    Read(RpcReplyPort<u64>),
}

impl Actor for Meter {
    type Msg = MeterMsg;
    type State = u64;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<MeterMsg>, (): ()) -> Result<u64, ActorProcessingErr> {
        Ok(0)
    }

    async fn handle(
        &self,
        _: ActorRef<MeterMsg>,
        message: MeterMsg,
        shown: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            MeterMsg::Set(value) => *shown = value * self.factor,
            MeterMsg::Read(port) => port.send(*shown)?,
        }
        Ok(())
    }
}

struct HostedMeter(Guest<MeterMsg>);

#[actor(name = "compat.meter")]
impl HostedMeter {
    async fn init(factor: u64, cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(Guest::start(None, Meter { factor }, (), cx).await?))
    }

    #[cast]
    async fn set(&mut self, value: u64) -> Result<()> {
        self.0.cast(MeterMsg::Set(value)).await
    }

    #[call]
    async fn read(&mut self, reply: Reply<u64>, cx: &mut Cx<Self>) -> Result<()> {
        self.0.call(MeterMsg::Read, reply, cx).await
    }

    async fn terminate(&mut self, reason: &ExitReason) {
        self.0.stop(reason).await;
    }
}

impl Protocol for MeterMsg {
    type Host = HostedMeter;

    fn relay(self, relay: &Relay<Self>) -> Result<(), CastError> {
        match self {
            Self::Set(value) => relay.cast(HostedMeterMessage::Set { value }),
            Self::Read(port) => relay.call(port, |meter| meter.read()),
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("shop@localhost").spawnable::<HostedTill>().start().await?;
    let pid = node.spawn::<HostedTill>(1).await?;
    pid.add(2)?;
    pid.inspect(|total| assert_eq!(total, 3))?;

    let meter = Ref::to(node.spawn::<HostedMeter>(10).await?);
    let meter: ActorRef<MeterMsg> = interop::actor_ref(&node, None, meter).await?;
    let till: ActorRef<TillMsg> = interop::actor_ref(&node, None, Ref::to(&pid)).await?;
    cast!(till, TillMsg::Add(4))?;
    till.call(|done| TillMsg::Report { to: meter.clone(), done }, None).await?.unwrap();
    assert_eq!(call!(meter, MeterMsg::Read)?, 70);

    node.shutdown().await;
    Ok(())
}
