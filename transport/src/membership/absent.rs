//! Stands in for gossip membership in a build without the feature `gossip`, whose node builder cannot ask for it.

mod config;

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

pub use config::{MembershipConfig, MembershipError};
use starlings_runtime::NodeInstance;

use crate::cookie::Cookie;
use crate::hub::Hub;
use crate::receiver::Receiver;

pub(crate) struct Membership<R>(Infallible, PhantomData<R>);

impl<R: Receiver> Membership<R> {
    pub(crate) fn open(
        _: Arc<Hub<R>>,
        _: Cookie,
        _: MembershipConfig,
    ) -> Ready<Result<Arc<Self>, MembershipError>> {
        let why = io::Error::other("this build lacks the feature `gossip`");
        ready(Err(MembershipError::Bind { address: String::new(), why }))
    }

    pub(crate) fn members(&self) -> Vec<(NodeInstance, String)> {
        match self.0 {}
    }

    pub(crate) fn join(&self, _: &[String]) {
        match self.0 {}
    }

    pub(crate) fn is_joining(&self) -> bool {
        match self.0 {}
    }

    pub(crate) fn left(&self) -> Ready<()> {
        match self.0 {}
    }
}

pub(crate) fn drive_membership<R>(membership: Arc<Membership<R>>) -> Ready<()> {
    match membership.0 {}
}
