//! Tests of values that travel with their names: those that postcard cannot carry, and the messages of `evolve`.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use starlings_runtime::internal::transport::encode_cast;
use starlings_runtime::{CallError, Items, Node, Pid, actor, remote};

use crate::bridge::Bridge;
use crate::fixture::{node, parts};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Receipt {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    count: u8,
}

struct Echo(Value);

#[actor(name = "test.json_echo", crate = starlings_runtime)]
impl Echo {
    fn init(value: Value) -> Self {
        Self(value)
    }

    #[call]
    fn echo(&self, receipt: Receipt, after: u8, tail: Value) -> (Receipt, u8, Value, Value) {
        (receipt, after, tail, self.0.clone())
    }

    #[call]
    fn raw(&self, bytes: [u8; 32]) -> [u8; 32] {
        bytes
    }

    #[cast]
    fn note(&self, _receipt: Receipt) {}

    #[call]
    fn after_nothing(&self, _nothing: (), value: Value) -> Value {
        value
    }
}

#[remote(name = "test.json_same", crate = starlings_runtime)]
fn same(value: Value) -> Value {
    value
}

fn host() -> Node {
    let mut parts = parts("b@h", 1);
    parts.add_spawnable::<Echo>().unwrap();
    parts.add_function::<same>().unwrap();
    parts.start()
}

#[tokio::test(start_paused = true)]
async fn values_that_need_names_reach_another_node() {
    let (a, b) = (node("a@h"), host());
    let _bridge = Bridge::between(&a, &b);
    let value = json!({"list": [1, "two", null]});
    let echo = a.on(b.name()).spawn::<Echo>(value.clone()).await.unwrap();
    for note in [None, Some("note".to_owned())] {
        let receipt = Receipt { note, count: 1 };
        let echoed = echo.echo(receipt.clone(), 2, json!(3)).await;
        assert_eq!(echoed, Ok((receipt, 2, json!(3), value.clone())));
    }
    assert_eq!(echo.after_nothing((), json!(1)).await, Ok(json!(1)));
    assert_eq!(a.on(b.name()).run(same, value.clone()).await, Ok(value));
}

#[tokio::test(start_paused = true)]
async fn other_values_keep_their_bytes_unless_they_look_like_one_with_names() {
    let bytes = |note| {
        encode_cast::<Echo>(&EchoMessage::Note { receipt: Receipt { note, count: 7 } }).unwrap().1
    };
    assert_eq!(bytes(Some("a".to_owned())), [1, 1, b'a', 7]);

    let (a, b) = (node("a@h"), host());
    let _bridge = Bridge::between(&a, &b);
    let echo = a.on(b.name()).spawn::<Echo>(Value::Null).await.unwrap();
    let mut lookalike = [0; 32];
    lookalike[..29].copy_from_slice(&bytes(None));
    assert_eq!(echo.raw(lookalike).await, Ok(lookalike));
}

macro_rules! release {
    ($module:ident, [$($variant:ident),*], [$($field:ident),*]) => {
        mod $module {
            use super::*;

            #[derive(Debug, PartialEq, Serialize, Deserialize)]
            pub(super) enum Error { $($variant),* }

            #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
            pub(super) struct Door { $(pub(super) $field: Option<u8>,)* pub(super) number: u8 }

            pub(super) struct Locker;

            #[actor(name = "test.locker", evolve = true, crate = starlings_runtime)]
            impl Locker {
                fn init() -> Self {
                    Self
                }

                #[call]
                fn open(&self, $($field: Option<u8>,)* door: Door) -> Result<Door, Error> {
                    let failure = [$(Error::$variant),*].into_iter().nth(door.number.into());
                    failure.map_or(Ok(Door { $($field,)* number: door.number }), Err)
                }

                #[call(stream)]
                async fn doors(&self, out: &Items<Door>) {
                    out.send(Door::default()).await.unwrap();
                }

                #[call]
                fn nested(&self, value: Option<Option<u8>>) -> Option<Option<u8>> {
                    value
                }
            }
        }
    };
}
release!(old, [Empty, Full], []);
release!(new, [Jammed, Empty, Full], [width]);

#[tokio::test(start_paused = true)]
async fn messages_with_evolve_survive_new_variants_fields_and_arguments() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    {
        use new::{Door, Error, LockerMethods as _};
        let old: Pid<new::Locker> = a.pid(b.spawn::<old::Locker>(()).await.unwrap().any());
        let open = |number| old.open(Some(1), Door { width: Some(2), number });
        assert_eq!(open(9).await, Ok(Ok(Door { width: None, number: 9 })));
        assert_eq!(open(0).await, Ok(Err(Error::Empty)));
        assert_eq!(old.doors().await.unwrap().next().await, Some(Ok(Door::default())));
        assert_eq!(old.nested(Some(None)).await, Ok(Some(None)));
    }
    use old::{Door, Error, LockerMethods as _};
    let new: Pid<old::Locker> = a.pid(b.spawn::<new::Locker>(()).await.unwrap().any());
    assert_eq!(new.open(Door { number: 9 }).await, Ok(Ok(Door { number: 9 })));
    assert_eq!(new.open(Door { number: 2 }).await, Ok(Err(Error::Full)));
    let unknown = new.open(Door { number: 0 }).await;
    assert!(matches!(unknown, Err(CallError::BadMessage(it)) if it.contains("variant `Jammed`")));
}
