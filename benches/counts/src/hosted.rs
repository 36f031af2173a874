//! Operations of a ractor actor on another node of this process. The counts are the sums of both nodes.

use bytes::Bytes;
use starlings::interop::ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, call};
use starlings::interop::{self, actor_ref};
use starlings::prelude::*;

use crate::remote::connected_nodes;
use crate::{Outcome, count};

pub(crate) struct Sink;

#[interop::hosted(Sink, name = "counts.sink")]
pub(crate) enum SinkMsg {
    Put(Bytes),
    Total(RpcReplyPort<u64>),
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Sink {
    type Msg = SinkMsg;
    type State = u64;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<SinkMsg>, (): ()) -> Result<u64, ActorProcessingErr> {
        Ok(0)
    }

    async fn handle(
        &self,
        _: ActorRef<SinkMsg>,
        message: SinkMsg,
        total: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SinkMsg::Put(payload) => *total += payload.len() as u64,
            SinkMsg::Total(port) => drop(port.send(*total)),
        }
        Ok(())
    }
}

/// A task sends a stream of casts of 64 bytes through an `ActorRef`.
pub(crate) async fn cast() -> Outcome {
    let [client, server] = connected_nodes().await?;
    let pid = client.on(server.name()).spawn::<HostedSink>(()).await?;
    let sink: &ActorRef<SinkMsg> = &actor_ref(&client, None, Ref::to(pid)).await?;
    count(16_000, |repeats| async move {
        for _ in 0..repeats {
            let put = SinkMsg::Put(Bytes::from_static(&[1; 64]));
            sink.cast(put).map_err(|error| error.to_string())?;
        }
        call!(sink, SinkMsg::Total).map_err(|error| error.to_string())?;
        Ok(())
    })
    .await
}
