//! Keyed actors that each keep one list in their saved state.

use starlings::prelude::*;
use starlings_processes::teller::Answer;

use crate::List;

pub(crate) const KIND: &str = "ledgers";

#[derive(Debug)]
pub(crate) struct Ledger {
    /// The last state that was loaded, or saved successfully.
    list: List,
}

#[actor(name = "teller.ledger", spawnable = false)]
impl Ledger {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self { list: cx.saved().await?.unwrap_or_default() })
    }

    /// Returns the list with the element, or `None` if the save failed.
    #[call]
    async fn enter(&mut self, element: i64, cx: &mut Cx<Self>) -> Option<Vec<i64>> {
        let mut list = self.list.clone();
        list.push(element);
        let saved = cx.save(&list).await;
        if matches!(saved, Err(TableError::Replaced)) {
            cx.stop(ExitReason::Normal);
        }
        saved.ok()?;
        self.list = list;
        Some(self.list.elements.clone())
    }
}

pub(crate) fn child() -> ChildSpec {
    Keyed::<Ledger>::by(|_| ()).into_child(KIND)
}

pub(crate) async fn enter(node: &Node, key: i64, element: i64) -> Answer {
    let ledger = node.keyed::<Ledger>(KIND).via(key.to_string());
    match ledger.call(|ledger| ledger.enter(element)).await {
        Ok(Some(list)) => Answer::Lists(vec![list]),
        Err(error) if error.is_retry_safe() => Answer::Refused(error.kind().to_owned()),
        Ok(None) | Err(_) => Answer::Unknown,
    }
}
