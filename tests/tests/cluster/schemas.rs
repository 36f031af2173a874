//! Two builds whose types differ in a field that no method key covers, because the field follows a validated id.

use serde::{Deserialize, Serialize};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::supervision::StartChildError;
use starlings::{NodeBuilder, RunError};
use starlings_fixtures::{DEADLINE, paused};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Iban(String);

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.starts_with("DE").then_some(Self(text)).ok_or("an IBAN begins with a country")
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Transfer<T> {
    to: Iban,
    cents: T,
}

fn iban() -> Iban {
    Iban("DE02".to_owned())
}

fn transfer() -> Transfer<u32> {
    Transfer { to: iban(), cents: 10 }
}

macro_rules! build {
    ($build:ident, $cents:ty) => {
        #[allow(
            unreachable_pub,
            dead_code,
            reason = "each build uses a part of what the macros write"
        )]
        mod $build {
            use starlings::prelude::*;

            use super::{Iban, Transfer, iban};

            pub(crate) struct Bank(i64);

            #[actor(name = "it.bank")]
            impl Bank {
                fn init(first: Option<Transfer<$cents>>) -> Self {
                    Self(first.map_or(0, |first| first.cents.into()))
                }

                #[cast]
                pub(crate) fn book(&mut self, transfer: Transfer<$cents>) {
                    self.0 += i64::from(transfer.cents);
                }

                #[call]
                pub(crate) fn pay(&self, _to: Iban, cents: $cents) -> i64 {
                    cents.into()
                }

                #[call]
                pub(crate) fn last(&self) -> Transfer<$cents> {
                    Transfer { to: iban(), cents: Default::default() }
                }

                #[call]
                pub(crate) fn audit(&self, _sample: Option<Transfer<$cents>>) {}

                #[call]
                pub(crate) fn total(&self, _of: Transfer<u8>) -> i64 {
                    self.0
                }
            }

            #[remote(name = "it.fee")]
            pub(crate) fn fee(transfer: Transfer<$cents>) -> i64 {
                transfer.cents.into()
            }
        }
    };
}

build!(unsigned, u32);
build!(retyped, bool);

/// A later build of `unsigned`, in which `audit` has one more argument.
#[allow(dead_code, reason = "it is only called by the other build")]
mod evolved {
    use starlings::prelude::*;

    use super::Transfer;

    pub(crate) struct Bank;

    #[actor(name = "it.bank")]
    impl Bank {
        fn init() -> Self {
            Self
        }

        #[call]
        pub(crate) fn audit(&self, _sample: Option<Transfer<u32>>, _other: Option<Transfer<i8>>) {}
    }
}

use unsigned::{Bank, BankMessage, BankMethods as _};

struct Pair {
    sender: Node,
    receiver: Node,
}

impl Pair {
    /// Two nodes that know each other's address, and are not connected yet.
    async fn start(receiver: impl FnOnce(NodeBuilder) -> NodeBuilder) -> Self {
        let network = MemoryNetwork::default();
        let builder = |name| paused::builder(&network, name);
        let receiver = receiver(builder("receiver")).start().await.unwrap();
        let sender = builder("sender").peer("receiver@h", "memory:receiver").start().await.unwrap();
        Self { sender, receiver }
    }

    async fn connected(receiver: impl FnOnce(NodeBuilder) -> NodeBuilder) -> Self {
        let pair = Self::start(receiver).await;
        pair.sender.connect(pair.receiver.name(), None).await.unwrap();
        pair
    }

    /// An actor of the `retyped` build, as the `unsigned` build sees it.
    async fn bank(&self) -> Pid<Bank> {
        let bank = self.receiver.spawn::<retyped::Bank>(None).name("bank").await.unwrap();
        self.sender.pid(bank.any())
    }

    /// Waits until the receiver has refused this many casts.
    async fn has_refused(&self, count: u64) {
        let has = async || self.receiver.counters().read().refused == count;
        starlings::until(DEADLINE, has).await.unwrap();
    }
}

async fn total(bank: &Pid<Bank>) -> Result<i64, CallError> {
    bank.total(Transfer { to: iban(), cents: 0 }).timeout(DEADLINE).await
}

async fn refuses_calls(bank: &Pid<Bank>) {
    let answers = [
        bank.pay(iban(), 10).timeout(DEADLINE).await.map(drop),
        bank.last().timeout(DEADLINE).await.map(drop),
        bank.audit(Some(transfer())).timeout(DEADLINE).await,
    ];
    for answer in answers {
        assert!(matches!(answer, Err(CallError::BadMessage(_))), "{answer:?}");
    }
    assert_eq!(total(bank).await, Ok(0), "an unchanged method must still work");
}

// promise: message.schema
#[tokio::test(start_paused = true)]
async fn the_sender_refuses_a_changed_field_of_a_spawnable_type() {
    let pair = Pair::connected(NodeBuilder::spawnable::<retyped::Bank>).await;
    let bank = pair.bank().await;
    assert_eq!(total(&bank).await, Ok(0));
    assert!(matches!(bank.book(transfer()), Err(CastError::BadMessage(_))));
    refuses_calls(&bank).await;
}

// promise: message.schema
#[tokio::test(start_paused = true)]
async fn the_receiver_refuses_a_changed_field_until_the_sender_knows_its_type() {
    let pair = Pair::start(|builder| builder).await;
    let (bank, book) = (pair.bank().await, || BankMessage::Book { transfer: transfer() });
    bank.cast(book()).unwrap();
    pair.has_refused(1).await;

    refuses_calls(&bank).await;
    let sent = pair.sender.on(pair.receiver.name()).cast_named::<Bank>("bank", book());
    assert!(matches!(sent, Err(CastError::BadMessage(_))), "{sent:?}");
}

#[tokio::test(start_paused = true)]
async fn a_group_cast_with_a_changed_field_reaches_only_members_of_the_same_build() {
    let pair = Pair::connected(|builder| builder).await;
    let other = pair.receiver.spawn::<retyped::Bank>(None).group("banks").await.unwrap();
    let same = pair.receiver.spawn::<Bank>(None).group("banks").await.unwrap();
    let groups = pair.sender.groups();
    starlings::until(DEADLINE, async || groups.members("banks").len() == 2).await.unwrap();
    assert_eq!(
        groups.cast_all::<Bank>("banks", &BankMessage::Book { transfer: transfer() }),
        Ok(1)
    );
    pair.has_refused(1).await;
    starlings::until(DEADLINE, async || total(&same).await == Ok(10)).await.unwrap();
    assert_eq!(total(&pair.sender.pid(other.any())).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn spawns_and_runs_with_a_changed_field_are_refused() {
    let pair = Pair::connected(|it| it.spawnable::<retyped::Bank>().function(retyped::fee)).await;
    let there = pair.sender.on(pair.receiver.name());
    let spawned = there.spawn::<Bank>(Some(transfer())).timeout(DEADLINE).await;
    assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
    let ran = there.run(unsigned::fee, transfer()).timeout(DEADLINE).await;
    assert!(matches!(ran, Err(RunError::BadArguments(_))), "{ran:?}");
    let spawned = there.spawn_fn(unsigned::fee, transfer()).timeout(DEADLINE).await;
    assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
}

#[tokio::test(start_paused = true)]
async fn a_child_with_a_changed_field_is_refused_before_and_after_the_nodes_connect() {
    let pair = Pair::start(NodeBuilder::spawnable::<retyped::Bank>).await;
    let supervisor = Supervisor::one_for_one().start(&pair.receiver).await.unwrap();
    let supervisor = pair.sender.pid::<Supervisor>(supervisor.any());
    for peers in [0, 1] {
        assert_eq!(pair.sender.nodes().len(), peers);
        let child =
            supervisor.start_child(spec_on::<Bank>(Placement::Here, Some(transfer()))).await;
        assert!(
            matches!(child, Err(StartChildError::Failed(SpawnError::BadArguments(_)))),
            "{child:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_optional_argument_that_only_one_build_has_is_not_compared() {
    let listed: fn(NodeBuilder) -> NodeBuilder = NodeBuilder::spawnable::<evolved::Bank>;
    for receiver in [listed, |builder| builder] {
        let pair = Pair::connected(receiver).await;
        let bank = pair.receiver.spawn::<evolved::Bank>(()).await.unwrap();
        let bank = pair.sender.pid::<Bank>(bank.any());
        assert_eq!(bank.audit(Some(transfer())).timeout(DEADLINE).await, Ok(()));
    }
}
