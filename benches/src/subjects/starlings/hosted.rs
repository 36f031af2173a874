//! The ractor actor of `ractor_cluster`'s workloads, hosted on another Starlings node and reached through an `ActorRef`.
//! Encryption is off, as it is in the `ractor_cluster` that this subject is compared with.

mod sink;

use ractor::{ActorRef, RpcReplyPort};
use starlings::interop;
use starlings::nodes::Encryption;
use starlings::prelude::*;

use super::remote::{SERVER, node_with, start_server};
use crate::child::{self, SMALL_BYTES};
use crate::figure::Figure;
use crate::subjects::{Subject, not_measured};
use crate::workload::Bench;
use sink::Sink;

#[interop::hosted(Sink, name = "benches.hosted_sink")]
pub enum SinkMessage {
    Put(Vec<u8>),
    Get(RpcReplyPort<u64>),
}

pub fn measure(bench: Bench, count: u64) -> child::Result<Figure> {
    let server = start_server(Encryption::Off)?;
    child::run(async move {
        let node = node_with("client@localhost", Encryption::Off).await?;
        let place: NodeId = SERVER.parse()?;
        node.connect_to(&place).at(server.address()).await?;
        let pid = node.on(&place).spawn::<HostedSink>(()).await?;
        let actor: ActorRef<SinkMessage> = interop::actor_ref(&node, None, Ref::to(pid)).await?;

        match bench {
            Bench::RemoteCast64 => sink::cast(&actor, server.id(), SMALL_BYTES, count).await,
            Bench::RemoteCall => sink::call(&actor, server.id(), count).await,
            Bench::RemoteCall64 => sink::call_64(&actor, server.id(), count).await,
            _ => not_measured(Subject::HostedRactor, bench),
        }
    })
}
