//! Dialling and listening. The address of a node is its name.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use starlings::NodeId;
use starlings::pipe::{Connection, DialError, Pipe, PipeListener};
use starlings_runtime::BoxFuture;
use tokio::time::sleep_until;

use super::stream::Stream;
use super::{Accepted, Endpoint, Link, Listener, Network, State};

/// The transport of one process.
#[derive(Debug, Clone)]
pub(crate) struct SimulatedPipe {
    pub(crate) network: Network,
    pub(crate) endpoint: Endpoint,
}

impl Pipe for SimulatedPipe {
    fn check(&self, address: &str) -> Result<(), String> {
        let is_name = address.parse::<NodeId>().is_ok();
        is_name
            .then_some(())
            .ok_or_else(|| "in a simulation, the address of a node is its name".to_owned())
    }

    fn dial_beside(
        &self,
        address: &str,
        _remote: Option<&str>,
    ) -> BoxFuture<'static, Result<Connection, DialError>> {
        let pipe = self.clone();
        let address = address.to_owned();
        Box::pin(async move {
            pipe.check(&address).map_err(DialError::BadAddress)?;
            Ok(pipe.connect(&address).await?)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        let Endpoint { machine, process } = self.endpoint;
        if let Some(machine) = self.network.0.lock().links.machines.get_mut(machine) {
            machine.listener = Some(Listener { process, backlog: VecDeque::new(), waker: None });
        }
        let listening = Listening { pipe: self.clone(), address: address.to_owned() };
        Box::pin(std::future::ready(Ok(Box::new(listening) as Box<dyn PipeListener>)))
    }
}

impl SimulatedPipe {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        let to =
            self.network.0.lock().links.machines.iter().position(|it| it.name.as_str() == address);
        let link =
            Link { from: self.endpoint.machine, to: to.ok_or(io::ErrorKind::HostUnreachable)? };
        let arrival = self.network.0.lock().links.arrival(link);
        sleep_until(arrival).await;
        let end = poll_fn(|context| {
            let mut state = self.network.0.lock();
            let links = &state.links;
            if links.is_open(link) && links.is_open(link.reversed()) && links.is_on(link.to) {
                return Poll::Ready(state.open(self.endpoint, link));
            }
            state.waiting_dials.push(context.waker().clone());
            Poll::Pending
        });
        Ok(self.network.connection(&end.await?))
    }
}

impl State {
    /// Makes a connection, and returns the dialler's end. The other end waits in the listener's backlog.
    fn open(&mut self, dialler: Endpoint, link: Link) -> io::Result<Accepted> {
        let process = self.listener(link).ok_or(io::ErrorKind::ConnectionRefused)?.process;
        let acceptor = Endpoint { machine: link.to, process };
        let outgoing = self.add_stream(dialler, acceptor);
        let incoming = self.add_stream(acceptor, dialler);
        if let Some(listener) = self.listener(link) {
            listener.backlog.push_back(Accepted {
                peer: link.from,
                incoming: outgoing,
                outgoing: incoming,
            });
            if let Some(waker) = listener.waker.take() {
                waker.wake();
            }
        }
        Ok(Accepted { peer: link.to, incoming, outgoing })
    }

    fn listener(&mut self, link: Link) -> Option<&mut Listener> {
        self.links.machines.get_mut(link.to)?.listener.as_mut()
    }

    /// The listener of a machine, if it belongs to this process.
    fn own_listener(&mut self, endpoint: Endpoint) -> Option<&mut Option<Listener>> {
        let listener = &mut self.links.machines.get_mut(endpoint.machine)?.listener;
        (listener.as_ref()?.process == endpoint.process).then_some(listener)
    }
}

#[derive(Debug)]
struct Listening {
    pipe: SimulatedPipe,
    address: String,
}

impl PipeListener for Listening {
    fn accept(&self) -> BoxFuture<'_, io::Result<Connection>> {
        let SimulatedPipe { network, endpoint } = &self.pipe;
        Box::pin(poll_fn(|context| {
            let mut state = network.0.lock();
            let Some(Some(listener)) = state.own_listener(*endpoint) else { return Poll::Pending };
            let Some(end) = listener.backlog.pop_front() else {
                listener.waker = Some(context.waker().clone());
                return Poll::Pending;
            };
            drop(state);
            Poll::Ready(Ok(network.connection(&end)))
        }))
    }

    fn local_address(&self) -> String {
        self.address.clone()
    }

    fn leaves_datagrams(&self) -> bool {
        false
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        let SimulatedPipe { network, endpoint } = &self.pipe;
        let listener = network.0.lock().own_listener(*endpoint).and_then(Option::take);
        for end in listener.into_iter().flat_map(|listener| listener.backlog) {
            let _ = network.with_stream(end.incoming, Stream::close_reader);
            let _ = network.with_stream(end.outgoing, Stream::close_writer);
        }
    }
}
