//! Sends the casts and calls that a drain [follows](crate::drain::following).

use std::sync::Arc;

use crate::drain::following::WorkToken;
use crate::remote::carrier::OutletError;
use crate::remote::peer::{Peer, PutPayload, Session};
use crate::remote::send_options::SendOptions;
use crate::remote::wire::{self, Header};

impl Peer {
    /// Returns the token of an envelope that is being sent, if a drain waits for its work.
    #[inline]
    pub(super) fn token_for(&self, options: &SendOptions, header: &Header) -> Option<WorkToken> {
        let is_first_cast = options.is_cast && !self.unfollowed.has_any();
        if is_first_cast || self.following.is_active() {
            return self.token_if_work(options, header);
        }
        None
    }

    #[cold]
    #[inline(never)]
    fn token_if_work(&self, options: &SendOptions, header: &Header) -> Option<WorkToken> {
        let is_cast = options.is_cast && header.runs_user_code();
        let is_call = matches!(header, Header::Call { .. }) && !options.sender.is_for_services();
        if is_cast || is_call { self.token_to_send(is_cast) } else { None }
    }

    /// Sends an envelope, and holds its token until the peer acknowledges it.
    #[cold]
    #[inline(never)]
    pub(super) fn send_followed(
        self: &Arc<Self>,
        session: &Session,
        options: &SendOptions,
        header: &Header,
        token: &WorkToken,
        encode: PutPayload<'_>,
    ) -> Result<(), OutletError> {
        let Some(node) = self.owner() else {
            return session.send(options.sender, options.class, encode);
        };
        let time_left = token.time_left(&node);
        if time_left.is_zero() {
            return session.send(options.sender, options.class, encode);
        }

        let call = node.next_call();
        let is_cast_to_pid = matches!(header, Header::Cast { .. });
        self.wait_for(call, Box::new(token.clone()));
        let outcome = session.send(options.sender, options.class, &mut |out| {
            wire::put(&Header::Followed { call, time_left, is_cast_to_pid }, out.end())?;
            encode(out)
        });

        if outcome.is_err() {
            drop(self.take_slot(call));
        }
        outcome
    }
}
