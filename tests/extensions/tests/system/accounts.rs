//! Keyed actors and a singleton that save their state, and that call and cast to each other.
//!
//! Each keeps a list of the requests that it has carried out. So one read at the end shows whether a request was lost,
//! doubled or moved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::Backoff;
use starlings::actors::DeadLetter;
use starlings::keyed::KeyedError;
use starlings::nodes::NodeInstance;
use starlings::prelude::*;
use tokio::sync::broadcast::{Receiver, error::TryRecvError};

use crate::Fallible;
use crate::company::Company;
use crate::history::{Action, Answer, History, RequestId};

const KIND: &str = "accounts";
const LEDGER: &str = "ledger";

/// An actor with saved state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Book {
    Account(u32),
    Ledger,
}

#[derive(Debug, Default)]
pub(crate) struct Records {
    /// For each book, the position that each acknowledged request was told that it has.
    positions: BTreeMap<Book, BTreeMap<usize, RequestId>>,
    casts_accepted: BTreeSet<RequestId>,
    casts_handled: BTreeSet<RequestId>,
    /// The casts that persist and were accepted, and the process that has handled each.
    credits_accepted: BTreeMap<RequestId, Book>,
    credits_handled: BTreeMap<RequestId, NodeInstance>,
    /// A subscription to each process that has ever run, and the credits that they have reported so far.
    pub(crate) dead_letters: Vec<Receiver<DeadLetter>>,
    credits_reported: BTreeMap<Book, usize>,
}

impl Records {
    /// The number of casts that were accepted, and not handled.
    pub(crate) fn casts_missing(&self) -> u64 {
        let credits = self.credits_accepted.keys();
        let credits = credits.filter(|id| !self.credits_handled.contains_key(id));
        self.casts_accepted.difference(&self.casts_handled).chain(credits).count() as u64
    }

    fn read_dead_letters(&mut self) {
        for letters in &mut self.dead_letters {
            loop {
                let letter = match letters.try_recv() {
                    Ok(letter) => letter,
                    Err(TryRecvError::Lagged(count)) => panic!("{count} dead letters were missed"),
                    Err(TryRecvError::Empty | TryRecvError::Closed) => break,
                };
                let book = match letter.kind.as_deref() {
                    _ if letter.method.contains("notice") => continue,
                    Some(KIND) => Book::Account(letter.name.parse().unwrap()),
                    None if letter.name == LEDGER => Book::Ledger,
                    _ => continue,
                };
                *self.credits_reported.entry(book).or_default() += 1;
            }
        }
    }
}

#[derive(Clone)]
struct Args {
    book: Book,
    company: Company,
}

struct Keeper {
    args: Args,
    entries: Vec<RequestId>,
}

#[actor(name = "company.keeper", spawnable = false)]
impl Keeper {
    async fn init(args: Args, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        if args.company.plan.is_linearizable {
            cx.max_staleness(Duration::ZERO);
        }
        let saved = cx.saved().await;
        let is_refused = matches!(saved, Err(TableError::Overloaded));
        assert!(
            !is_refused || args.company.history.records().has_losses,
            "a healthy cluster refused a burst"
        );
        Ok(Self { args, entries: saved?.unwrap_or_default() })
    }

    /// Returns the position of the request in the list, or `None` if it may not have been saved.
    #[call]
    async fn deposit(&mut self, id: RequestId, cx: &mut Cx<Self>) -> Option<usize> {
        self.entries.push(id);
        if cx.save(&self.entries).await.is_err() {
            cx.stop(ExitReason::error("the state may not have been saved"));
            return None;
        }
        if let Book::Account(number) = self.args.book {
            self.tell_others(number, id, cx.node()).await;
        }
        Some(self.entries.len() - 1)
    }

    /// The same, but it continues with the next message while the state is saved.
    #[call]
    fn deposit_batched(&mut self, id: RequestId, reply: Reply<Option<usize>>, cx: &mut Cx<Self>) {
        self.entries.push(id);
        let (position, saving) = (self.entries.len() - 1, cx.save(&self.entries));
        cx.task(async move { reply.send(saving.await.ok().map(|()| position)) });
    }

    /// The same, but the runtime holds the reply until the state is saved.
    #[call]
    fn deposit_persisted(&mut self, id: RequestId, cx: &mut Cx<Self>) -> Option<usize> {
        self.entries.push(id);
        cx.persist(&self.entries).unwrap();
        Some(self.entries.len() - 1)
    }

    /// A deposit that nobody waits for.
    #[cast]
    fn credit(&mut self, id: RequestId, cx: &mut Cx<Self>) {
        let process = cx.node().instance().clone();
        let other =
            self.args.company.history.records().accounts.credits_handled.insert(id, process);
        assert_eq!(other, None, "the cast of request {id} was handled twice");
        self.entries.push(id);
        cx.persist(&self.entries).unwrap();
    }

    #[cast]
    fn notice(&mut self, id: RequestId, cx: &mut Cx<Self>) {
        let is_first = self.args.company.history.records().accounts.casts_handled.insert(id);
        assert!(is_first, "the cast of request {id} was handled twice");
        if id.is_multiple_of(4) && self.args.book != Book::Ledger {
            cx.passivate();
        }
    }

    #[call]
    fn entries(&self) -> Vec<RequestId> {
        self.entries.clone()
    }
}

impl Keeper {
    async fn tell_others(&self, number: u32, id: RequestId, node: &Node) {
        // Pairs of accounts cast to each other.
        let partner = Book::Account(number ^ 1);
        let is_accepted = match id % 7 {
            0 => {
                let partner = node.keyed::<Self>(KIND).via((number ^ 1).to_string());
                partner.cast(|partner| partner.notice(id)).await.is_ok()
            }
            1 => address(node, partner).notice(id).is_ok(),
            2 => address(node, Book::Ledger).notice(id).is_ok(),
            3 => {
                let _ = address(node, Book::Ledger).entries().await;
                false
            }
            _ => false,
        };
        if is_accepted {
            self.args.company.history.records().accounts.casts_accepted.insert(id);
        }
    }
}

pub(crate) fn kind(company: &Company) -> ChildSpec {
    let (idle, company) = (company.plan.idle, company.clone());
    let args = move |key: String| Args {
        book: Book::Account(key.parse().unwrap()),
        company: company.clone(),
    };
    Keyed::<Keeper>::by(args).shards(32).idle(idle).into_child(KIND)
}

pub(crate) fn ledger(company: &Company) -> ChildSpec {
    let backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
    spec::<Keeper>(Args { book: Book::Ledger, company: company.clone() })
        .cluster_name(LEDGER)
        .backoff(backoff)
}

fn address(node: &Node, book: Book) -> Ref<Keeper> {
    match book {
        Book::Account(number) => node.keyed(KIND).get(number.to_string()),
        Book::Ledger => node.names().get(LEDGER),
    }
}

/// Calls through the closure forms.
async fn call<R: Send + 'static>(
    node: &Node,
    book: Book,
    call: impl Fn(&Pid<Keeper>) -> starlings::actors::Call<Keeper, R> + Send,
) -> Result<R, KeyedError> {
    match book {
        Book::Account(number) => {
            node.keyed::<Keeper>(KIND).via(number.to_string()).call(call).await
        }
        Book::Ledger => Ok(node.names().via::<Keeper>(LEDGER).call(call).await?),
    }
}

pub(crate) async fn deposit(node: &Node, history: &History, id: RequestId, book: Book) -> Answer {
    let outcome = match id % 5 {
        0 => call(node, book, |it| it.deposit_batched(id)).await.map_err(|it| it.is_retry_safe()),
        1 => call(node, book, |it| it.deposit(id)).await.map_err(|it| it.is_retry_safe()),
        2 => address(node, book).deposit_persisted(id).await.map_err(|it| it.is_retry_safe()),
        _ => address(node, book).deposit(id).await.map_err(|it| it.is_retry_safe()),
    };
    match outcome
        .map_err(|is_retry_safe| if is_retry_safe { Answer::NotDone } else { Answer::Unknown })
    {
        Ok(Some(position)) => {
            let other =
                history.records().accounts.positions.entry(book).or_default().insert(position, id);
            assert_eq!(
                other, None,
                "request {id} and another were both acknowledged at position {position} of {book:?}"
            );
            Answer::Done
        }
        Ok(None) => Answer::Unknown,
        Err(answer) => answer,
    }
}

pub(crate) fn credit(node: &Node, history: &History, id: RequestId, book: Book) -> Answer {
    if address(node, book).credit(id).is_err() {
        return Answer::NotDone;
    }
    history.records().accounts.credits_accepted.insert(id, book);
    Answer::Unknown
}

pub(crate) async fn read(node: &Node, company: &Company, book: Book) -> Answer {
    let acknowledged =
        company.history.records().accounts.positions.get(&book).cloned().unwrap_or_default();
    let Ok(entries) = call(node, book, |keeper| keeper.entries()).await else {
        return Answer::NotDone;
    };
    if company.plan.is_linearizable {
        check_positions(book, &acknowledged, &entries)
            .map_err(|error| format!("a stale read: {error}"))
            .unwrap();
    }
    Answer::Done
}

fn check_positions(
    book: Book,
    acknowledged: &BTreeMap<usize, RequestId>,
    entries: &[RequestId],
) -> Fallible<()> {
    match acknowledged.iter().find(|(position, id)| entries.get(**position) != Some(id)) {
        Some((position, id)) => Err(format!("request {id} was acknowledged at position {position} of {book:?}, which has {entries:?}").into()),
        None => Ok(()),
    }
}

pub(crate) async fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    let book_of = |action| {
        if let Action::Deposit(book) | Action::Credit(book) = action { Some(book) } else { None }
    };
    let books: BTreeSet<_> =
        history.records().requests.iter().filter_map(|it| book_of(it.action)).collect();
    let mut effective = BTreeSet::new();
    for (book, node) in books.into_iter().zip(nodes.iter().cycle()) {
        let entries = call(node, book, |keeper| keeper.entries()).await;
        let entries = entries
            .map_err(|error| format!("{book:?} does not answer {}: {error}", node.name()))?;
        check_positions(
            book,
            history.records().accounts.positions.entry(book).or_default(),
            &entries,
        )?;
        if let Some(id) = entries.into_iter().find(|id| !effective.insert(*id)) {
            return Err(format!("request {id} took effect twice in {book:?}").into());
        }
    }
    history.check_effects(|action| book_of(action).is_some(), &effective)?;
    check_credits(history, &effective)?;
    for node in nodes {
        for book in [Book::Ledger, Book::Account(0)] {
            let id = history.begin(node, Action::Deposit(book));
            let answer = deposit(node, history, id, book).await;
            history.records().requests[id].answer = answer;
            assert_eq!(answer, Answer::Done, "{book:?} takes no deposit from {}", node.name());
        }
    }
    // These deposits send casts too, whose receivers may still have to start.
    let _ = starlings::until(Duration::from_secs(10), async || check_casts(history).is_ok()).await;
    check_casts(history)
}

/// Each cast that was accepted is stored or reported as a dead letter, unless a process or a connection was lost with it.
/// A dead letter does not identify its cast, so the letters are counted for each book.
fn check_credits(history: &History, stored: &BTreeSet<RequestId>) -> Fallible<()> {
    let mut records = history.records();
    records.accounts.read_dead_letters();
    let Records { credits_accepted, credits_handled, credits_reported, .. } = &records.accounts;
    let mut lost = BTreeMap::<Book, Vec<_>>::new();
    for (id, book) in credits_accepted.iter().filter(|(id, _)| !stored.contains(id)) {
        let handler = credits_handled.get(id);
        if !handler.map_or(records.has_losses, |it| records.locks.crashed.contains(it)) {
            lost.entry(*book).or_default().push((id, handler.map(|it| it.node.as_str())));
        }
    }
    for (book, casts) in lost {
        let reported = credits_reported.get(&book).copied().unwrap_or(0);
        if casts.len() > reported {
            return Err(format!(
                "{book:?} has {reported} dead letters, but lacks these casts, each with the node that handled it: {casts:?}"
            )
            .into());
        }
    }
    Ok(())
}

fn check_casts(history: &History) -> Fallible<()> {
    let records = history.records();
    let lost = records.accounts.casts_accepted.difference(&records.accounts.casts_handled).next();
    match lost.filter(|_| !records.has_losses) {
        Some(id) => Err(format!("the cast of request {id} was accepted, and never handled").into()),
        None => Ok(()),
    }
}
