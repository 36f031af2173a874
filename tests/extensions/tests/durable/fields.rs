//! Builds whose structs and parameters differ.

use starlings_testing::Schemas;
use starlings_testing::Verdict::{Breaks, Compatible, Misread};

use super::states::deploy;
use super::*;
use crate::schemas::{assert_worst, builder, changes};

#[derive(Default, Serialize, Deserialize)]
struct Old {
    #[serde(default)]
    amount: u64,
    card: Option<OldCard>,
    #[serde(default)]
    changes: u64,
}

#[derive(Serialize, Deserialize)]
struct OldCard {}

#[actor(name = "test.wallet", durable = Strict, removed_fields("fax"))]
impl Old {
    #[call]
    fn set_card(&mut self, has_card: bool) {
        self.changes += 1;
        self.card = has_card.then_some(OldCard {});
    }

    #[call]
    fn set_amount(&mut self, amount: u64) {
        self.amount = amount;
    }

    #[cast]
    fn fail(&mut self) -> Result<(), std::fmt::Error> {
        self.card = None;
        Err(std::fmt::Error)
    }

    #[call]
    fn close(&mut self, cx: &mut Cx<Self>) {
        cx.clear_state();
    }

    #[call]
    fn order(&self, cx: &mut Cx<Self>) {
        cx.send(&cx.node().keyed::<Self>("new").get("k")).bill(100, Some(30));
    }

    #[cast]
    fn bill(&mut self, _price: u64, _rebate: Option<u64>) {}
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct New {
    #[serde(alias = "amount")]
    balance: u64,
    card: Option<NewCard>,
    granted: Option<u64>,
    fax: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct NewCard {
    pin: Option<u64>,
}

#[actor(name = "test.wallet", durable = Strict)]
impl New {
    #[call]
    fn replace(&mut self, state: Self) -> Self {
        std::mem::replace(self, state)
    }

    #[cast]
    fn bill(&mut self, price: u64, discount: Option<u64>) {
        self.balance += price - discount.unwrap_or(0);
    }
}

#[test]
fn an_older_build_keeps_the_fields_that_it_has_neither_cleared_nor_removed() {
    let card = |pin| Some(NewCard { pin });
    let full = New { balance: 50, card: card(Some(7)), granted: Some(3), fax: Some(9) };
    let expected = [
        ("kept", New { fax: None, ..full }),
        ("emptied", New { fax: None, card: card(None), ..full }),
        ("updated", New { balance: 8, fax: None, card: None, ..full }),
        ("closed", New { card: card(None), ..New::default() }),
    ];
    for (store, has_names) in [(Store::File, true), (Store::Database, false)] {
        seeds(1).run(async |world| {
            let new = || Keyed::<New>::default().shards(1).into_child("w");
            let node = deploy(&world, store, true, new()).await?;
            for (key, _) in expected {
                node.keyed::<New>("w").get(key).replace(full).await?;
            }

            let old = Keyed::<Old>::default().shards(1).into_child("w");
            let wallets = deploy(&world, store, has_names, old.clone()).await?.keyed::<Old>("w");
            wallets.get("updated").set_amount(8).await?;
            wallets.get("kept").fail()?;
            wallets.get("kept").set_card(true).await?;
            wallets.get("emptied").set_card(false).await?;
            wallets.get("emptied").set_card(true).await?;
            let wallets = deploy(&world, store, true, old).await?.keyed::<Old>("w");
            wallets.get("updated").set_card(false).await?;
            wallets.get("kept").set_card(true).await?;
            wallets.get("closed").close().await?;
            wallets.get("closed").set_card(true).await?;

            let wallets = deploy(&world, store, true, new()).await?.keyed::<New>("w");
            for (key, state) in expected {
                assert_eq!(wallets.saved::<New>().get(key).await?, Some(state), "{key}");
                assert_eq!(wallets.get(key).replace(full).await?, state, "{key}");
            }
            Ok(())
        });
    }
}

#[test]
fn a_stored_argument_reaches_its_renamed_parameter() {
    seeds(1).run(async |world| {
        let old = || vec![Keyed::<Old>::default().shards(1).into_child("old")];
        let new = || vec![Keyed::<New>::default().shards(1).into_child("new")];
        let [a] = start_with(&world, ["a"], Store::Database, old).await?;
        let [b] = start_with(&world, ["b"], Store::Database, new).await?;

        a.keyed::<Old>("old").get("k").order().await?;
        sleep(secs(30)).await;
        assert_eq!(b.keyed::<New>("new").get("k").replace(New::default()).await?.balance, 70);
        Ok(())
    });
}

#[test]
fn the_schema_lock_matches_stored_arguments_as_nodes_do() {
    macro_rules! bill {
        ($($name:ident: $type:ty),*) => {{
            #[derive(Default, Serialize, Deserialize)]
            struct Invoice;

            #[actor(name = "invoice", durable = Strict, evolve = true)]
            impl Invoice {
                #[cast]
                fn bill(&self, $($name: Option<$type>),*) {}
            }
            Schemas::of(&builder()).actor::<Invoice>()
        }};
    }

    let old = bill!(_price: u64, _rebate: u64);
    for (new, verdict, text) in [
        (bill!(_price: u64, _off: u64), Compatible, "off: gets the argument `rebate`"),
        (bill!(_off: u64, _sum: u64), Misread, "off: gets the argument `price`"),
        (bill!(_price: u64, _note: String), Breaks, "note: u64 became"),
        (bill!(_off: u64, _price: u64), Breaks, "rebate: was removed while"),
    ] {
        assert_worst(&changes(&old, &new), verdict, &format!("invoice bill, {text}"));
    }
}
