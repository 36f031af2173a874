//! The auto traits of `Hosted`, the options of `#[interop::hosted]`, and a host that passes an `ActorRef` by hand, as in 0.1.6.

use std::panic::{RefUnwindSafe, UnwindSafe};

use starlings::actors::DeadLetterReason;
use starlings::interop::ractor::{
    Actor, ActorProcessingErr, ActorRef, Message, RpcReplyPort, call, cast,
};
use starlings::interop::{self, Guest, Hosted, HostedStart, Protocol, Relay};
use starlings::prelude::*;

fn is_send<T: Send + Unpin>() {}

fn has_auto_traits<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}

fn check_auto_traits<M: Message + Sync + Unpin>() {
    has_auto_traits::<Hosted<M>>();
    is_send::<HostedStart<M>>();
    is_send::<Guest<M>>();
}

struct Scale;

/// These arguments have no serde, so the host is not spawnable.
struct Tare(u64);

#[interop::hosted(Scale, name = "compat.scale", evolve = true, spawnable = false)]
struct Weigh {
    grams: u64,
    net: RpcReplyPort<u64>,
}

impl Actor for Scale {
    type Msg = Weigh;
    type State = Tare;
    type Arguments = Tare;

    async fn pre_start(&self, _: ActorRef<Weigh>, tare: Tare) -> Result<Tare, ActorProcessingErr> {
        Ok(tare)
    }

    async fn handle(
        &self,
        _: ActorRef<Weigh>,
        weigh: Weigh,
        tare: &mut Tare,
    ) -> Result<(), ActorProcessingErr> {
        Ok(weigh.net.send(weigh.grams - tare.0)?)
    }
}

struct Packer;

enum PackerMsg {
    Use(ActorRef<Weigh>),
    Pack(u64, RpcReplyPort<u64>),
}

impl Actor for Packer {
    type Msg = PackerMsg;
    type State = Option<ActorRef<Weigh>>;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<PackerMsg>,
        (): (),
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(None)
    }

    async fn handle(
        &self,
        _: ActorRef<PackerMsg>,
        message: PackerMsg,
        scale: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            PackerMsg::Use(other) => *scale = Some(other),
            PackerMsg::Pack(grams, net) => {
                cast!(scale.as_ref().ok_or("no scale")?, Weigh { grams, net })?;
            }
        }
        Ok(())
    }
}

struct HostedPacker(Guest<PackerMsg>);

#[actor(name = "compat.packer")]
impl HostedPacker {
    async fn init(cx: &mut Cx<Self>) -> Result<Self> {
        let guest = Guest::start(Some("compat.packer".to_owned()), Packer, (), cx).await?;
        assert_eq!(guest.actor().get_name().as_deref(), Some("compat.packer"));
        Ok(Self(guest))
    }

    #[cast]
    async fn use_scale(&mut self, scale: Ref<HostedScale>) -> Result<()> {
        let scale = self.0.received::<Weigh>(scale).await?;
        self.0.cast(PackerMsg::Use(scale)).await
    }

    #[call]
    async fn pack(&mut self, grams: u64, reply: Reply<u64>, cx: &mut Cx<Self>) -> Result<()> {
        self.0.call(|net| PackerMsg::Pack(grams, net), reply, cx).await
    }

    async fn terminate(&mut self, reason: &ExitReason) {
        self.0.stop(reason).await;
    }
}

impl Protocol for PackerMsg {
    type Host = HostedPacker;

    fn relay(self, relay: &Relay<Self>) -> Result<(), CastError> {
        match self {
            Self::Use(scale) => {
                let scale = relay.address_of(&scale)?;
                relay.cast(HostedPackerMessage::UseScale { scale });
            }
            Self::Pack(grams, net) => relay.call(net, move |packer| packer.pack(grams)),
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    check_auto_traits::<Weigh>();

    let node = Node::local().await?;
    let scale = node.spawn::<HostedScale>(Tare(20)).await?;
    assert_eq!(scale.weigh(25).await?, 5);

    let scale: ActorRef<Weigh> = interop::actor_ref(&node, None, Ref::to(scale)).await?;
    let packer = Ref::to(node.spawn::<HostedPacker>(()).await?);
    let packer: ActorRef<PackerMsg> = interop::actor_ref(&node, None, packer).await?;
    cast!(packer, PackerMsg::Use(scale))?;
    assert_eq!(call!(packer, PackerMsg::Pack, 120)?, 100);

    // An actor that ractor has started has no address, so a message with its `ActorRef` is a dead letter.
    let mut dead_letters = node.dead_letters();
    let (unhosted, _task) = Actor::spawn(None, Scale, Tare(0)).await?;
    cast!(packer, PackerMsg::Use(unhosted))?;
    let reason = dead_letters.recv().await?.reason;
    assert!(matches!(reason, DeadLetterReason::NotSent(CastError::BadMessage(_))), "{reason}");

    node.shutdown().await;
    Ok(())
}
