//! Discards a stored message. Its receiver decides between two turns, because only the receiver knows whether it has handled the
//! message, and because a commit fails as a whole if a row that it takes is gone.
//!
//! If the receiver does not run, the row is taken directly. That is exact unless a copy of the message has left its row.
//! The store cannot tell whether the receiver runs, because a record keeps its owner after the instance has exited.
//!
//! Invariant: a message whose discard has returned `true` never takes effect.

use std::sync::Arc;

use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::Semaphore;

use super::DurableError;
use super::control::cause;
use super::in_memory::{Receipt, Staged};
use super::inbox::Delivery;
use super::receiver::{address_of, is_lasting};
use super::relay::Relay;
use super::route::Route;
use super::stored::{
    Channel, MARKS, MESSAGES, MessageRow, Origin, change_bytes, decode, delete, millis, take,
};
use super::submit::StateChange;
use super::wire::{Request, Response};
use crate::error::TableError;
use crate::proto::keys::bytes_of;
use crate::service::Tables;
use crate::state::custody::hosts_of;
use crate::state::instance::Instance;

/// The most discards that a node runs at once; further ones wait. Each holds up its receiver for a commit and a read, and may
/// count towards a host's limit on controls.
const DISCARDS_MAX: usize = 4;

struct DiscardPermits(Semaphore);

/// The operator's side.
impl Tables {
    /// Returns `false` if the message was handled or discarded before.
    pub(super) async fn discard_message(&self, message: &Delivery) -> Result<bool, DurableError> {
        let node = self.node();
        let permits = node.extension(|| DiscardPermits(Semaphore::new(DISCARDS_MAX)));
        let _permit = permits.0.acquire().await;

        if message.row.actor.is_empty() {
            return self.discard_directly(message, "the stored message is damaged").await;
        }

        // An instance that starts from now on leaves the message alone, and any that runs already is asked below.
        let mut postponed = message.row.clone();
        postponed.postpone_for_discard(millis(node.platform().wall_clock()));
        self.change_rows(&[postponed.update(message.key.clone())]).await?;

        let receiver = Channel::of(&message.key).receiver();
        let hosts = hosts_of(node, &receiver);
        if hosts.is_empty() {
            return self.discard_directly(message, "no connected node hosts the receiver").await;
        }

        let to = address_of(&message.row.actor, &receiver);
        let Some(route) = Route::find(node, &to.actor, &hosts).await else {
            let why = format!("no host answers for the actor type {}", to.actor);
            return Err(DurableError::DiscardUnconfirmed(why));
        };

        let why = match route.ask(node, &to, &Request::Discard { key: message.key.clone() }).await {
            Ok(Response::Done) => return Ok(true),
            Ok(Response::Applied { .. }) => return Ok(false),
            Ok(Response::Missing { host }) => {
                let relay = Relay { tables: self.clone(), route, to };
                match relay.discard(message, host).await {
                    Ok(is_discarded) => return Ok(is_discarded),
                    Err(error) => cause(error),
                }
            }
            Ok(Response::Refused(why)) => why,
            Ok(_) => "the receiver is restarting".to_owned(),
            Err(error) if is_lasting(node, &error) => {
                return self.discard_directly(message, &error.to_string()).await;
            }
            Err(error) => error.to_string(),
        };
        Err(DurableError::DiscardUnconfirmed(why))
    }

    /// `why` says why the receiver cannot decide.
    async fn discard_directly(&self, message: &Delivery, why: &str) -> Result<bool, DurableError> {
        let unconfirmed = |doubt| DurableError::DiscardUnconfirmed(format!("{doubt}, and {why}"));
        let receiver = Channel::of(&message.key).receiver();
        if message.row.origin.is_some() {
            return Err(unconfirmed("it was sent before the switch to rows"));
        }
        if self.has_relayed_to(&receiver).await? {
            return Err(unconfirmed("it is for another store"));
        }

        let is_taken = self.change_rows(&[take(MESSAGES, message.key.clone())]).await?;

        // The first relay may have begun meanwhile. One that begins after this check cannot find the row.
        if is_taken && self.has_relayed_to(&receiver).await? {
            let why = "it was deleted just as its delivery to another store began";
            return Err(DurableError::DiscardUnconfirmed(why.to_owned()));
        }
        Ok(is_taken)
    }
}

/// The receiver's side. The actor waits for these methods, and their responses wait for its commits.
impl Instance {
    /// Answers [`Request::Discard`].
    pub(super) async fn discard_row(
        self: &Arc<Self>,
        key: Vec<u8>,
    ) -> Result<Response, TableError> {
        // Once all commits are stored, a row that still exists has not been handled.
        let number = self.state.lock().output.persisted();
        if !self.is_stored(number).await {
            return Ok(Response::NotBegun);
        }
        let Some(value) = self.tables.find_row(MESSAGES, key.clone()).await? else {
            return Ok(Response::Missing { host: self.tables.node().instance().clone() });
        };

        // The exception is a converted message, which may have been applied before the switch.
        let mut response = Response::Done;
        if let Some(origin) = MessageRow::decode(&value).and_then(|row| row.origin)
            && let Some(mark) = self.tables.find_row(MARKS, bytes_of(&origin.line)).await?
            && let Some(through) = decode::<u64>(&mark)
            && origin.number <= through
        {
            response = Response::Applied { through };
        }

        let channel = Channel::of(&key);
        self.add_to_commit(|state| {
            let change = delete(MESSAGES, key.clone());
            state.request_commit(Vec::new(), change_bytes(&change));
            state.add_rows(vec![change]);

            let commit = state.output.persisted();
            state.book().inbox.on_discarded(key, commit);
            Ok(())
        })?;
        self.end_pauses(std::slice::from_ref(&channel));
        self.on_woken(vec![channel]);
        Ok(response)
    }

    /// Answers [`Request::Skip`].
    pub(super) async fn skip(
        self: &Arc<Self>,
        Origin { line, number }: Origin,
        stamp: u64,
    ) -> Result<Response, Response> {
        let through = self.admit_line(line, stamp).await?;
        if number <= through {
            return Ok(Response::Applied { through });
        }

        match self.submit_to_writer(
            StateChange::Keep,
            Staged::default(),
            Receipt::Mark(line, number),
        ) {
            Ok(()) => Ok(Response::Done),
            Err(error) => Err(Response::Refused(error.to_string())),
        }
    }
}
