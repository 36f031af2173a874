//! Keyed actors and a singleton that save their state, and that call and cast to each other.
//!
//! Each keeps a list of the requests that it has carried out. So one read at the end shows whether a request was lost,
//! doubled or moved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::{Backoff, KeyedError};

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

    #[cast]
    fn notice(&mut self, id: RequestId) {
        let is_first = self.args.company.history.records().accounts.casts_handled.insert(id);
        assert!(is_first, "the cast of request {id} was handled twice");
    }

    #[call]
    fn entries(&self) -> Vec<RequestId> {
        self.entries.clone()
    }
}

impl Keeper {
    async fn tell_others(&self, number: u32, id: RequestId, node: &Node) {
        if id.is_multiple_of(5) {
            // Pairs of accounts cast to each other.
            let partner = node.keyed::<Self>(KIND).via((number ^ 1).to_string());
            if partner.cast(|partner| partner.notice(id)).await.is_ok() {
                self.args.company.history.records().accounts.casts_accepted.insert(id);
            }
        } else if id.is_multiple_of(7) {
            let _ = node.names().via::<Self>(LEDGER).call(|ledger| ledger.entries()).await;
        }
    }
}

pub(crate) fn kind(company: &Company) -> ChildSpec {
    let (idle, company) = (company.plan.idle, company.clone());
    let args = move |key: String| Args {
        book: Book::Account(key.parse().unwrap()),
        company: company.clone(),
    };
    Keyed::<Keeper>::by(args).slots(32).idle(idle).into_child(KIND)
}

pub(crate) fn ledger(company: &Company) -> ChildSpec {
    let backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
    spec::<Keeper>(Args { book: Book::Ledger, company: company.clone() })
        .cluster_name(LEDGER)
        .backoff(backoff)
}

async fn call<R: Send + 'static>(
    node: &Node,
    book: Book,
    call: impl Fn(&Pid<Keeper>) -> starlings::Call<Keeper, R> + Send,
) -> Result<R, KeyedError> {
    match book {
        Book::Account(number) => {
            node.keyed::<Keeper>(KIND).via(number.to_string()).call(call).await
        }
        Book::Ledger => Ok(node.names().via::<Keeper>(LEDGER).call(call).await?),
    }
}

pub(crate) async fn deposit(node: &Node, history: &History, id: RequestId, book: Book) -> Answer {
    let is_batched = id.is_multiple_of(3);
    match call(
        node,
        book,
        |keeper| if is_batched { keeper.deposit_batched(id) } else { keeper.deposit(id) },
    )
    .await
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
        Err(error) if error.is_retry_safe() => Answer::NotDone,
        Ok(None) | Err(_) => Answer::Unknown,
    }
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
    let book_of = |action| if let Action::Deposit(book) = action { Some(book) } else { None };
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
    for node in nodes {
        for book in [Book::Ledger, Book::Account(0)] {
            let id = history.begin(node, Action::Deposit(book));
            let answer = deposit(node, history, id, book).await;
            history.records().requests[id].answer = answer;
            assert_eq!(answer, Answer::Done, "{book:?} takes no deposit from {}", node.name());
        }
    }
    check_casts(history)
}

fn check_casts(history: &History) -> Fallible<()> {
    let records = history.records();
    let lost = records.accounts.casts_accepted.difference(&records.accounts.casts_handled).next();
    match lost.filter(|_| !records.has_losses) {
        Some(id) => Err(format!("the cast of request {id} was accepted, and never handled").into()),
        None => Ok(()),
    }
}
