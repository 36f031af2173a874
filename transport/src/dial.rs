//! Dials a node: all lanes of a session, and again as long as the refusals are passing ones.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{ConnectError, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::hub::{Asked, For, Hub, Outcome, Step};
use crate::receiver::Receiver;

mod attempt;
mod identify;

use attempt::{Attempt, TryError};
pub(crate) use identify::identify;

/// The first pause before another try. It doubles with each try, up to [`PAUSE_MAX`]. Most passing refusals
/// are due to a rival dial, and this is about as long as the handshake of that takes.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// The longest pause before another try.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Waits for a session with `node`, and dials it unless a dial is in progress. The dial goes to `address`,
/// which is remembered if it leads to the node; without one, to all known addresses. It begins with this
/// call, so a later disconnect ends it.
pub(crate) fn connect<R: Receiver>(
    hub: Arc<Hub<R>>,
    node: NodeId,
    address: Option<String>,
) -> impl Future<Output = Result<(), ConnectError>> + Send + 'static {
    let begun = begin(&hub, &node, address.as_deref(), For::Asker);
    async move {
        wait(&hub, &node, begun?).await?;
        if let Some(address) = address
            && !hub.book(|book| book.knows(&node))
        {
            // There was a session already, or the other end made it: this address is better than none.
            hub.book(|book| book.give(&node, address));
        }
        Ok(())
    }
}

/// Does the same for a message to the node, at all known addresses. A node that was found silent has to
/// answer soon; otherwise the caller gets an error while the dial goes on.
pub(crate) fn reach<R: Receiver>(
    hub: Arc<Hub<R>>,
    node: NodeId,
) -> impl Future<Output = Result<(), ConnectError>> + Send + 'static {
    let begun = begin(&hub, &node, None, For::Asker);
    async move {
        let mut begun = begun?;
        if let (Some(outcome), Some(patience)) = (&mut begun, hub.patience(&node)) {
            match timeout(patience, outcome).await {
                Ok(outcome) => return outcome.unwrap_or(Err(ConnectError::NoTransport)),
                Err(_) if hub.patience(&node).is_some() => return Err(ConnectError::Timeout(node)),
                Err(_) => {}
            }
        }
        wait(&hub, &node, begun).await
    }
}

/// The same for a node that is kept connected, if it still is.
pub(crate) async fn connect_kept<R: Receiver>(
    hub: &Arc<Hub<R>>,
    node: &NodeId,
) -> Result<(), ConnectError> {
    wait(hub, node, begin(hub, node, None, For::Keep)?).await
}

/// Begins a dial. Returns its outcome, or `None` if there is a session.
fn begin<R: Receiver>(
    hub: &Arc<Hub<R>>,
    node: &NodeId,
    address: Option<&str>,
    whom: For,
) -> Result<Option<Outcome>, ConnectError> {
    if *node == hub.settings.party.me.node {
        return Err(ConnectError::SelfConnect(node.clone()));
    }
    if let Some(address) = address
        && let Err(why) = hub.settings.pipe.check(address)
    {
        return Err(ConnectError::BadAddress { address: address.to_owned(), why });
    }
    let Some((outcome, asked)) = hub.wait(node, address, whom) else {
        return Ok(None);
    };
    if let Some(asked) = asked {
        let dial = DialLoop { hub: hub.clone(), node: node.clone(), asked, is_over: false };
        hub.spawn("dial", Box::pin(dial.drive()));
    }
    Ok(Some(outcome))
}

async fn wait<R: Receiver>(
    hub: &Arc<Hub<R>>,
    node: &NodeId,
    outcome: Option<Outcome>,
) -> Result<(), ConnectError> {
    let Some(outcome) = outcome else {
        return Ok(());
    };
    match timeout(hub.settings.connect_timeout, outcome).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_)) => Err(ConnectError::NoTransport),
        Err(_) => Err(ConnectError::Timeout(node.clone())),
    }
}

/// The dial loop of a node. There is one at most.
struct DialLoop<R: Receiver> {
    hub: Arc<Hub<R>>,
    node: NodeId,
    /// Closed when the node is disconnected.
    asked: watch::Receiver<Asked>,
    /// Whether the hub knows that the loop is over. Otherwise its drop reports that.
    is_over: bool,
}

impl<R: Receiver> DialLoop<R> {
    /// Dials where callers ask for the node, and again whenever one asks for another address.
    async fn drive(mut self) {
        let (hub, mut asked) = (self.hub.clone(), self.asked.clone());
        while !self.is_over {
            let tried = asked.borrow_and_update().clone();
            self.is_over = tokio::select! {
                biased;
                () = hub.stopped() => return,
                changed = asked.changed() => changed.is_err(),
                outcome = self.dial(&tried) => match outcome {
                    None => true,
                    Some(error) => {
                        hub.dial_failed(&self.node, &self.asked, error, Some(&tried))
                    }
                },
            };
        }
    }

    /// Tries one address after the other, each for its share of the time.
    async fn dial(&self, asked: &Asked) -> Option<ConnectError> {
        // Not where the dial begins: `allows` is code of the program, and messages that it sends may wait for
        // this dial.
        if !self.hub.allows(&self.node) {
            return Some(ConnectError::NotAllowed(self.node.clone()));
        }
        let deadline = Instant::now() + self.hub.settings.connect_timeout;
        let mut addresses = asked.places(self.hub.book(|book| book.addresses(&self.node)));
        let last = addresses.pop();
        for (address, left) in addresses.iter().zip((2..=addresses.len() + 1).rev()) {
            let now = Instant::now();
            let share = (deadline - now) / u32::try_from(left).unwrap_or(u32::MAX);
            // `None`: there is a session.
            self.dial_at(Some(address), now + share).await?;
        }
        self.dial_at(last.as_deref(), deadline).await
    }

    /// Tries until there is a session, an error that will not pass, or no time left.
    async fn dial_at(&self, address: Option<&str>, deadline: Instant) -> Option<ConnectError> {
        let mut pause = PAUSE_MIN;
        let mut last = ConnectError::Timeout(self.node.clone());
        while Instant::now() < deadline {
            let id = self.hub.settings.random();
            match self.hub.next_step(&self.node, id) {
                Step::Done if self.hub.dial_done(&self.node, &self.asked) => return None,
                Step::Done => continue,
                Step::Wait => {}
                Step::Try(key, abandoned) => {
                    let tried = Attempt::new(&self.hub, &self.node, key).drive(address, abandoned);
                    match timeout_at(deadline, tried).await {
                        Ok(Ok(())) => continue,
                        Ok(Err(TryError::Final(error) | TryError::OtherNode(error))) => {
                            return Some(error);
                        }
                        Ok(Err(TryError::Passing(error))) => last = error,
                        Ok(Err(TryError::Abandoned)) => {}
                        Err(_) => return Some(ConnectError::Timeout(self.node.clone())),
                    }
                }
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
        Some(last)
    }
}

impl<R: Receiver> Drop for DialLoop<R> {
    fn drop(&mut self) {
        if !self.is_over {
            self.hub.dial_failed(&self.node, &self.asked, ConnectError::NoTransport, None);
        }
    }
}
