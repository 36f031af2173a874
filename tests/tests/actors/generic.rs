//! Tests of actors with generic parameters, and of methods under `#[cfg]`.

use starlings_runtime::{Cx, Pid, Remote as _, Supervisor, actor, spec};

use crate::bridge::Bridge;
use crate::fixture::{node, parts};

trait Store: Default {
    type Row;

    fn row(&self) -> Self::Row;
}

#[derive(Default, Clone)]
struct Numbers;

impl Store for Numbers {
    type Row = u32;

    fn row(&self) -> u32 {
        7
    }
}

#[derive(Default, Clone)]
struct Words;

impl Store for Words {
    type Row = &'static str;

    fn row(&self) -> &'static str {
        "seven"
    }
}

struct Ledger<S: Store, const LEN_MAX: usize> {
    store: S,
    rows: Vec<S::Row>,
}

#[actor(crate = starlings_runtime)]
impl<S, const LEN_MAX: usize> Ledger<S, LEN_MAX>
where
    S: Store,
    Self: Sized,
{
    fn init(store: S, _: &mut Cx<Self>) -> Self {
        Self { store, rows: Vec::new() }
    }

    #[cast(when = has_room)]
    fn push(&mut self, row: S::Row) {
        self.rows.push(row);
    }

    #[call]
    async fn stored(&self) -> S::Row {
        tokio::task::yield_now().await;
        self.store.row()
    }

    #[call]
    fn take(&mut self) -> Vec<S::Row> {
        std::mem::take(&mut self.rows)
    }

    #[call]
    fn own_pid(&self, cx: &mut Cx<Self>) -> (Pid<Self>, Option<S::Row>) {
        (cx.pid(), None)
    }

    fn has_room(&self) -> bool {
        self.rows.len() < LEN_MAX
    }
}

#[tokio::test(start_paused = true)]
async fn each_instantiation_of_a_generic_actor_has_its_own_methods() {
    let node = node("a@h");
    let numbers = node.spawn::<Ledger<Numbers, 1>>(Numbers).await.unwrap();
    numbers.push(1).unwrap();
    numbers.waiting().push(2).await.unwrap();
    assert_eq!((numbers.take().await, numbers.take().await), (Ok(vec![1]), Ok(vec![2])));
    assert_eq!(numbers.own_pid().await, Ok((numbers, None)));

    let (child, words) = spec::<Ledger<Words, 9>>(Words).with_ref::<Ledger<Words, 9>>(&node);
    Supervisor::one_for_one().child(child).start(&node).await.unwrap();
    assert_eq!(words.stored().await, Ok("seven"));
}

struct Shown<S>(S);

#[actor(name = "test.shown", crate = starlings_runtime)]
impl<S: Store<Row: ToString>> Shown<S> {
    fn init() -> Self {
        Self(S::default())
    }

    #[call]
    #[local]
    fn row(&self) -> S::Row {
        self.0.row()
    }

    #[call]
    fn text(&self, _from: Option<Pid<Self>>) -> String {
        self.0.row().to_string()
    }
}

#[tokio::test(start_paused = true)]
async fn the_host_decides_which_instantiation_of_a_named_actor_runs() {
    let mut host = parts("b@h", 1);
    host.add_spawnable::<Shown<Words>>().unwrap();
    let (a, b) = (node("a@h"), host.start());
    let _bridge = Bridge::between(&a, &b);
    let shown = a.on(b.name()).spawn::<Shown<Numbers>>(()).await.unwrap();
    assert_eq!(shown.text(None).await.unwrap(), "seven");
}

struct Conditional(u8);

#[actor(name = "test.conditional", crate = starlings_runtime)]
impl Conditional {
    #[cfg(not(test))]
    fn init(missing: NoSuchType) -> Self {}

    #[cfg(test)]
    fn init(#[cfg(not(test))] missing: NoSuchType, start: u8) -> Self {
        Self(start)
    }

    #[cfg(any())]
    #[cast]
    fn absent(&self, missing: NoSuchType) {}

    #[call]
    #[cfg(not(test))]
    fn get(&self) -> NoSuchType {}

    #[cfg_attr(test, call, inline)]
    #[cfg(all(test, not(any())))]
    fn get(&self) -> u8 {
        self.0
    }

    #[cfg(any())]
    #[info]
    fn event(&self, missing: NoSuchType) {}
}

#[tokio::test(start_paused = true)]
async fn only_the_methods_whose_conditions_hold_exist() {
    let actor = node("a@h").spawn::<Conditional>(3).await.unwrap();
    assert_eq!(actor.get().await, Ok(3));
    assert_eq!(Conditional::methods().iter().map(|it| it.name).collect::<Vec<_>>(), ["get"]);
}
