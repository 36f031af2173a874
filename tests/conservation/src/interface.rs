//! The worker's messages once more, as an interface.

use starlings::actors::{ItemStream, Items, RefCall, Referent, SendItemError, WaitingCast};
use starlings::prelude::*;

use crate::worker::Worker;

#[actor(name = "conservation.work")]
pub(crate) trait Work {
    #[cast]
    fn take(&self, id: usize, padding: String);
    #[call]
    fn repeat(&self, id: usize, padding: String) -> usize;
    #[call(stream)]
    fn enumerate(&self, id: usize, padding: String, out: &Items<usize>);
    #[call]
    fn probe(&self);
}

type Proxy = <dyn Work as Referent>::Actor;

/// Gives the interface's methods the names of the worker's own, for `through!`.
#[derive(Clone)]
pub(crate) struct Interface(pub(crate) Ref<dyn Work>);

pub(crate) struct Waiting<'a>(&'a Ref<dyn Work>);

#[actor]
impl Work for Worker {
    async fn take(&self, id: usize, padding: String, cx: &mut Cx<Self>) {
        self.note(id, padding, cx).await;
    }

    async fn repeat(&self, id: usize, padding: String, cx: &mut Cx<Self>) -> usize {
        self.echo(id, padding, cx).await
    }

    async fn enumerate(
        &self,
        id: usize,
        padding: String,
        out: &Items<usize>,
        cx: &mut Cx<Self>,
    ) -> Result<(), SendItemError> {
        self.count_from(id, padding, out, cx).await
    }

    fn probe(&self) {}
}

impl Interface {
    pub(crate) fn note(&self, id: usize, padding: String) -> Result<(), CastError> {
        self.0.take(id, padding)
    }

    pub(crate) fn waiting(&self) -> Waiting<'_> {
        Waiting(&self.0)
    }

    pub(crate) fn echo(&self, id: usize, padding: String) -> RefCall<Proxy, usize> {
        self.0.repeat(id, padding)
    }

    pub(crate) fn count_from(
        &self,
        id: usize,
        padding: String,
    ) -> RefCall<Proxy, ItemStream<usize>> {
        self.0.enumerate(id, padding)
    }

    pub(crate) fn ping(&self) -> RefCall<Proxy, ()> {
        self.0.probe()
    }
}

impl<'a> Waiting<'a> {
    pub(crate) fn note(self, id: usize, padding: String) -> WaitingCast<'a, Proxy> {
        self.0.waiting().take(id, padding)
    }
}
