//! The dialler's side of the handshake. The dialler authenticates first.

use crate::cookie::{Cookie, Prover, Said};
use crate::wire::{
    CONTROL_LANE, Challenge, ChannelBinding, Handshake, Hello, LANES_MIN, NONCE_BYTES, Preamble,
    Versions,
};

use super::{Agreement, Claim, Failure, Output, Party, agreement};
use starlings_runtime::NodeId;

/// One dialled connection.
#[derive(Debug)]
pub struct Dialler {
    me: Party,
    cookie: Cookie,
    greeting: Vec<u8>,
    channel: Option<ChannelBinding>,
    pub(super) hello: Hello,
    step: Step,
}

#[derive(Debug)]
enum Step {
    HelloSent,
    ProofSent(Challenge),
    Over,
}

impl Dialler {
    /// Dials `wanted` for the lane of `claim`, whose `peer` is this node. The first message to send is
    /// [`Dialler::hello`]. `greeting` is empty on all lanes but the control lane.
    #[must_use]
    pub fn new(
        me: Party,
        cookie: Cookie,
        wanted: NodeId,
        claim: &Claim,
        greeting: Vec<u8>,
        nonce: [u8; NONCE_BYTES],
    ) -> Self {
        let hello = Hello {
            preamble: Preamble::new(me.versions),
            dialler: me.me.clone(),
            wanted,
            hidden: me.hidden,
            session: claim.session,
            lost: claim.lost,
            lane: claim.lane,
            lanes: claim.lanes,
            pulse: me.pulse,
            unpacks: me.unpacks,
            nonce,
        };
        Self { me, cookie, greeting, channel: None, hello, step: Step::HelloSent }
    }

    /// Sets the channel binding of the connection, if the connection is encrypted.
    #[must_use]
    pub fn by(mut self, channel: Option<ChannelBinding>) -> Self {
        self.channel = channel;
        self
    }

    /// The first message to send.
    #[must_use]
    pub fn hello(&self) -> &Hello {
        &self.hello
    }

    /// The version that the listener has chosen, between its challenge and its welcome.
    #[must_use]
    pub fn version(&self) -> Option<u16> {
        if let Step::ProofSent(challenge) = &self.step { Some(challenge.version) } else { None }
    }

    /// Replaces the greeting, which is sent after the listener's welcome.
    pub fn set_greeting(&mut self, greeting: Vec<u8>) {
        self.greeting = greeting;
    }

    /// Handles a message of the listener; `None` if it does not decode.
    pub fn handle(&mut self, message: Option<Handshake>, outbox: &mut Vec<Output>) {
        match (std::mem::replace(&mut self.step, Step::Over), message) {
            (Step::HelloSent, Some(Handshake::Challenge(challenge))) => {
                self.on_challenge(challenge, outbox);
            }
            (Step::ProofSent(challenge), Some(Handshake::Welcome { proof, greeting })) => {
                if self.cookie.verifies(Prover::Listener, self.transcript(&challenge), &proof) {
                    let own_greeting = std::mem::take(&mut self.greeting);
                    outbox.push(Output::Send(Handshake::Ready { greeting: own_greeting }));
                    outbox.push(Output::Done(self.agreement(challenge, greeting)));
                } else {
                    outbox.push(Output::Failed(Failure::WrongCookie));
                }
            }
            (Step::HelloSent | Step::ProofSent(_), Some(Handshake::Refuse(refusal))) => {
                outbox.push(Output::Failed(Failure::Refused(refusal)));
            }
            (Step::HelloSent | Step::ProofSent(_), _) => {
                outbox.push(Output::Failed(Failure::Malformed));
            }
            (Step::Over, _) => {}
        }
    }

    fn on_challenge(&mut self, challenge: Challenge, outbox: &mut Vec<Output>) {
        if !self.me.versions.contains(challenge.version) {
            let failure = Failure::OtherVersion(challenge.version);
            return outbox.push(Output::Failed(failure));
        }
        if challenge.listener.node != self.hello.wanted {
            let failure = Failure::OtherNode(challenge.listener.node);
            return outbox.push(Output::Failed(failure));
        }
        // The handshake of the first lane fixes the number of lanes.
        let lanes_min = if self.hello.lane == CONTROL_LANE { LANES_MIN } else { self.hello.lanes };
        if !(lanes_min..=self.hello.lanes).contains(&challenge.lanes) {
            return outbox.push(Output::Failed(Failure::Malformed));
        }
        let proof = self.cookie.prove(Prover::Dialler, self.transcript(&challenge));
        outbox.push(Output::Challenged);
        outbox.push(Output::Send(Handshake::Proof(proof)));
        self.step = Step::ProofSent(challenge);
    }

    fn transcript<'a>(&'a self, challenge: &'a Challenge) -> Said<'a> {
        Said { hello: &self.hello, challenge, channel: self.channel.as_ref() }
    }

    fn agreement(&self, challenge: Challenge, greeting: Vec<u8>) -> Agreement {
        let Challenge { version, listener: me, hidden, pulse, lanes, unpacks, .. } = challenge;
        // The listener does not say which other versions it speaks.
        let versions = Versions { min: version, max: version };
        let peer = Party { me, versions, hidden, pulse, lanes, unpacks };
        agreement(version, [&self.me, &peer], greeting)
    }
}
