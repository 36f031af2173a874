//! The table of the services that run on this node. The directory's events reach each service through it.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{Node, NodeInstance, Reply};

use crate::driver::{Driver, Effects, Service};
use crate::forgetting::{self, FORGET};
use crate::proto::directory::{Directory, Event};
use crate::proto::{Input, batch};

/// The services that run, by name. Readers get clones, so that no service is called under these locks.
#[derive(Debug, Default)]
pub(super) struct Opened {
    all: RwLock<OrdMap<String, Arc<dyn Service>>>,
    /// The services that want to be told when remote actors exit.
    followers: RwLock<OrdMap<String, Arc<dyn Service>>>,
}

impl Opened {
    pub(super) fn add(&self, service: &Arc<dyn Service>) {
        let name = service.name().to_owned();
        if service.follows_remote() {
            self.followers.write().insert(name.clone(), Arc::clone(service));
        }
        self.all.write().insert(name, Arc::clone(service));
    }

    pub(super) fn remove(&self, name: &str) {
        self.all.write().remove(name);
        self.followers.write().remove(name);
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<dyn Service>> {
        self.all.read().get(name).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<dyn Service>> {
        self.all.read().values().cloned().collect()
    }

    pub(super) fn followers(&self) -> Vec<Arc<dyn Service>> {
        self.followers.read().values().cloned().collect()
    }
}

impl Effects<Directory> for Opened {
    fn on_event(&self, _: &Node, _: &mut Directory, event: Event) {
        let Some(service) = self.get(&event.service) else { return };
        match event.version {
            Some(version) => service.handle(Input::Up { home: event.home, version }),
            None => service.handle(Input::Down(event.home.instance())),
        }
    }

    fn on_question(
        &self,
        driver: &Arc<Driver<Directory, Self>>,
        _: &NodeInstance,
        question: &[u8],
        reply: Reply<Bytes>,
    ) {
        match batch::read(question).unwrap_or_default().first() {
            Some(message) if message.number == FORGET => {
                forgetting::on_question(driver.node(), message, reply);
            }
            Some(_) | None => reply.send(Bytes::new()),
        }
    }
}
