//! Lists the failing messages in outboxes, and asks their senders to retry or discard them.

use std::time::Duration;

use starlings_runtime::Node;
use starlings_runtime::ordered::OrdMap;
use starlings_runtime::service::Namespace;

use super::markers::next_page;
use crate::durable::DurableError;
use crate::durable::ledger::{Address, Ledger};
use crate::durable::listing::{Place, Undelivered};
use crate::durable::receiver::Receiver;
use crate::durable::record::split;
use crate::durable::wire::{LineId, Request, Response};
use crate::error::TableError;
use crate::service::Tables;

#[derive(Debug, Clone)]
pub(in crate::durable) struct InOutbox {
    sender: Receiver,
    from: Address,
    line: LineId,
    number: u64,
}

impl InOutbox {
    pub(in crate::durable) async fn repair(
        &self,
        node: &Node,
        discards: bool,
    ) -> Result<bool, DurableError> {
        let request = Request::Repair { line: self.line, number: self.number, discards };
        Ok(self.sender.ask(node, self.from.parts(), &request).await? == Response::Done)
    }
}

pub(in crate::durable) async fn undelivered(
    tables: &Tables,
    sender: Receiver,
    name: &str,
    count: usize,
) -> Result<Vec<Undelivered>, TableError> {
    // A sender may have several markers.
    let mut found = OrdMap::new();
    let mut senders =
        vec![(Namespace::Scope(Namespace::DEFAULT_SCOPE.to_owned()), name.to_owned())];
    let mut after = String::new();
    while !senders.is_empty() && found.len() < count {
        for address in senders {
            let failing = failing_of(tables, sender, address).await?;
            found.extend(
                failing
                    .into_iter()
                    .map(|message| ((message.from.clone(), message.id.clone()), message)),
            );
        }
        let page = next_page(tables, name, &mut after).await?.into_iter();
        senders = page.map(|(_, (key, _))| (Namespace::Kind(name.to_owned()), key)).collect();
    }
    Ok(found.into_values().take(count).collect())
}

async fn failing_of(
    tables: &Tables,
    sender: Receiver,
    (namespace, key): (Namespace, String),
) -> Result<Vec<Undelivered>, TableError> {
    let states = match &namespace {
        Namespace::Kind(kind) => tables.keyed_states::<()>(kind),
        Namespace::Scope(_) => tables.singleton_states(),
    };
    let (bytes, form) = states.stored(&key).await?.unwrap_or_default();
    let ledger = Ledger::decode(split(&bytes, form).ledger).map_err(TableError::BadValue)?;
    let from = Address { actor: String::new(), namespace, key };
    let failing = ledger.lines.into_iter().filter_map(|(id, line)| {
        Some(Undelivered {
            from: from.to_string(),
            to: line.to.to_string(),
            method: line.messages.front().map(|it| it.method.clone()).unwrap_or_default(),
            error: line.error?,
            waiting: line.messages.len(),
            node: tables.node().clone(),
            id: format!("{:016x}", id.wrapping_add(line.first)),
            age: Duration::ZERO,
            attempts: 0,
            place: Place::Outbox(InOutbox {
                sender,
                from: from.clone(),
                line: id,
                number: line.first,
            }),
        })
    });
    Ok(failing.collect())
}
